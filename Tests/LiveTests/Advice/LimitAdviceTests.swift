import TestSupport
import Testing

/// Tests the warnings about limits that discard tasks.
@Suite(.live) struct LimitAdviceTests {
  private func warnings(declaring queue: String = freshQueue("limit"), _ options: [String]) throws -> String {
    try Program.workq(["declare", queue] + options).succeed().error
  }

  @Test(arguments: ["--message-ttl", "--max-length", "--max-bytes"], ["classic", "quorum"])
  func `declare warns of a limit of 0 only for a new queue without dead letters`(limit: String, type: String)
    throws
  {
    let queue = freshQueue()
    let options = [limit, "0", "--type", type]
    let warning = try warnings(declaring: queue, options)
    #expect(warning.contains("with \(limit) 0, '\(queue)' discards"))
    try expect(warnings(declaring: queue, options), equals: "")
    try expect(warnings(options + ["--dead-letter"]), equals: "")
    try expect(warnings(options + ["--quiet"]), equals: "")
  }

  @Test func `a stream gets no warning of a limit of 0`() throws {
    try expect(warnings(["--type", "stream", "--max-bytes", "0"]), equals: "")
  }

  @Test func `publish warns of --ttl 0 only at a terminal`() throws {
    let arguments = ["publish", "-q", try emptyQueue(), "--ttl", "0", "task"]
    try expect(Program.workq(arguments).succeed().error, equals: "")
    for options in [[], ["--quiet"], ["--delay", "1h"], ["--ttl", "1"]] {
      let screen = try Program.workq(arguments + options).inTerminal().succeed().output
      #expect(screen.contains("with --ttl 0") == options.isEmpty, "\(options): \(screen)")
    }
  }

  @Test(.everyVersion) func `declare warns of a new quorum queue that would refuse copies`() throws {
    let queue = freshQueue()
    let options = ["--type", "quorum", "--max-length", "5", "--overflow", "reject-publish"]
    let hasDefaultLimit = try Broker.shared.version >= RabbitMQVersion(4, 0)
    try expect(warnings(declaring: queue, options).contains("at its delivery limit"), equals: hasDefaultLimit)
    try expect(warnings(declaring: queue, options), equals: "")
    try expect(warnings(options + ["--dead-letter"]), equals: "")
  }

  @Test(
    .everyVersion, arguments: [(limit: 999_999, isReachable: true), (limit: 1_000_000, isReachable: false)])
  func `declare warns of refused copies only below a delivery limit of a million`(
    limit: Int, isReachable: Bool
  ) throws {
    let options = [
      "--type", "quorum", "--max-length", "5", "--overflow", "reject-publish", "--delivery-limit", "\(limit)",
    ]
    let mustWarn = try Broker.shared.version >= RabbitMQVersion(4, 0) && isReachable
    try expect(warnings(options).contains("at its delivery limit"), equals: mustWarn)
  }

  @Test(.everyVersion, arguments: [["--max-length", "20"], ["--max-bytes", "1M"]])
  func `declare warns that delayed retries can hang a queue that drops its head`(limit: [String]) throws {
    let cure = ["--overflow", "reject-publish", "--dead-letter"]
    let delayed = ["--type", "quorum", "--retry-delay", "1m"]
    let delaysRetries = try Broker.shared.version >= RabbitMQVersion(4, 3)
    for options in [[], ["--overflow", "drop-head"], ["--dead-letter"]] {
      let warning = try warnings(delayed + limit + options)
      #expect(
        warning.contains("create it with \(cure.joined(separator: " "))") == delaysRetries, "\(warning)")
      #expect(warning.contains("unless a policy sets reject-publish") == delaysRetries, "\(warning)")
    }
    for options in [delayed + limit + cure, delayed, ["--type", "quorum"] + limit] {
      try #expect(!warnings(options).contains("hangs"))
    }
  }

  @Test func `declare advises a delivery limit of 15, and warns only below 5`() throws {
    let warning = try warnings(["--type", "quorum", "--delivery-limit", "4"])
    #expect(warning.contains("a limit of 15 or more"))
    try expect(warnings(["--type", "quorum", "--delivery-limit", "5"]), equals: "")
  }
}
