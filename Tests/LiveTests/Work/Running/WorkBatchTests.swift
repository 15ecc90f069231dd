import Foundation
import TestSupport
import Testing

/// `workq work --batch`: one run of the command for many tasks.
@Suite(.live) struct WorkBatchTests {
  private let queue = freshQueue("batch")

  /// Returns a worker that exits after `count` tasks; `--drain` is not used, because a slow broker would shrink
  /// batches.
  private func batch(of count: Int, _ options: [String] = [], script: String) -> Program {
    let always = ["--batch", "500", "--batch-wait", "1h", "--count", "\(count)", "--on-failure", "park"]
    return worker(queue, always + options, script: script)
  }

  private func peek(_ queue: String) throws -> [(body: String, headers: [String: Any])] {
    try Program.workq("peek", "--json", "-c", "1000", queue).succeed().outputLines.map { line in
      let object = try JSONSerialization.jsonObject(with: Data(line.utf8)) as? [String: Any]
      return (object?["body"] as? String ?? "", object?["headers"] as? [String: Any] ?? [:])
    }
  }

  @Test func `the output of a batch that is split stands in the event of one of its own tasks`() throws {
    let queue = freshQueue()
    try publish(["1", "2", "3", "4"], to: queue)
    let mark = try TemporaryFile("")
    let script = """
      x=$(xargs); echo "$x"
      case $x in
      "1 2") echo >'\(mark.path)'; exit 1 ;;
      "3 4") until [ -s '\(mark.path)' ]; do sleep 0.1; done ;;
      esac
      """
    let options = ["--drain", "--json", "--batch", "2", "-j", "2"]
    let events = try worker(queue, options, script: script).run().outputLines.compactMap { line in
      try JSONSerialization.jsonObject(with: Data(line.utf8)) as? [String: Any]
    }
    let output = events.compactMap { $0["stdout"] as? String }.filter { !$0.isEmpty }
    #expect(
      Set(output) == ["3 4\n", "1 2\n1\n", "2\n"] || Set(output) == ["3 4\n", "1 2\n2\n", "1\n"], "\(output)")
  }

  @Test(
    arguments: [
      (#"awk '$1 == 5 {exit 7}'"#, 1),
      (##"[ $WORKQ_BATCH = 8 ] || exit 0; echo '#1 0' >&3; exit 7"##, 0),
    ] as [(String, Int32)])
  func `a failed batch is reported once, and its parts are not`(script: String, status: Int32) throws {
    try publish((1...8).map(String.init), to: queue)
    let result = try batch(of: 8, script: script).run()
    #expect(result.status == status, "\(result.error)")
    let warning = "a batch of 8 tasks failed: exit status 7; its tasks may run again, and repeat their output"
    #expect(result.error.split(separator: "\n").filter { $0.contains("a batch") } == ["workq: \(warning)"])
  }

  @Test func `--quiet says nothing about a failed batch whose halves succeed`() throws {
    try publish(["1", "2"], to: queue)
    let result = try batch(of: 2, ["--quiet"], script: "cat; [ $WORKQ_BATCH = 1 ]").succeed()
    #expect(result.output == "1\n2\n1\n2\n")
    #expect(result.error == "")
  }

  @Test func `a batch that fails during a stop is reported, and its tasks are requeued`() throws {
    let gate = try NamedPipe()
    try publish(["1", "2"], to: queue)
    let running = try batch(of: 2, script: "echo started; read x <'\(gate.path)'; exit 7").start()
    try running.waitForOutput("started")
    running.signal(SIGTERM)
    try running.waitForError("finishing 2 running tasks")
    try gate.write("\n")
    let result = try running.end()
    #expect(result.error.contains("a batch of 2 tasks failed: exit status 7"), "\(result.error)")
    try expectWaiting(in: queue, equals: 2)
  }

  @Test func `a batch runs although the next task may start only much later`() throws {
    let queue = freshQueue()
    try publish(["a"], to: queue)
    let options = ["--batch", "10", "--batch-wait", "200ms", "--rate", "5/h", "--count", "1"]
    let result = try worker(queue, options, script: "cat").run()
    #expect(result.output == "a\n", "\(result.error)")
  }

  @Test func `the output of a batch is one task of the next queue`() throws {
    let queue = freshQueue()
    let next = freshQueue("next")
    try publish(["1", "2", "3"], to: queue)
    let options = ["--drain", "--batch", "3", "--then", next]
    let result = try worker(queue, options, script: "tr 1-3 a-c").run()
    #expect(result.status == 0, "\(result.error)")
    #expect(result.output == "")
    try expect(peek(next).map(\.body), equals: ["a\nb\nc\n"])
    try expectEmpty(queue)
  }

  @Test func `--max-failures returns the tasks of a failed batch that were not run alone`() throws {
    let queue = freshQueue()
    try publish((1...16).map(String.init), to: queue)
    let options = ["--batch", "16", "--max-failures", "2", "--on-failure", "park"]
    let result = try worker(queue, options, script: "exit 1").run()
    #expect(result.status == 1, "\(result.error)")
    try expectWaiting(in: "\(queue).failed", equals: 2)
    try expectWaiting(in: queue, equals: 14)
  }

  @Test func `passes at most N bodies to a run, one per line and in queue order`() throws {
    try publish((1...23).map { "\($0)" }, to: queue)
    let script = "echo $WORKQ_BATCH $WORKQ_QUEUE; cat | xargs"
    let result = try batch(of: 23, ["--batch", "10"], script: script).run()
    #expect(result.status == 0, "\(result.error)")
    #expect(
      result.outputLines == [
        "10 \(queue)", "1 2 3 4 5 6 7 8 9 10", "10 \(queue)", "11 12 13 14 15 16 17 18 19 20", "3 \(queue)",
        "21 22 23",
      ])
    #expect(result.error.containsWhole("23 done; "), "\(result.error)")
    try expectEmpty(queue)
  }

  @Test func `bisects a failed batch of 500 tasks and parks only the failing one`() throws {
    try publish((1...500).map { $0 == 321 ? "bad" : "\($0)" }, to: queue)
    let runs = try TemporaryFile("")
    let script = "echo run >>'\(runs.path)'; ! grep -q bad"
    let result = try batch(of: 500, ["--quiet"], script: script).run()
    #expect(result.status == 1)
    #expect(result.error.containsWhole("1 task failed: exit status 1; 1 parked in"), "\(result.error)")
    let parked = try peek("\(queue).failed")
    #expect(parked.map(\.body) == ["bad"])
    #expect(parked.first?.headers["x-workq-attempts"] as? Int == 1)
    try expectEmpty(queue)
    let count = try String(contentsOfFile: runs.path, encoding: .utf8).split(separator: "\n").count
    #expect(count > 10)
    #expect(count < 22)
  }

  @Test func `a batch that waits when the connection is lost does not run beside its redelivered tasks`()
    throws
  {
    let proxy = try FaultProxy(to: .shared)
    defer { proxy.stop() }
    let gate = try NamedPipe()
    let runs = try TemporaryFile("")
    func done() throws -> String { try String(contentsOfFile: runs.path, encoding: .utf8) }
    try publish(["a", "b", "c", "d"], to: queue)
    let options = ["--batch", "2", "--batch-wait", "1h", "--prefetch", "4", "--heartbeat", "10s"]
    let script = "cat >>'\(runs.path)'; read x <'\(gate.path)'"
    let running = try worker(queue, options, script: script)
      .at(Broker.shared.with(url: proxy.url(of: .shared))).start()
    try waitUntil("it has all") { try waiting(in: queue) == 0 && !done().isEmpty }
    proxy.cut()
    try running.wait(for: .reconnected)
    for _ in 1...3 { try gate.write("\n") }
    try expectEmpty(queue, within: 120)
    try waitUntil("all are done") { try done().hasSuffix("c\nd\n") }
    running.signal(SIGTERM)
    _ = try running.end()
    let runsOfC = try done().count { $0 == "c" }
    #expect(runsOfC == 1)
  }

  @Test func `--count does not count a task that a pause returns from a waiting batch`() throws {
    let running = try worker(
      queue, ["--count", "3", "--batch", "9", "--batch-wait", "2s"], script: "cat"
    ).start()
    try waitUntil("it consumes") { try exists(queue) && consumers(of: queue) == 1 }
    try publish(["a", "b"], to: queue)
    try waitUntil("it has them") { try waiting(in: queue) == 0 }
    try expect(Program.workq("pause", queue, "--", "true").run().status, equals: 0)
    try running.waitForOutput("a\nb\n")
    try publish(["c"], to: queue)
    let result = try running.end()
    #expect(result.output == "a\nb\nc\n", "\(result.error)")
  }

  @Test func `a pause returns the tasks of a failed batch that were not run alone`() throws {
    try publish((1...200).map { "\($0)" }, to: queue)
    let runs = try TemporaryFile("")
    let options = ["--batch", "200", "--batch-wait", "1h", "--pause-after", "3", "--retry-delay", "1h"]
    let running = try worker(queue, options, script: "echo run >>'\(runs.path)'; exit 1").start()
    try running.waitForError("3 tasks failed in a row: pausing")
    try waitUntil("the others wait in the queue") { try waiting(in: queue) == 197 }
    running.signal(SIGTERM)
    try expect(running.end().status, equals: 0)
    // The twelve runs have 200, 100, 50, 25, 13, 7, 4, 2, 1, 1, 2 and 1 tasks.
    let count = try String(contentsOfFile: runs.path, encoding: .utf8).split(separator: "\n").count
    #expect(count == 12)
  }

  @Test func `retries each task of a failed batch separately and counts attempts per task`() throws {
    try publish(["bad 1", "good", "bad 2"], to: queue)
    let options = [
      "--batch", "500", "--drain", "--wait-for-retries", "--retry-delay", "100ms", "--max-attempts", "2",
    ]
    let result = try worker(queue, options, script: "! grep -q bad").run()
    #expect(result.status == 1)
    let parked = try peek("\(queue).failed")
    #expect(Set(parked.map(\.body)) == ["bad 1", "bad 2"])
    #expect(parked.allSatisfy { $0.headers["x-workq-attempts"] as? Int == 2 })
    #expect(result.error.containsWhole("1 done, 2 parked; "), "\(result.error)")
  }

  @Test(arguments: [0, 1])
  func `result lines settle single tasks regardless of the exit status`(status: Int) throws {
    try publish(["a", "b", "c", "d"], to: queue)
    let script =
      "[ $WORKQ_BATCH = 4 ] && { echo '#2 65 no picture' >&3; echo '#4 0' >&3; echo '#1 75 retry-in=37s' >&3; }; "
      + "[ $WORKQ_BATCH = 1 ] || exit \(status)"
    let result = try batch(of: 4, script: script).run()
    #expect(result.status == 1)
    #expect(
      result.error.contains("[2] b: attempt 1 of 5 failed: no picture (exit status 65)"), "\(result.error)")
    #expect(result.error.containsWhole("2 done, 1 scheduled for retry, 1 parked"), "\(result.error)")
  }

  @Test func `an invalid result line halves the batch, down to the task that causes it`() throws {
    try publish(["a", "b", "bad", "d"], to: queue)
    let script = "grep -q bad && { echo '#5 0' >&3; sleep 600; }; exit 0"
    let result = try batch(of: 4, script: script).run()
    #expect(result.status == 1)
    #expect(result.error.contains("failed: no result on descriptor 3: '"), "\(result.error)")
    #expect(result.error.containsWhole("3 done, 1 parked"), "\(result.error)")
  }

  @Test func `what a batch writes without a newline is no result`() throws {
    try publish(["a", "b"], to: queue)
    let result = try batch(of: 2, script: "printf 1 >&3").run()
    #expect(result.status == 0, "\(result.error)")
  }

  @Test func `a batch starts when it is full, after --batch-wait, or when the queue is drained`() throws {
    let script = "echo $WORKQ_BATCH"
    for (wait, tasks) in [("1s", ["a"]), ("1h", ["a", "b", "c"])] {
      let running = try worker(queue, ["--batch", "3", "--batch-wait", wait], script: script).start()
      try publish(tasks, to: queue)
      try running.waitForOutput("\(tasks.count)\n")
      running.signal(SIGTERM)
      try expect(running.end().status, equals: 0)
    }
    try publish(["a", "b", "c", "d"], to: queue)
    let drain = try worker(queue, ["--batch", "3", "--batch-wait", "1h", "--drain"], script: script).run()
    #expect(drain.status == 0, "\(drain.error)")
    #expect(drain.outputLines.compactMap { Int($0) }.reduce(0, +) == 4)
  }

  @Test func `a task that kills its worker takes none of its batch along`() throws {
    try Peer.declare(queue, #"{"x-queue-type": "classic"}"#)
    try publish(["a", "b", "deadly", "c"], to: queue)
    let script = "while read t; do [ $t != deadly ] || { kill -9 $PPID; exit; }; done"
    try waitUntil("the task is parked") {
      try worker(queue, ["--batch", "4", "--drain"], script: script).run().status == 1
    }
    try expect(peek("\(queue).failed").map(\.body), equals: ["deadly"])
    try expectEmpty(queue)
  }

  @Test func `a full batch follows a small one`() throws {
    let scratch = try ScratchDirectory()
    let gate = "\(scratch.path)/gate"
    try publish(["first"], to: queue)
    let options = ["--batch", "4", "--batch-wait", "10ms", "--count", "5", "--prefetch", "8"]
    let script = "echo $WORKQ_BATCH; until [ -e '\(gate)' ]; do sleep 0.05; done"
    let worker = try worker(queue, options, script: script).start()
    try worker.waitForOutput("1\n")
    try publish(["1", "2", "3", "4"], to: queue)
    try waitUntil("the worker has all tasks") { try waiting(in: queue) == 0 }
    try #require(FileManager.default.createFile(atPath: gate, contents: nil))
    let result = try worker.end()
    #expect(result.outputLines == ["1", "4"], "\(result.error)")
  }

  @Test func `a signal requeues the incomplete batch and lets the running batch finish`() throws {
    let scratch = try ScratchDirectory()
    let gate = "\(scratch.path)/gate"
    let options = ["--batch", "3", "--batch-wait", "1h", "--prefetch", "20"]
    let script = "echo run; until [ -e '\(gate)' ]; do sleep 0.05; done"
    let running = try worker(queue, options, script: script).start()
    try publish(["a", "b", "c", "d", "e"], to: queue)
    try running.waitForOutput("run")
    // The state counts the tasks of an incomplete batch as running.
    try running.waitForState("5 running")
    running.signal(SIGTERM)
    try waitUntil("two are requeued") { try waiting(in: queue) == 2 }
    try #require(FileManager.default.createFile(atPath: gate, contents: nil))
    let result = try running.end()
    #expect(result.status == 0, "\(result.error)")
    #expect(result.error.containsWhole("3 done, 2 requeued"), "\(result.error)")
  }

  @Test func `runs the incomplete batch at --max-time`() throws {
    try publish(["a", "b", "c"], to: queue)
    let options = ["--batch", "10", "--batch-wait", "1h"]
    let timed = try worker(queue, options + ["--max-time", "5s"], script: "cat | xargs").run()
    #expect(timed.output == "a b c\n")
    #expect(timed.error.containsWhole("3 done"), "\(timed.error)")
  }

  /// On other versions this test runs ten times to provoke a race.
  ///
  /// RabbitMQ 4.3 refuses the first consumer of a classic queue, and may deliver to the next consumer at once.
  @Test(.everyVersion, arguments: 1...(TestEnvironment.runsOnlyVersionTests ? 10 : 1))
  func `--count limits the started tasks, and its last batch does not wait for --batch-wait`(turn: Int) throws
  {
    try publish((1...20).map { "\($0)" }, to: queue)
    let options = ["--batch", "10", "--batch-wait", "1h", "--count", "7"]
    let result = try worker(queue, options, script: "cat | xargs").run()
    #expect(result.status == 0, "\(result.error)")
    #expect(result.outputLines == ["1 2 3 4 5 6 7"])
    try expectWaiting(in: queue, equals: 13)
  }

  @Test func `--timeout applies to the whole batch, which is then bisected`() throws {
    try publish(["a", "slow"], to: queue)
    let script = "if grep -q slow; then trap '' TERM; sleep 600; fi"
    let result = try batch(of: 2, ["--timeout", "2s", "--kill-after", "200ms"], script: script).run()
    #expect(result.status == 1)
    #expect(
      result.error.contains("[2] slow: attempt 1 of 5 failed: timed out after 2 s; "), "\(result.error)"
    )
    #expect(result.error.containsWhole("1 done, 1 parked"), "\(result.error)")
  }

  @Test
  func `--argument passes bodies as arguments, splits long lists and parks unusable bodies`() throws {
    try publish(["it's", "two words"], to: queue)
    for body in [[0x61, 0], Array("two\nlines".utf8)] {
      try expect(Program.workq("publish", "-q", queue).run(input: body).status, equals: 0)
    }
    let arguments = [
      "work", "-q", queue, "--batch", "9", "--drain", "--argument", "--quiet", "--", "printf", "<%s>\n",
    ]
    let result = try Program.workq(arguments).run()
    #expect(result.status == 1)
    #expect(Set(result.outputLines) == ["<it's>", "<two words>", "<two", "lines>"])
    try expectWaiting(in: "\(queue).failed", equals: 1)
    let large = freshQueue("batch")
    try publish((1...40).map { _ in String(repeating: "x", count: 120_000) }, to: large)
    let many = [
      "work", "-q", large, "--batch", "40", "--drain", "--argument", "--log", "json", "--", "sh", "-c",
      "echo $#", "sh",
    ]
    let halved = try Program.workq(many).run()
    #expect(halved.status == 0, "\(halved.error)")
    #expect(halved.outputLines.compactMap { Int($0) }.reduce(0, +) == 40)
    #expect(halved.outputLines.count > 1)
    let starts = halved.error.split(separator: "\n").count { $0.contains(#""started""#) }
    #expect(starts == 40, "a task is reported once, although its first batch was not run")
  }

  @Test func `a newline at the end of a body ends its line, and the body stays in its batch`() throws {
    for body in ["a", "b\n", "c\r\n", "\n"] {
      try expect(Program.workq("publish", "-q", queue).run(input: Array(body.utf8)).status, equals: 0)
    }
    let result = try batch(of: 4, script: "echo $WORKQ_BATCH; cat -A").run()
    #expect(result.output == "4\na$\nb$\nc^M$\n$\n", "\(result.error)")
  }

  @Test(arguments: ["lines", "null", "jsonl"])
  func `a body that contains the delimiter runs alone and unmodified`(format: String) throws {
    for body in [Array("a".utf8), Array("two\nlines".utf8), [0x78, 0, 0x79], Array("b".utf8)] {
      try expect(Program.workq("publish", "-q", queue).run(input: body).status, equals: 0)
    }
    let result = try batch(of: 4, ["--batch-format", format], script: "echo $WORKQ_BATCH:; cat -v; echo")
      .run()
    #expect(result.status == 0, "\(result.error)")
    switch format {
    case "lines": #expect(result.output == "1:\ntwo\nlines\n3:\na\nx^@y\nb\n\n")
    case "null": #expect(result.output == "1:\nx^@y\n3:\na^@two\nlines^@b^@\n")
    default: #expect(result.output.ranges(of: "\"body\":").count == 4)
    }
  }

  /// The numbers must also match in the second batch.
  @Test func `the number of a task in a batch is that of its result`() throws {
    try publish(["a", "b", "c", "bad"], to: queue)
    let script =
      ##"sed -n 's/^{"task":\([0-9]*\),"body":"\([^"]*\)".*/\1 \2/p' | while read n body; do "##
      + ##"[ $body = bad ] && echo "#$n 9" || echo "#$n 0"; done >&3"##
    let result = try batch(of: 4, ["--batch", "2", "--batch-format", "jsonl"], script: script).run()
    #expect(result.error.containsWhole("3 done"), "\(result.error)")
    try expect(peek("\(queue).failed").map(\.body), equals: ["bad"])
  }

  @Test func `batches run in parallel`() throws {
    try publish((1...8).map { "\($0)" }, to: queue)
    let meeting = try ScratchDirectory()
    let script = "cd '\(meeting.path)'; : > $$; until [ $(ls | wc -l) = 4 ]; do sleep 0.05; done"
    try expect(batch(of: 8, ["--batch", "2", "-j", "4"], script: script).run().status, equals: 0)
  }

  @Test(arguments: [
    (["--batch", "5"], "--batch needs a command"),
    (["--batch", "5", "--prefetch", "4", "--", "true"], "--prefetch 4 is too low for --batch 5"),
  ])
  func `invalid combinations are usage errors`(options: [String], message: String) throws {
    let result = try Program.workq(["work", "-q", "q"] + options).run()
    #expect(result.status == 64)
    #expect(result.error.contains(message), "\(result.error)")
  }
}
