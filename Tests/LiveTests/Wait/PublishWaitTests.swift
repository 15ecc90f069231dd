import Foundation
import TestSupport
import Testing

/// `publish --wait` beside workers, and without them.
@Suite(.live) struct PublishWaitTests {
  private let queue = freshQueue("wait")

  private func publish(_ count: Int, _ options: String...) throws -> RunningProgram {
    try Program.workq(["publish", "--lines", "--wait", "-q", queue] + options)
      .start(input: Array((1...count).map { "\($0)\n" }.joined().utf8))
  }

  private func work(_ options: [String] = [], _ script: String = "cat") throws -> RunningProgram {
    try Program.workq(
      ["work", "-q", queue, "--quiet", "--max-attempts", "1"] + options + ["--", "sh", "-c", script]
    )
    .start()
  }

  private func completionQueue() throws -> String? { try Broker.shared.completionQueue(of: queue) }

  @Test(.everyVersion) func `returns when all tasks are done, and deletes its queue`() throws {
    let publish = try publish(20, "--json")
    let worker = try work(["-j", "4", "--count", "20"])
    let result = try publish.end()
    #expect(result.status == 0, "\(result.error)")
    #expect(result.outputLines.count { $0.contains(#""event":"done""#) } == 20)
    #expect(result.outputLines.last == #"{"done":20,"event":"ended","tasks":20}"#)
    try expect(worker.end().status, equals: 0)
    try waitUntil("the queue for the ends is gone") {
      try !Broker.shared.queues().contains { $0.hasPrefix("\(queue).worker.") }
    }
  }

  @Test func `names the tasks that have failed, and the command that shows them`() throws {
    let publish = try publish(10)
    _ = try work(
      ["--count", "10", "--on-exit", "4=drop"], "read n; [ $n != 3 ] || exit 3; [ $n != 5 ] || exit 4"
    )
    .end()
    let result = try publish.end()
    #expect(result.status == 1)
    let failures = "2 of 10 tasks failed: '3' (exit status 3); '5' (dropped: exit status 4)"
    #expect(result.error.containsWhole("\(failures); for details: workq failed \(queue)"), "\(result.error)")
  }

  @Test func `names three tasks for each reason, and says where the others are`() throws {
    // A queue that the worker is just creating can nack a task, whose retry would change the order.
    try Program.workq("declare", queue).succeed()
    let publish = try publish(9)
    _ = try work(["--count", "9", "--on-exit", "4=drop"], "read n; exit $((n <= 5 ? 3 : 4))").end()
    let failures =
      "'1', '2', '3' and 2 more (exit status 3); '6', '7', '8' and 1 more (dropped: exit status 4); "
      + "the workers' logs name all dropped tasks; to see all: workq failed \(queue) --list\n"
    let result = try publish.end()
    #expect(result.error.hasSuffix(failures), "\(result.error)")
  }

  @Test func `names a task like the worker, and both say that memory may have run out after a KILL`() throws {
    let url = "https://me:secret@example.org/\(String(repeating: "long/", count: 200))cat.jpg?token=secret"
    let publish = try Program.workq("publish", "--wait", "-q", queue, url).start()
    let log = try worker(queue, ["--count", "1", "--max-attempts", "1"], script: "kill -KILL $$").run().error
    let reason = "killed by SIGKILL (out of memory?)"
    let name = try #require(
      log.firstMatch(of: #/\[1\] (.*cat\.jpg.*) \(id \w{8}\): attempt 1 of 1 failed/#), "\(log)"
    ).1
    #expect(log.contains("attempt 1 of 1 failed: \(reason), after"), "\(log)")
    let result = try publish.end()
    #expect(result.error.contains("the task has failed: '\(name)' (\(reason))"), "\(result.error)")
    #expect(!result.error.contains("secret"))
    try #expect(Program.workq("failed", queue).succeed().output.contains(reason))
    try #expect(Program.workq("failed", queue, "--json").succeed().output.contains(#""killed by SIGKILL""#))
  }

  @Test(arguments: [[], ["--batch", "1"]])
  func `a shortened name comes with the record's number, and in the worker's log with the id`(mode: [String])
    throws
  {
    let tasks = (1...2).map { "python train.py --model resnet50 --epochs 90 --seed \($0)" }
    let publish = try Program.workq("publish", "--lines", "--wait", "-q", queue)
      .start(input: Array(tasks.joined(separator: "\n").utf8))
    let options = ["--count", "2", "--max-attempts", "1"] + mode
    let log = try worker(queue, options, script: "grep -q 'seed 1'").run().error
    let error = try publish.end().error
    #expect(error.contains("failed: record 2 'python train.py --model resnet50 --epoc…' (exit"), "\(error)")
    let id = try #require(log.firstMatch(of: /… \(id (\w{8})\): attempt 1/), "\(log)").1
    try Program.workq("retry", queue, "--id", String(id)).succeed()
    try expect(bodies(queue), equals: [tasks[1]])
  }

  @Test func `does not blame a missing consumer if a worker is busy at the limit`() throws {
    let gate = try NamedPipe()
    try TestSupport.publish(["first"], to: queue)
    let worker = try work([], "echo started; read line <'\(gate.path)'")
    try worker.waitForOutput("started")
    let result = try publish(1, "--wait=3s").end()
    #expect(result.error.contains(#/not done after [\d.]+ s \(to wait again/#), "\(result.error)")
    worker.signal(SIGTERM)
    try gate.write("\n\n")
  }

  @Test(arguments: ["--rate", "--also"])
  func `does not blame a missing consumer if a worker has no time for the queue`(option: String) throws {
    let first = option == "--rate" ? queue : freshQueue("other")
    let gate = try NamedPipe()
    try TestSupport.publish(["first"], to: first)
    let options = [option, option == "--rate" ? "1/h" : queue]
    let worker = try worker(first, options, script: "echo started; read line <'\(gate.path)'").start()
    try worker.waitForOutput("started")
    defer { try? gate.write("\n\n") }
    if option == "--rate" { try gate.write("\n") }
    try TestSupport.publish(["second"], to: queue)
    try waitUntil("the worker has cancelled") { try consumers(of: queue) == 0 }
    // A worker that answers late counts as missing, which can happen on a busy machine.
    try waitUntil("the message blames no consumer", within: 60) {
      try publish(1, "--wait=1s").end().error.contains(#/not done after [\d.]+ s \(to wait again/#)
    }
    #expect(worker.isRunning)
  }

  @Test func `a parked task that comes back in time is done`() throws {
    let publish = try publish(2)
    _ = try work(["--count", "1"], "false").end()
    try Program.workq("retry", queue).succeed()
    // The retried task is behind the second task, which nevertheless ends last because it needs two attempts.
    let options = ["--max-attempts", "2", "--retry-delay", "100ms", "--count", "3"]
    _ = try work(options, "! grep 2 || [ $WORKQ_ATTEMPT = 2 ]").end()
    let result = try publish.end()
    #expect(result.status == 0, "\(result.error)")
  }

  @Test(arguments: ["retry", "move"])
  func `waits for a parked task that an operator retries before the others end`(subcommand: String) throws {
    let publish = try publish(2, "--json")
    _ = try work(["--count", "1"], "false").end()
    try Program.workq(subcommand == "retry" ? ["retry", queue] : ["move", "\(queue).failed", queue]).succeed()
    // The retried task is behind the second task, so it is the last to end.
    _ = try work(["--count", "1"]).end()
    try publish.waitForOutput(#"{"event":"done","record":2}"#)
    _ = try work(["--count", "1"]).end()
    let result = try publish.end()
    #expect(result.status == 0, "\(result.error)")
    #expect(result.outputLines.contains(#"{"event":"retried","record":1}"#), "\(result.output)")
  }

  @Test func `a parked task that is moved elsewhere stays failed`() throws {
    let publish = try publish(2)
    _ = try work(["--count", "1"], "false").end()
    try Program.workq("move", "\(queue).failed", emptyQueue("archive")).succeed()
    _ = try work(["--count", "1"]).end()
    try expect(publish.end().status, equals: 1)
  }

  @Test(.slow) func `reports the end of a task while the input goes on, and after the task's own event`()
    throws
  {
    let pipe = try NamedPipe()
    let worker = try work()
    let publish = try shell(#"exec "$0" publish -l --wait --json -q "$1" <"$2""#, queue, pipe.path).start()
    try pipe.write((1...500).map { "\($0)\n" }.joined())
    try publish.waitForOutput(#""event":"done""#, count: 500)
    try pipe.close()
    let result = try publish.end()
    #expect(result.status == 0, "\(result.error)")
    var publishedRecords: Set<Substring> = []
    for line in result.outputLines.dropLast() {
      let record = try #require(line.firstMatch(of: #/"record":(\d+)/#)).1
      if line.contains(#""event":"published""#) { publishedRecords.insert(record) }
      #expect(publishedRecords.contains(record), "\(line)")
    }
    withExtendedLifetime(worker) {}
  }

  @Test func `the limit does not end the publishing, and finished tasks count as done`() throws {
    let pipe = try NamedPipe()
    let worker = try work()
    let publish = try shell(#"exec "$0" publish -l --wait=0s --json -q "$1" <"$2""#, queue, pipe.path).start()
    for number in 1...2 {
      try pipe.write("\(number)\n")
      try publish.waitForOutput(#""event":"done""#, count: number)
    }
    try pipe.close()
    let result = try publish.end()
    #expect(result.status == 0, "\(result.error)")
    withExtendedLifetime(worker) {}
  }

  @Test(.everyVersion) func `a policy with a TTL and a maximum length loses no completion`() throws {
    let policy = #"{"message-ttl": 0, "max-length": 1}"#
    try Broker.shared.setPolicy(queue, policy, for: "^\(queue).worker.", priority: 0, in: "/")
    let worker = try work()
    let script = #"for task in 1 2 3 4 5; do echo $task; sleep 0.1; done | "$0" publish -l --wait -q "$1""#
    let result = try shell(script, queue).run()
    #expect(result.status == 0, "\(result.error)")
    withExtendedLifetime(worker) {}
  }

  @Test(.everyVersion) func `its queue is classic, whatever the default type is`() throws {
    let host = freshQueue("host")
    try Broker.shared.addVirtualHost(host, defaultQueueType: "quorum")
    defer { try? Broker.shared.deleteVirtualHost(host) }
    let broker = Broker.shared.with(url: Broker.shared.url.replacing("%2f", with: host))
    let publish = try Program.workq("publish", "--wait", "--json", "-q", queue, "task").at(broker).start()
    try publish.waitForOutput("published")
    let types = try Broker.shared.queueTypes(in: host).filter { $0.key.hasPrefix("\(queue).worker.") }
    #expect(Set(types.values) == ["classic"])
  }

  @Test func `a signal during the input leaves no queue behind`() throws {
    let pipe = try NamedPipe()
    let publish = try shell(#"exec "$0" publish -l --wait --json -q "$1" <"$2""#, queue, pipe.path).start()
    try pipe.write("1\n")
    try publish.waitForOutput("published")
    publish.signal(SIGTERM)
    try expect(publish.end().status, equals: 128 + SIGTERM)
    try waitUntil("the completion queue is gone") { try completionQueue() == nil }
  }

  @Test(.everyVersion) func `declares its queue again if the queue has vanished`() throws {
    let publish = try publish(3, "--json")
    try publish.waitForOutput("published", count: 3)
    try Peer.delete(#require(try completionQueue()))
    try publish.waitForError("the queue to which workers report has vanished")
    try waitUntil("the completion queue is back") { try completionQueue() != nil }
    _ = try work(["--count", "3"]).end()
    try expect(publish.end().status, equals: 0)
  }

  @Test(.everyVersion) func `a worker asks only once for a completion queue that is gone`() throws {
    let publish = try publish(50, "--json")
    try publish.waitForOutput("published", count: 50)
    let name = try #require(try completionQueue())
    publish.signal(SIGINT)
    _ = try publish.end()
    try expect(work(["--count", "50"]).end().status, equals: 0)
    let text = "no queue '\(name)'"
    try waitUntil("the broker has logged the request") { try !Broker.shared.logLines(with: text).isEmpty }
    try expect(Broker.shared.logLines(with: text).count, equals: 1)
  }

  @Test func `names the next queue of a batch, for which it does not wait`() throws {
    let next = freshQueue("next")
    let publish = try publish(4, "--quiet", "--json")
    _ = try work(["--batch", "2", "--then", next, "--count", "4"]).end()
    let result = try publish.end()
    #expect(result.status == 0)
    let line =
      "workq: the wait ends at a worker with --batch, whose output continues in '\(next)' "
      + "(to wait for that, too: workq wait \(next))\n"
    #expect(result.error == line)
    #expect(!result.output.contains("error"), "\(result.output)")
  }

  @Test func `says that --then has put the output into a queue without a worker`() throws {
    let next = freshQueue("next")
    let publish = try publish(1)
    _ = try work(["--then", next, "--count", "1"]).end()
    try publish.waitForError("--then has put the output into '\(next)', which has no worker")
  }

  @Test func `says that the queue is paused`() throws {
    try Program.workq("declare", queue).succeed()
    let worker = try work()
    try waitUntil("the worker consumes") { try consumers(of: queue) == 1 }
    let pause = try Program.workq("pause", queue).start()
    try pause.wait(for: .workerPaused)
    let publish = try publish(1)
    try publish.waitForError("'\(queue)' is paused")
    pause.signal(SIGINT)
    try expect(publish.end().status, equals: 0)
    withExtendedLifetime(worker) {}
  }

  @Test func `says that the workers are busy with another queue`() throws {
    let other = freshQueue("other")
    try TestSupport.publish(["task"], to: other)
    let worker = try worker(other, ["--also", queue, "--verbose"], script: "exec sleep 600").start()
    try worker.wait(for: .started)
    try publish(1).waitForError("the workers of '\(queue)' are busy with '\(other)'")
    worker.signal(SIGTERM)
    try worker.wait(for: .stopping)
    worker.signal(SIGTERM)
    _ = try worker.end()
  }

  @Test(.slow, .everyVersion, .long) func `tasks that are purged from a quorum queue end the wait`() throws {
    try Program.workq("declare", "--type", "quorum", queue).succeed()
    let pipe = try NamedPipe()
    let worker = try work([], "echo started; read line <'\(pipe.path)'")
    let publish = try publish(3, "--json")
    try publish.waitForOutput("published", count: 3)
    try worker.waitForOutput("started")
    try Program.workq("purge", "--force", queue).succeed()
    try pipe.write("go\n")
    let result = try publish.end()
    #expect(result.status == 75)
    #expect(result.error.containsWhole("2 of 3 tasks failed: records 2-3 (lost: "), "\(result.error)")
    withExtendedLifetime(worker) {}
  }

  @Test(.slow) func `counts tasks that were purged as lost`() throws {
    // Without a worker, a quorum queue of RabbitMQ 4.3 may be delaying a retry.
    try classicQueue(queue)
    let publish = try publish(3)
    try waitUntil("the tasks are there") { try exists(queue) && waiting(in: queue) == 3 }
    try Program.workq("purge", "--force", queue).succeed()
    let result = try publish.end()
    #expect(result.status == 75)
    #expect(result.error.contains("records 1-3 (lost: no queue contains it, and"), "\(result.error)")
  }

  @Test(
    .slow,
    arguments: [
      (delay: "15s", "true"), ("0s", "sleep 15"), ("0s", "[ $WORKQ_ATTEMPT = 2 ]"),
    ])
  func `waits for tasks that run, wait for a retry or are delayed`(delay: String, script: String) throws {
    let publish = try publish(1, "--delay", delay)
    let worker = try work(["--max-attempts", "2", "--retry-delay", "15s"], script)
    let result = try publish.end()
    #expect(result.status == 0, "\(result.error)")
    worker.signal(SIGTERM)
    _ = try worker.end()
  }

  @Test func `says that nobody works, and stops after its time`() throws {
    // This wait has no limit, because a busy machine may need any time to find that there is no worker.
    try publish(1, "--wait").waitForError("'\(queue)' has no worker")
    let result = try publish(1, "--wait=3s").end()
    #expect(result.status == 75)
    let rest = #/ 1 task not done after [\d.]+ s: '.*' has no consumer \(to wait again for '.*': workq wait /#
    #expect(result.error.contains(rest), "\(result.error)")
  }

  @Test(.slow, .long) func `says that another program may not say how tasks end`() throws {
    // Without a worker, a quorum queue of RabbitMQ 4.3 may be delaying a retry.
    try classicQueue(queue)
    let consumer = try Peer.exclusiveConsumer(of: queue)
    let publish = try publish(1)
    try publish.waitForError("1 consumer of '\(queue)' may not report finished tasks")
    consumer.signal(SIGKILL)
    try waitUntil("the task is back") { try waiting(in: queue) == 1 }
    try Program.workq("purge", "--force", queue).succeed()
    try expect(publish.end().status, equals: 75)
  }

  @Test func `names refused records with the end of the others`() throws {
    let publish = try Program.workq("publish", "--jsonl", "--wait", "-q", queue)
      .start(input: Array("{\"body\": \"1\"}\n{\"body\": 2\n".utf8))
    _ = try work(["--count", "1"], "false").end()
    let result = try publish.end()
    #expect(result.status == 3)
    #expect(result.error.contains("'1' (exit status 1)"), "\(result.error)")
  }

  @Test func `an empty list leaves no queue behind, and a limit needs no =`() throws {
    let publish = Program.workq("publish", "--lines", "--wait", "10m", "-q", queue)
    try expect(publish.run(input: []).status, equals: 0)
    try waitUntil("the queue for the ends is gone") {
      try !Broker.shared.queues().contains { $0.hasPrefix("\(queue).worker.") }
    }
  }

  @Test(arguments: [[], ["--retry-for", "10m"]])
  func `the limit holds while no broker is there, or refuses the queue for the ends`(options: [String]) throws
  {
    let publish = Program.workq(["publish", "--wait=2s", "-q", queue] + options + ["x"])
    var unreachable = publish
    unreachable.environment["AMQP_URL"] = "amqp://127.0.0.1:1"
    try expect(unreachable.run().status, equals: 69)
    try Broker.shared.forUser(configure: "^$") { broker in
      let result = try publish.at(broker).run()
      #expect(result.status == 77, "\(result.error)")
    }
  }

  @Test func `a signal ends only the waiting`() throws {
    let publish = try publish(3)
    // The tasks are in the queue before the publisher has read their confirms, but this warning comes while it waits.
    try publish.waitForError("has no worker")
    try expect(waiting(in: queue), equals: 3)
    publish.signal(SIGINT)
    let result = try publish.end()
    #expect(result.status == 128 + SIGINT)
    #expect(
      result.error.contains(
        "stopped by SIGINT: 3 tasks continue (to wait again for '\(queue)': workq wait \(queue))"),
      "\(result.error)")
    try expectWaiting(in: queue, equals: 3)
  }

  @Test func `waits for the last worker that has a part in a task`() throws {
    let next = freshQueue("next")
    let publish = try publish(3)
    _ = try work(["--then", next, "--count", "3"]).end()
    #expect(publish.isRunning)
    let last = Program.workq(
      "work", "-q", next, "--count", "3", "--quiet", "--max-attempts", "1", "--", "grep", "-v", "2")
    _ = try last.run()
    let result = try publish.end()
    #expect(result.status == 1)
    #expect(
      result.error.containsWhole("1 of 3 tasks failed: '2' (exit status 1); for details: workq failed\n"),
      "\(result.error)")
  }

  @Test(arguments: [["--batch", "3"], ["--no-ack"], ["--no-control"]])
  func `a worker says how tasks end whatever its options are`(options: [String]) throws {
    let publish = try publish(6)
    _ = try work(["--idle-timeout", "2s"] + options).end()
    try expect(publish.end().status, equals: 0)
  }

  @Test func `shows at a terminal how many are done`() throws {
    let script = "seq 3 | '\(TestEnvironment.binary)' publish --lines --wait -q \(queue)"
    let publish = try Program("/bin/sh", ["-c", script]).inTerminal().start()
    try publish.waitForOutput("0 done, 3 left")
    _ = try work(["--count", "3"]).end()
    let result = try publish.end()
    #expect(result.output.contains("all 3 tasks are done, after"), "\(result.output)")
  }

  @Test func `a missing permission to publish ends the command at once`() throws {
    let result = try Broker.shared.forUser(write: "^$") {
      try Program.workq("publish", "-q", queue, "--wait", "a").at($0).run()
    }
    #expect(result.status == 77)
    #expect(result.error.ranges(of: "ACCESS_REFUSED").count == 1, "\(result.error)")
  }
}
