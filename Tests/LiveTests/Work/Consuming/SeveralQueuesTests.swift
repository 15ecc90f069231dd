import Foundation
import TestSupport
import Testing

/// `workq work --also`: a worker with several queues.
@Suite(.live) struct SeveralQueuesTests {
  private let urgent: String
  private let bulk: String

  init() throws {
    urgent = freshQueue("urgent")
    bulk = freshQueue("bulk")
    try Program.workq("declare", urgent, bulk).succeed()
  }

  private func worker(_ options: String..., script: String) -> Program {
    TestSupport.worker(urgent, ["--also", bulk] + options, script: script)
  }

  @Test func `tasks of the second queue wait for those of the first, also for those that arrive later`()
    throws
  {
    let runs = try TemporaryFile("")
    try publish(["b1", "b2", "b3"], to: bulk)
    // While the first task runs, more urgent ones arrive.
    let script = """
      read x; echo $x >>'\(runs.path)'
      [ $x != b1 ] || printf 'u1\\nu2\\n' | '\(TestEnvironment.binary)' publish --lines -q '\(urgent)'
      """
    let result = try worker("--drain", "--pass-url", script: script).run()
    #expect(result.status == 0, "\(result.error)")
    let order = try String(contentsOfFile: runs.path, encoding: .utf8)
    #expect(order == "b1\nu1\nu2\nb2\nb3\n")
  }

  @Test(arguments: [[], ["--batch", "5", "--batch-wait", "10ms"], ["--prefetch", "9"]])
  func `a busy worker holds no urgent task that an idle one can run`(options: [String]) throws {
    let gate = try NamedPipe()
    try publish(["long"], to: bulk)
    let script = "while read x || [ \"$x\" ]; do echo $x; [ $x != long ] || read y <'\(gate.path)'; done"
    let program = TestSupport.worker(urgent, ["--also", bulk] + options, script: script)
    let busy = try program.start()
    try busy.waitForOutput("long")
    let idle = try program.start()
    try waitUntil("it waits for tasks") { try consumers(of: urgent) == 1 }
    try publish((1...20).map { "u\($0)" }, to: urgent)
    try idle.waitForOutput("u20\n")
    #expect(busy.output == "long\n")
    #expect(busy.isRunning)
  }

  /// The worker cancels its consumer of the expiring queue while its only slot is taken, and publishers do not keep a
  /// queue from expiring.
  @Test(.everyVersion)
  func `a classic queue that expires stays while a longer task of another one runs`() throws {
    let kept = freshQueue("kept")
    let script = "read x; [ $x != long ] || sleep 6; echo $x"
    let worker = try Peer.keepInUse(kept, type: "classic", expiresAfter: 4) {
      let worker = try TestSupport.worker(urgent, ["--also", kept], script: script).start()
      try publish(["first"], to: kept)
      try worker.waitForOutput("first\n")
      return worker
    }
    try publish(["long"], to: urgent)
    try waitUntil("it runs") { try waiting(in: urgent) == 0 }
    try publish(["a", "b"], to: kept)
    try worker.waitForOutput("a\nb\n")
    #expect(!worker.error.contains("missing queue '\(kept)'"), "\(worker.error)")
    worker.signal(SIGTERM)
    try expect(worker.end().status, equals: 0)
  }

  /// RabbitMQ 4.3 refuses the worker's first `basic.consume` on a classic queue, and closes the running task's channel.
  @Test(.everyVersion, arguments: ["classic", "quorum"])
  func `a place is used while a long task runs, though its queue had no consumer yet`(type: String) throws {
    let gate = try NamedPipe()
    let second = freshQueue()
    try Peer.declare(second, #"{"x-queue-type":"\#(type)"}"#)
    try publish(["long"], to: urgent)
    try publish(["1", "2", "3"], to: second)
    let script = "read x; [ $x != long ] || read y <'\(gate.path)'; echo $x"
    let running = try TestSupport.worker(urgent, ["--also", second, "-j", "2"], script: script).start()
    try running.waitForOutput("3\n")
    try gate.write("\n")
    try running.waitForOutput("long\n")
    running.signal(SIGTERM)
    let result = try running.end()
    #expect(result.outputLines == ["1", "2", "3", "long"], "\(result.error)")
  }

  /// The first refused consumer closes the channel, so the broker redelivers the running task; this must not recur.
  @Test(.everyVersion) func `a drain goes on while another program has exclusive use of a queue`() throws {
    // A quorum queue ignores that a consumer is exclusive.
    try replaceByClassicQueue(bulk)
    let gate = try NamedPipe()
    let runs = try TemporaryFile("")
    let other = try Peer.exclusiveConsumer(of: bulk)
    try publish(["u"], to: urgent)
    let script = "read x; echo $x >>'\(runs.path)'; [ $x != u ] || read y <'\(gate.path)'"
    let running = try worker("--drain", "-j", "4", script: script).start()
    try running.waitForError("in exclusive use")
    func order() throws -> [String] {
      try String(contentsOfFile: runs.path, encoding: .utf8).split(separator: "\n").map(String.init)
    }
    for number in 1...5 {
      try publish(["\(number)"], to: urgent)
      try waitUntil("\(number) has run") { try order().contains("\(number)") }
    }
    #expect(try order().count { $0 == "u" } <= 2)
    try gate.write("\n\n\n\n")
    other.signal(SIGKILL)
    _ = try other.end()
    let result = try running.end()
    #expect(result.status == 0, "\(result.error)")
  }

  @Test func `each task is retried, parked and counted in its own queue`() throws {
    let metrics = try TemporaryFile("")
    try publish(["u"], to: urgent)
    try publish(["b"], to: bulk)
    let options = ["--drain", "--wait-for-retries", "--retry-delay", "200ms", "--max-attempts", "2"]
    let result = try TestSupport.worker(
      urgent, ["--also", bulk, "--metrics", metrics.path] + options,
      script: "echo \"$WORKQ_QUEUE $WORKQ_ATTEMPT $(cat)\"; false"
    ).run()
    #expect(result.status == 1)
    #expect(result.error.contains("; 2 parked in '\(bulk).failed' or '\(urgent).failed'"), "\(result.error)")
    #expect(
      result.outputLines.sorted()
        == ["\(bulk) 1 b", "\(bulk) 2 b", "\(urgent) 1 u", "\(urgent) 2 u"].sorted())
    for (queue, body) in [(urgent, "u"), (bulk, "b")] {
      let parked = try #require(try SeenMessage.take(from: "\(queue).failed"))
      #expect(parked.body == body)
      #expect(parked.headers["x-workq-queue"] as? String == queue)
    }
    let text = try String(contentsOfFile: metrics.path, encoding: .utf8)
    for queue in [urgent, bulk] {
      let isCounted = text.split(separator: "\n").contains {
        $0.hasPrefix("workq_tasks_total{queue=\"\(queue)\",") && $0.hasSuffix("outcome=\"parked\"} 1")
      }
      #expect(isCounted, "\(text)")
    }
  }

  @Test func `a batch has tasks of one queue, and a resident command gets the queue with each task`() throws {
    for (queue, tasks) in [(urgent, ["1", "2", "3"]), (bulk, ["4", "5", "6"])] {
      try publish(tasks, to: queue)
    }
    let script = "echo $WORKQ_QUEUE $(cat)"
    let batches = try worker("--drain", "--batch", "2", script: script).run()
    let lines = batches.outputLines.map { $0.split(separator: " ") }
    #expect(lines.allSatisfy { $0.count <= 3 })
    let tasks = lines.flatMap { line in line.dropFirst().map { "\(line[0]) \($0)" } }
    #expect(tasks == (1...3).map { "\(urgent) \($0)" } + (4...6).map { "\(bulk) \($0)" })
    for queue in [urgent, bulk] { try publish(["x"], to: queue) }
    let loop = "while read -r x; do echo \"$x\"; echo 0 >&3; done"
    let resident = try worker("--drain", "--resident", script: loop).run()
    let queues = resident.outputLines.map { $0.firstMatch(of: /"queue":"([^"]*)"/).map { String($0.1) } }
    #expect(queues == [urgent, bulk], "\(resident.output)")
  }

  @Test func `a pause of one queue leaves the batches of the other`() throws {
    let options = ["--also", bulk, "--batch", "10", "--batch-wait", "3s"]
    let running = try TestSupport.worker(urgent, options, script: "cat").start()
    try waitUntil("it answers") { try Program.workq("ps", urgent).run().error.containsWhole("1 worker on") }
    let pause = try Program.workq("pause", urgent).start()
    try pause.wait(for: .workerPaused)
    try publish(["b"], to: bulk)
    try running.waitForOutput("b\n")
    #expect(pause.isRunning)
  }

  @Test func `--count and --rate hold for all queues together`() throws {
    for queue in [urgent, bulk] { try publish(["1", "2", "3"], to: queue) }
    let result = try worker("--count", "4", "-j", "3", "--rate", "100/s", script: "cat; echo").run()
    #expect(result.outputLines.count == 4)
    try expectEmpty(urgent)
    try expectWaiting(in: bulk, equals: 2)
  }

  @Test(.everyVersion) func `a queue that is deleted is created again, and the other goes on`() throws {
    let gate = try NamedPipe()
    let running = try worker(script: "read x; echo $x; [ $x != long ] || read y <'\(gate.path)'").start()
    try publish(["long"], to: urgent)
    try running.waitForOutput("long\n")
    // The worker is not consuming this queue now, and notices the deletion when it needs the next task.
    try Peer.delete(bulk)
    try gate.write("\n")
    try running.waitForError("declared the missing queue '\(bulk)'")
    try publish(["b"], to: bulk)
    try running.waitForOutput("b\n")
    try publish(["u"], to: urgent)
    try running.waitForOutput("u\n")
    #expect(!running.error.contains("lost"), "\(running.error)")
  }

  @Test(.everyVersion) func `a lost connection ends neither the worker nor its order`() throws {
    let proxy = try FaultProxy(to: .shared)
    defer { proxy.stop() }
    let running = try worker(script: "cat; echo").at(Broker.shared.with(url: proxy.url(of: .shared))).start()
    for round in 1...3 {
      try waitUntil("it waits for tasks") { try consumers(of: urgent) == 1 && consumers(of: bulk) == 1 }
      for (queue, task) in [(bulk, "b\(round)"), (urgent, "u\(round)")] {
        try publish([task], to: queue)
        try running.waitForOutput("\(task)\n")
      }
      proxy.cut()
      try waitUntil("both queues are connected again") {
        running.error.split(separator: "\n").count { $0.contains("connected again") } == 2 * round
      }
    }
    running.signal(SIGTERM)
    try expect(running.end().status, equals: 0)
  }

  /// When the broker refuses a consumer, it closes the channel that all tasks were delivered on.
  @Test(.everyVersion)
  func `a queue that must not be read any more stops no other, and costs no running task`() throws {
    let user = "rights-\(UUID().uuidString.prefix(8))"
    try Broker.shared.addUser(user, password: "secret")
    defer { try? Broker.shared.deleteUser(user) }
    let proxy = try FaultProxy(to: .shared)
    defer { proxy.stop() }
    let url = proxy.url(of: .shared).replacing("guest:guest@", with: "\(user):secret@")
    let runs = try TemporaryFile("")
    let script = "read x; echo $x >>'\(runs.path)'; sleep 0.3; echo $x"
    let running = try worker("-j", "2", script: script).at(Broker.shared.with(url: url)).start()
    try running.wait(for: .consuming)
    try Broker.shared.setPermissions(of: user, read: "^(?!\(bulk)$)")
    // Force a new channel, because a channel caches its permissions for a while.
    proxy.cut()
    try running.waitForError("cannot consume from queue '\(bulk)'")
    let tasks = (1...10).map { "u\($0)" }
    try publish(tasks, to: urgent)
    for task in tasks { try running.waitForOutput("\(task)\n") }
    running.signal(SIGTERM)
    let result = try running.end()
    #expect(result.status == 0, "\(result.error)")
    let started = try String(contentsOfFile: runs.path, encoding: .utf8).split(separator: "\n").map(
      String.init)
    #expect(started.sorted() == tasks.sorted(), "\(result.error)")
  }

  @Test func `a queue that is missing at the start does not hold up the first one`() throws {
    try publish(["1"], to: urgent)
    let options = ["--also", freshQueue(), "--no-declare", "--retry-for", "1h"]
    let worker = try TestSupport.worker(urgent, options, script: "cat; echo").start()
    try worker.waitForOutput("1\n")
  }

  @Test(arguments: [["--drain"], ["--idle-timeout", "1h"]])
  func `a bounded run fails when one of its queues must not be read`(bound: [String]) throws {
    try publish(["1", "2"], to: urgent)
    let result = try Broker.shared.forUser(read: "^(?!\(bulk)$)") { broker in
      try TestSupport.worker(urgent, ["--also", bulk] + bound, script: "cat; echo").at(broker).run()
    }
    #expect(result.status == 77, "\(result.error)")
    #expect(result.error.contains("cannot consume from queue '\(bulk)'"), "\(result.error)")
  }

  @Test func `a queue whose tasks another consumer gets delays the others by a moment only`() throws {
    let single = freshQueue()
    try Peer.declare(single, #"{"x-single-active-consumer":true}"#)
    let holder = try TestSupport.worker(single, script: "sleep 600").start()
    try waitUntil("it consumes") { try consumers(of: single) == 1 }
    try publish(["1", "2", "3"], to: single)
    try publish(["a", "b"], to: bulk)
    let result = try TestSupport.worker(single, ["--also", bulk, "--count", "2"], script: "cat; echo").run()
    #expect(result.outputLines == ["a", "b"], "\(result.error)")
    #expect(holder.isRunning)
  }

  @Test func `ps and pause are about the tasks of their queue`() throws {
    let gate = try NamedPipe()
    let script = "read x; echo $x; read y <'\(gate.path)'"
    let running = try worker("-j", "2", "--output", "passthrough", script: script).start()
    for (queue, task) in [(urgent, "u"), (bulk, "b")] {
      try publish([task], to: queue)
      try running.waitForOutput("\(task)\n")
      try waitUntil("ps names it") { try Program.workq("ps", queue).run().output.hasSuffix(" \(task)\n") }
    }
    try gate.write("\n\n\n\n")
    let pause = try Program.workq("pause", bulk).start()
    try running.waitForError("starting no tasks from '\(bulk)'")
    try pause.waitForError(" is running")
    try publish(["held"], to: bulk)
    try publish(["goes on"], to: urgent)
    try running.waitForOutput("goes on\n")
    // The ready count is polled, because the worker may hold the task for a moment.
    try waitUntil("it stays there") { try waiting(in: bulk) == 1 }
    pause.signal(SIGINT)
    try running.waitForOutput("held\n")
  }

  private static func limitsByConsumer() throws -> Bool { try Broker.shared.version >= RabbitMQVersion(4, 3) }

  /// The worker cancels the consumer that received the task long before the task ends.
  @Test(.everyVersion, .enabled(if: try limitsByConsumer(), "RabbitMQ 4.3 came with timeouts of consumers"))
  func `a task may take longer than its queue's consumer timeout`() throws {
    let queue = freshQueue()
    try Peer.declare(queue, #"{"x-queue-type":"quorum","x-consumer-timeout":2000}"#)
    try publish(["long"], to: queue)
    let options = ["--also", bulk, "-j", "2", "--drain"]
    let result = try TestSupport.worker(queue, options, script: "sleep 6; cat").run()
    #expect(result.status == 0, "\(result.error)")
    #expect(result.outputLines == ["long"])
  }
}
