import Foundation
import TestSupport
import Testing

@Suite(.live) struct WorkTests {
  private func publish(_ tasks: String..., to queue: String) throws {
    try TestSupport.publish(tasks, to: queue)
  }

  @Test func `prints the tutorial's lines, acknowledges tasks and exits on SIGTERM`() throws {
    let queue = freshQueue()
    try publish("First message.", "Second message..", to: queue)
    let worker = try Program.workq("work", "-q", queue, "--dot", "100ms").start()
    try worker.waitForOutput("Done", count: 2)
    worker.signal(SIGTERM)
    let result = try worker.end()
    #expect(result.status == 0)
    #expect(
      result.output == """
         [*] Waiting for messages. To exit press CTRL+C
         [x] Received 'First message.'
         [x] Done
         [x] Received 'Second message..'
         [x] Done

        """)
    #expect(result.error == "workq: stopping\n")
    try expectEmpty(queue)
  }

  @Test(.everyVersion) func `a worker gets tasks when those with a higher --worker-priority have no room`()
    throws
  {
    let queue = freshQueue()
    let first = try Program.workq("work", "--fake", "--dot", "1h", "-q", queue, "--prefetch", "3").start()
    defer { first.signal(SIGKILL) }
    let reserve = try worker(queue, ["--worker-priority=-1", "--count", "1"], script: "cat").start()
    try waitUntil("both consume") { try exists(queue) && consumers(of: queue) == 2 }
    try publish("1.", "2.", "3.", "4.", to: queue)
    try expect(reserve.end().output, equals: "4.")
  }

  @Test func `the ack of a later task does not cover an earlier task that is still running`() throws {
    let queue = freshQueue()
    try publish("slow.", "a", "b", "c", "d", "e", "last.", to: queue)
    let worker = try Program.workq("work", "-q", queue, "--dot", "1h", "-j", "2", "--prefetch", "6").start()
    try worker.waitForOutput("Received 'last.'")
    try waitUntil("the broker has the acks") { try Broker.shared.taskCount(in: queue) <= 2 }
    worker.signal(SIGKILL)
    try expectWaiting(in: queue, equals: 2)
  }

  @Test func `--fake takes a second for each dot in the body`() throws {
    let queue = freshQueue()
    try publish("two..", to: queue)
    let worker = try Program.workq("work", "--fake", "-q", queue, "--json").start()
    try worker.waitForOutput(#""event":"done""#)
    let line = try #require(worker.output.split(separator: "\n").first { $0.contains("\"done\"") })
    let event = try #require(try JSONSerialization.jsonObject(with: Data(line.utf8)) as? [String: Any])
    let seconds = try #require(event["seconds"] as? Double)
    #expect(seconds >= 2)
    #expect(seconds < 60)
  }

  @Test(.everyVersion) func `the first signal lets the running task finish and requeues unstarted tasks`()
    throws
  {
    let queue = freshQueue()
    try publish("slow..........", "next", "last", to: queue)
    let worker = try Program.workq("work", "-q", queue, "--dot", "200ms", "--prefetch", "3").start()
    try worker.waitForOutput("Received 'slow")
    worker.signal(SIGINT)
    try worker.waitForError(
      "stopping: finishing 1 running task; press Ctrl-C again to stop now; requeued 2 tasks")
    try waitUntil("the two are requeued") { try waiting(in: queue) == 2 }
    let result = try worker.end()
    #expect(result.status == 0)
    #expect(result.output.hasSuffix(" [x] Done\n"))
    #expect(!result.output.contains("next"))
    let next = try Peer.amqp("get", "-q", queue).run()
    #expect(next.output == "next", "\(next.error)")
    let left = try waiting(in: queue)
    #expect(left == 1)
  }

  @Test func `keeps ignoring SIGHUP when the parent process ignores it`() throws {
    let queue = freshQueue()
    let script = "trap '' HUP; exec \"$0\" work --fake -q \"$1\""
    let worker = try Program("/bin/sh", ["-c", script, TestEnvironment.binary, queue]).start()
    try worker.waitForOutput("Waiting")
    worker.signal(SIGHUP)
    try publish("still there", to: queue)
    try worker.waitForOutput("Done")
    worker.signal(SIGTERM)
    try expect(worker.end().status, equals: 0)
  }

  @Test func `--prefetch 1 delivers the next task to the worker that is free`() throws {
    let (first, second) = try dispatch(freshQueue(), prefetch: "1", finished: 4)
    #expect(first == ["endless."])
    #expect(second == ["2", "3", "4", "5"])
  }

  @Test func `--prefetch 0 delivers every second task to each of two workers`() throws {
    let (first, second) = try dispatch(freshQueue(), prefetch: "0", finished: 2)
    #expect(first == ["endless."])
    #expect(second == ["2", "4"])
  }

  /// Publishes five tasks to two workers, and waits until all are delivered and `finished` tasks are done.
  ///
  /// - Returns: The tasks started by the worker whose first task never ends, and the tasks started by the other worker.
  private func dispatch(
    _ queue: String, prefetch: String, finished: Int
  ) throws -> ([String], [String]) {
    let arguments = ["work", "-q", queue, "--prefetch", prefetch, "--dot", "1h"]
    let workers = try (0..<2).map { _ in try Program.workq(arguments).start() }
    try waitUntil("both consume") { try consumers(of: queue) == 2 }
    let tasks = ["endless.", "2", "3", "4", "5"]
    try TestSupport.publish(tasks, to: queue)
    try waitUntil("all are delivered, and \(finished) are done") {
      try waiting(in: queue) == 0 && workers.reduce(0) { $0 + $1.output.ranges(of: "Done").count } >= finished
    }
    try waitUntil("the endless task has started") { workers.contains { $0.output.contains(tasks[0]) } }
    let received = workers.map { worker in
      worker.output.split(separator: "\n").compactMap { line in
        line.firstMatch(of: /Received '(.*)'/).map { String($0.1) }
      }
    }
    return received[0].first == tasks[0] ? (received[0], received[1]) : (received[1], received[0])
  }

  @Test(.everyVersion) func `another worker gets the task of a killed worker, marked as redelivered`() throws
  {
    let queue = freshQueue()
    try publish("precious.....", to: queue)
    let victim = try Program.workq("work", "--fake", "-q", queue).start()
    try victim.waitForOutput("Received")
    let other = try Program.workq("work", "-q", queue, "--json", "--dot", "10ms").start()
    victim.signal(SIGKILL)
    try other.waitForOutput(#""event":"done""#)
    #expect(other.output.contains(#""redelivered":true"#))
    #expect(!victim.output.contains("Done"))
  }

  @Test(.everyVersion)
  func `with --no-ack, a worker that is killed loses only what runs, and one that is stopped nothing`() throws
  {
    let queue = freshQueue()
    try publish("one" + String(repeating: ".", count: 600), "two", "three", to: queue)
    let victim = try Program.workq("work", "--fake", "-q", queue, "-A", "--prefetch", "2").start()
    try victim.waitForOutput("Received")
    // The broker delivers the third task only when it has the ack of the first.
    try waitUntil("it has all tasks") { try waiting(in: queue) == 0 }
    victim.signal(SIGKILL)
    _ = try victim.end()
    try waitUntil("the others are there again") { try waiting(in: queue) == 2 }
    // This task runs long enough for the test to send the signal in time on a busy machine.
    let long = "four" + String(repeating: ".", count: 30)
    try publish(long, "five", to: queue)
    let worker = try Program.workq("work", "-q", queue, "--no-ack", "--dot", "100ms", "--prefetch", "9")
      .start()
    try worker.waitForOutput("Received 'four")
    worker.signal(SIGTERM)
    let result = try worker.end()
    #expect(result.status == 0)
    #expect(result.output.ranges(of: "Done").count == 3)
    try expectWaiting(in: queue, equals: 1)
  }

  /// A classic queue numbers its tasks from 0, so the new queue has a task with the same number as the old task.
  @Test(.everyVersion) func `the end of a deleted queue's task takes no task of the new queue`() throws {
    let queue = try classicQueue()
    let old = try NamedPipe()
    let others = try NamedPipe()
    try publish("old", to: queue)
    let script =
      "read x; echo $x; if [ $x = old ]; then read y <'\(old.path)'; else read y <'\(others.path)'; fi"
    let worker = try worker(queue, ["-j", "2", "--output", "passthrough"], script: script)
      .creatingClassicQueues().start()
    try worker.waitForOutput("old\n")
    try Peer.delete(queue)
    try worker.wait(for: .consumingAgain(queue))
    try publish("new", "next", to: queue)
    try worker.waitForOutput("new\n")
    try old.write("\n")
    // The worker starts "next" when the old task has ended, and settles the old task in the same turn.
    try worker.waitForOutput("next\n")
    worker.signal(SIGKILL)
    _ = try worker.end()
    try expectWaiting(in: queue, equals: 2)
  }

  @Test func `reports running tasks as done or dropped when their queue is deleted`() throws {
    // While RabbitMQ deletes a quorum queue, it can also close the connection of a worker that consumes again.
    let queue = try classicQueue()
    let scratch = try ScratchDirectory()
    let gate = "\(scratch.path)/gate"
    try publish("good", "bad", to: queue)
    let script = "until [ -e '\(gate)' ]; do sleep 0.05; done; [ $1 = good ]"
    let worker = try Program.workq(
      "work", "-q", queue, "-j", "2", "-v", "--argument", "--", "sh", "-c", script, "sh"
    ).start()
    try worker.wait(for: .consuming)
    for task in ["[1] good", "[2] bad"] { try worker.waitForError(task) }
    try Peer.delete(queue)
    try worker.wait(for: .consumingAgain(queue))
    #expect(worker.error.contains("the queue was deleted or has moved"))
    #expect(worker.error.contains("'\(queue)' was deleted: creating it again"))
    try #require(FileManager.default.createFile(atPath: gate, contents: nil))
    try worker.waitForError("[2] bad: attempt 1 of 5 failed")
    try worker.wait(for: .done("[1] good"))
    worker.signal(SIGTERM)
    let result = try worker.end()
    #expect(result.status == 0)
    #expect(result.error.containsWhole("1 done, 1 dropped; "), "\(result.error)")
    let lines = result.error.split(separator: "\n")
    for end in ["[1] good: done", "[2] bad: attempt 1 of 5 failed"] {
      let line = lines.first { $0.contains(end) }
      #expect(line?.hasSuffix("; the queue was deleted, and the task with it") == true, "\(result.error)")
    }
  }

  @Test
  func `with --no-declare, exits with 78 when the queue is missing, and waits for a queue that was deleted`()
    throws
  {
    let queue = freshQueue()
    let missing = try Program.workq("work", "--fake", "--no-declare", "-q", queue).run()
    #expect(missing.status == 78)
    #expect(missing.error.contains("there is no such queue"))
    try expect(Program.workq("declare", queue).run().status, equals: 0)
    let worker = try Program.workq("work", "--fake", "--no-declare", "-q", queue).start()
    try worker.waitForOutput("Waiting")
    try Peer.delete(queue)
    try worker.waitForError("there is no such queue")
    try expect(Program.workq("declare", queue).run().status, equals: 0)
    try worker.wait(for: .reconnected)
    worker.signal(SIGTERM)
    try expect(worker.end().status, equals: 0)
  }

  @Test func `a drain with --no-declare ends when its queue is deleted`() throws {
    let queue = freshQueue()
    try publish("a", to: queue)
    let gate = try NamedPipe()
    let worker = try worker(queue, ["--drain", "--no-declare"], script: "cat; echo; read y <'\(gate.path)'")
      .start()
    try worker.waitForOutput("a\n")
    try Peer.delete(queue)
    try gate.write("\n")
    try expect(worker.end().status, equals: 78)
  }

  @Test func `exits and requeues its tasks when the reader of its stdout exits`() throws {
    let queue = freshQueue()
    // The first task is long enough for head(1) to exit before the worker prints Done.
    try publish("one..", "two", "three", to: queue)
    let script = "\"$0\" work --fake -q \"$1\" | head -n 2"
    let result = try Program("/bin/sh", ["-c", script, TestEnvironment.binary, queue]).run()
    #expect(
      result.outputLines == [" [*] Waiting for messages. To exit press CTRL+C", " [x] Received 'one..'"])
    #expect(result.error == "")
    try waitUntil("no consumer is left") { try consumers(of: queue) == 0 }
    try waitUntil("the last two tasks are waiting") { try waiting(in: queue) >= 2 }
  }

  @Test(arguments: ["-- echo", "--resident -- sh -c 'while read -r task; do echo; echo 0 >&3; done'"])
  func `keeps its tasks when its command meets that nobody reads stdout`(command: String) throws {
    let queue = freshQueue()
    let tasks = (1...5).map { "\($0)\n" }.joined()
    try expect(Program.workq("publish", "-l", "-q", queue).run(input: Array(tasks.utf8)).status, equals: 0)
    let worker = "\"$0\" work --quiet --max-attempts 1 -q \"$1\" \(command)"
    let result = try shell("{ \(worker); echo \"exit $?\" >&2; } | :", queue).run()
    #expect(result.error.hasSuffix("exit 141\n"), "\(result.error)")
    try waitUntil("all tasks but those that ran before wait") { try waiting(in: queue) >= 4 }
    #expect(try !exists("\(queue).failed"))
  }

  @Test func `exits with 74 and requeues its task when it cannot write to stdout`() throws {
    let queue = freshQueue()
    try publish("one", to: queue)
    for output in [">/dev/full", ">&-"] {
      let script = "exec \"$0\" work --fake -q \"$1\" \(output)"
      let result = try Program("/bin/sh", ["-c", script, TestEnvironment.binary, queue]).run()
      #expect(result.status == 74)
      #expect(result.error.hasPrefix("workq: cannot write to stdout: "))
    }
    try waitUntil("the task is requeued") { try waiting(in: queue) == 1 }
  }
}
