internal import AMQP
internal import Glibc
internal import SystemSupport

/// Waits with poll(2) for a deadline and for descriptors, including the descriptors of `Signals`.
///
/// The owner calls `removeAll()` and adds the descriptors again before every wait, which reuses the allocated memory.
struct EventLoop {
  /// `POLLRDHUP`, which means that the peer has shut down its sending side.
  private static let peerHangUpEvent: Int32 = 0x2000

  private var pollEntries: [pollfd] = []
  /// The descriptors that were readable, writable, hung up or in error at the last wait.
  private(set) var readyDescriptors: DescriptorSet = DescriptorSet()
  private var group: PollGroup?

  /// Stops watching all descriptors.
  mutating func removeAll() {
    pollEntries.removeAll(keepingCapacity: true)
    group = nil
  }

  /// Watches all members of a group through the group's single descriptor.
  mutating func watch(_ group: PollGroup) {
    self.group = group
    watch(group.descriptor)
  }

  /// Watches a descriptor until it is readable, writable or hung up; nil is ignored.
  ///
  /// poll(2) always reports a hang-up, so the caller must handle the hang-up of every descriptor that it watches.
  mutating func watch(_ descriptor: Int32?, forReading: Bool = true, forWriting: Bool = false) {
    guard let descriptor else { return }
    let readEvents = forReading ? POLLIN : Self.peerHangUpEvent
    let writeEvents = forWriting ? POLLOUT : 0
    pollEntries.append(pollfd(fd: descriptor, events: Int16(readEvents | writeEvents), revents: 0))
  }

  /// Watches the socket of a connection, and also for writing if the connection needs that; nil is ignored.
  mutating func watch(_ connection: Connection?, forReading: Bool = true) {
    watch(connection?.descriptor, forReading: forReading, forWriting: connection?.needsWritable == true)
  }

  /// Waits until a watched descriptor is ready or `deadline` passes, and updates `readyDescriptors`.
  mutating func wait(until deadline: Instant) {
    let count = nfds_t(pollEntries.count)
    var result: Int32
    // A signal interrupts poll(2), and its handler makes a descriptor ready, which the next poll(2) reports.
    repeat {
      result = unsafe poll(&pollEntries, count, deadline.pollTimeoutMilliseconds)
    } while result < 0 && errno == EINTR
    readyDescriptors.removeAll()
    for entry in pollEntries where entry.revents != 0 { readyDescriptors.insert(entry.fd) }
    if let group, group.isReady(in: readyDescriptors) { group.forEachReady { readyDescriptors.insert($0) } }
  }

  /// Returns whether the last wait reported a hang-up or an error for a descriptor.
  func hasHungUp(_ descriptor: Int32?) -> Bool {
    pollEntries.contains { $0.fd == descriptor && (Int32($0.revents) & ~(POLLIN | POLLOUT)) != 0 }
  }

  /// Waits until one of the descriptors is readable or `deadline` passes.
  static func wait(for descriptors: [Int32?] = [], until deadline: Instant) {
    var loop = EventLoop()
    for descriptor in descriptors { loop.watch(descriptor) }
    loop.wait(until: deadline)
  }
}
