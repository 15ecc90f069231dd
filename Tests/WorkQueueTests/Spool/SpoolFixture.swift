import AMQP
import SystemSupport
import TestSupport

@testable import WorkQueue

/// A spool in a temporary directory, with the events that were reported about it.
final class SpoolFixture {
  static let queueFull: AMQPError = AMQPError(.unavailable, operation: "publish", detail: "the queue is full")
  static let unreachable: AMQPError = AMQPError(
    .unreachable, operation: "connect", detail: "connection refused")
  static let lost: AMQPError = AMQPError(
    .connectionLost, operation: "publish", detail: "the connection was lost")

  let scratch: ScratchDirectory
  let system: ScriptedEnvironment = ScriptedEnvironment()
  var options: SpoolOptions
  private(set) var events: [SpoolEvent] = []

  init() throws {
    scratch = try ScratchDirectory.inMemory()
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
