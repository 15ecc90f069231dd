/// How a task is settled after an attempt.
package enum Decision: Equatable, Sendable {
  /// Done: acknowledged (`basic.ack`).
  case ack
  /// Retried after this time: a copy waits in the broker, and the original is acknowledged; or, if the policy says
  /// so, after a time that the queue decides (`basic.reject` with requeue).
  case retry(after: Duration)
  /// Requeued at once after a failure: `planRequeue(of:)` says how.
  case requeue
  /// Parked: a copy is published to the failed queue, and the original is acknowledged.
  case park
  /// Dropped, or dead-lettered if the queue says so (`basic.reject`).
  case drop
  /// Returned without a failure: `planRelease(of:)` says how.
  case release

  /// When the task is run again, if it is.
  var retryDelay: Duration? {
    switch self {
    case .retry(let delay): delay
    case .requeue: .zero
    case .ack, .park, .drop, .release: nil
    }
  }
}
