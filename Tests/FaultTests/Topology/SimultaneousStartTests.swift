import TestSupport
import Testing

/// Tests clients that meet a quorum queue which the broker has recorded, but not started yet; see `QueueStartRetry`.
///
/// The tests run alone, because a publisher retries a nack for only one second.
@Suite(.alone, .everyVersion) struct SimultaneousStartTests {
  private let queue = freshQueue("together")

  @Test(arguments: [
    (["work", "--idle-timeout", "1s", "--", "true"], 0),
    (["work", "--idle-timeout", "1s", "--no-reconnect", "--", "true"], 0),
    (["declare", "--type", "quorum"], 0), (["publish", "a"], 4),
    (["publish", "--unless-waiting", "9", "a"], 4),
    (["publish", "--once-per", "1h", "a"], 1),
  ])
  func `clients that create one quorum queue together all succeed`(arguments: [String], taskCount: Int) throws
  {
    let broker = try DisposableBroker.get()
    var client = Program.workq(arguments).at(broker)
    client.environment["WORKQ_QUEUE"] = queue
    client.environment["WORKQ_QUEUE_TYPE"] = "quorum"
    try broker.delayStart(ofQuorumQueue: queue, milliseconds: 300)
    let creator = try client.start()
    try waitUntil("the broker has recorded the queue") { try broker.queueTypes()[queue] != nil }
    for running in try [creator] + (1...3).map({ _ in try client.start() }) {
      let end = try running.end()
      #expect(end.status == 0, "\(end.error)")
    }
    try expect(broker.taskCount(in: queue), equals: taskCount)
  }
}
