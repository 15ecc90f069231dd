import AMQP
import Foundation
import TestSupport
import Testing

@testable import WorkQueue

/// Tests the retry and delay queues, which have no delivery limit that would count readings.
@Suite(.live, .everyVersion) struct DelayQueueLimitTests {
  private let queue = freshQueue()
  private var delays: String { delayQueue(of: queue, by: .seconds(7 * 3600)) }

  @Test(.slow) func `25 removals leave the other tasks delayed`() throws {
    let tasks = (1...27).map { "<\($0)>" }
    try Program.workq("publish", "-l", "-q", queue, "--delay", "7h")
      .succeed(input: Array(tasks.joined(separator: "\n").utf8))
    for task in tasks.prefix(25) { try Program.workq("purge", delays, "--grep", task, "-f").succeed() }
    try expectEmpty(queue)
    try expect(drain(delays).map(\.text), equals: ["<26>", "<27>"])
  }

  @Test func `a publisher uses a delay queue that has the default limit, as 2.4 has created it`() throws {
    let connection = try Connection.open(to: Address(url: Broker.shared.url), options: Connection.Options())
    defer { connection.close() }
    try connection.perform(.declare(try #require(DelayQueue(name: delays)).declaration))
    try Program.workq("publish", "-q", queue, "--delay", "7h", "task").succeed()
    try expectWaiting(in: delays, equals: 1)
  }

  private func failOnce() throws {
    try publish(["task"], to: queue)
    try worker(queue, ["--count", "1", "--retry-delay", "1h"], script: "false").succeed()
  }

  @Test(.slow) func `25 looks start neither a retry nor a long delay`() throws {
    try failOnce()
    try Program.workq("publish", "-q", queue, "--delay", "40d", "reminder").succeed()
    for _ in 1...25 {
      let look = try Program.workq("peek", queue, "--all", "--delay", "40d").succeed()
      #expect(!look.error.contains("early"), "\(look.error)")
    }
    try expectEmpty(queue)
    try expectWaiting(in: retryQueue(of: queue, after: .seconds(3600)), equals: 1)
  }

  /// The first is a queue of workq 3.1, and the second one that has outlived an upgrade of RabbitMQ to 4.3.
  @Test(
    .enabled(if: try Broker.shared.version >= RabbitMQVersion(4, 0), "no default limit"),
    arguments: [true, false])
  func `an existing retry queue is used as it is, and readers warn only about a limit`(hasLimit: Bool) throws
  {
    let retries = DelayQueue.retry(of: queue, after: .seconds(3600))
    let connection = try Connection.open(to: Address(url: Broker.shared.url), options: Connection.Options())
    defer { connection.close() }
    try connection.perform(.declare(hasLimit ? retries.declaration : retries.unlimitedDeclaration))
    try failOnce()
    try Program.workq("declare", retries.name, "--type", "quorum").succeed()
    try expectWaiting(in: retries.name, equals: 1)
    for _ in 1...10 { try Program.workq("peek", retries.name).succeed() }
    let hasWarned = try Program.workq("peek", retries.name).succeed().error.contains("starts a task early")
    try expect(hasWarned, equals: hasLimit && Broker.shared.version < RabbitMQVersion(4, 3))
  }
}
