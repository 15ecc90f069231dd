import Foundation
import TestSupport
import Testing

@Suite(.live) struct WorkReportTests {
  private func queue(_ tasks: [String]) throws -> String {
    let queue = freshQueue()
    let publish = Program.workq("publish", "-q", queue, "--lines")
    try expect(publish.run(input: Array(tasks.map { "\($0)\n" }.joined().utf8)).status, equals: 0)
    return queue
  }

  private func work(_ queue: String, _ options: [String], _ script: String) -> Program {
    Program.workq(["work", "-q", queue] + options + ["--", "sh", "-c", script])
  }

  @Test func `begins each message with the time when --timestamps is given`() throws {
    let result = try work(queue(["a"]), ["--drain", "--timestamps"], "exit 0").run()
    let lines = result.error.split(separator: "\n")
    #expect(!lines.isEmpty)
    for line in lines {
      #expect(line.firstMatch(of: #/^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ workq: /#) != nil, "\(line)")
    }
  }

  @Test func `prints the worker's state and continues on SIGUSR1`() throws {
    let queue = try queue(["a"])
    let gate = try NamedPipe()
    let worker = try work(queue, ["-v", "--drain"], "read line <'\(gate.path)'").start()
    try worker.waitForStart(of: 1)
    worker.signal(SIGUSR1)
    try worker.waitForError("consuming '\(queue)' for ")
    try gate.write("\n")
    let result = try worker.end()
    #expect(result.status == 0)
    #expect(result.error.contains(": 1 running, 0 done\nworkq: [1] a: running for "), "\(result.error)")
  }

  @Test func `reports the failed tasks grouped by reason with --quiet`() throws {
    let queue = try queue(["2", "2", "3", "0"])
    let options = ["--drain", "--on-failure", "park", "--quiet"]
    let result = try work(queue, options, "read t; exit $t").run()
    #expect(result.status == 1)
    let failed = "3 tasks failed: exit status 2 (2), exit status 3 (1); 3 parked in '\(queue).failed'"
    #expect(result.error == "workq: \(failed)\n")
  }

  @Test func `reports failed tasks at exit when a signal stops the worker, with --quiet`() throws {
    let queue = try queue(["2"])
    let worker = try work(queue, ["--on-failure", "park", "--quiet"], "read t; exit $t").start()
    try waitUntil("the task is parked") { (try? waiting(in: "\(queue).failed")) == 1 }
    worker.signal(SIGTERM)
    let result = try worker.end()
    #expect(result.status == 0)
    #expect(result.error == "workq: 1 task failed: exit status 2\n")
  }

  @Test func `--fail-on-retry sees a task that has returned to its queue before a bound is reached`() throws {
    let queue = freshQueue()
    try publish(["bad", "long", "last"], to: queue)
    let options = ["--count", "3", "--fail-on-retry", "--retry-delay", "200ms"]
    let script = "read x; [ $x != bad ] || exit 1; [ $x = last ] || sleep 1"
    try expect(worker(queue, options, script: script).run().status, equals: 1)
    try expectWaiting(in: queue, equals: 1)
  }

  @Test func `exits with 1 when a task is scheduled for retry and --fail-on-retry is given`() throws {
    let queue = try queue(["a"])
    let result = try work(queue, ["--drain", "--fail-on-retry"], "exit 1").run()
    #expect(result.status == 1)
    #expect(result.error.hasSuffix("workq: tasks failed: 1 scheduled for retry\n"), "\(result.error)")
    try expect(work(try self.queue(["b"]), ["--drain"], "exit 1").run().status, equals: 75)
  }

  @Test func `waits for scheduled retries when --wait-for-retries is given`() throws {
    let queue = try queue(["a"])
    let options = ["--drain", "--wait-for-retries", "--fail-on-retry", "--retry-delay", "200ms"]
    let result = try work(queue, options, "[ $WORKQ_ATTEMPT = 3 ]").run()
    #expect(result.status == 0, "\(result.error)")
    #expect(result.error.contains(": 1 done; "), "\(result.error)")
  }

  @Test func `output of parallel tasks gets a newline at its end if it is text, but not if it is binary`()
    throws
  {
    let queue = try queue((1...4).map(String.init))
    let script = #"read -r n; [ $n -gt 2 ] && printf "%s\0%s" $n $n || printf $n"#
    let result = try work(queue, ["--drain", "--quiet", "-j", "2"], script).run()
    #expect(result.output.utf8.count { $0 == 0x0a } == 2, "\(result.output.debugDescription)")
    #expect(result.output.contains("3\u{0}3"))
    #expect(result.output.contains("1\n"))
  }

  @Test(
    arguments: [
      (["--wait-for-retries"], "needs --drain"), (["--fail-on-retry"], "needs --drain, --count"),
    ])
  func `refuses options for retries in an unbounded run`(options: [String], advice: String) throws {
    let result = try work("unused", options, "exit 0").run()
    #expect(result.status == 64)
    #expect(result.error.contains(advice))
  }

  @Test func `says that a task is parked only when the failed queue has accepted it`() throws {
    let queue = freshQueue("full")
    try Peer.declare("\(queue).failed", #"{"x-max-length":1,"x-overflow":"reject-publish"}"#)
    try publish(["a", "b"], to: queue)
    let worker = try worker(queue, script: "exit 65").start()
    try waitUntil("the second failure is reported") {
      worker.error.contains(/\[2\] b: .*exit status 65.*; not parked yet/)
    }
    #expect(worker.error.ranges(of: "parked in").count == 1, "\(worker.error)")
    try Program.workq("purge", "--force", "\(queue).failed").succeed()
    try Peer.move(from: retryQueue(of: queue, after: .seconds(10)), to: queue)
    try worker.waitForError("[3] b: parked in '\(queue).failed'")
  }
}
