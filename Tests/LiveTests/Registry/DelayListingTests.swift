import Foundation
import TestSupport
import Testing

/// Tests how the registry gets the queues of `publish --delay`, and what `--delay all` does with them.
@Suite(.live) struct DelayListingTests {
  private let host: OwnVirtualHost

  init() throws {
    host = try OwnVirtualHost()
    try host.workq("publish", "-q", "mail", "--delay", "7h", "a").succeed()
    try host.workq("publish", "-q", "mail", "--delay", "40d", "b").succeed()
  }

  private func delayedRows(_ arguments: String...) throws -> Int {
    try Program.workq(["status"] + arguments).at(host.broker).run().outputLines.count {
      $0.contains(#/^mail\.delay\.\S+ +1 /#)
    }
  }

  @Test(.everyVersion) func `status shows the listed delays only with --delay all`() throws {
    try expect(delayedRows("mail"), equals: 0)
    try expect(delayedRows("--all-queues"), equals: 0)
    try expect(delayedRows("mail", "--delay", "all"), equals: 2)
  }

  @Test func `a publish into an existing delay queue does not list it, but declare does`() throws {
    _ = try Peer.delete("workq.queues", at: host.broker)
    try host.workq("publish", "-q", "mail", "--delay", "40d", "c").succeed()
    try expect(Broker.shared.queueTypes(in: host.name)["workq.queues"], equals: nil)
    try host.workq("declare", delayQueue(of: "mail", by: .seconds(40 * 86_400))).succeed()
    let table = try host.workq("status", "mail", "--delay", "all").succeed().output
    #expect(table.contains("mail.delay.3456000000ms"), "\(table)")
  }

  @Test func `a list that is no stream fails no publish`() throws {
    _ = try Peer.delete("workq.queues", at: host.broker)
    try host.workq("declare", "workq.queues", "--max-length", "0", "--overflow", "reject-publish").succeed()
    try host.workq("publish", "-q", "mail", "--delay", "50d", "c").succeed()
    try expectWaiting(in: delayQueue(of: "mail", by: .seconds(50 * 86_400)), at: host.broker, equals: 1)
  }

  @Test func `wait counts the delayed tasks, and waits for them only with --delay all`() throws {
    let result = try host.workq("wait", "mail").succeed()
    #expect(
      result.error == "workq: 2 delayed tasks remain for 'mail' (to wait for them, too, add --delay all)\n")
    let patient = try host.workq("wait", "mail", "--delay", "all", "--json").start()
    try patient.waitForOutput(#""scheduled":2"#)
    try host.workq("purge", "mail", "--all", "--delay", "all", "--force").succeed()
    try expect(patient.end().status, equals: 0)
  }

  @Test func `purge counts the delayed tasks, which stay listed without their work queue`() throws {
    let result = try host.workq("purge", "mail", "--all", "--delete", "--force").succeed()
    #expect(
      result.error.containsWhole("2 delayed tasks remain for 'mail' (to remove them, too, add --delay all)"))
    try expect(delayedRows("--all-queues", "--delay", "all"), equals: 2)
    try host.workq("purge", "mail", "--all", "--delete", "--delay", "all", "--force").succeed()
    try expect(delayedRows("--all-queues", "--delay", "all"), equals: 0)
  }

  @Test(arguments: ["status", "wait", "purge"])
  func `--delay all is refused without the list`(subcommand: String) throws {
    var program = host.workq(subcommand, "mail", "--delay", "all")
    program.environment["WORKQ_QUEUE_LIST"] = "off"
    let result = try program.run()
    #expect(result.status == 64)
    #expect(result.error.contains("needs the list of queues"), "\(result.error)")
  }
}
