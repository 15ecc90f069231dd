import Foundation
import TestSupport
import Testing

private func canDelayRetries() throws -> Bool { try Broker.shared.version >= RabbitMQVersion(4, 3) }

/// Tests `declare --recreate` on queues in which the broker hides the tasks that are requeued.
@Suite(.live, .everyVersion, .enabled(if: try canDelayRetries(), "RabbitMQ 4.3 has delayed retries"))
struct DelayedRetryRecreateTests {
  private static func delayRetries(in queue: String, type: String = "all", milliseconds: Int = 600_000) throws
  {
    let keys = #"{"delayed-retry-type":"\#(type)","delayed-retry-min":\#(milliseconds)}"#
    try Broker.shared.setPolicy(queue, keys, for: "^\(queue)$", priority: 0, in: "/")
  }

  @Test func `a queue with --retry-delay is refused before any task moves`() throws {
    let fixture = try RecreateFixture(options: ["--type", "quorum", "--retry-delay", "1h"])
    let result = try fixture.recreate().run()
    #expect(result.status == 78)
    #expect(result.error.contains("--retry-delay"), "\(result.error)")
    #expect(!result.error.contains("to finish"), "\(result.error)")
    let advice = try Program.workq("declare", fixture.queue, "--type", "quorum", "--retry-delay", "2h").run()
      .error
    #expect(advice.contains("(to change it, use a policy; "), "\(advice)")
    try fixture.expectIntact(as: "quorum")
  }

  /// The short delay returns the test message while it is alive, and the long delay after it has expired.
  @Test(arguments: ["all", "failed", "returned"], [1500, 6000])
  func `a policy's delay is found, and leaves the tasks and no test message`(type: String, milliseconds: Int)
    throws
  {
    let fixture = try RecreateFixture(options: RecreateFixture.quorumOptions)
    try Self.delayRetries(in: fixture.queue, type: type, milliseconds: milliseconds)
    let result = try fixture.recreate().run()
    #expect(result.status == 78)
    #expect(result.error.contains("can hide tasks"), "\(result.error)")
    try waitUntil("nothing is hidden") { try Broker.shared.taskCount(in: fixture.queue) == 20 }
    try fixture.expectIntact(as: "quorum")
  }

  @Test func `a queue whose tasks are all hidden is not deleted`() throws {
    let fixture = try RecreateFixture(taskCount: 3, options: RecreateFixture.quorumOptions)
    try Self.delayRetries(in: fixture.queue)
    try fixture.sh("workq work $q --count 3 --retry-by broker -- false")
    try expect(fixture.recreate().run().status, equals: 78)
    // The fourth is the test message.
    try expect(Broker.shared.taskCount(in: fixture.queue), equals: 4)
  }

  @Test func `tasks that a removed policy has hidden are reported as deleted`() throws {
    let fixture = try RecreateFixture(options: RecreateFixture.quorumOptions)
    try Self.delayRetries(in: fixture.queue)
    try fixture.sh("workq work $q --count 3 --retry-by broker -- false")
    try Self.delayRetries(in: fixture.queue, type: "disabled")
    let result = try fixture.recreate().run()
    #expect(result.status == 3)
    #expect(result.error.contains("was recreated, but has lost 3 tasks"), "\(result.error)")
    try expect(waiting(in: fixture.queue), equals: 17)
  }

  @Test func `a recipe's temporary queue that can hide tasks is emptied, but not deleted`() throws {
    let fixture = try RecreateFixture()
    try fixture.sh(
      """
      workq declare $q.converting --type quorum --overflow reject-publish
      workq move $q $q.converting; workq purge $q --delete --force
      """)
    try Self.delayRetries(in: fixture.temporary)
    try Peer.borrow(5, from: fixture.temporary, for: 0)
    try expect(fixture.recreate().run().status, equals: 78)
    try expect(waiting(in: fixture.queue), equals: 15)
    try expect(Broker.shared.taskCount(in: fixture.temporary), equals: 5 + 1)
  }

  @Test func `a worker does not run a test message that was dead-lettered and retried`() throws {
    let fixture = try RecreateFixture(taskCount: 1, options: ["--type", "quorum", "--dead-letter"])
    try Self.delayRetries(in: fixture.queue, milliseconds: 6000)
    try expect(fixture.recreate().run().status, equals: 78)
    try expectWaiting(in: "\(fixture.queue).failed", equals: 1)
    try fixture.sh("workq retry $q")
    try fixture.sh("workq publish -q $q --type workq.recreate-probe 2")
    try expect(fixture.sh("workq work $q --drain --argument -- echo").outputLines, equals: ["1", "2"])
    try expect(Broker.shared.taskCount(in: fixture.queue), equals: 0)
  }

  @Test func `a change does not move the test message of a killed run`() throws {
    let fixture = try RecreateFixture(options: RecreateFixture.quorumOptions)
    try fixture.sh(
      #"workq publish -q $q --type workq.recreate-probe "This is no task, but a test by 'workq declare --recreate'.""#
    )
    try fixture.recreate().succeed()
    try fixture.expectIntact(as: "quorum")
  }
}
