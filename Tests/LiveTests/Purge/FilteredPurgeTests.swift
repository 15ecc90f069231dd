import Foundation
import TestSupport
import Testing

/// Tests `purge` with `--id`, `--grep`, `--match` and `--dry-run`.
@Suite(.live) struct FilteredPurgeTests {
  private let host: OwnVirtualHost
  private let retries = retryQueue(of: "mail", after: .seconds(3600))
  private let delays = delayQueue(of: "mail", by: .seconds(7 * 3600))

  init() throws { host = try OwnVirtualHost() }

  /// Leaves the tasks "ann" and "bob" parked, scheduled for retry, delayed and waiting.
  private func fillEveryPlace() throws {
    try publish(["ann", "bob"], to: "mail", at: host.broker)
    _ = try worker("mail", ["--drain"], script: "exit 65").at(host.broker).run()
    try publish(["ann", "bob"], to: "mail", at: host.broker)
    let failing = worker("mail", ["--drain", "--retry-delay", "1h"], script: "exit 1").at(host.broker)
    try expect(failing.run().status, equals: 75)
    try host.workq("publish", "-l", "-q", "mail", "--delay", "7h").succeed(input: Array("ann\nbob\n".utf8))
    try publish(["ann", "bob"], to: "mail", at: host.broker)
  }

  private func tasks(in queue: String) throws -> [String] { try drain(queue, at: host.broker).map(\.text) }

  @Test(.everyVersion) func `--all lists, and then removes, the chosen tasks in every place`() throws {
    try fillEveryPlace()
    let places = [retries, delays, "mail", "mail.failed"]
    let listed = try host.workq("purge", "mail", "--all", "--grep", "bob", "--dry-run").succeed().outputLines
    #expect(listed.filter { $0.hasSuffix(":") } == places.map { "\($0):" })
    #expect(listed.count { $0.hasSuffix("'bob'") } == 4)
    #expect(listed.suffix(4) == places.map { "\($0): 1 would be removed, 1 left" })
    let result = try host.workq("purge", "mail", "--all", "--grep", "bob", "--force").succeed()
    #expect(result.outputLines == places.map { "\($0): 1 removed, 1 left" })
    #expect(result.error == "")
    for queue in places { try expect(tasks(in: queue), equals: ["ann"]) }
  }

  @Test func `without a filter, --dry-run only counts`() throws {
    try fillEveryPlace()
    let result = try host.workq("purge", "mail", "--all", "--delete", "--dry-run").succeed()
    let places = ["mail", retries, "mail.failed"]
    #expect(result.outputLines == places.map { "\($0): 2 would be removed, and the queue deleted" })
    #expect(result.error.containsWhole("2 delayed tasks remain"))
    try #expect(host.workq("status", "--all-queues").succeed().output.contains(#/mail +2 /#))
    for queue in places { try expectWaiting(in: queue, at: host.broker, equals: 2) }
  }

  @Test(.everyVersion, arguments: ["classic", "quorum"])
  func `the other tasks keep their order`(type: String) throws {
    let numbers = (1...1500).map { "\($0)" }
    try host.workq("declare", "mail", "--type", type).succeed()
    try publish(numbers, to: "mail", at: host.broker)
    try host.workq("purge", "mail", "--grep", "1", "--force").succeed()
    try expect(tasks(in: "mail"), equals: numbers.filter { !$0.contains("1") })
  }

  @Test(arguments: ["y", "n"]) func `a terminal asks with the count, and holds no task meanwhile`(
    answer: String
  )
    throws
  {
    try publish(["ann"], to: "mail", at: host.broker)
    let id = try host.workq("publish", "-q", "mail", "--print-id", "bob").succeed().output.prefix(8)
    let purge = try host.workq("purge", "mail", "--id", String(id)).inTerminal().start()
    try purge.waitForOutput("(1 in 'mail')? [y/N]")
    try expectWaiting(in: "mail", at: host.broker, equals: 2)
    try purge.type("\(answer)\n")
    try expect(purge.end().status, equals: 0)
    try expect(tasks(in: "mail"), equals: answer == "y" ? ["ann"] : ["ann", "bob"])
  }

  @Test(arguments: [
    ["--grep", "", "-f"], ["--id", "", "-f"], ["--match", "", "-f"], ["--grep", "ann"],
    ["--delete", "--grep", "ann", "-f"], ["--delete", "--id", "x", "-f"],
    ["--delete", "--match", "a=b", "-f"],
  ])
  func `a mistake removes nothing`(options: [String]) throws {
    let queue = freshQueue()
    try publish(["ann"], to: queue)
    try expect(Program.workq(["purge", queue] + options).run().status, equals: 64)
    try expectWaiting(in: queue, equals: 1)
  }

  @Test func `a filter without a match succeeds, and says where else to look`() throws {
    try publish(["ann"], to: "mail", at: host.broker)
    let text = try host.workq("purge", "mail", "--grep", "bob", "-f", "--quiet").succeed().error
    #expect(text.contains(/no task in 'mail' matches .*add --all/), "\(text)")
    let id = try host.workq("purge", "mail", "--id", "7c1e55a0", "-f").succeed().error
    #expect(id.contains(/has the id '7c1e55a0' .*add --all.*workq cancel/), "\(id)")
  }

  @Test(.everyVersion) func `a queue with auto-delete survives a search`() throws {
    try host.workq("declare", "mail", "--type", "classic", "--auto-delete").succeed()
    try publish(["ann", "bob"], to: "mail", at: host.broker)
    let result = try host.workq("purge", "mail", "--grep", "bob", "--dry-run").run()
    #expect(result.outputLines.last == "mail: 1 would be removed, 1 left", "\(result.error)")
    try expectWaiting(in: "mail", at: host.broker, equals: 2)
  }

  @Test(arguments: ["bad", "mail.failed"])
  func `a shared failed queue keeps the tasks of other work queues`(failedQueue: String) throws {
    for queue in ["mail", "post"] {
      try publish(["bob's \(queue)"], to: queue, at: host.broker)
      _ = try worker(queue, ["--drain", "--failed-queue", failedQueue], script: "exit 65").at(host.broker)
        .run()
    }
    try host.workq("purge", "mail", "--all", "--grep", "bob", "-f").succeed()
    try expect(tasks(in: failedQueue), equals: ["bob's post"])
  }

  @Test(arguments: [["--grep", "bob"], []])
  func `a task that fails during the question is removed, too`(filter: [String]) throws {
    try publish(["bob"], to: "mail", at: host.broker)
    let purge = try Program.workq(["purge", "mail", "--all"] + filter).at(host.broker).inTerminal().start()
    try purge.waitForOutput("[y/N]")
    let failing = worker("mail", ["--drain", "--retry-delay", "1h"], script: "exit 1").at(host.broker)
    try expect(failing.run().status, equals: 75)
    try purge.type("y\n")
    try expect(purge.end().status, equals: 0)
    try expect(tasks(in: retries), equals: [])
  }

  @Test(arguments: ["--durable", "--auto-delete", "--expires=1h"])
  func `the warning about consumers suggests a pause only for a lasting queue`(property: String) throws {
    try host.workq("declare", "mail", property).succeed()
    try publish(["ann", "bob"], to: "mail", at: host.broker)
    let running = try worker("mail", ["-v", "--grace", "0s"], script: "exec sleep 600").at(host.broker)
      .start()
    try running.waitForStart(of: 1)
    let warning = try host.workq("purge", "mail", "--grep", "bob", "-f").succeed().error
    #expect(warning.contains("that its consumers have received are not searched"))
    #expect(warning.contains("workq pause mail -- workq purge ...") == (property == "--durable"))
    running.signal(SIGTERM)
    try expect(running.end().status, equals: 0)
  }

  @Test(.everyVersion, arguments: ["classic", "quorum"])
  func `the delayed tasks are purged by the name that status shows, and not by --delay`(type: String) throws {
    try host.workq("declare", "mail", "--type", type).succeed()
    try publish(["ann"], to: "mail", at: host.broker)
    try host.workq("publish", "-q", "mail", "--delay", "7h", "bob").succeed()
    try expect(host.workq("purge", "mail", "--delay", "7h", "-f").run().status, equals: 64)
    #expect(try host.sh("workq status mail --delay all | cat").output.contains(delays))
    try expect(host.workq("purge", delays, "-f").succeed().output, equals: "\(delays): 1 removed\n")
    try expect(tasks(in: "mail"), equals: ["ann"])
  }

  @Test func `a script is told that only its last --queue is purged`() throws {
    for queue in ["mail", "post"] { try publish(["bob"], to: queue, at: host.broker) }
    let result = try host.workq("purge", "-q", "mail", "-q", "post", "-f").succeed()
    #expect(result.output == "post: 1 removed\n")
    #expect(result.error.contains("--queue was given twice; using the last one, 'post'"))
  }

  @Test(.slow, .long) func `publish --wait learns that its task is gone`() throws {
    // Without a worker, a quorum queue of RabbitMQ 4.3 may be delaying a retry.
    try classicQueue("mail", at: host.broker)
    let publisher = try host.workq("publish", "-q", "mail", "-H", "to=bob", "--wait", "hello").start()
    try waitUntil("the task waits") { try waiting(in: "mail", at: host.broker) == 1 }
    try host.workq("purge", "mail", "--match", "to=bob", "-f").succeed()
    let result = try publisher.end()
    #expect(result.status == 75)
    #expect(result.error.contains("lost: no queue contains it"), "\(result.error)")
  }
}
