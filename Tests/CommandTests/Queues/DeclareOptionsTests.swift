import AMQP
import SystemSupport
import TestSupport
import Testing
import WorkQueue

@testable import workq

@Suite(.units) struct DeclareOptionsTests {
  private func parsed(_ options: [String]) throws -> QueueSettings {
    try CommandLines.settings(["declare"] + options).declare.queue
  }

  private func queue(_ options: String...) throws -> Queue? {
    try parsed(options).declaration(named: "q")
  }

  @Test func `declare leaves a queue's properties unspecified when no option sets them`() throws {
    try expect(queue(), equals: nil)
    try expect(queue("--durable"), equals: Queue(name: "q"))
    try expect(queue("--transient")?.isDurable, equals: false)
    try expect(queue("--auto-delete")?.isAutoDelete, equals: true)
  }

  @Test(
    arguments: [
      (["--type", "quorum"], ["x-queue-type": .text("quorum")]),
      (["--max-length", "5"], ["x-max-length": .int64(5)]),
      (["--max-bytes", "64k"], ["x-max-length-bytes": .int64(65_536)]),
      (["--overflow", "reject-publish"], ["x-overflow": .text("reject-publish")]),
      (["--message-ttl", "1.5s"], ["x-message-ttl": .int64(1500)]),
      (["--expires", "1h"], ["x-expires": .int64(3_600_000)]),
      (["--max-priority", "10"], ["x-max-priority": .int64(10)]),
      (["--delivery-limit", "0"], ["x-delivery-limit": .int64(0)]),
      (["--single-active-consumer"], ["x-single-active-consumer": .boolean(true)]),
      (["--consumer-timeout", "2h"], ["x-consumer-timeout": .int64(7_200_000)]),
      (
        ["--type", "quorum", "--retry-delay", "10s"],
        [
          "x-queue-type": .text("quorum"), "x-delayed-retry-type": .text("failed"),
          "x-delayed-retry-min": .int64(10_000), "x-delayed-retry-max": .int64(3_600_000),
        ]
      ),
      (
        ["--type", "quorum", "--retry-delay", "500ms", "--retry-max-delay", "1m"],
        [
          "x-queue-type": .text("quorum"), "x-delayed-retry-type": .text("failed"),
          "x-delayed-retry-min": .int64(500), "x-delayed-retry-max": .int64(60_000),
        ]
      ),
      (
        // The maximum delay is raised to the first delay, as it is for a worker.
        ["--type", "quorum", "--retry-delay", "2s", "--retry-max-delay", "1s"],
        [
          "x-queue-type": .text("quorum"), "x-delayed-retry-type": .text("failed"),
          "x-delayed-retry-min": .int64(2000), "x-delayed-retry-max": .int64(2000),
        ]
      ),
      (["--arg", "a=5", "--arg", "b:=5"], ["a": .text("5"), "b": .int64(5)]),
      (
        ["--dead-letter"],
        ["x-dead-letter-exchange": .text(""), "x-dead-letter-routing-key": .text("q.failed")]
      ),
      (
        ["--dead-letter", "dead", "--durable"],
        ["x-dead-letter-exchange": .text(""), "x-dead-letter-routing-key": .text("dead")]
      ),
    ] as [([String], FieldTable)])
  func `declare maps options to queue arguments`(options: [String], arguments: FieldTable) throws {
    let queue = try #require(try parsed(options).declaration(named: "q"))
    #expect(queue.arguments == arguments)
    #expect(queue.isDurable)
  }

  @Test(
    arguments: [
      (["--consumer-timeout", "1h"], "3.10", "ignores --consumer-timeout"),
      (["--consumer-timeout", "1h"], "3.12", nil),
      (["--type", "quorum", "--dead-letter", "--retry-delay", "10s"], "4.2", "ignores --retry-delay"),
      (["--type", "quorum", "--dead-letter", "--retry-delay", "10s"], "4.3", nil),
      (["--consumer-timeout", "1h", "--type", "quorum", "--dead-letter"], "4.3", nil),
      (["--max-priority", "3"], "3.10", nil), (["--type", "quorum"], "4.0", nil),
      (["--type", "stream"], "3.10", nil),
      (["--auto-delete"], "4.3", "deletes the queue with its tasks"),
      (["--type", "quorum", "--delivery-limit", "4"], "3.10", "drop a task that has never failed"),
      (["--type", "quorum", "--delivery-limit", "5"], "3.10", nil),
      (["--type", "quorum", "--delivery-limit", "0", "--dead-letter"], "4.3", nil),
    ] as [([String], String, String?)])
  func `the advice depends on the broker's version`(options: [String], version: String, note: String?) throws
  {
    let queue = try #require(try parsed(options).declaration(named: "q"))
    let brokerVersion = try #require(BrokerVersion(serverVersion: "RabbitMQ \(version).0"))
    let notes = DeclareAdvice.warnings(for: queue, on: brokerVersion)
    if let note {
      #expect(notes.count == 1, "\(notes)")
      #expect(notes.first?.contains(note) == true, "\(notes)")
    } else {
      #expect(notes == [])
    }
  }

  @Test(
    arguments: [
      (["--retry-delay", "1s", "--type", "classic"], "leave out --type"),
      (["--retry-max-delay", "1s", "--type", "quorum"], "--retry-max-delay needs --retry-delay"),
    ])
  func `declare refuses retry delays that are unsupported or incomplete`(options: [String], reason: String) {
    let failure = #expect(throws: Failure.self) { try parsed(options) }
    #expect(failure?.status == .usage)
    #expect(failure?.message.contains(reason) == true, "\(failure?.message ?? "")")
  }

  @Test func `parses a binding as EXCHANGE:KEY, where the key may be empty or contain colons`() {
    #expect(
      Binding(argument: "logs:a:b.#")?.readings == [
        Binding.Reading(exchange: "logs", routingKey: "a:b.#"),
        Binding.Reading(exchange: "logs:a", routingKey: "b.#"),
      ])
    #expect(Binding(argument: "fan:")?.readings == [Binding.Reading(exchange: "fan", routingKey: "")])
  }

  @Test(
    arguments: [
      ("512", 512), ("64k", 65_536), ("16M", 16 << 20), ("2G", 2 << 30), ("0", 0), ("1K", 1024),
      ("9999999999G", nil), ("", nil), ("k", nil), ("-1", nil), ("1.5k", nil), ("1kb", nil), ("1 k", nil),
    ] as [(String, Int64?)])
  func `parses size suffixes as powers of 1024, and refuses an invalid size`(text: String, bytes: Int64?) {
    #expect((try? OptionValue.parseByteCount(text)) == bytes)
  }
}
