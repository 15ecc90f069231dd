/// An event that `workq` reports on stderr while it runs.
///
/// Tests wait for events by name, so that the wording of a message appears only here and in the tests of that message.
public enum ReportedEvent: Sendable {
  /// A subcommand has connected to the broker (reported with `--verbose`).
  case connected
  /// A worker that has a command has begun to consume its queues.
  case consuming
  /// A worker consumes this queue again, after the queue was deleted or has moved.
  case consumingAgain(String)
  /// A subcommand has created a queue that was missing.
  case declaredMissingQueue
  /// The first task has started (reported with `--verbose`).
  case started
  /// The task with this label, such as "[1] a", is done (reported with `--verbose`).
  case done(String)
  case connectionLost
  case reconnected
  /// The program will retry after a temporary refusal by the broker or a lost connection.
  case retrying
  /// The broker blocks publishers because of its "memory" or "disk" alarm.
  case publishersBlocked(alarm: String)
  /// A worker starts no tasks because of `workq pause`.
  case paused
  case pauseOver
  /// `workq pause` reports that it has paused exactly one worker.
  case workerPaused
  /// The subcommand is stopping, and takes no more tasks.
  case stopping
  /// A worker is stopping, and still has this number of running tasks.
  case finishing(Int)

  var message: String {
    switch self {
    case .connected: "connected to"
    case .consuming: "waiting for tasks"
    case .consumingAgain(let queue): "consuming from '\(queue)' again"
    case .declaredMissingQueue: "declared the missing queue"
    case .started: "started"
    case .done(let task): "\(task): done"
    case .connectionLost: "connection lost"
    case .reconnected: "connected again"
    case .retrying: "trying again"
    case .publishersBlocked(let alarm): "the broker blocks publishers (\(alarm) alarm)"
    case .paused: "paused by 'workq pause'"
    case .pauseOver: "the pause is over"
    case .workerPaused: "1 worker is paused"
    case .stopping: "stopping"
    case .finishing(let tasks): "stopping: finishing \(tasks) running \(tasks == 1 ? "task" : "tasks")"
    }
  }
}
