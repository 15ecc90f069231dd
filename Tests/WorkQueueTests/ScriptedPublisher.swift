import AMQP
import SystemSupport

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
  var readyCount: Int = 0
  private(set) var alarmCheckCount: Int = 0
  /// The bodies of all tasks that were sent, and of the confirmed ones among them.
  private(set) var sent: [String] = []
  private(set) var confirmed: [String] = []

  mutating func checkForResourceAlarm() throws(AMQPError) {
    alarmCheckCount += 1
    if let error = alarm() { throw error }
  }

  mutating func fetchReadyCount(in family: QueueFamily) throws(AMQPError) -> Int { readyCount }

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

/// A spool in a temporary directory, with the events that were reported about it.
final class SpoolFixture {
  static let queueFull: AMQPError = AMQPError(.unavailable, operation: "publish", detail: "the queue is full")
  static let unreachable: AMQPError = AMQPError(
    .unreachable, operation: "connect", detail: "connection refused")
  static let lost: AMQPError = AMQPError(
    .connectionLost, operation: "publish", detail: "the connection was lost")

  let scratch: Scratch
  let system: ScriptedEnvironment = ScriptedEnvironment()
  var options: SpoolOptions
  private(set) var events: [SpoolEvent] = []

  init() throws {
    scratch = try Scratch()
    let directory = FilePath("\(scratch.path)/spool")
    options = SpoolOptions(directory: directory, replayedDirectories: [directory], lockTimeout: .zero)
  }

  /// Returns a task whose queue is the first character of its body: "a1" goes to the queue "a".
  static func envelope(_ body: String) -> Envelope {
    Envelope(Message(body: Array(body.utf8)), routingKey: String(body.prefix(1)))
  }

  func record(_ event: SpoolEvent) {
    events.append(event)
  }

  func open() throws -> Spool { try Spool(directory: options.directory) }

  /// Adds one segment for each list of bodies.
  func add(_ segments: [String]...) throws {
    for bodies in segments { try open().add(bodies.map(Self.envelope)) }
  }

  /// Returns the bodies in the spool, by segment.
  func contents() throws -> [[String]] { try textsBySegment(open()) }
}
