/// What becomes of a task after an attempt; `Planner` turns a decision into steps.
package enum Decision: Equatable, Sendable {
  /// The task is done, and is acked.
  case ack
  /// The task runs again after a delay.
  ///
  /// A copy waits in a delay queue, and the original is acked. With `--retry-by broker`, the original is rejected with
  /// requeue instead, and its queue chooses the delay.
  case retry(after: Duration)
  /// The task has failed, and goes back to its queue without a delay.
  case requeue
  /// A copy of the task goes to the failed queue, and the original is acked.
  case park
  /// The task is rejected without requeue, so that its queue discards or dead-letters it.
  case drop
  /// The task goes back to its queue without having failed, and keeps its number of attempts.
  case release

  /// After how long a failed task runs again; nil for all other tasks.
  var retryDelay: Duration? {
    switch self {
    case .retry(let delay): delay
    case .requeue: .zero
    case .ack, .park, .drop, .release: nil
    }
  }

  /// Whether the task does not run again.
  var isFinal: Bool {
    switch self {
    case .ack, .park, .drop: true
    case .retry, .requeue, .release: false
    }
  }
}
