import Foundation
import TestSupport
import Testing

/// Tests the effects of broker policies, which a client cannot see through AMQP.
@Suite(.live) struct PolicyTests {
  private let host = "policy-\(freshQueue("host"))"

  private func workq(_ arguments: String...) -> Program {
    Program.workq([arguments[0], "--vhost", host] + arguments.dropFirst())
  }

  private func bodies(_ queue: String) throws -> [String] {
    try workq("peek", queue, "--json").succeed().outputLines.compactMap { line in
      line.firstMatch(of: /"body":"([^"]*)"/).map { String($0.1) }
    }
  }

  /// Up to RabbitMQ 4.2, a peek counts towards the delivery limit.
  @Test(.everyVersion) func `looks lose no task at a delivery limit of 1`() throws {
    try Broker.shared.addVirtualHost(host)
    defer { try? Broker.shared.deleteVirtualHost(host) }
    try Broker.shared.setPolicy("all", #"{"delivery-limit": 1}"#, for: ".*", priority: 0, in: host)
    _ = try workq("declare", "q", "q.failed", "--type", "quorum").succeed()
    let tasks = ["1", "2", "3", "4"]
    for queue in ["q", "q.failed"] {
      try expect(
        workq("publish", "-q", queue, "-l").run(input: Array(tasks.map { $0 + "\n" }.joined().utf8)).status,
        equals: 0)
    }
    for _ in 1...2 {
      _ = try workq("peek", "q", "-c", "1").succeed()
      _ = try workq("failed", "q").succeed()
    }
    for queue in ["q", "q.failed"] {
      try expect(bodies(queue), equals: tasks)
    }
  }

  @Test func `the manual's policy protects the tasks of a queue that is being converted`() throws {
    try Broker.shared.addVirtualHost(host)
    defer { try? Broker.shared.deleteVirtualHost(host) }
    try Broker.shared.setPolicy("all", #"{"max-length": 1}"#, for: ".*", priority: 0, in: host)
    let manual = try ManualPolicy()
    try Broker.shared.setPolicy("mail", manual.definition, for: manual.pattern, priority: 100, in: host)
    let queue = "mail.failed.converting"
    _ = try workq("declare", queue, "--type", "quorum").succeed()
    let tasks = ["1", "2", "3"]
    for task in tasks { _ = try workq("publish", "-q", queue, task).succeed() }
    try expect(bodies(queue), equals: tasks)
  }

  /// The policy is the one in the manual.
  @Test(.everyVersion) func `the manual's policy protects delayed and failed tasks from others`() throws {
    try Broker.shared.addVirtualHost(host)
    defer { try? Broker.shared.deleteVirtualHost(host) }
    let all = #"{"expires": 1000, "message-ttl": 100, "overflow": "drop-head", "delivery-limit": 1}"#
    try Broker.shared.setPolicy("all", all, for: ".*", priority: 0, in: host)
    let manual = try ManualPolicy()
    try Broker.shared.setPolicy("mail", manual.definition, for: manual.pattern, priority: 100, in: host)
    _ = try workq("publish", "--delay", "3s", "-q", "mail", "later").succeed()
    _ = try workq("publish", "-q", "mail", "fails").succeed()
    let worker = try workq(
      "work", "-q", "mail", "-v", "--on-exit", "65=park", "--", "sh", "-c", "cat; exit 65"
    ).start()
    try worker.waitForOutput("later")
    try worker.waitForError("[2] later: attempt 1 of 5 failed")
    worker.signal(SIGTERM)
    try expect(worker.end().status, equals: 0)
    try expect(bodies("mail.failed"), equals: ["fails", "later"])
  }
}

/// The ordinary policy that the checklist in docs/production.md sets for the queue `mail`.
private struct ManualPolicy {
  let pattern: String
  let definition: String

  init() throws {
    let page = try String(
      contentsOfFile: "\(TestEnvironment.repository)/docs/production.md", encoding: .utf8)
    let assignment = try #require(page.firstMatch(of: #/q=mail; pattern="([^"]*)"/#))
    let command = try #require(page.firstMatch(of: #/set_policy "protect-\$q" "\$pattern" '([^']*)'/#))
    pattern = String(assignment.1).replacing("$q", with: "mail")
    definition = String(command.1)
  }
}
