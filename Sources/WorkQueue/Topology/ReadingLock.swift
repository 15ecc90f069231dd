package import AMQP
internal import SystemSupport

/// Lets the readers of a queue take turns, because each would miss the tasks that another holds, and shuffle them.
///
/// The lock is an exclusive queue on the connection that holds the tasks, so a reader that dies releases both. A reader
/// that cannot get the lock reads without it. A drain and `workq wait` only test the lock (`ReaderSearch`).
package enum ReadingLock: Equatable {
  case held(name: String)
  /// The lock is released or not wanted, or the broker has refused it, as for a missing permission.
  case notHeld
  /// Another reader has kept the lock for as long as this reader can wait.
  case timedOut

  /// How long readers wait for each other.
  package static let timeout: Duration = .seconds(30)
  /// After this time, a client takes the owner of the lock for a reader, and tells the user about it.
  static let noticeDelay: Duration = .seconds(2)

  /// Waits for the lock of a queue; `connection` is replaced if the broker refuses the lock by closing it.
  ///
  /// `reportWait` is called once if the wait exceeds `noticeDelay`.
  package static func acquire(for queue: String, on connection: inout Connection, reportWait: () -> Void)
    throws(AMQPError) -> ReadingLock
  {
    let deadline: Instant = deadline(after: timeout, on: connection)
    var noticeTime = Instant.after(noticeDelay)
    var attempt = ReadingLockAttempt(for: queue)
    while true {
      let response: QueueResponse = try perform(.declare(attempt.lock), on: &connection)
      if attempt.isTesting, case .success = response { try connection.perform(.delete(attempt.lock.name)) }
      switch attempt.record(response) {
      case .granted:
        return .held(name: RelatedQueueNames.readingLock(for: queue))
      case .refused(let error):
        connection.options.logVerbose("reading '\(queue)' without a lock: \(error.detail)")
        return .notHeld
      case .unclear:
        continue
      case .taken(let retryDelay):
        guard !deadline.hasPassed else { return .timedOut }
        if noticeTime.hasPassed {
          noticeTime = .never
          reportWait()
        }
        // Waiting for an event, instead of sleeping, keeps the heartbeats going.
        _ = try connection.nextEvent(within: min(retryDelay, deadline.remaining ?? .zero))
      }
    }
  }

  /// Returns when a wait for a reader ends; a command with a time limit keeps half of its time for the rest of its work.
  static func deadline(after timeout: Duration, on connection: Connection) -> Instant {
    .after(min(timeout, connection.options.deadline.remaining.map { $0 / 2 } ?? timeout))
  }

  /// Returns the broker's response or refusal; a connection that the refusal has closed is replaced.
  static func perform(_ request: QueueRequest, on connection: inout Connection) throws(AMQPError)
    -> QueueResponse
  {
    do throws(AMQPError) {
      return .success(try connection.perform(request))
    } catch {
      if error.isCausedByRequest {
        connection = try connection.openAnother()
      } else if [.connectionLost, .timedOut, .interrupted].contains(error.kind) {
        throw error
      }
      return .failure(error)
    }
  }

  /// Releases the lock if it is held.
  package mutating func release(on connection: Connection) throws(AMQPError) {
    guard case .held(let name) = self else { return }
    self = .notHeld
    try connection.perform(.delete(name))
  }
}
