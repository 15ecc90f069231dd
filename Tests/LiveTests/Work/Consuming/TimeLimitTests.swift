import Foundation
import TestSupport
import Testing

/// The broker's delivery acknowledgement timeout.
@Suite(.live) struct TimeLimitTests {
  /// Whether consumers can request a timeout, as in RabbitMQ 4.3 and later.
  private static func limitsByConsumer() throws -> Bool { try Broker.shared.version >= RabbitMQVersion(4, 3) }

  @Test(.everyVersion, .enabled(if: try limitsByConsumer(), "RabbitMQ 4.3 came with timeouts of consumers"))
  func `a task may take longer than its queue's consumer timeout`() throws {
    let queue = freshQueue()
    try Peer.declare(queue, #"{"x-queue-type":"quorum","x-consumer-timeout":2000}"#)
    try publish(["long"], to: queue)
    let result = try worker(queue, ["--count", "1"], script: "sleep 6; cat").run()
    #expect(result.status == 0)
    #expect(result.output == "long")
    #expect(!result.error.contains("the broker"), "\(result.error)")
    try expectEmpty(queue)
  }

  @Test(.everyVersion, .enabled(if: try limitsByConsumer(), "RabbitMQ 4.3 came with timeouts of consumers"))
  func `with --obey-consumer-timeout, the queue's consumer timeout applies`() throws {
    let queue = freshQueue()
    try Peer.declare(queue, #"{"x-queue-type":"quorum","x-consumer-timeout":2000}"#)
    try publish(["long"], to: queue)
    let gate = try NamedPipe()
    let options = ["--count", "1", "--obey-consumer-timeout"]
    let worker = try worker(queue, options, script: "read x <'\(gate.path)'").start()
    try worker.waitForError("or a task has reached the broker's consumer_timeout")
    try gate.write("\n")
    try expect(worker.end().status, equals: 0)
  }

  @Test(.everyVersion) func `warns when --timeout exceeds consumer_timeout, only if the worker obeys that`()
    throws
  {
    func error(_ options: String...) throws -> String {
      try worker(emptyQueue(), ["--drain"] + options, script: "true").succeed().error
    }
    let warning = try error("--timeout", "1h", "--obey-consumer-timeout")
    #expect(warning.contains("consumer_timeout, usually 30 min"), "\(warning)")
    try expect(error("--timeout", "5m", "--obey-consumer-timeout"), equals: "")
    try expect(error("--timeout", "1h"), equals: "")
  }
}
