internal import AMQP
internal import CSystem
internal import Glibc
internal import SystemSupport

/// The only place that waits: for descriptors, including those for signals and children, and for deadlines.
///
/// It is filled again for every wait, without allocating memory.
struct EventLoop {
  /// POLLRDHUP: the peer sends no more.
  private static let peerHangUpEvent: Int32 = 0x2000

  private var pollEntries: [pollfd] = []
  /// The descriptors that were readable, writable, at their end or in error at the last wait.
  private(set) var readyDescriptors = DescriptorSet()
  private var group: PollGroup?

  mutating func removeAll() {
    pollEntries.removeAll(keepingCapacity: true)
    group = nil
  }

  /// Adds all descriptors of a group, as one.
  mutating func watch(_ group: PollGroup) {
    self.group = group
    watch(group.descriptor)
  }

  /// Adds a descriptor to wait for until it is readable or writable, or has ended; nil is ignored.
  ///
  /// poll(2) reports an end in any case, so nothing may be watched whose end is not handled.
  mutating func watch(_ descriptor: Int32?, forReading: Bool = true, forWriting: Bool = false) {
    guard let descriptor else { return }
    let events = (forReading ? POLLIN : Self.peerHangUpEvent) | (forWriting ? POLLOUT : 0)
    pollEntries.append(pollfd(fd: descriptor, events: Int16(events), revents: 0))
  }

  mutating func watch(_ connection: Connection?, forReading: Bool = true) {
    watch(connection?.descriptor, forReading: forReading, forWriting: connection?.needsWritable == true)
  }

  /// Waits until one of them is ready or `deadline` passes.
  mutating func wait(until deadline: Instant) {
    let count = nfds_t(pollEntries.count)
    // A signal interrupts the wait and makes a descriptor ready: poll again to see which.
    while unsafe poll(&pollEntries, count, deadline.pollTimeoutMilliseconds) < 0 && errno == EINTR {}
    readyDescriptors.removeAll(keepingCapacity: true)
    for entry in pollEntries where entry.revents != 0 { readyDescriptors.insert(entry.fd) }
    if let group, group.isReady(in: readyDescriptors) { group.forEachReady { readyDescriptors.insert($0) } }
  }

  /// Whether the other side had closed the connection at the last wait, or there was an error.
  func hasHungUp(_ descriptor: Int32?) -> Bool {
    pollEntries.contains { $0.fd == descriptor && Int32($0.revents) & ~(POLLIN | POLLOUT) != 0 }
  }

  /// Waits until one of the descriptors is readable or `deadline` passes.
  static func wait(for descriptors: [Int32?] = [], until deadline: Instant) {
    var loop = EventLoop()
    for descriptor in descriptors { loop.watch(descriptor) }
    loop.wait(until: deadline)
  }
}

/// Descriptors that are watched for reading until they are removed, however many there are.
final class PollGroup {
  /// Negative if the system has none left: `insert` then fails.
  fileprivate let descriptor = csystem_poll_group()

  deinit { if descriptor >= 0 { close(descriptor) } }

  /// - Returns: whether all are watched now; otherwise none is.
  func insert(_ members: [Int32]) -> Bool {
    let isComplete = members.allSatisfy { csystem_add_readable($0, descriptor) }
    if !isComplete { remove(members) }
    return isComplete
  }

  func remove(_ members: [Int32]) {
    for member in members { csystem_remove(member, descriptor) }
  }

  func isReady(in ready: DescriptorSet) -> Bool { ready.contains(descriptor) }

  /// Passes on members that are readable; if there are many, the others the next time.
  fileprivate func forEachReady(_ body: (Int32) -> Void) {
    var members = [Int32](repeating: 0, count: 64)
    let count = unsafe csystem_readable(descriptor, &members, 64)
    for member in members.prefix(max(0, Int(count))) { body(member) }
  }
}

typealias DescriptorSet = Set<Int32>
