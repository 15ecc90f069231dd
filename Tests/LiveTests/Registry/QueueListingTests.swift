import Foundation
import TestSupport
import Testing

/// Tests which work queues the registry gets without a failure, and how it keeps and loses their names.
@Suite(.live) struct QueueListingTests {
  private let host: OwnVirtualHost

  init() throws { host = try OwnVirtualHost() }

  private var hasRegistry: Bool {
    get throws { try Broker.shared.queueTypes(in: host.name)["workq.queues"] != nil }
  }

  private func listed() throws -> [String] {
    let table = try host.workq("status", "--all-queues").run().outputLines
    return table.dropFirst().map { String($0.prefix { $0 != " " }) }
  }

  private func waitUntilListed(_ queue: String) throws {
    try waitUntil("'\(queue)' is listed") { try listed().contains(queue) }
  }

  /// Starts a worker, and returns when it answers `ps`, which is when it has also begun to register its queues.
  private func startLastingWorker(_ queue: String, _ options: String...) throws -> RunningProgram {
    let worker = try worker(queue, options, script: "exit 65").at(host.broker).start()
    try waitUntil("the worker answers") {
      try host.workq("ps", queue, "--worker", "\(worker.pid)").run().status == 0
    }
    return worker
  }

  @Test(.everyVersion) func `status shows a queue that publish has created, and checks its length`() throws {
    try host.workq("publish", "-l", "-q", "pictures").succeed(input: Array("1\n2\n3\n".utf8))
    try #expect(host.workq("status").inTerminal().run().output.contains(/pictures +3 +0/))
    let tooMany = try host.workq("status", "--all-queues", "--max-waiting", "2").run()
    #expect(tooMany.status == 75)
    #expect(tooMany.error.contains("'pictures' has 3 waiting tasks"), "\(tooMany.error)")

    let needsWorkers = host.workq("status", "--all-queues", "--min-consumers", "1")
    try expect(needsWorkers.run().status, equals: 0)
    _ = try worker("pictures", ["--count", "1"], script: "exit 65").at(host.broker).run()
    try expect(needsWorkers.run().status, equals: 75)
  }

  @Test func `every subcommand lists the work queues that it creates, and no others`() throws {
    try host.workq("declare", "declared", "declared.failed").succeed()
    try host.workq("declare", "expiring", "--expires", "1h").succeed()
    try host.workq("declare", "self-deleting", "--auto-delete").succeed()
    try host.workq("declare", "log", "--type", "stream").succeed()
    try host.workq("publish", "-q", "once", "--once-per", "1h", "task").succeed()
    try host.workq("publish", "-q", "delayed", "--delay", "1h", "task").succeed()
    try worker("once", ["--drain", "--also", "second", "--then", "next"], script: "echo out").at(host.broker)
      .succeed()
    try host.workq("publish", "-q", "retried.failed", "task").succeed()
    try host.workq("retry", "retried").succeed()
    try expect(
      listed(),
      equals: [
        "declared", "declared.failed", "delayed", "next", "once", "retried", "retried.failed", "second",
      ])
  }

  @Test func `a publisher lists its queue while its input lasts`() throws {
    let input = try NamedPipe()
    let publisher = try host.workq("publish", "-l", "-q", "stream", "-f", input.path).start()
    try input.write("task\n")
    try waitUntilListed("stream")
    try input.close()
    try expect(publisher.end().status, equals: 0)
  }

  @Test(.everyVersion) func `a lasting worker lists the queues of other programs, unless they are temporary`()
    throws
  {
    let temporary = [
      "expiring": ["--expires", "1h", "--max-length", "9"], "self-deleting": ["--auto-delete"],
      "expiring-quorum": ["--expires", "1h", "--type", "quorum"],
    ]
    for (queue, options) in temporary {
      try Program.workq(["declare", queue] + options).at(host.broker).succeed()
    }
    try Peer.amqp("declare-queue", "-d", "-q", "foreign", at: host.broker).succeed()
    let worker = try startLastingWorker("foreign", "--also", "expiring", "--also", "expiring-quorum")
    // With `--also`, a worker cancels its subscriptions at times, which would delete this queue.
    let soleWorker = try startLastingWorker("self-deleting")
    try waitUntilListed("foreign")
    for queue in temporary.keys {
      try waitUntil("'\(queue)' is probed") { try !host.logLines(with: "for queue '\(queue)'").isEmpty }
    }
    try expect(listed(), equals: ["foreign"])
    #expect(worker.isRunning)
    #expect(soleWorker.isRunning)
  }

  @Test func `the tutorial's queue, and a publish to an existing queue, create no list`() throws {
    try host.workq("publish", "First message").succeed()
    let worker = try startLastingWorker("task_queue", "--on-exit", "65=ack")
    worker.signal(SIGTERM)
    try expect(worker.end().status, equals: 0)
    try Peer.amqp("declare-queue", "-d", "-q", "foreign", at: host.broker).succeed()
    try host.workq("publish", "-q", "foreign", "task").succeed()
    try #expect(!hasRegistry)
    let table = try host.workq("status").inTerminal().run().output
    #expect(!table.contains("list of queues"), "\(table)")
  }

  @Test(arguments: [["failed"], ["retry"], ["status", "--max-failed", "0"]])
  func `says what was not looked at when there is no list`(arguments: [String]) throws {
    let result = try Program.workq(arguments + ["--all-queues"]).at(host.broker).run()
    #expect(result.status == 0)
    #expect(
      result.error.contains("looked only at 'task_queue', because the broker has no list of queues"),
      "\(result.error)")
  }

  @Test func `failed finds the parked tasks of a listed queue whose workers have not written to the list`()
    throws
  {
    try host.workq("declare", "mail").succeed()
    try host.workq("publish", "-q", "mail.failed", "parked").succeed()
    try #expect(
      host.workq("failed", "--all-queues").run().error.containsWhole("1 task parked in 'mail.failed'"))
  }

  @Test(.everyVersion) func `queues that are created together are all listed`() throws {
    let queues = (1...8).map { "q\($0)" }
    let publishers = try queues.map { try host.workq("publish", "-q", $0, "task").start() }
    for publisher in publishers { try expect(publisher.end().status, equals: 0) }
    try expect(listed(), equals: queues)
  }

  @Test(.everyVersion) func `a worker writes its queues again after a reconnect`() throws {
    try host.workq("publish", "-q", "mail", "task").succeed()
    try Peer.amqp("declare-queue", "-d", "-q", "idle", at: host.broker).succeed()
    let worker = try startLastingWorker("mail", "--failed-queue", "bad", "--also", "idle")
    try waitUntil("all are listed") { try listed().sorted() == ["bad", "idle", "mail"] }
    _ = try Peer.delete("workq.queues", at: host.broker)
    try expect(listed(), equals: [])
    // The worker cancels one subscription when it loses the other, so its consumers would not lead to both connections.
    try Broker.shared.closeConnections(in: host.name)
    try waitUntil("all are listed again") { try listed().sorted() == ["bad", "idle", "mail"] }
    #expect(worker.isRunning)
  }

  @Test func `a failed queue that was declared by its name is still checked as a failed queue`() throws {
    try host.workq("declare", "dead").succeed()
    try publish(["task"], to: "mail", at: host.broker)
    _ = try worker("mail", ["--drain", "--failed-queue", "dead"], script: "exit 65").at(host.broker).run()
    try expect(host.workq("status", "--all-queues", "--max-failed", "0").run().status, equals: 75)
    try expect(host.workq("status", "--all-queues", "--max-waiting", "0").run().status, equals: 0)
  }

  @Test func `purge --delete keeps the names of queues that leave a shared failed queue behind`() throws {
    for queue in ["a", "b"] {
      try publish(["task"], to: queue, at: host.broker)
      _ = try worker(queue, ["--drain", "--failed-queue", "bad"], script: "exit 65").at(host.broker).run()
    }
    try host.workq("purge", "--delete", "--force", "a", "b").succeed()
    try #expect(host.workq("failed", "--all-queues").run().error.containsWhole("2 tasks parked in 'bad'"))
  }

  @Test func `purge removes the names of deleted queues`() throws {
    try host.workq("declare", "purged", "vanished").succeed()
    try host.workq("purge", "--delete", "--force", "purged").succeed()
    _ = try Peer.delete("vanished", at: host.broker)
    let table = try host.workq("status").inTerminal().run().output
    #expect(
      table.containsWhole(
        "1 listed queue no longer exists (to remove names from the list: workq purge --delete --all vanished)"
      ),
      "\(table)")
    try expect(host.workq("purge", "--delete", "--force", "vanished").run().status, equals: 78)
    let remove = host.workq("purge", "--delete", "--all", "--force", "vanished")
    try expect(remove.succeed().output, equals: "vanished: removed from the list of queues\n")
    try expect(remove.run().status, equals: 78)
  }

  @Test(.slow) func `reads the list although the broker needs more than a second for each response`() throws {
    try host.workq("declare", "listed").succeed()
    try waitUntilListed("listed")
    let proxy = try FaultProxy(to: host.broker)
    defer { proxy.stop() }
    proxy.set(.slow(0.6))
    let slowBroker = host.broker.with(url: proxy.url(of: host.broker))
    let status = Program.workq("status", "--all-queues", "--connect-timeout", "1m").at(slowBroker)
    try #expect(status.succeed().output.contains("listed"))
  }

  @Test(.everyVersion) func `reads a list that has more records than the reader prefetches`() throws {
    try host.workq("declare", "first").succeed()
    let records = String(repeating: #"{"queue":"gone"}"# + "\n", count: 2500)
    try host.workq("publish", "-l", "-q", "workq.queues").succeed(input: Array(records.utf8))
    try host.workq("declare", "last").succeed()
    try expect(listed(), equals: ["first", "last"])
  }

  @Test(.everyVersion, arguments: ["q.failed", "dead"])
  func `a worker lists an imported failed queue with its work queue`(failedQueue: String) throws {
    try Peer.declare("q", "{}", at: host.broker)
    try Peer.fill([failedQueue], with: ["parked"], at: host.broker)
    let running =
      try failedQueue == "dead" ? startLastingWorker("q", "--failed-queue=dead") : startLastingWorker("q")
    defer { running.signal(SIGTERM) }
    try waitUntil("the monitor sees the parked task") {
      let result = try host.workq("status", "--all-queues", "--max-failed", "0").run()
      return result.status == 75 && result.error.contains("'\(failedQueue)'")
    }
  }

  @Test(arguments: [false, true])
  func `a shared failed queue that is empty or listed is not tied to a further queue`(isListed: Bool) throws {
    for queue in ["q", "dead"] { try Peer.declare(queue, "{}", at: host.broker) }
    if isListed { try host.sh("workq declare a --dead-letter=dead; workq publish -q dead parked") }
    let running = try startLastingWorker("q", "--failed-queue=dead")
    defer { running.signal(SIGTERM) }
    try waitUntilListed("q")
    try #expect(!host.sh("workq status q").output.contains("dead"))
  }
}
