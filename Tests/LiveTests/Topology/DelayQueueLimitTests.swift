import AMQP
import Foundation
import TestSupport
import Testing
import WorkQueue

/// Tests the weekly delay queues, which have no delivery limit from RabbitMQ 4.0 on.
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
}
