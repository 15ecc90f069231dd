import AMQP

@testable import WorkQueue

/// A publisher without a broker, which gives each task the result that the test has chosen.
struct ScriptedPublisher: SpoolPublisher {
  /// What happens to a task.
  enum Response {
    case confirm
    /// The task alone gets this error.
    case fail(AMQPError)
    /// The publisher gives up with this error.
    case giveUp(AMQPError)
  }

  /// Chooses the response to the task with this body.
  var respond: (String) -> Response = { _ in .confirm }
  /// Returns the error with which `checkForResourceAlarm()` fails, if any.
  var alarm: () -> AMQPError? = { nil }
  var readyCount: Result<Int, AMQPError> = .success(0)
  private(set) var alarmCheckCount: Int = 0
  /// The bodies of all tasks that were sent, and of the confirmed tasks among them.
  private(set) var sent: [String] = []
  private(set) var confirmed: [String] = []

  mutating func checkForResourceAlarm() throws(AMQPError) {
    alarmCheckCount += 1
    if let error = alarm() { throw error }
  }

  mutating func fetchReadyCount(in family: QueueFamily) throws(AMQPError) -> Int { try readyCount.get() }

  mutating func publish(_ source: inout some TaskSource & ~Copyable) throws(AMQPError) {
    while case .task(let task) = source.next() {
      let body = String(decoding: task.envelope.message.body, as: UTF8.self)
      sent.append(body)
      switch respond(body) {
      case .confirm:
        confirmed.append(body)
        source.handleResult(of: task, error: nil)
      case .fail(let error):
        source.handleResult(of: task, error: error)
      case .giveUp(let error):
        source.handleAbandonedTask(task, error: error)
        throw error
      }
    }
  }
}
