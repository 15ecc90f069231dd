import Foundation
import TestSupport
import Testing

@Suite(.live) struct PurgeTests {
  private func queue(_ tasks: Int, _ options: String..., name: String = freshQueue()) throws -> String {
    try expect(Program.workq(["declare", name] + options).run().status, equals: 0)
    let lines = (0..<tasks).map { "task \($0)\n" }.joined()
    guard tasks > 0 else { return name }
    let publish = Program.workq("publish", "-q", name, "--lines")
    try expect(publish.run(input: Array(lines.utf8)).status, equals: 0)
    return name
  }

  @Test func `purge --delete asks first and names the tasks that are deleted with the queue`() throws {
    let queue = try queue(1)
    let purge = try Program.workq("purge", "--delete", queue).inTerminal().start()
    try purge.waitForOutput(
      "Delete '\(queue)' at 127.0.0.1:\(Broker.shared.port)/ with the waiting task and those that workers hold?"
    )
    try purge.type("y\n")
    try expect(purge.end().status, equals: 0)
    try expect(exists(queue), equals: false)
  }

  @Test func `purge empties several queues, but none when one of them is missing`() throws {
    let first = try queue(2)
    let second = try queue(1)
    let missing = freshQueue()
    let refused = try Program.workq("purge", "--force", first, missing).run()
    #expect(refused.status == 78)
    #expect(refused.error.contains("'\(missing)': there is no such queue"))
    try expectWaiting(in: first, equals: 2)
    let result = try Program.workq("purge", "--force", first, second).run()
    #expect(result.status == 0)
    #expect(result.outputLines == ["\(first): 2 removed", "\(second): 1 removed"])
    let json = try Program.workq("purge", "--force", "--json", first).run()
    #expect(json.output == #"{"deleted":false,"queue":"\#(first)","removed":0}"# + "\n")
  }

  @Test func `purge keeps unacknowledged tasks and reports that it does not remove them`() throws {
    let queue = try queue(0, "--type", "classic")
    let worker = try Program.workq("work", "-q", queue, "--dot", "60s").start()
    try expect(Program.workq("publish", "-q", queue, "held.").run().status, equals: 0)
    try worker.waitForOutput("Received 'held.'")
    try expect(Program.workq("publish", "-q", queue, "waits").run().status, equals: 0)
    let purge = try Program.workq("purge", "--force", queue).run()
    #expect(purge.output == "\(queue): 1 removed\n")
    #expect(purge.error == "workq: tasks of '\(queue)' that its consumer has received are not purged\n")
    let inUse = try Program.workq("purge", "--force", "--delete", "--if-unused", queue).run()
    #expect(inUse.status == 75)
    #expect(inUse.error.contains("in use"))
    worker.signal(9)
    _ = try worker.end()
    try waitUntil("the unacknowledged task is requeued") { try waiting(in: queue) == 1 }
    try expect(Program.workq("purge", "--force", "--delete", "--if-unused", queue).run().status, equals: 0)
  }

  /// A stopping worker is no longer a consumer, so the broker would delete the queue, and the running task with it.
  @Test func `purge --delete --if-unused keeps the queue of a worker that stops and still runs a task`()
    throws
  {
    let queue = try queue(1, "--type", "classic")
    let gate = try NamedPipe()
    // With room in its prefetch, a stopping worker cancels its consumer before its running task ends.
    let worker = try worker(queue, ["--prefetch", "2"], script: "head -c 1 '\(gate.path)'").start()
    try waitUntil("it answers") {
      try Program.workq("ps", queue).run().error.containsWhole("1 worker on 1 host, 1 task running")
    }
    worker.signal(SIGTERM)
    try waitUntil("the worker consumes no more") { try consumers(of: queue) == 0 }
    let purge = Program.workq("purge", "--force", "--delete", "--if-empty", "--if-unused", queue)
    let refused = try purge.run()
    #expect(refused.status == 75)
    #expect(
      refused.error.contains("'\(queue)' was not deleted: it is in use: 1 task running"), "\(refused.error)")
    try gate.write("x")
    try expect(worker.end().status, equals: 0)
    try expect(purge.run().status, equals: 0)
  }

  @Test func `purge --delete --if-empty deletes a queue only when it is empty`() throws {
    let queue = try queue(1, "--type", "classic")
    let refused = try Program.workq("purge", "--force", "--delete", "--if-empty", queue).run()
    #expect(refused.status == 75)
    #expect(refused.error.contains("not empty"))
    try expect(Program.workq("purge", "--force", queue).run().status, equals: 0)
    let deleted = try Program.workq("purge", "--force", "--delete", "--if-empty", queue).run()
    #expect(deleted.status == 0)
    #expect(deleted.output == "\(queue): 0 removed, deleted\n")
    try expect(Program.workq("purge", "--force", "--delete", queue).run().status, equals: 78)
  }

  @Test func `purge --delete --if-unused needs no permission to read the queue`() throws {
    let queue = try queue(1, "--type", "classic")
    try Broker.shared.forUser(read: "^$") { broker in
      let result = try Program.workq("purge", "--force", "--delete", "--if-unused", queue).at(broker).run()
      #expect(result.status == 0, "\(result.error)")
    }
    try expect(exists(queue), equals: false)
  }

  /// RabbitMQ deletes a stream even if it is not empty, and closes the connection for a quorum queue.
  @Test(
    .everyVersion,
    arguments: [
      ("quorum", "--if-unused", 64, "RabbitMQ has no conditions for quorum queues"),
      (
        "quorum", "--if-empty", 64,
        "stop its publishers and workers, and check that no task is left: workq status"
      ),
      ("stream", "--if-empty", 78, "cannot tell whether a stream is empty"),
    ])
  func `purge --delete refuses a condition that the queue's type does not support`(
    type: String, condition: String, status: Int32, reason: String
  ) throws {
    let queue = try queue(1, "--type", type)
    let other = try classicQueue()
    let refused = try Program.workq("purge", "--force", "--delete", condition, other, queue).run()
    #expect(refused.status == status, "\(refused.error)")
    #expect(refused.error.contains(reason), "\(refused.error)")
    try expect(exists(other), equals: true)
    try expect(exists(queue), equals: true)
  }

  /// A queue with one task in a retry queue and one in a delay queue.
  private func queueWithWaitingTasks() throws -> (name: String, delays: [String]) {
    let queue = try queue(0)
    try expect(Program.workq("publish", "-q", queue, "fails").run().status, equals: 0)
    let worker = Program.workq("work", "-q", queue, "--drain", "--retry-delay", "200s", "--", "false")
    try expect(worker.run().status, equals: 75)
    try expect(Program.workq("publish", "-q", queue, "--delay", "300s", "later").run().status, equals: 0)
    return (queue, ["--retry-delay", "200s", "--delay", "300s"])
  }

  @Test func `purge --delete reports the retry and delay queues, and deletes them with --all`() throws {
    let (queue, delays) = try queueWithWaitingTasks()
    let result = try Program.workq("purge", "--force", "--delete", queue).run()
    #expect(result.status == 0, "\(result.error)")
    #expect(result.output == "\(queue): 0 removed, deleted\n")
    #expect(result.error.hasPrefix("workq: not deleted: '\(queue).retry.200000"))
    #expect(result.error.containsWhole("1 delayed task remains"), "\(result.error)")
    #expect(result.error.contains("(to include them, use --all)"))
    // The retry and delay queues still exist.
    try expect(Program.workq(["declare", queue]).run().status, equals: 0)
    try expect(Program.workq("publish", "-q", "\(queue).failed", "parked").run().status, equals: 0)
    let all = try Program.workq(["purge", "--force", "--delete", "--all", queue] + delays).run()
    #expect(all.status == 0, "\(all.error)")
    #expect(all.error == "")
    #expect(all.outputLines.count == 4, "\(all.output)")
    #expect(all.outputLines.first == "\(queue): 0 removed, deleted")
    #expect(all.outputLines.dropFirst().allSatisfy { $0.hasSuffix(": 1 removed, deleted") }, "\(all.output)")
    let again = try Program.workq("declare", queue).run()
    #expect(again.status == 0)
    let nothing = try Program.workq("purge", "--force", "--delete", queue).run()
    #expect(nothing.error == "")
    // Create a failed queue that has outlived its deleted work queue.
    try expect(Program.workq("publish", "-q", "\(queue).failed", "parked").run().status, equals: 0)
    let rest = try Program.workq("purge", "--force", "--delete", "--all", queue).run()
    #expect(rest.output == "\(queue).failed: 1 removed, deleted\n", "\(rest.error)")
    #expect(rest.error == "")
  }

  @Test func `purge names the tasks that return to the queue, and removes them with --all`() throws {
    let (queue, delays) = try queueWithWaitingTasks()
    let asking = try Program.workq(["purge", "--delete", "--all", queue] + delays).inTerminal().start()
    try asking.waitForOutput("and those that workers hold, and '\(queue).retry.200000")
    try asking.type("n\n")
    try expect(asking.end().status, equals: 0)
    try expect(exists(queue), equals: true)
    try expect(Program.workq("publish", "-q", "\(queue).failed", "parked").run().status, equals: 0)
    let result = try Program.workq("purge", "--force", queue).run()
    #expect(result.output == "\(queue): 0 removed\n", "\(result.error)")
    #expect(
      result.error.hasPrefix("workq: not purged: '\(queue).retry.200000ms' (1 task) "), "\(result.error)")
    #expect(!result.error.contains("\(queue).failed"), "\(result.error)")
    let all = try Program.workq(["purge", "--force", "--all", queue] + delays).run()
    #expect(all.error == "")
    #expect(all.outputLines.count == 4, "\(all.output)")
    #expect(all.outputLines.dropLast().allSatisfy { $0.hasSuffix(": 1 removed") }, "\(all.output)")
    // Without the list of queues, it is unknown whether there are other delays.
    var unlisted = Program.workq("purge", "--force", "--all", queue)
    unlisted.environment["WORKQ_QUEUE_LIST"] = "off"
    let rest = try unlisted.run()
    #expect(rest.error.hasPrefix("workq: delayed tasks may remain "), "\(rest.error)")
    var deletion = Program.workq("purge", "--force", "--delete", queue)
    deletion.environment["WORKQ_QUEUE_LIST"] = "off"
    let advice = try deletion.succeed().error
    #expect(advice.contains("give their delays with --all --delay)"), "\(advice)")
  }

  @Test func `purge --delete --all deletes a failed queue that several queues share`() throws {
    let first = try queue(0)
    let second = try queue(0)
    let failed = try queue(1)
    let options = ["--force", "--delete", "--all", "--failed-queue"]
    let result = try Program.workq(["purge", first, second] + options + [failed]).run()
    #expect(result.status == 0, "\(result.error)")
    #expect(
      result.outputLines == [
        "\(first): 0 removed, deleted", "\(failed): 1 removed, deleted", "\(second): 0 removed, deleted",
      ])
  }

  @Test func `purge --delete reports that a running worker creates the queue again`() throws {
    let queue = try queue(0)
    let worker = try Program.workq("work", "-q", queue, "--fake").start()
    try worker.waitForOutput("Waiting")
    let purge = try Program.workq("purge", "--force", "--delete", queue).run()
    #expect(purge.error.contains("'\(queue)' had consumers: a running worker creates it again"))
    try waitUntil("the worker has created the queue again") { try exists(queue) }
  }

  @Test(arguments: [("2h", "7200000ms: 1"), ("0", "0ms: 0")])
  func `purge --delete --all finds the retry queue of an extreme delay`(delay: String, end: String) throws {
    let queue = try queue(1)
    let options = ["--drain", "--retry-delay", delay, "--max-attempts", "2", "--on-exit", "3=drop"]
    _ = try worker(queue, options, script: "exit $((WORKQ_ATTEMPT + 1))").run()
    let purge = Program.workq("purge", "--force", "--delete", "--all", "--retry-delay", delay, queue)
    try expect(purge.run().outputLines.dropFirst(), equals: ["\(queue).retry.\(end) removed, deleted"])
  }

  /// `--retry-delay` names the retry queue of earlier workers, and must not hide the retry queue that is in use.
  @Test func `purge --delete --all finds the retry queue of a worker whatever options name`() throws {
    let queue = try queue(1)
    _ = try worker(queue, ["--drain", "--retry-delay", "7m"], script: "exit 1").run()
    let status = try Program.workq("status", "--delay", "1h", queue).run()
    #expect(status.output.contains("\(queue).retry.420000ms  "), "\(status.output)")
    let purge = try Program.workq("purge", "--force", "--delete", "--all", "--retry-delay", "1h", queue).run()
    #expect(
      purge.outputLines == ["\(queue): 0 removed, deleted", "\(queue).retry.420000ms: 1 removed, deleted"])
    try expect(exists("\(queue).retry.420000ms"), equals: false)
  }

  @Test func `purge sends heartbeats while it waits for an answer`() throws {
    let queue = try queue(1)
    let proxy = try FaultProxy(to: .shared)
    defer { proxy.stop() }
    let broker = Broker.shared.with(url: proxy.url(of: .shared))
    let purge = try Program.workq("purge", "--heartbeat", "2s", queue).at(broker).inTerminal().start()
    try purge.waitForOutput("[y/N]")
    let frames = proxy.framesSent
    try waitUntil("purge sends heartbeats") { proxy.framesSent >= frames + 2 }
    try purge.type("y\n")
    let result = try purge.end()
    #expect(result.status == 0)
    #expect(!result.output.contains("\r\n\r\n"), "an empty line follows the answer: \(result.output)")
    try expectEmpty(queue)
  }

  @Test(.everyVersion) func `purge empties a quorum queue and exits with 78 for a stream (540)`() throws {
    let quorum = try queue(3, "--type", "quorum")
    try waitUntil("the tasks are waiting") { try waiting(in: quorum) == 3 }
    try expect(Program.workq("purge", "--force", quorum).run().output, equals: "\(quorum): 3 removed\n")
    let stream = try queue(0, "--type", "stream")
    let refused = try Program.workq("purge", "--force", stream).run()
    #expect(refused.status == 78)
    #expect(refused.error.contains("queue.purge not supported by stream queues"))
  }

  @Test func `purge --all of a missing queue asks to remove tasks, and not to delete queues`() throws {
    let queue = freshQueue()
    try publish(["a"], to: "\(queue).failed")
    let purge = try Program.workq("purge", "--all", queue).inTerminal().start()
    try purge.waitForOutput("Remove the tasks of '\(queue).failed' (1 task) at ")
    try purge.type("y\n")
    try expect(purge.end().status, equals: 0)
    try expectEmpty("\(queue).failed")
  }

  @Test func `purge --all names the failed queue that it leaves to other queues`() throws {
    let queue = try queue(1)
    let shared = freshQueue("shared")
    _ = try worker(queue, ["--drain", "--failed-queue", shared], script: "exit 65").run()
    let result = try Program.workq("purge", "--all", "--force", queue).succeed()
    #expect(
      result.error.contains("not purged, because other queues may use it: '\(shared)' (1 task)"),
      "\(result.error)")
  }

  @Test func `--if-empty counts the tasks in a worker, but not an idle worker`() throws {
    let queue = try classicQueue()
    let gate = try NamedPipe()
    let person = try Program.workq("purge", queue, "--delete", "--if-empty").inTerminal().start()
    try person.waitForOutput("[y/N]")
    try publish(["slow", "b", "c"], to: queue)
    let running = try worker(
      queue, ["-v", "--prefetch", "5"], script: "! grep -q slow || read -r line <\(gate.path)"
    ).start()
    try running.waitForStart(of: 1)
    try waitUntil("the worker has all tasks") { try waiting(in: queue) == 0 }
    let purge = Program.workq("purge", queue, "--delete", "--if-empty", "--force")
    let empty = try classicQueue()
    let result = try Program.workq(purge.arguments + [empty]).run()
    #expect(result.output == "\(empty): 0 removed, deleted\n")
    #expect(result.status == 75)
    #expect(result.error.contains("it is not empty: 1 task running, 2 prefetched"), "\(result.error)")
    try person.type("y\n")
    try expect(person.end().status, equals: 75)
    try gate.write("go\n")
    try expectEmpty(queue)
    try expect(purge.succeed().output, equals: "\(queue): 0 removed, deleted\n")
  }

  @Test func `--if-empty deletes in silence without the permission to ask the workers`() throws {
    let queue = try classicQueue()
    try Broker.shared.forUser(write: "^amq.default$") { user in
      try expect(
        Program.workq("purge", queue, "--delete", "--if-empty", "-f").at(user).succeed().error, equals: "")
    }
    try #expect(!exists(queue))
  }

  @Test func `--if-empty asks again if a worker has missed the first request`() throws {
    let queue = try queue(1, "--type", "classic")
    let gate = try NamedPipe()
    let running = try worker(queue, ["-v"], script: "read -r line <\(gate.path)").start()
    try running.waitForStart(of: 1)
    try waitUntil("the worker answers") {
      try Program.workq("ps", queue, "--worker", "\(running.pid)").run().status == 0
    }
    let requests = freshQueue()
    try Program.workq("declare", requests, "--bind", "amq.direct:workq.\(queue)").succeed()
    running.signal(SIGSTOP)
    let purge = try Program.workq("purge", queue, "--delete", "--if-empty", "--force").start()
    try waitUntil("the request is repeated") { try waiting(in: requests) >= 2 }
    running.signal(SIGCONT)
    try expect(purge.end().status, equals: 75)
    try gate.write("go\n")
    try expectEmpty(queue)
  }

  @Test(arguments: ["classic", "quorum"], ["failed", "retry.10000ms"])
  func `purge --all prints no count for a queue that it may not purge`(type: String, suffix: String) throws {
    let queue = try queue(0, "--type", type)
    _ = try self.queue(1, "--type", type, name: "\(queue).\(suffix)")
    try Broker.shared.forUser(read: "^(workq.queues|\(queue))$") { user in
      let result = try Program.workq("purge", queue, "--all", "--force").at(user).run()
      #expect(result.status == 77, "\(result.error)")
      #expect(result.output == "")
    }
  }
}
