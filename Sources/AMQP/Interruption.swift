internal import Glibc
internal import Synchronization
package import SystemSupport

/// Descriptors that end the waits of all connections early; nil means none.
///
/// They are global because signals are. The signal handler's owner sets them: `attempt` becomes readable when a
/// signal has arrived, `request`, an eventfd(2), by `interruptRequests()`.
package enum Interruption {
  /// Each is used by the thread that has made it, which is one for the whole program; the list has a lock for tests.
  private struct WeakConnection: @unchecked Sendable { weak var connection: Connection? }
  private static let liveConnections = Mutex<[WeakConnection]>([])

  /// How long to wait for a reply after the signal that ends requests: a broker that answers needs only a moment.
  private static let gracePeriod = Duration.milliseconds(500)

  /// Stands for nil in the atomic variables, and in a `pollfd`, which poll(2) then ignores.
  private static var noDescriptor: Int32 { -1 }

  private static let connectDescriptorStorage = Atomic<Int32>(-1)
  private static let requestDescriptorStorage = Atomic<Int32>(-1)
  /// Of `requestDeadline`.
  private static let requestDeadlineNanoseconds = Atomic<Int64>(.max)

  /// Ends attempts to connect and log in.
  package static var connectDescriptor: Int32? { load(connectDescriptorStorage) }

  /// Ends requests on an open connection.
  static var requestDescriptor: Int32? { load(requestDescriptorStorage) }

  private static func load(_ variable: borrowing Atomic<Int32>) -> Int32? {
    let descriptor = variable.load(ordering: .relaxed)
    return descriptor == noDescriptor ? nil : descriptor
  }

  package static func install(connectDescriptor attempt: Int32?, requestDescriptor request: Int32?) {
    connectDescriptorStorage.store(attempt ?? noDescriptor, ordering: .relaxed)
    requestDescriptorStorage.store(request ?? noDescriptor, ordering: .relaxed)
    requestDeadlineNanoseconds.store(.max, ordering: .relaxed)
  }

  /// Ends requests after the grace period; async-signal-safe.
  package static func interruptRequests() {
    requestDeadlineNanoseconds.store(Instant.after(gracePeriod).nanoseconds, ordering: .relaxed)
    guard let request = requestDescriptor else { return }
    var one: UInt64 = 1
    _ = unsafe write(request, &one, 8)
  }

  package static var hasInterruptedRequests: Bool { requestDeadline.hasPassed }

  /// When requests end; `never` before the signal.
  package static var requestDeadline: Instant {
    Instant(nanoseconds: requestDeadlineNanoseconds.load(ordering: .relaxed))
  }

  /// From now on a connection sends heartbeats while the process waits for its user.
  static func registerForKeepAlive(_ connection: Connection) {
    let entry = WeakConnection(connection: connection)
    liveConnections.withLock { list in
      list.removeAll { $0.connection == nil }
      list.append(entry)
    }
  }

  /// Waits for the user at the other end of this process's input or output, until that is ready for `events` (POLLIN,
  /// POLLOUT); meanwhile, the connections send heartbeats.
  ///
  /// - Returns: false after the signal that ends requests.
  package static func waitSendingHeartbeats(for descriptor: Int32, events: Int32) -> Bool {
    while !isReady(descriptor, for: events) {
      guard !hasInterruptedRequests else { return false }
      for entry in liveConnections.withLock({ $0 }) where entry.connection?.isOpen == true {
        entry.connection?.keepAlive()
      }
      do throws(AMQPError) {
        let end = min(.after(.seconds(1)), requestDeadline)
        try wait(
          for: descriptor, events: events, interruptedBy: requestDescriptor, until: end, operation: "wait")
      } catch {}  // requests have ended, or the write fails
    }
    return true
  }

  /// Waits until `descriptor` is ready for `events` (POLLIN, POLLOUT), or `deadline` passes.
  ///
  /// - Throws: `interrupted` when `interrupt` is readable.
  static func wait(
    for descriptor: Int32?, events: Int32, interruptedBy interrupt: Int32?, until deadline: Instant,
    operation: String
  ) throws(AMQPError) {
    try unsafe withUnsafeTemporaryAllocation(of: pollfd.self, capacity: 2) { entries throws(AMQPError) in
      unsafe entries[0] = pollfd(fd: descriptor ?? noDescriptor, events: Int16(events), revents: 0)
      unsafe entries[1] = pollfd(fd: interrupt ?? noDescriptor, events: Int16(POLLIN), revents: 0)
      while true {
        let count = unsafe poll(entries.baseAddress, 2, deadline.pollTimeoutMilliseconds)
        if count < 0 && errno == EINTR { continue }
        guard count >= 0 else { throw AMQPError(errno: errno, kind: .connectionLost, operation: operation) }
        guard count > 0, unsafe entries[1].revents != 0 else { return }
        guard interrupt == requestDescriptor, !requestDeadline.hasPassed else {
          throw AMQPError(.interrupted, operation: operation, detail: "a signal arrived")
        }
        // The grace period starts here.
        let ready = unsafe poll(
          entries.baseAddress, 1, min(deadline, requestDeadline).pollTimeoutMilliseconds)
        if ready > 0 || deadline.hasPassed { return }
      }
    }
  }
}
