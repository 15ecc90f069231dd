import TestSupport
import Testing

private var refusesInspection: Bool { get throws { try Broker.shared.version >= RabbitMQVersion(4, 3) } }

/// A user who may not inspect some listed queues, which RabbitMQ 4.3 refuses as it refuses missing ones.
@Suite(.live, .everyVersion, .enabled(if: try refusesInspection, "RabbitMQ 4.3 came with this refusal"))
final class ForbiddenQueueTests {
  private let host: OwnVirtualHost

  /// Parks one task of "mail", and leaves one in a retry queue with an unusual delay.
  init() throws {
    host = try OwnVirtualHost()
    try publish(["65", "1"], to: "mail", at: host.broker)
    _ = try worker("mail", ["--drain", "--retry-delay", "10m"], script: "exit $(cat)").at(host.broker).run()
  }

  /// Lets the user access only the registry and the queues that match a pattern.
  private func permit(_ pattern: String) throws {
    let names = "^(workq[.]queues|amq[.]default|\(pattern))$"
    try Broker.shared.setPermissions(of: "guest", configure: names, write: names, read: names, in: host.name)
  }

  @Test(arguments: ["configure", "write", "read"])
  func `any permission is enough to inspect a queue, as the refusal says`(right: String) throws {
    try permit("none")
    let refusal = try host.workq("status", "mail").run().error
    #expect(refusal.contains("any one is enough"), "\(refusal)")

    let pattern = { (name: String) in name == right ? "^mail$" : "^$" }
    try Broker.shared.setPermissions(
      of: "guest", configure: pattern("configure"), write: pattern("write"), read: pattern("read"),
      in: host.name)
    try host.workq("status", "mail").succeed()
  }

  @Test func `status, failed, retry and purge do not take a refused queue for a missing one`() throws {
    try permit("none")
    try expect(host.workq("status", "--all-queues", "--max-waiting", "0").run().status, equals: 77)

    try permit("mail")
    try expect(host.workq("status", "--all-queues", "--max-failed", "0").run().status, equals: 77)
    try host.workq("status", "--all-queues", "--max-waiting", "0").succeed()
    let table = try host.workq("status", "mail").succeed().output
    #expect(table.contains(/mail.failed +unknown/), "\(table)")
    try expect(host.workq("purge", "--all", "--force", "mail").run().status, equals: 77)

    try permit("mail|mail[.]failed")
    try host.workq("purge", "--force", "mail.failed").succeed()
    let failed = try host.workq("failed", "mail").succeed().error
    #expect(failed.contains("ACCESS_REFUSED"), "\(failed)")
    #expect(failed.contains("no parked tasks in 'mail'"), "\(failed)")
    try expect(host.workq("retry", "mail", "--now").run().status, equals: 77)
  }
}
