import AMQP
import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct LegacyRegistryQueueTests {
  @Test func `reads what a legacy registry queue records`() throws {
    let usual = try #require(LegacyRegistryQueue(name: "mail.worker.00000002710000036ee80"))
    #expect(usual.workQueue == "mail")
    #expect(usual.queuesByRoutingKey["workq/marks/mail/failed"] == "mail.failed")
    #expect(usual.queuesByRoutingKey["workq/marks/mail/20000"] == "mail.retry.20000ms")
    let other = try #require(
      LegacyRegistryQueue(name: "a.worker.0b.worker.0000036ee80000036ee8073682e626164"))
    #expect(other.workQueue == "a.worker.0b")
    #expect(other.queuesByRoutingKey["workq/marks/a.worker.0b/failed"] == "sh.bad")
  }

  @Test(arguments: [
    "mail", "mail.worker.1a2b3c4d", "mail.worker.0000000271", "mail.worker.00000036ee80000002710",
    "mail.worker.0zzzzzzzzzz0000036ee8", "mail.worker.00000000000-000000001",
  ])
  func `rejects the names of other queues`(name: String) { #expect(LegacyRegistryQueue(name: name) == nil) }
}
