import Foundation
import TestSupport
import Testing

/// Tests `workq call`, and the workers that reply to it.
@Suite(.live) struct CallTests {
  /// Starts a worker that replies to calls on the queue with this script, and runs until the test ends.
  private func service(_ queue: String, _ options: [String] = [], _ script: String) throws -> RunningProgram {
    let worker = try worker(queue, ["--reply"] + options, script: script).start()
    try waitUntil("the service consumes (\(worker.error))") {
      try exists(queue) && consumers(of: queue) > 0
    }
    return worker
  }

  /// Waits for parked tasks, because a worker parks a failed task only after it has sent the reply.
  private func waitForParked(_ count: Int, of queue: String) throws {
    try waitUntil("\(count) tasks are parked") {
      try exists("\(queue).failed") && waiting(in: "\(queue).failed") == count
    }
  }

  private func call(_ queue: String, _ arguments: String..., input: String? = nil) throws -> Program.Result {
    try Program.workq(["call", "-q", queue] + arguments).run(input: input.map { Array($0.utf8) })
  }

  @Test(.everyVersion) func `prints the output of the worker's command as it is, and nothing else`() throws {
    let queue = freshQueue()
    let service = try service(queue, [], "tr a-z A-Z; echo log >&2")
    for text in ["hello", "two\nlines\n", "käse"] {
      let result = try call(queue, input: text)
      #expect(result.output == text.replacing(/[a-z]/) { $0.output.uppercased() })
      #expect(result.status == 0)
      #expect(result.error == "")
    }
    #expect(service.error.contains("log\n"))
    #expect(service.output == "")
  }

  @Test func `exits with the status of the command`() throws {
    let queue = freshQueue()
    let script = """
      read x; echo partly; echo 'no such user' >&2
      case $x in k*) kill -KILL $$ ;; *) exit $x ;; esac
      """
    let service = try service(queue, ["--max-attempts", "1"], script)
    for (task, status) in [("0", 0), ("3", 3), ("65", 65), ("kill", 137)] as [(String, Int32)] {
      let result = try call(queue, input: "\(task)\n")
      #expect(result.status == status, "\(task): \(result.error)")
      #expect(result.output == "partly\n")
      #expect(result.error.contains("the task failed: ") == (status != 0), "\(result.error)")
      // Like `workq failed`, the caller prints the reason for the failure.
      guard status == 3 else { continue }
      #expect(result.error.hasSuffix("the task failed: exit status 3: no such user\n"), "\(result.error)")
    }
    try waitForParked(3, of: queue)
    _ = service
  }

  @Test func `--json prints an object for each call, with the command's status`() throws {
    let queue = freshQueue()
    let service = try service(queue, ["--on-failure", "park"], "read x; echo $x; exit $x")
    let result = try call(queue, "--json", "--lines", input: "0\n7\n")
    let objects = try result.outputLines.map {
      try #require(try JSONSerialization.jsonObject(with: Data($0.utf8)) as? [String: Any])
    }
    try #require(objects.count == 3)
    #expect(objects.prefix(2).map { $0["event"] as? String } == ["answered", "failed"])
    #expect(objects.prefix(2).map { $0["exit_status"] as? Int } == [0, 7])
    #expect(objects.prefix(2).map { $0["body"] as? String } == ["0\n", "7\n"])
    #expect(objects.prefix(2).map { $0["record"] as? Int } == [1, 2])
    #expect(objects[1]["error"] as? String == "exit status 7")
    #expect(objects[2]["code"] as? Int == 1)
    _ = service
  }

  @Test func `exits with 65 without a queue, which it does not create, and with 75 without an answer`() throws
  {
    let queue = freshQueue()
    let missing = try call(queue, "x")
    #expect(missing.status == 65, "\(missing.error)")
    #expect(missing.error.contains("there is no queue '\(queue)'"), "\(missing.error)")
    #expect(try !exists(queue))
    try expect(Program.workq("declare", queue).run().status, equals: 0)
    let late = try call(queue, "--timeout", "2s", "x")
    #expect(late.status == 75, "\(late.error)")
    #expect(late.error.contains("no reply within 2 s"), "\(late.error)")
    try expectEmpty(queue, within: 120)
  }

  @Test(arguments: ["classic", "quorum"])
  func `a timeout doubts the worker only if the queue has no consumer`(type: String) throws {
    let queue = freshQueue()
    try Program.workq("declare", queue, "--type", type).succeed()
    let advice = "; the task may still run (to wait longer, raise --timeout; workers reply only with --reply)"
    // On a busy machine, the confirm or the count of consumers can come too late.
    func expectTimeout(_ options: [String], endsWith end: String) throws {
      try waitUntil("a call ends with '\(end)'") {
        try Program.workq(["call", "-q", queue, "--timeout", "1s"] + options).run(input: Array("x\n".utf8))
          .error.contains("\(end)\n")
      }
    }
    try expectTimeout(
      [],
      endsWith:
        "has no consumer (is 'workq work --reply' running for it?); if a worker has taken the task, it may still run"
    )
    let worker = try service(queue, [], "exec sleep 600")
    defer { worker.signal(SIGKILL) }
    try expectTimeout([], endsWith: "no reply within 1 s\(advice)")
    try expectTimeout(["--lines"], endsWith: "record 1: no reply in time\(advice)")
  }

  @Test func `exits with 66 and sends nothing when a file cannot be read`() throws {
    let queue = try emptyQueue()
    let result = try call(queue, "-f", TestEnvironment.binary, "-f", "/nonexistent")
    #expect(result.status == 66, "\(result.error)")
    try expectEmpty(queue)
  }

  @Test func `exits with 75 when the queue is full, and names the queue of a record`() throws {
    let queue = freshQueue()
    let full = freshQueue("full")
    try Peer.declare(full, #"{"x-max-length": 0, "x-overflow": "reject-publish"}"#)
    try expect(call(full, "x").status, equals: 75)
    let late = try call(full, "--timeout", "2s", "--retry-for", "1m", "x")
    #expect(late.error.contains("not published: the queue is full or temporarily"), "\(late.error)")
    #expect(!late.error.contains("may still run"), "\(late.error)")
    let missing = freshQueue("missing")
    let result = try Program.workq("call", "-q", queue, "--jsonl", "--json")
      .run(input: Array(#"{"body": "x", "queue": "\#(missing)"}"#.utf8))
    #expect(result.output.contains(#""queue":"\#(missing)""#), "\(result.output)")
    #expect(result.error.contains("there is no queue '\(missing)'"), "\(result.error)")
  }

  @Test(arguments: [0, 16 << 20])
  func `answers of any bytes and up to 16 MiB arrive unchanged`(size: Int) throws {
    let queue = freshQueue()
    let service = try service(queue, [], "cat")
    let script = """
      file=$(mktemp) && head -c \(size) /dev/urandom >$file && "$0" call -q "$1" -f $file | cmp - $file && echo same
      rm $file
      """
    let result = try shell(script, queue).run()
    #expect(result.output == "same\n", "\(result.error)\(service.error)")
  }

  /// The disk has space for the second task's output only after the first task has ended.
  @Test(
    .enabled(if: SmallDisk.isPossible, "only root may mount a small disk"),
    .disabled(if: TestEnvironment.isSanitized, "ThreadSanitizer needs room for a file of its own"))
  func `gives no answer that a full disk has cut`() throws {
    let queue = freshQueue()
    let next = freshQueue()
    try publish(["1", "2"], to: queue)
    let disk = try SmallDisk()
    let meeting = try ScratchDirectory()
    let script = """
      read -r n; cd '\(meeting.path)'; [ $n = 1 ] || until [ -e 1 ]; do sleep 0.05; done
      head -c 170000 /dev/zero; : >$n; until [ -e 2 ]; do sleep 0.05; done
      """
    var worker = worker(
      queue, ["--then", next, "-j", "2", "--drain", "--wait-for-retries", "--retry-delay", "1s"],
      script: script)
    worker.environment["TMPDIR"] = disk.path
    let result = try worker.run()
    #expect(result.status == 0, "\(result.error)")
    #expect(result.error.contains("attempt 1 of 5 failed: its output does not fit in TMPDIR"))
    let sizes = try [SeenMessage.take(from: next), SeenMessage.take(from: next)].map { $0?.body.utf8.count }
    #expect(sizes == [170_000, 170_000])
  }

  @Test func `a task with a larger answer is parked, and its caller told`() throws {
    let queue = freshQueue()
    let service = try service(queue, [], "head -c 16777217 /dev/zero")
    let result = try call(queue, "x")
    #expect(result.status == 1)
    #expect(result.error.contains("its output has more than 16 MiB"), "\(result.error)")
    try waitForParked(1, of: queue)
    _ = service
  }

  @Test func `a retry is made while its caller waits, and not afterwards`() throws {
    let queue = freshQueue()
    let script = """
      read x; echo $WORKQ_ATTEMPT
      case $x$WORKQ_ATTEMPT in soon2) ;; never2) echo 9 retry-in=16s >&3 ;; *) exit 9 ;; esac
      """
    let service = try service(queue, ["--retry-delay", "500ms"], script)
    let soon = try call(queue, input: "soon\n")
    #expect(soon.output == "2\n", "\(soon.error)")
    #expect(soon.status == 0)
    // At the second attempt, the caller has less than 16 s left, which is too little for the requested retry delay.
    let never = try call(queue, "--timeout", "16300ms", input: "never\n")
    #expect(never.status == 9, "\(never.error)")
    #expect(never.output == "2\n", "\(service.error)")
  }

  @Test func `a retried task is dropped when its caller has gone`() throws {
    let queue = freshQueue()
    let service = try service(queue, ["--retry-delay", "1s"], "exit 1")
    let caller = try Program.workq("call", "-q", queue, "x").start()
    try service.waitForError("retry in 1 s")
    caller.signal(SIGKILL)
    _ = try caller.end()
    try service.waitForError("nobody waits for the reply any more")
    #expect(service.error.contains("; dropped"), "\(service.error)")
  }

  @Test func `resident commands and batches answer on descriptor 3`() throws {
    let resident = freshQueue()
    let batch = freshQueue()
    let echo = #"""
      while read -r x; do
        [ "$x" != bad ] && echo '{"exit_status":0,"body":"<'"$x"'>"}' >&3 || echo '{"exit_status":65,"error":"not good"}' >&3
      done
      """#
    let services = try [
      service(resident, ["--resident=lines"], echo), service(batch, ["--batch", "3"], echo),
    ]
    for queue in [resident, batch] {
      let result = try call(queue, "--lines", "-j", "3", input: "a\nbad\nc\n")
      #expect(result.output == "<a>\n\n<c>\n", "\(result.error)")
      #expect(result.error.contains("record 2: not good\n"), "\(result.error)")
    }
    _ = services
  }

  @Test func `--then makes the output a task of the next queue, whose worker can answer`() throws {
    let first = freshQueue()
    let second = freshQueue()
    let services = try [
      service(second, [], "printf '%s,%s' \"$(cat)\" \"$WORKQ_HEADER_SIZE\""),
      worker(first, ["--then", second], script: "printf '%s!' \"$(cat)\"").start(),
    ]
    try waitUntil("both consume") { try exists(first) && consumers(of: first) == 1 }
    let result = try call(first, "-H", "size=10", "x")
    #expect(result.output == "x!,10", "\(result.error)\(services.map(\.error))")
  }

  @Test func `the last worker of a chain retries a call no longer than its caller waits`() throws {
    let first = freshQueue()
    let second = freshQueue()
    let services = try [
      service(second, ["--retry-delay", "1m"], "exit 3"),
      worker(first, ["--then", second], script: "cat").start(),
    ]
    try waitUntil("both consume") { try exists(first) && consumers(of: first) == 1 }
    let result = try call(first, "--timeout", "20s", "x")
    #expect(result.status == 3, "\(result.error)\(services.map(\.error))")
    try waitForParked(1, of: second)
  }

  @Test func `a call is requeued no longer than its caller waits`() throws {
    let queue = freshQueue()
    let service = try service(
      queue, ["--on-failure", "requeue", "--max-attempts", "1000"], "echo run >&2; exit 3")
    let result = try call(queue, "--timeout", "1s", "x")
    #expect(result.status == 75, "\(result.error)")
    // The task is parked or dropped, depending on whether its last run ends before or after the caller exits.
    try waitUntil("it is not run any more (\(service.error))") {
      service.error.contains("; dropped") || service.error.contains("; parked in")
    }
  }

  @Test func `a call of a task that fails with status 0 fails, too`() throws {
    let queue = freshQueue()
    let service = try service(queue, ["--on-exit", "0=park"], "cat")
    try expect(call(queue, "x").status, equals: 1)
    _ = service
  }

  @Test func `a full next queue slows its worker down`() throws {
    let queue = freshQueue()
    let full = freshQueue("full")
    try Peer.declare(full, #"{"x-max-length": 0, "x-overflow": "reject-publish"}"#)
    try publish((1...20).map(String.init), to: queue)
    let worker = try worker(
      queue, ["--then", full, "--prefetch", "2", "-j", "2"], script: "echo run >&2; cat"
    )
    .start()
    try worker.wait(for: .retrying)
    // In contrast, tasks that cannot be parked stop counting against the prefetch after a second, so other tasks run.
    let parking = freshQueue()
    try publish((1...20).map(String.init), to: parking)
    let options = ["--failed-queue", full, "--on-failure", "park", "--prefetch", "2", "-j", "2"]
    let other = try TestSupport.worker(parking, options, script: "echo run >&2; exit 1").start()
    try waitUntil("others run (\(other.error))") { other.error.ranges(of: "run\n").count > 2 }
    #expect(worker.error.ranges(of: "run\n").count == 2, "\(worker.error)")
    worker.signal(SIGTERM)
    try worker.wait(for: .stopping)
    worker.signal(SIGTERM)
    _ = try worker.end()
    try expectWaiting(in: queue, equals: 20)
  }

  @Test func `a failed task is retried, however much it has written for --then`() throws {
    let queue = freshQueue()
    try publish(["a"], to: queue)
    let options = ["--then", freshQueue("next"), "--count", "1"]
    let result = try worker(queue, options, script: "head -c 17000000 /dev/zero; exit 75").run()
    #expect(result.error.contains("failed: exit status 75, after"), "\(result.error)")
    try expectWaiting(in: "\(queue).retry.10000ms", equals: 1)
  }

  @Test func `--then creates a missing queue, and sends nothing after a failure`() throws {
    let first = freshQueue()
    let second = freshQueue()
    try publish(["good", "bad"], to: first)
    let options = ["--then", second, "--drain", "--on-failure", "park"]
    let result = try worker(first, options, script: "read x; echo made of $x; [ $x = good ]").run()
    #expect(result.status == 1, "\(result.error)")
    try expect(drain(second).map(\.text), equals: ["made of good\n"])
    try expectWaiting(in: "\(first).failed", equals: 1)
  }

  @Test func `gives an answer and makes the next task of the same output`() throws {
    let queue = freshQueue()
    let results = freshQueue()
    let next = freshQueue()
    try expect(Program.workq("declare", results).run().status, equals: 0)
    try expect(Program.workq("publish", "-q", queue, "--reply-to", results, "x").run().status, equals: 0)
    let result = try worker(queue, ["--reply", "--then", next, "--drain"], script: "printf 'made of '; cat")
      .run()
    #expect(result.status == 0, "\(result.error)")
    try expect(drain(results).map(\.text), equals: ["made of x"])
    try expect(drain(next).map(\.text), equals: ["made of x"])
  }

  @Test func `stops after --count tasks while it asks whether the caller of another one still waits`() throws
  {
    let queue = try emptyQueue()
    let caller = try Program.workq("call", "-q", queue, "x").start()
    var call: SeenMessage?
    try waitUntil("the call is there") {
      call = try SeenMessage.take(from: queue)
      return call != nil
    }
    let token = try #require(call?.properties["reply_to"] as? String)
    caller.signal(SIGKILL)
    _ = try caller.end()
    let retried = ["-H", "x-workq-attempts:=1", "-H", "x-workq-call-timeout:=60000", "x"]
    try expect(
      Program.workq(["publish", "-q", queue, "--reply-to", token] + retried).run().status, equals: 0)
    try publish(["a", "b"], to: queue)
    let options = ["--reply", "--count", "2", "--prefetch", "3", "-j", "2"]
    let result = try worker(queue, options, script: "cat; echo").run()
    // The worker may learn that the caller is gone before the second task starts. It then drops the call, and the
    // second task stays in the queue.
    let isDropped = result.error.contains("nobody waits for the reply any more")
    #expect(result.status == (isDropped ? 1 : 0), "\(result.error)")
    #expect(result.outputLines.sorted() == (isDropped ? ["a"] : ["a", "b"]))
    try expectWaiting(in: queue, equals: 1)
    try expect(drain(queue).map(\.text), equals: [isDropped ? "b" : "x"])
  }

  @Test(.everyVersion) func `an answer that makes the broker close the connection blocks no other task`()
    throws
  {
    let queue = freshQueue()
    let token = "amq.rabbitmq.reply-to.g1h2AA5yZXBseUAxMjM0NTY3OAAAAAAAAAAAAAAAAQ.gone"
    try expect(Program.workq("publish", "-q", queue, "--reply-to", token, "x").run().status, equals: 0)
    let result = try worker(queue, ["--reply", "--drain"], script: "cat").run()
    #expect(result.status == 0, "\(result.error)")
    try expectEmpty(queue)
  }

  /// Programs that follow the JMS convention reply with the request's message id as the correlation id.
  @Test func `an answer may name the call by its message id`() throws {
    let queue = try emptyQueue()
    let caller = try Program.workq("call", "-q", queue, "--message-id", "mine", "x").start()
    var call: SeenMessage?
    try waitUntil("the call is there") {
      call = try SeenMessage.take(from: queue)
      return call != nil
    }
    let token = try #require(call?.properties["reply_to"] as? String)
    try SeenMessage.put("answer", #"{"correlation_id": "mine"}"#, to: token)
    let result = try caller.end()
    #expect(result.status == 0, "\(result.error)")
    #expect(result.output == "answer")
  }

  @Test func `answers are kept in a queue that the task names, and a missing one is reported`() throws {
    let queue = freshQueue()
    let results = freshQueue()
    try expect(Program.workq("declare", results).run().status, equals: 0)
    for target in [results, "\(results)-missing"] {
      let publish = try Program.workq("publish", "-q", queue, "--reply-to", target, "--message-id", "m1", "x")
        .run()
      #expect(publish.status == 0, "\(publish.error)")
    }
    let result = try worker(queue, ["--reply", "--drain"], script: "printf %s \"$WORKQ_REPLY_TO\"").run()
    #expect(result.status == 0, "\(result.error)")
    #expect(
      result.error.contains("cannot send the output of task 2 to queue '\(results)-missing'"),
      "\(result.error)")
    let answer = try #require(try SeenMessage.take(from: results))
    #expect(answer.body == results)
    #expect(answer.properties["correlation_id"] as? String == "m1")
  }

  @Test func `output for a missing reply queue is reported once, also with --quiet`() throws {
    let queue = freshQueue()
    let missing = freshQueue("missing")
    try Program.workq("publish", "-q", queue, "--lines", "--reply-to", missing).succeed(
      input: Array("a\nb\n".utf8))
    let result = try worker(queue, ["--reply", "--drain", "--quiet"], script: "cat").run()
    #expect(result.error.split(separator: "\n").count == 1, "\(result.error)")
    #expect(
      result.error.contains("cannot send the output of task 1 to queue '\(missing)'"), "\(result.error)")
    #expect(result.error.contains("workq declare \(missing))"), "\(result.error)")
  }

  @Test func `calls again with --retry-for after a lost connection, and without it exits with 75`() throws {
    let queue = freshQueue()
    let proxy = try FaultProxy(to: .shared)
    defer { proxy.stop() }
    let broker = Broker.shared.with(url: proxy.url(of: .shared))
    // The service replies once this file is not empty.
    let gate = try TemporaryFile("")
    let script = "until [ -s '\(gate.path)' ]; do sleep 0.1; done; cat"
    let service = try service(queue, ["-v", "-j", "2"], script)
    let runs: [(options: [String], status: Int32, output: String)] = [
      ([], 75, ""), (["--retry-for", "20s"], 0, "x"),
    ]
    for (number, (options, status, output)) in runs.enumerated() {
      let caller = try Program.workq(["call", "-q", queue, "x"] + options).at(broker).start()
      try service.waitForStart(of: number + 1)
      proxy.cut()
      if status == 0 { try "open".write(toFile: gate.path, atomically: false, encoding: .utf8) }
      let result = try caller.end()
      #expect(result.status == status, "\(result.error)")
      #expect(result.output == output)
    }
  }

  @Test func `the programs of RabbitMQ's sixth tutorial work at both ends`() throws {
    let ours = freshQueue()
    let theirs = freshQueue()
    let service = try service(ours, [], "echo \"$(($(cat) + 1))\"")
    let client = try Peer.python("rpc_client", ours, "41").run()
    #expect(client.output == " [.] Got 42\n\n", "\(client.error)\(service.error)")
    let server = try Peer.python("rpc_server", theirs).start()
    try server.waitForOutput("Awaiting")
    let result = try call(theirs, "--lines", "-j", "4", input: "2\n3\n4\n")
    #expect(result.output == "4\n9\n16\n", "\(result.error)")
    server.signal(SIGTERM)
    _ = try server.end()
  }
}
