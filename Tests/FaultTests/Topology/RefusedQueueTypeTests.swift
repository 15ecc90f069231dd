import TestSupport
import Testing

/// Tests a broker that refuses quorum queues, and closes the connection to do so.
@Suite(.live, .everyVersion) struct RefusedQueueTypeTests {
  @Test(
    .enabled(
      if: try Broker.shared.version >= RabbitMQVersion(4, 3), "RabbitMQ 4.3 can turn a queue type off"),
    arguments: [
      ["publish", "a"], ["work", "--idle-timeout", "1s", "--", "true"], ["declare", "--max-length", "5"],
      ["declare"], ["declare", "--durable"],
    ])
  func `a missing queue gets the broker's default type`(arguments: [String]) throws {
    let broker = try DisposableBroker.get()
    try broker.set("quorum_queues_enabled", "false")
    defer { try? broker.set("quorum_queues_enabled", "true") }
    let queue = freshQueue("refused")
    var client = Program.workq(arguments).at(broker)
    client.environment["WORKQ_QUEUE"] = queue
    try client.succeed()
    try expect(broker.queueTypes()[queue], equals: "classic")
  }
}
