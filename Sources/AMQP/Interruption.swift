internal import Glibc
internal import Synchronization
package import SystemSupport

/// Lets signals end the waits of all connections early.
///
/// The state is global because signals are. The owner of the signal handler installs two descriptors.
/// `connectDescriptor` becomes readable when a signal has arrived. `requestDescriptor` is an eventfd(2) that
/// `interruptRequests()` makes readable.
package enum Interruption {
  /// A connection that is only used by the thread that has created it.
  ///
  /// The program uses all its connections on one thread, and only the program reads the list. The list has a lock
  /// because tests create connections on several threads.
  private struct LiveConnection: @unchecked Sendable {
    let id: ObjectIdentifier
    /// This is not `weak`, because one weak reference slows down every retain and release of its object.
    unowned let connection: Connection
  }
  private static let liveConnections: Mutex<[LiveConnection]> = Mutex([])

  /// How long a request may still wait after `interruptRequests()`, which is enough for a broker that is responding.
  private static let gracePeriod: Duration = .milliseconds(500)
  /// How often the connections are kept alive while the process waits for its input or output.
  private static let keepAliveInterval: Duration = .seconds(1)

  /// The value that stands for nil in the atomic variables, and in a `pollfd`, which poll(2) then ignores.
  private static var noDescriptor: Int32 { -1 }

  private static let connectDescriptorStorage: Atomic<Int32> = Atomic(-1)
  private static let requestDescriptorStorage: Atomic<Int32> = Atomic(-1)
  /// The storage of `requestDeadline`.
  private static let requestDeadlineNanoseconds: Atomic<Int64> = Atomic(.max)

  /// The descriptor that ends attempts to connect and to log in when it is readable, if one is installed.
  package static var connectDescriptor: Int32? { load(connectDescriptorStorage) }

  /// The descriptor that ends requests on an open connection when it is readable, if one is installed.
  static var requestDescriptor: Int32? { load(requestDescriptorStorage) }

  private static func load(_ variable: borrowing Atomic<Int32>) -> Int32? {
    let descriptor = variable.load(ordering: .relaxed)
    return descriptor == noDescriptor ? nil : descriptor
  }

  /// Sets the descriptors, or removes them if they are nil, and forgets an earlier interruption.
  package static func install(connectDescriptor: Int32?, requestDescriptor: Int32?) {
    connectDescriptorStorage.store(connectDescriptor ?? noDescriptor, ordering: .relaxed)
    requestDescriptorStorage.store(requestDescriptor ?? noDescriptor, ordering: .relaxed)
    requestDeadlineNanoseconds.store(.max, ordering: .relaxed)
  }

  /// Makes all requests end after the grace period; this function is async-signal-safe.
  package static func interruptRequests() {
    requestDeadlineNanoseconds.store(Instant.after(gracePeriod).nanoseconds, ordering: .relaxed)
    guard let descriptor = requestDescriptor else { return }
    var increment: UInt64 = 1
    _ = unsafe write(descriptor, &increment, MemoryLayout<UInt64>.size)
  }

  /// Whether `interruptRequests()` was called, and the grace period is over.
  package static var hasInterruptedRequests: Bool { requestDeadline.hasPassed }

  /// The end of the grace period, or `never` until `interruptRequests()` is called.
  package static var requestDeadline: Instant {
    Instant(nanoseconds: requestDeadlineNanoseconds.load(ordering: .relaxed))
  }

  /// Makes a connection send heartbeats during `waitSendingHeartbeats(for:events:)`, until it is unregistered.
  static func registerForKeepAlive(_ connection: Connection) {
    let entry = LiveConnection(id: ObjectIdentifier(connection), connection: connection)
    liveConnections.withLock { $0.append(entry) }
  }

  /// Forgets a connection that is being deinitialized.
  static func unregisterForKeepAlive(_ id: ObjectIdentifier) {
    liveConnections.withLock { list in list.removeAll { $0.id == id } }
  }

  /// Waits until this process's input or output is ready for `events` (`POLLIN`, `POLLOUT`).
  ///
  /// The user or program at the other end may take any time, so all open connections send heartbeats meanwhile.
  ///
  /// - Returns: Whether `descriptor` is ready, which is false if a signal has interrupted requests first.
  package static func waitSendingHeartbeats(for descriptor: Int32, events: Int32) -> Bool {
    while !isReady(descriptor, for: events) {
      guard !hasInterruptedRequests else { return false }
      for entry in liveConnections.withLock({ $0 }) where entry.connection.isOpen {
        entry.connection.keepAlive()
      }
      do throws(AMQPError) {
        let deadline = min(.after(keepAliveInterval), requestDeadline)
        try wait(
          for: descriptor, events: events, interruptedBy: requestDescriptor, until: deadline,
          operation: "wait")
      } catch {
        // The next iteration notices an interruption, and the caller's own read or write reports a broken descriptor.
      }
    }
    return true
  }

  /// Waits until `descriptor` is ready for `events` (POLLIN, POLLOUT), or `deadline` passes.
  ///
  /// - Throws: `interrupted` if `interrupt` is readable. For `requestDescriptor`, the grace period must be over, too.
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
        // During the grace period, only `descriptor` is polled, because `interrupt` stays readable.
        let readyCount = unsafe poll(
          entries.baseAddress, 1, min(deadline, requestDeadline).pollTimeoutMilliseconds)
        if readyCount > 0 || deadline.hasPassed { return }
      }
    }
  }
}
