import Foundation
import TestSupport
import Testing

/// `workq wait` beside workers, and without them.
@Suite(.live) final class WaitTests {
  private let queue = freshQueue("wait")
  /// The commands that read a line from this pipe run until the test writes one.
  private let gate: NamedPipe

  init() throws {
    gate = try NamedPipe()
    try Program.workq("declare", queue).succeed()
  }

  private var gatedScript: String { "read line <'\(gate.path)'" }

  private func startWait(_ options: String...) throws -> RunningProgram {
    try Program.workq(["wait", "--json", queue] + options).start()
  }

  /// Expects that a wait with a short time limit ends with 75, and names what is left.
  private func expectLeft(_ text: String, options: [String] = []) throws {
    // On a busy machine, the limit may come before the first complete count.
    try waitUntil("the wait says '\(text)'") {
      let result = try Program.workq(["wait", queue, "--timeout", "4s"] + options).run()
      try #require(result.status == 75, "\(result.error)")
      return result.error.contains("tasks are left: \(text)")
    }
  }

  @Test(.everyVersion) func `returns in silence if the queue is empty`() throws {
    let result = try Program.workq("wait", queue).run()
    #expect(result.status == 0)
    #expect(result.output + result.error == "")
  }

  @Test(.everyVersion) func `waits for running tasks and their retries, also with a delay of their own`()
    throws
  {
    try publish(["1", "2"], to: queue)
    let script = "[ $WORKQ_ATTEMPT = 2 ] && cat"
    let worker = try worker(queue, ["-j", "2", "--retry-delay", "4321ms"], script: "sleep 2; \(script)")
      .start()
    let result = try startWait().end()
    #expect(result.status == 0, "\(result.error)")
    #expect(worker.output.split(separator: "\n").sorted() == ["1", "2"])
    let last = try #require(result.outputLines.last)
    #expect(last.hasPrefix(#"{"event":"ended","parked":0,"queue":"\#(queue)","time":"#))
  }

  @Test(.everyVersion) func `counts retries with a delay of their own as scheduled`() throws {
    try publish(["1", "2"], to: queue)
    let worker = try worker(queue, ["-j", "2", "--retry-delay", "3210s"], script: "\(gatedScript); exit 1")
      .start()
    let wait = try startWait()
    try wait.waitForOutput(#""running":2"#)
    try gate.write("\n\n")
    try wait.waitForOutput(#""scheduled":2"#)
    #expect(wait.isRunning)
    withExtendedLifetime(worker) {}
  }

  @Test(.slow) func `waits for the task of a worker that no longer consumes`() throws {
    try replaceByClassicQueue(queue)
    try publish(["task"], to: queue)
    let worker = try worker(queue, ["--verbose", "-j", "2"], script: gatedScript).start()
    try worker.wait(for: .started)
    worker.signal(SIGTERM)
    try waitUntil("the worker has cancelled its consumer") { try consumers(of: queue) == 0 }
    // The first answer needs a new connection, and `wait` cannot know of a worker that neither consumes nor answers in time.
    try waitUntil("the worker answers") {
      try Program.workq("ps", queue, "--json").run().output.contains("running")
    }
    try expectLeft("1 running in '\(queue)'")
    let wait = try startWait()
    try gate.write("go\n")
    try expect(wait.end().status, equals: 0)
  }

  @Test(.slow, .everyVersion) func `does not forget the task of a worker that neither consumes nor answers`()
    throws
  {
    // A quorum queue would count the cancelled consumer as long as it holds the task.
    try replaceByClassicQueue(queue)
    try publish(["task"], to: queue)
    let worker = try worker(queue, ["--verbose", "-j", "2"], script: gatedScript).start()
    try worker.wait(for: .started)
    worker.signal(SIGTERM)
    try waitUntil("the worker has cancelled its consumer") { try consumers(of: queue) == 0 }
    let wait = try startWait()
    try wait.waitForOutput(#""running":1"#)
    worker.signal(SIGSTOP)
    let result = try wait.end()
    #expect(result.status == 75, "\(result.error)")
    worker.signal(SIGCONT)
    try gate.write("go\n")
    try expect(worker.end().status, equals: 0)
  }

  @Test(.slow) func `follows tasks from one named queue to the next`() throws {
    let next = try emptyQueue("next")
    try publish(["1", "2", "3"], to: queue)
    let wait = try startWait(next, queue)
    let first = try worker(queue, ["--then", next], script: "cat").start()
    try wait.waitForError("'\(next)' has no worker (to start one: workq work -q \(next) -- COMMAND)")
    let second = try worker(next, script: "sleep 1; cat").start()
    let result = try wait.end()
    #expect(result.status == 0, "\(result.error)")
    #expect(second.output == "123")
    #expect(result.outputLines.count { $0.contains("ended") } == 2)
    withExtendedLifetime(first) {}
  }

  @Test func `exits with 1 if tasks are parked, and with 0 when their retry has succeeded`() throws {
    try publish(["task"], to: queue)
    _ = try worker(queue, ["--drain"], script: "exit 65").run()
    let result = try Program.workq("wait", queue).run()
    #expect(result.status == 1)
    #expect(result.error.hasSuffix(": 1 task of '\(queue)' is parked (to see why: workq failed \(queue))\n"))
    let worker = try worker(queue, script: "sleep 2; cat").start()
    try shell(#""$0" retry "$1" && "$0" wait "$1""#, queue).succeed()
    #expect(worker.output == "task")
  }

  @Test func `counts only its own tasks in a shared failed queue`() throws {
    let other = freshQueue("other")
    let option = ["--failed-queue", freshQueue("shared")]
    try publish(["1", "2"], to: other)
    _ = try worker(other, option + ["--drain"], script: "exit 65").run()
    try Program.workq(["wait", queue] + option).succeed()
    let result = try Program.workq(["wait", other] + option).run()
    #expect(result.status == 1)
    #expect(result.error.containsWhole("2 tasks of '\(other)' are parked"), "\(result.error)")
  }

  @Test func `waits for delayed tasks only with --delay`() throws {
    try Program.workq("publish", "-q", queue, "--delay", "1h", "task").succeed()
    try Program.workq("wait", queue).succeed()
    try expectLeft("1 scheduled in '\(queue)'", options: ["--delay", "1h"])
  }

  @Test func `a queue that does not exist is not an idle one`() throws {
    let missing = freshQueue("missing")
    let result = try Program.workq("wait", queue, missing).run()
    #expect(result.status == 78)
    #expect(result.error.contains("no such queue: '\(missing)'"), "\(result.error)")
    #expect(try !exists(missing))
  }

  @Test func `does not vouch for a consumer that does not answer, unless --force`() throws {
    let consumer = try Peer.exclusiveConsumer(of: queue)
    let forced = try startWait("--force")
    let result = try Program.workq("wait", queue).run()
    #expect(result.status == 75)
    #expect(result.error.containsWhole("1 consumer of '\(queue)' does not answer"), "\(result.error)")
    try expect(forced.end().status, equals: 0)
    withExtendedLifetime(consumer) {}
  }

  @Test(.slow, .everyVersion, arguments: [("read", "read the list of queues"), ("write", "ask the workers")])
  func `does not vouch for what a permission hides, unless --force`(right: String, operation: String) throws {
    // The registry exists once a worker has parked a task.
    let other = freshQueue("other")
    try publish(["task"], to: other)
    _ = try worker(other, ["--drain"], script: "exit 65").run()
    let ownQueues = "^\(queue)"
    try Broker.shared.forUser(write: right == "write" ? "^$" : ".*", read: right == "read" ? ownQueues : ".*")
    {
      let result = try Program.workq("wait", queue).at($0).run()
      #expect(result.status == 75)
      #expect(
        result.error.contains("some may be left: cannot \(operation): ACCESS_REFUSED"), "\(result.error)")
      try Program.workq("wait", "--force", queue).at($0).succeed()
    }
  }

  @Test(.slow, .everyVersion) func `asks for missing queues at most a few times, however long it waits`()
    throws
  {
    try publish(Array(repeating: "task", count: 20), to: queue)
    let wait = try startWait()
    let worker = try worker(queue, ["--rate", "2/s"], script: "true").start()
    try expect(wait.end().status, equals: 0)
    // The wait has counted about thirty times.
    let lines = try Broker.shared.logLines(with: "no queue '\(queue).failed'")
    #expect((1...6).contains(lines.count), "\(lines)")
    withExtendedLifetime(worker) {}
  }

  @Test func `a signal ends the wait, and says what is left`() throws {
    try publish(["1", "2"], to: queue)
    let wait = try startWait()
    try wait.waitForOutput(#""waiting":2"#)
    wait.signal(SIGINT)
    let result = try wait.end()
    #expect(result.status == 128 + SIGINT)
    #expect(result.error.contains("stopped by SIGINT: tasks are left: 2 waiting in"), "\(result.error)")
    try expectWaiting(in: queue, equals: 2)
  }

  @Test func `shows at a terminal what is left`() throws {
    try publish(["1", "2", "3"], to: queue)
    let worker = try worker(queue, script: gatedScript).start()
    let wait = try Program.workq("wait", queue).inTerminal().start()
    try wait.waitForOutput("left: 2 waiting, 1 running")
    try gate.write("go\ngo\ngo\n")
    let result = try wait.end()
    #expect(result.output.contains("no task is left, after"), "\(result.output)")
    withExtendedLifetime(worker) {}
  }

  @Test(.slow, arguments: [false, true])
  func `shows at a terminal the tasks that fail meanwhile, and the time left`(isShared: Bool) throws {
    try publish(["1", "2", "3"], to: queue)
    let options = ["--retry-delay", "1h"] + (isShared ? ["--failed-queue", freshQueue("shared")] : [])
    let worker = try worker(queue, options, script: "read x <'\(gate.path)'; exit $x").start()
    let wait = try Program.workq("wait", queue).inTerminal().start()
    try wait.waitForOutput("left: 2 waiting, 1 running")
    #expect(!wait.output.contains("parked"))
    try gate.write("65\n75\n")
    try wait.waitForOutput("left: 1 running, 1 scheduled; \(isShared ? "up to " : "")1 parked; about ")
    try gate.write("0\n")
    withExtendedLifetime(worker) {}
  }

  @Test func `exits with 69 at once if no broker is there`() throws {
    try expect(Program.workq("wait", "--url", "amqp://127.0.0.1:1").run().status, equals: 69)
  }

  @Test func `says which delays it has looked at if there is no list of queues`() throws {
    let host = try OwnVirtualHost()
    for name in ["q", "task_queue"] { try Peer.declare(name, "{}", at: host.broker) }
    let waits = try [["q"], ["q", "--retry-delay", "90s"], ["q", "--quiet"], ["task_queue"]].map {
      try Program.workq(["wait"] + $0).at(host.broker).start()
    }
    let results = try waits.map { try $0.end() }
    #expect(results.map(\.status) == [0, 0, 0, 0])
    #expect(results[0].error.contains("for those of --retry-delay 10s ("), "\(results[0].error)")
    #expect(results[1].error.contains("for those of --retry-delay 90s ("), "\(results[1].error)")
    #expect(results[2].error + results[3].error == "")
    withExtendedLifetime(host) {}
  }
}
