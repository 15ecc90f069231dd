import AMQP
import Foundation
import TestSupport
import Testing
import WorkQueue

/// Tests the weekly delay queues, which have no delivery limit from RabbitMQ 4.0 on.
@Suite(.live, .everyVersion) struct DelayQueueLimitTests {
  private let queue = freshQueue()
  private var delays: String { delayQueue(of: queue, by: .seconds(7 * 3600)) }

  /// Declares the delay queue as workq 2.4 does, and returns the argument that the broker has named in a refusal.
  private func declareAsEarlierRelease() throws -> String? {
    let connection = try Connection.open(to: Address(url: Broker.shared.url), options: Connection.Options())
    defer { connection.close() }
    let declaration = try #require(DelayQueue(name: delays)).declaration
    do throws(AMQPError) {
      try connection.perform(.declare(declaration))
      return nil
    } catch {
      return error.mismatch?.property ?? error.detail
    }
  }

  @Test(.slow) func `25 removals leave the other tasks delayed`() throws {
    let tasks = (1...27).map { "<\($0)>" }
    try Program.workq("publish", "-l", "-q", queue, "--delay", "7h")
      .succeed(input: Array(tasks.joined(separator: "\n").utf8))
    for task in tasks.prefix(25) { try Program.workq("purge", delays, "--grep", task, "-f").succeed() }
    try expectEmpty(queue)
    try expect(drain(delays).map(\.text), equals: ["<26>", "<27>"])
  }

  /// A publisher of 2.4 uses an existing delay queue if the broker accepts its declare, or refuses only the expiry.
  @Test func `a publisher of 2.4 can use a new delay queue`() throws {
    try Program.workq("publish", "-q", queue, "--delay", "7h", "task").succeed()
    try #expect([nil, "x-expires"].contains(declareAsEarlierRelease()))
  }

  @Test func `a publisher uses the delay queue that 2.4 has created`() throws {
    try expect(declareAsEarlierRelease(), equals: nil)
    try Program.workq("publish", "-q", queue, "--delay", "7h", "task").succeed()
    try expectWaiting(in: delays, equals: 1)
  }
}
