import TestSupport
import Testing

/// Tests quorum queues in two virtual hosts, to which RabbitMQ gives the same internal name.
@Suite(.live, .everyVersion) struct NameCollisionTests {
  @Test func `the error names the collision, and the first queue keeps its task`() throws {
    let shop = try OwnVirtualHost()
    let otherName = shop.name + "_test"
    try Broker.shared.addVirtualHost(otherName)
    defer { try? Broker.shared.deleteVirtualHost(otherName) }
    try shop.sh("workq declare test_mail --type quorum; workq publish -q test_mail a")
    for command in [
      ["declare", "mail"], ["publish", "-q", "mail", "b"], ["publish", "-q", "mail", "--lines"],
    ] {
      var program = Program.workq(command + ["--vhost", otherName])
      program.environment["WORKQ_QUEUE_TYPE"] = "quorum"
      let result = try program.run(input: Array("b\n".utf8))
      #expect(result.status == 75, "\(command)")
      #expect(
        result.error.contains("cluster_not_formed; if this lasts, choose another name"), "\(result.error)")
    }
    try expect(drain("test_mail", at: shop.broker).map(\.text), equals: ["a"])
  }
}
