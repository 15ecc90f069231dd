import Foundation
import TestSupport
import Testing

/// Tests that the queue registry lets commands find failed tasks without the name of a queue.
@Suite(.live) struct QueueRegistryTests {
  /// A private virtual host with three queues whose tasks have failed in different ways, as after an unattended night.
  private final class Night {
    let host: OwnVirtualHost
    var broker: Broker { host.broker }

    init() throws {
      host = try OwnVirtualHost()
      for (queue, tasks) in [
        ("fetch", ["http://a"]), ("mail", ["m1", "m2"]), ("pictures", ["p1", "p2", "p3"]),
      ] {
        try Program.workq("publish", "-q", queue, "-l").at(broker).succeed(
          input: Array(tasks.joined(separator: "\n").utf8))
      }
      try work("fetch", "--max-attempts", "1")
      try work("mail", "--max-attempts", "1", "--failed-queue", "trouble")
      try work("pictures", "--retry-delay", "3m")
    }

    private func work(_ queue: String, _ options: String...) throws {
      let arguments =
        ["work", queue, "--drain", "--quiet"] + options + ["--", "sh", "-c", "echo why >&2; exit 3"]
      _ = try Program.workq(arguments).at(broker).run()
    }

    func run(_ arguments: String..., inTerminal: Bool = false) throws -> Program.Result {
      let program = Program.workq(arguments).at(broker)
      return try (inTerminal ? program.inTerminal() : program).run()
    }
  }

  @Test(.everyVersion) func `a person sees all that failed without a name, and brings it back`() throws {
    let night = try Night()
    let seen = try night.run("failed", inTerminal: true).output
    for part in [
      "fetch         1  exit status 3 ", "mail          2  exit status 3 ",
      "pictures      3  exit status 3 (retry within 3 min)", "'http://a': why",
      "3 tasks parked in 'fetch.failed', 'trouble', 3 tasks scheduled for retry ",
      "(to retry them: workq retry --all-queues)",
    ] { #expect(seen.containsWhole(part), "\(seen)") }
    let back = try night.run("retry", "--all-queues")
    #expect(
      back.output
        == "fetch.failed -> fetch: 1 moved\ntrouble -> mail: 2 moved\npictures.retry.180000ms -> pictures: 3 moved\n"
    )
    let status = try night.run("status", inTerminal: true).output
    #expect(
      status.containsWhole("pictures        3        0      0        0       0          0"), "\(status)")
    let nothing = try night.run("failed", "--all-queues")
    #expect(nothing.error.contains(/no failed tasks in [0-9]+ queues/), "\(nothing.error)")
  }

  @Test func `one queue is found with its retries and its failed queue, and scripts see the usual queue`()
    throws
  {
    let night = try Night()
    // The count is for all queues together.
    try expect(
      night.run("retry", "--all-queues", "--count", "2").output,
      equals: "fetch.failed -> fetch: 1 moved\ntrouble -> mail: 1 moved\n")
    try #expect(
      night.run("failed", "pictures").error.containsWhole(
        "3 tasks scheduled for retry (to retry them: workq retry pictures --now)")
    )
    try expect(
      night.run("retry", "pictures", "--now").output, equals: "pictures.retry.180000ms -> pictures: 3 moved\n"
    )
    try #expect(
      night.run("failed", "mail").error.containsWhole(
        "1 task parked in 'trouble' (to retry it: workq retry mail)"))
    try expect(night.run("retry", "mail").output, equals: "trouble -> mail: 1 moved\n")
    let script = try night.run("failed")
    #expect(script.status == 78)
    #expect(script.error.contains("there is no queue 'task_queue'"), "\(script.error)")
  }

  /// The three are the failed queue, the retry queue for the first default delay, and the retry queue of workq 1.0.
  @Test func `a look lets the broker log three missing queues`() throws {
    let night = try Night()
    func errors(_ part: String) throws -> Int {
      try night.host.logLines(with: "no queue '\(part)").count
    }
    try expect(Program.workq("declare", "quiet").at(night.broker).run().status, equals: 0)
    for command in ["status", "failed"] { try expect(night.run(command, "quiet").status, equals: 0) }
    try expect(night.run("status", "after").status, equals: 78)
    try waitUntil("the last look is in the log") { try errors("after'") > 0 }
    try expect(errors("quiet."), equals: 6)
  }

  @Test func `without a name, a person's and a script's questions are about the usual queue`() throws {
    let night = try Night()
    let check = ["status", "--max-failed", "0"]
    try expect(Program.workq(check).at(night.broker).inTerminal().run().status, equals: 78)
    try Program.workq("declare", "task_queue").at(night.broker).succeed()
    let retry = try night.run("retry", inTerminal: true)
    #expect(
      retry.output.hasSuffix(
        "no task is parked in 'task_queue.failed' (to see all tasks: workq peek task_queue --all)\r\n"),
      "\(retry.output)")
    try #expect(night.run("status", "fetch").output.contains("\nfetch.failed "))
    try Program.workq("publish", "-q", "task_queue.failed", "parked").at(night.broker).succeed()
    for isPerson in [true, false] {
      let program = Program.workq(check).at(night.broker)
      let result = try (isPerson ? program.inTerminal() : program).run()
      #expect(result.status == 75)
      #expect(!"\(result.output)\(result.error)".contains("fetch"))
    }
  }

  @Test(.everyVersion) func `the list forgets a queue that is deleted with all of its queues`() throws {
    let night = try Night()
    let purge = Program.workq("purge", "--delete", "--all", "fetch").at(night.broker)
    _ = try purge.inTerminal().run(input: Array("n\n".utf8))
    try #expect(night.run("status", "--all-queues").output.contains("\nfetch.failed "))
    try expect(night.run("purge", "--delete", "--all", "--force", "fetch").status, equals: 0)
    let queues = try Broker.shared.queueTypes(in: night.host.name).keys
    #expect(!queues.contains { $0.hasPrefix("fetch") }, "\(queues)")
    let nothing = try night.run("failed", "--all-queues", "--list")
    #expect(!"\(nothing.output)\(nothing.error)".contains("fetch"), "\(nothing.error)")
  }

  /// Workers of earlier versions registered their queues with a `LegacyRegistryQueue`, which this test creates.
  @Test(.everyVersion) func `a new list begins with the queues that marks report`() throws {
    let host = try OwnVirtualHost()
    defer { withExtendedLifetime(host) {} }
    let broker = host.broker
    // Another program declares the queues, because workq would create the registry before the marks exist.
    for queue in ["old", "bad"] {
      try Peer.amqp("declare-queue", "-d", "-q", queue, at: broker).succeed()
    }
    let mark = [
      "old.worker.0000036ee80000036ee80626164", "--type", "classic", "--message-ttl", "0", "--arg",
      "x-dead-letter-exchange=amq.direct", "--arg", "x-dead-letter-routing-key=workq/marks/answers",
    ]
    let keys = ["workq/marks", "workq/marks/old", "workq/marks/old/failed"]
    try Program.workq(["declare"] + mark + keys.flatMap { ["--bind", "amq.direct:\($0)"] }).at(broker)
      .succeed()
    try Program.workq("publish", "-q", "bad", "-H", "x-workq-queue=old", "parked").at(broker).succeed()
    try Program.workq("publish", "-q", "new", "task").at(broker).succeed()
    _ = try worker("new", ["--drain"], script: "exit 1").at(broker).run()
    let look = try Program.workq("failed", "--all-queues").at(broker).run()
    #expect(look.error.containsWhole("1 task parked in 'bad', 1 task scheduled for retry"), "\(look.error)")
  }

  /// The user has the permissions that earlier versions documented, which do not cover the queue registry.
  @Test(.everyVersion) func `a worker that may not use the list works as before`() throws {
    let queue = freshQueue("unlisted")
    let name = queue
    let own = "^\(name)(\\.(failed|retry\\.[0-9]+ms|worker\\.[0-9a-f]+))?$"
    let (result, look) = try Broker.shared.forUser(
      configure: own, write: "^(amq\\.default|\(name)\\.worker\\.[0-9a-f]+)$",
      read: "^(amq\\.direct|\(own.dropFirst().dropLast()))$"
    ) { user in
      try Program.workq("publish", "-l", "-q", queue).at(user).succeed(input: Array("1\n2\n".utf8))
      let result = try worker(queue, ["--drain", "--max-attempts", "1"], script: "exit 1").at(user).run()
      return (result, try Program.workq("failed", "--all-queues").at(user).run())
    }
    #expect(result.error.containsWhole("0 done, 2 parked"), "\(result.error)")
    #expect(look.status == 77)
    #expect(look.error.contains("workq.queues"), "\(look.error)")
  }
}
