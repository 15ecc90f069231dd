package import AMQP

/// Why a worker stops.
package enum StopReason: Equatable, Sendable {
  case signal(Int32)
  /// It has reached its bound.
  case limitReached
  /// This number of tasks has failed in a row, and a bounded run does not wait until that is over.
  case tooManyFailures(taskCount: Int)
  /// The command cannot be run; `isDraft` when memory or processes are short, or the program is being written.
  case unrunnable(String, isTemporary: Bool)
  /// An error that a new connection would not resolve, or that lasted too long.
  case failure(AMQPError)

  /// Whether nothing more can be done for the tasks that the worker holds.
  var isFailure: Bool {
    switch self {
    case .signal, .limitReached, .tooManyFailures: false
    case .unrunnable, .failure: true
    }
  }
}
