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
    while !deadline.hasPassed {
      do throws(AMQPError) {
        try connection.perform(.declare(.exclusive(named: name)))
        return .held(name: name)
      } catch  where error.kind == .locked {
        if noticeTime.hasPassed {
          noticeTime = .never
          reportWait()
        }
        // Waiting for an event, instead of sleeping, keeps the heartbeats going.
        _ = try connection.nextEvent(within: backoff.nextDelay())
      } catch {
        if error.isCausedByRequest {
          connection = try .open(to: connection.address, options: connection.options)
        } else if [.connectionLost, .timedOut, .interrupted].contains(error.kind) {
          throw error
        }
        connection.options.logVerbose("reading '\(queue)' without a lock: \(error.detail)")
        return .notHeld
      }
    }
    return .timedOut
  }

  /// Releases the lock if it is held.
  package mutating func release(on connection: Connection) throws(AMQPError) {
    guard case .held(let name) = self else { return }
    self = .notHeld
    try connection.perform(.delete(name))
  }
}
