package import AMQP
internal import SystemSupport

/// Lets the readers of a queue take turns, because each would miss the tasks that another holds, and shuffle them.
///
/// The lock is an exclusive queue on the connection that holds the tasks, so a reader that dies releases both. A reader
/// that cannot get the lock reads without it.
package enum ReadingLock: Equatable {
  case held(name: String)
  /// The lock is released or not wanted, or the broker has refused it, as for a missing permission.
  case notHeld
  /// Another reader has kept the lock for as long as this reader can wait.
  case timedOut

  private static let timeout: Duration = .seconds(30)
  private static let noticeDelay: Duration = .seconds(2)

  /// Waits for the lock of a queue; `connection` is replaced if the broker refuses the lock by closing it.
  ///
  /// `reportWait` is called once if the wait exceeds `noticeDelay`.
  package static func acquire(for queue: String, on connection: inout Connection, reportWait: () -> Void)
    throws(AMQPError) -> ReadingLock
  {
    let name = RelatedQueueNames.readingLock(for: queue)
    // A command with a time limit keeps half of its time for the reading.
    let deadline = Instant.after(
      min(timeout, connection.options.deadline.remaining.map { $0 / 2 } ?? timeout))
    var noticeTime = Instant.after(noticeDelay)
    var backoff = Backoff(from: .milliseconds(20), to: .milliseconds(500))
    var isKnownToBePermitted: Bool = false
    while !deadline.hasPassed {
      guard let refusal = try declareLock(named: name, on: &connection) else { return .held(name: name) }
      // A refusal that the broker cannot encode may be a 405 or a 403.
      if refusal.mayBeCausedByName, !isKnownToBePermitted {
        isKnownToBePermitted = try checkMayLock(queue, on: &connection)
        // The broker logs up to 24 KB for each such refusal.
        backoff = Backoff(from: .milliseconds(100), to: .seconds(2))
      }
      let isTaken: Bool = refusal.kind == .locked || (refusal.mayBeCausedByName && isKnownToBePermitted)
      guard isTaken else {
        connection.options.logVerbose("reading '\(queue)' without a lock: \(refusal.detail)")
        return .notHeld
      }
      if noticeTime.hasPassed {
        noticeTime = .never
        reportWait()
      }
      // Waiting for an event, instead of sleeping, keeps the heartbeats going.
      _ = try connection.nextEvent(within: min(backoff.nextDelay(), deadline.remaining ?? .zero))
    }
    return .timedOut
  }

  /// Declares a lock, and returns the broker's refusal, if any; a connection that the refusal has closed is replaced.
  private static func declareLock(named name: String, on connection: inout Connection) throws(AMQPError)
    -> AMQPError?
  {
    do throws(AMQPError) {
      try connection.perform(.declare(.exclusive(named: name)))
      return nil
    } catch {
      if error.isCausedByRequest {
        connection = try .open(to: connection.address, options: connection.options)
      } else if [.connectionLost, .timedOut, .interrupted].contains(error.kind) {
        throw error
      }
      return error
    }
  }

  /// Returns whether the broker grants a lock of the same form that no other reader has.
  private static func checkMayLock(_ queue: String, on connection: inout Connection) throws(AMQPError) -> Bool
  {
    let probe: String = RelatedQueueNames.readingLock(for: queue, salt: String(UInt64.random(in: 0 ... .max)))
    let refusal: AMQPError? = try declareLock(named: probe, on: &connection)
    guard refusal == nil else { return false }
    try connection.perform(.delete(probe))
    return true
  }

  /// Releases the lock if it is held.
  package mutating func release(on connection: Connection) throws(AMQPError) {
    guard case .held(let name) = self else { return }
    self = .notHeld
    try connection.perform(.delete(name))
  }
}
