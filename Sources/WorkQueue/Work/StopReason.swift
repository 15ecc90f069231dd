package import AMQP

/// Why a worker shuts down.
package enum StopReason: Equatable, Sendable {
  case signal(Int32)
  /// One of the `RunLimits`, or `--max-failures`, was reached.
  case limitReached
  /// The probe of `--pause-after` has failed in a drain, which does not wait for the failures to end.
  case tooManyFailures(taskCount: Int)
  /// A drain has tried in vain to find out whether tasks are left.
  case countTimedOut(DrainObstacle)
  /// The next task has the field for one of `Worker.Options.unreplacedPlaceholders`, and has not run.
  ///
  /// This is no failure, so that `DeliveryLimitGuard` protects the task although a supervisor keeps restarting the worker.
  case unreplacedField(placeholder: String)
  /// A command has succeeded without reading its task; see `UnreadStdinRule`.
  case stdinUnread
  /// The command cannot be run; `isTemporary` if memory or processes are short, or the program's file is being written.
  case unrunnable(String, isTemporary: Bool)
  /// An error of the broker that a new connection would not fix, or that has lasted too long.
  case failure(AMQPError)

  /// Whether the worker can do nothing more for its tasks, and so does not wait for redeliveries.
  var isFailure: Bool {
    switch self {
    case .signal, .limitReached, .tooManyFailures, .countTimedOut, .unreplacedField, .stdinUnread: false
    case .unrunnable, .failure: true
    }
  }
}
