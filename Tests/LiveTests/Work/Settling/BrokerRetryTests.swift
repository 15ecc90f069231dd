import Foundation
import TestSupport
import Testing

/// Retries that the quorum queue itself delays (RabbitMQ 4.3 and later).
@Suite(.live) struct BrokerRetryTests {
  private static func canDelay() throws -> Bool { try Broker.shared.version >= RabbitMQVersion(4, 3) }

  private func queue() throws -> String {
    let queue = freshQueue()
    let options = ["--type", "quorum", "--retry-delay", "300ms", "--retry-max-delay", "1s"]
    try expect(Program.workq(["declare", queue] + options).run().status, equals: 0)
    return queue
  }

  @Test(.everyVersion, .enabled(if: try canDelay(), "RabbitMQ 4.3 came with delayed retries"))
  func `the worker has the broker delay retries, counts attempts and parks the task after the last`() throws {
    let queue = try queue()
    try publish(["task"], to: queue)
    let start = Date.now
    let options = ["--retry-by", "broker", "--max-attempts", "3", "--count", "3"]
    let result = try worker(queue, options, script: "echo $WORKQ_ATTEMPT; exit 1").run()
    #expect(result.status == 1)
    #expect(result.outputLines == ["1", "2", "3"])
    #expect(result.error.contains("attempt 1 of 3 failed: exit status 1"), "\(result.error)")
    #expect(result.error.contains("; retried by the broker"), "\(result.error)")
    // 300 ms after the first failure, and 600 ms after the second.
    #expect(Date.now.timeIntervalSince(start) >= 0.9)
    let parked = try #require(try SeenMessage.take(from: "\(queue).failed"))
    #expect(parked.headers["x-workq-attempts"] as? Int == 3)
    try expectEmpty(queue)
    let copies = retryQueue(of: queue, after: .seconds(10))
    try expect(Program.workq("declare", "--check", copies).run().status, equals: 78)
  }

  @Test(.everyVersion, .enabled(if: try canDelay(), "RabbitMQ 4.3 came with delayed retries"))
  func `a drain exits with 75 if it leaves a retry to the broker, and with 0 if it has run the retry`() throws
  {
    let options = ["--retry-by", "broker", "--drain", "--quiet"]
    let script = "[ $WORKQ_ATTEMPT = 2 ]"
    let delaying = freshQueue()
    try Program.workq("declare", delaying, "--type", "quorum", "--retry-delay", "1h").succeed()
    try publish(["task"], to: delaying)
    let result = try worker(delaying, options, script: script).run()
    #expect(result.status == 75)
    #expect(result.error == "workq: 1 task failed, and is left to the broker for a retry\n")

    let undelaying = freshQueue()
    try publish(["task"], to: undelaying)
    try worker(undelaying, options, script: script).succeed()
    try expectEmpty(undelaying)
  }

  @Test(.everyVersion, .enabled(if: try canDelay(), "RabbitMQ 4.3 came with delayed retries"))
  func `a delivery count that came with the task uses no attempt`() throws {
    let queue = try queue()
    try SeenMessage.put("moved", #"{"headers": {"x-delivery-count": 9}}"#, to: queue)
    try Program.workq("peek", queue).succeed()
    let result = try worker(queue, ["--retry-by", "broker", "--drain"], script: "echo $WORKQ_ATTEMPT")
      .succeed()
    #expect(result.outputLines == ["1"])
  }

  @Test(
    .everyVersion, .enabled(if: try canDelay(), "RabbitMQ 4.3 came with delayed retries"),
    arguments: [0, 2, 20])
  func `a task that another queue has dead-lettered gets all its attempts`(deliveryLimit: Int) throws {
    let queue = try queue()
    let first = freshQueue()
    try Program.workq("declare", first, "--delivery-limit", "\(deliveryLimit)", "--dead-letter=\(queue)")
      .succeed()
    try publish(["task"], to: first)
    try waitUntil("the task is dead-lettered") {
      try Peer.borrow(1, from: first, for: 0)
      return try waiting(in: queue) == 1
    }
    let options = ["--retry-by", "broker", "--max-attempts", "3", "--count", "3"]
    let script = "echo $WORKQ_ATTEMPT $WORKQ_HEADER_X_FIRST_DEATH_REASON; exit 1"
    let result = try worker(queue, options, script: script).run()
    #expect(result.outputLines == (1...3).map { "\($0) delivery_limit" })
    #expect(!result.error.contains("without a delay"), "\(result.error)")
    try expectWaiting(in: "\(queue).failed", equals: 1)
  }

  @Test(.everyVersion, .enabled(if: try canDelay(), "RabbitMQ 4.3 came with delayed retries"))
  func `the worker says once that retries come back without a delay`() throws {
    let queue = freshQueue()
    try publish(["a", "b", "c"], to: queue)
    let result = try worker(queue, ["--retry-by", "broker", "--drain"], script: "exit 1").run()
    #expect(result.error.ranges(of: "returns failed tasks without a delay").count == 1, "\(result.error)")
  }

  @Test(.everyVersion, .enabled(if: try canDelay(), "RabbitMQ 4.3 came with delayed retries"))
  func `a later drain does not succeed while a task waits for room in the failed queue`() throws {
    let queue = try queue()
    try Peer.declare("\(queue).failed", #"{"x-max-length":0,"x-overflow":"reject-publish"}"#)
    try publish(["task"], to: queue)
    let drain = worker(queue, ["--retry-by", "broker", "--drain"], script: "exit 65")
    try expect(drain.run().status, equals: 1)
    let later = try drain.run()
    #expect([1, 75].contains(later.status))
    #expect(!later.error.contains("--wait-for-retries"), "\(later.error)")
  }

  @Test(.everyVersion, .enabled(if: try canDelay(), "RabbitMQ 4.3 came with delayed retries"))
  func `publish --wait does not take a task for lost whose retry the broker delays`() throws {
    let queue = freshQueue()
    try Program.workq("declare", queue, "--type", "quorum", "--retry-delay", "25s").succeed()
    let worker = try worker(queue, ["--retry-by", "broker"], script: "[ $WORKQ_ATTEMPT = 2 ]").start()
    let result = try Program.workq("publish", "--wait", "120", "-q", queue, "task").run()
    #expect(result.status == 0, "\(result.error)")
    #expect(
      result.error.contains("because a worker uses --retry-by broker; still waiting"), "\(result.error)")
    #expect(worker.isRunning)
  }

  @Test(.everyVersion, .enabled(if: try canDelay(), "RabbitMQ 4.3 came with delayed retries"))
  func `publish --wait keeps waiting if no worker can rule out a retry by the broker`() throws {
    let queue = freshQueue()
    try Program.workq("declare", queue, "--type", "quorum", "--retry-delay", "1h").succeed()
    let publish = try Program.workq("publish", "--wait", "-q", queue, "task").start()
    _ = try worker(queue, ["--retry-by", "broker", "--count", "1", "--no-control"], script: "exit 1").run()
    try publish.waitForError("which only a running worker can rule out; still waiting")
    #expect(publish.isRunning)
  }

  @Test(.everyVersion, .enabled(if: try canDelay(), "RabbitMQ 4.3 came with delayed retries"))
  func `wait says that it cannot see retries by the broker, also with --quiet`() throws {
    let queue = try queue()
    let worker = try worker(queue, ["--retry-by", "broker"], script: "true").start()
    try waitUntil("the worker consumes") { try consumers(of: queue) == 1 }
    let result = try Program.workq("wait", "--quiet", queue).run()
    #expect(result.status == 0)
    #expect(result.error.contains("use --retry-by broker, whose retries workq cannot see"), "\(result.error)")
    withExtendedLifetime(worker) {}
  }

  /// A classic queue neither delays nor counts retries.
  @Test(.everyVersion, .enabled(if: try canDelay(), "RabbitMQ 4.3 came with delayed retries"))
  func `the worker retries by copies when a classic queue takes the place of the quorum queue`() throws {
    let queue = try queue()
    let worker = try worker(queue, ["--retry-by", "broker"], script: "echo run; exit 1")
      .creatingClassicQueues().start()
    try worker.wait(for: .consuming)
    try Peer.delete(queue)
    try worker.wait(for: .declaredMissingQueue)
    try publish(["task"], to: queue)
    try worker.waitForError("; retry in 10 s")
    #expect(worker.output == "run\nrun\n")
    worker.signal(SIGTERM)
    try expect(worker.end().status, equals: 0)
  }

  @Test(.everyVersion, .enabled(if: try canDelay(), "RabbitMQ 4.3 came with delayed retries"))
  func `the worker pauses, and tries single tasks, when the broker delays retries`() throws {
    let queue = try queue()
    try publish(["a", "b", "c"], to: queue)
    let options = ["--retry-by", "broker", "--pause-after", "2"]
    let worker = try worker(queue, options, script: "echo run; exit 1").start()
    try worker.waitForError("trying another task in 20 s")
    worker.signal(SIGTERM)
    let result = try worker.end()
    #expect(result.status == 0)
    #expect(result.error.contains("failed in a row: pausing; trying one task in 10 s"), "\(result.error)")
    #expect(result.outputLines.count < 10, "\(result.error)")
  }

  @Test(.everyVersion, .enabled(if: try canDelay(), "RabbitMQ 4.3 came with delayed retries"))
  func `a pause ends with a good task behind the bad ones, also when the broker delays retries`() throws {
    let queue = try queue()
    try publish(["bad1", "bad2", "good"], to: queue)
    let options = ["--retry-by", "broker", "--pause-after", "2"]
    let worker = try worker(queue, options, script: "read x; echo $x; [ $x = good ]").start()
    try worker.waitForOutput("good")
    #expect(worker.isRunning)
  }

  @Test(.everyVersion, .enabled(if: try !canDelay(), "RabbitMQ 4.3 has delayed retries"))
  func `the worker refuses --retry-by broker when RabbitMQ is too old`() throws {
    let queue = freshQueue()
    try expect(Program.workq("declare", queue, "--type", "quorum").run().status, equals: 0)
    let result = try worker(queue, ["--retry-by", "broker", "--drain"], script: "exit 1").run()
    #expect(result.status == 78)
    #expect(result.error.contains("--retry-by broker needs RabbitMQ 4.3 or later, but this is RabbitMQ "))
  }

  @Test(
    .everyVersion, .enabled(if: try canDelay(), "RabbitMQ 4.3 came with delayed retries"),
    arguments: [true, false])
  func `the worker refuses --retry-by broker when the queue is not a quorum queue`(exists: Bool) throws {
    let queue = exists ? try classicQueue() : freshQueue()
    let result = try worker(queue, ["--retry-by", "broker", "--drain"], script: "exit 1")
      .creatingClassicQueues().run()
    #expect(result.status == 78)
    let advice = "declare --retry-delay 10s \(exists ? "--recreate " : "")\(queue)"
    #expect(result.error.contains("(workq \(advice))"), "\(result.error)")
    try Program.workq(advice.split(separator: " ").map(String.init) + (exists ? ["--force"] : [])).succeed()
    let arguments = try Broker.shared.arguments(ofQueue: queue)
    #expect(arguments.contains("x-delayed-retry-min"), "\(arguments)")
    #expect(arguments.contains("1000000000"), "\(arguments)")
  }
}
