import Foundation
import TestSupport
import Testing

/// Tests `status --summary`, and when it is the default.
@Suite(.live) struct StatusSummaryTests {
  private let host: OwnVirtualHost

  init() throws { host = try OwnVirtualHost() }

  /// Returns the cells of the summary's row for `mail`, without the name, separated by single spaces.
  private func row(_ program: Program) throws -> String {
    let line = try program.succeed().outputLines.first { $0.hasPrefix("mail ") } ?? ""
    return line.split(whereSeparator: \.isWhitespace).dropFirst().joined(separator: " ")
  }

  private var summary: Program { host.workq("status", "mail", "--summary") }

  @Test(.everyVersion) func `one row counts the tasks in every place, and a terminal gets it`() throws {
    try publish(["a", "b", "c"], to: "mail", at: host.broker)
    _ = try worker("mail", ["--drain"], script: "exit 65").at(host.broker).run()
    for delay in ["1h", "2h"] {
      try publish(["retried"], to: "mail", at: host.broker)
      let failing = worker("mail", ["--drain", "--retry-delay", delay], script: "exit 1").at(host.broker)
      try expect(failing.run().status, equals: 75)
    }
    try host.workq("publish", "-q", "mail", "--delay", "7h", "later").succeed()
    try publish((1...9).map { "\($0)" }, to: "mail", at: host.broker)
    let busy = try worker("mail", ["-j", "4", "--prefetch", "6"], script: "sleep 600").at(host.broker).start()
    try waitUntil("the row is complete") { try row(summary) == "5 4 2 1 3 1" }
    try waitUntil("the object is complete") {
      try host.workq("status", "mail", "--summary", "--json").succeed().output.hasPrefix(
        #"{"consumers":1,"delayed":1,"exists":true,"parked":3,"queue":"mail","running":4,"scheduled":2,"#)
    }
    let screen = try host.workq("status").inTerminal().succeed().output
    #expect(screen.hasPrefix("QUEUE  WAITING  RUNNING  RETRY  DELAYED  PARKED  CONSUMERS"), "\(screen)")
    #expect(!screen.contains("mail."), "\(screen)")
    for program in [host.workq("status", "mail"), host.workq("status", "mail", "mail.failed").inTerminal()] {
      try #expect(program.succeed().output.contains(/mail.failed +3 +0/))
    }
    #expect(busy.isRunning)
  }

  @Test func `a consumer that does not answer makes only its own queue's running tasks unknown`() throws {
    try host.workq("declare", "mail", "idle").succeed()
    let silent = try worker("mail", ["--no-control"], script: "true").at(host.broker).start()
    try waitUntil("the worker consumes") { try consumers(of: "mail", at: host.broker) == 1 }
    try expect(row(summary), equals: "0 ? 0 0 0 1")
    let objects = try host.workq("status", "--all-queues", "--summary", "--json").succeed().outputLines
    #expect(objects.map { $0.contains(#""running":null"#) } == [false, true])
    #expect(silent.isRunning)
  }

  @Test(.everyVersion) func `what the user may not see is unknown, and changes no exit code`() throws {
    try host.workq("publish", "-q", "mail", "--delay", "7h", "later").succeed()
    let user = freshQueue("user")
    try Broker.shared.addUser(user, password: "secret")
    defer { try? Broker.shared.deleteUser(user) }
    try Broker.shared.setPermissions(of: user, configure: "^mail", write: "^$", read: "^mail", in: host.name)
    let url = host.broker.url.replacing(/\/\/[^@]*@/, with: "//\(user):secret@")
    try expect(row(summary.at(host.broker.with(url: url))), equals: "0 ? ? ? 0 0")
  }

  @Test func `a deleted queue keeps its row while tasks are delayed`() throws {
    try host.workq("publish", "-q", "mail", "--delay", "7h", "later").succeed()
    try host.workq("purge", "mail", "--delete", "--force").succeed()
    try expect(row(host.workq("status", "--all-queues", "--summary")), equals: "missing 0 0 1 0 -")
    try expect(summary.run().status, equals: 78)
  }
}
