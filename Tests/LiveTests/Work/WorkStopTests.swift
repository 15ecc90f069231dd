import Foundation
import TestSupport
import Testing

/// When and how a worker stops.
@Suite(.live) struct WorkStopTests {
  @Test(.slow) func `faked work that takes no time counts for --idle-timeout`() throws {
    let queue = freshQueue()
    try expect(Program.workq("declare", queue).run().status, equals: 0)
    let worker = try Program.workq("work", "-q", queue, "--fake", "--idle-timeout", "5s").start()
    try worker.waitForOutput("Waiting")
    let start = ContinuousClock.now
    var count = 0
    while start.duration(to: .now) < .seconds(8) {
      count += 1
      try publish(["\(count)"], to: queue)
      try worker.waitForOutput("Received '\(count)'")
      // Tasks arrive often enough for the idle timeout of 5 s not to expire.
      usleep(500_000)
    }
    #expect(worker.isRunning)
    try expect(worker.end().status, equals: 0)
  }

  @Test func `a run that has reached no broker until --max-time has failed`() throws {
    var program = worker(freshQueue(), ["--retry-for", "1h", "--max-time", "500ms"], script: "cat")
    program.environment["AMQP_URL"] = "amqp://127.0.0.1:1"
    let result = try program.run()
    #expect(result.status == 69, "\(result.error)")
  }

  @Test func `--drain exits silently when the queue is empty`() throws {
    let result = try worker(emptyQueue(), ["--drain"], script: "cat").run()
    #expect(result.status == 0)
    #expect(result.output == "")
    #expect(result.error == "")
  }

  /// Ctrl-C and Ctrl-Z send such signals, which reach all processes in the worker's process group.
  ///
  /// SIGTSTP does not suspend this worker, because its group is orphaned. It would suspend a command.
  @Test(arguments: ["USR1", "TSTP"])
  func `a signal to the worker's group stops no command that is just starting`(signal: String) throws {
    let queue = freshQueue()
    try publish((1...500).map(String.init), to: queue)
    let begun = try TemporaryFile("")
    let script = """
      setsid "$0" work -q "$1" -j 4 --drain --on-failure drop -- sh -c "echo >$2" &
      until [ -s "$2" ]; do sleep 0.01; done
      while kill -s \(signal) -- "-$!" 2>/dev/null; do sleep 0.001; done
      """
    let result = try shell(script, queue, begun.path).run()
    #expect(!result.error.contains("killed by SIGUSR1"), "\(result.error.suffix(500))")
    try expectEmpty(queue)
  }

  @Test(.everyVersion) func `the next worker of a single active consumer waits for the last task`() throws {
    let queue = freshQueue()
    try Program.workq("declare", queue, "--type", "quorum", "--single-active-consumer").succeed()
    let gate = try NamedPipe()
    let first = try worker(queue, script: "cat; read x <'\(gate.path)'").start()
    try publish(["a", "b"], to: queue)
    try first.waitForOutput("a")
    let second = try worker(queue, script: "cat").start()
    try second.wait(for: .consuming)
    first.signal(SIGTERM)
    try first.wait(for: .finishing(1))
    try Program.workq("publish", "-q", queue, "c").succeed()
    try expectWaiting(in: queue, equals: 2)
    #expect(second.output == "", "they are not delivered")
    try gate.write("\n")
    try expect(first.end().status, equals: 0)
    try second.waitForOutput("bc")
    second.signal(SIGTERM)
    try expect(second.end().status, equals: 0)
  }

  @Test(.everyVersion, arguments: [1, 0]) func `--drain runs all waiting tasks in order`(prefetch: Int)
    throws
  {
    let queue = freshQueue()
    try publish((1...12).map { "\($0)" }, to: queue)
    let options = ["--drain", "--prefetch", "\(prefetch)"]
    let result = try worker(queue, options, script: "read x; echo $x").run()
    #expect(result.status == 0)
    #expect(result.outputLines == (1...12).map { "\($0)" })
  }

  /// The broker defers operations on a quorum queue while 32 of them are pending.
  ///
  /// The test makes that likely by running several workers at a time, in several rounds.
  @Test(.slow, .long, .everyVersion)
  func `no task of a quorum queue is lost or repeated when a worker exits at --count`()
    throws
  {
    for _ in 1...4 {
      let queues = (1...6).map { _ in freshQueue() }
      for queue in queues {
        try Peer.declare(queue, #"{"x-queue-type":"quorum"}"#)
        try publish((1...400).map { "\($0)" }, to: queue)
      }
      let workers = try queues.map { queue in
        try Program.workq(["work", "--fake", "-q", queue, "--count", "250", "--prefetch", "100"]).start()
      }
      for (queue, worker) in zip(queues, workers) {
        let some = try worker.end()
        #expect(some.status == 0)
        #expect(some.outputLines.count { $0.contains("Received") } == 250)
        // The broker requeues unstarted tasks after a short delay.
        try waitUntil("the rest is requeued") { try waiting(in: queue) == 150 }
        let rest = try Program.workq(["work", "--fake", "-q", queue, "--drain", "--prefetch", "0"]).run()
        #expect(rest.status == 0)
        let done = (some.outputLines + rest.outputLines).filter { $0.contains("Received") }
        #expect(Set(done).count == 400)
        #expect(done.count == 400)
      }
    }
  }

  @Test func `--drain waits for retries only when they are due within --idle-timeout`() throws {
    let queue = freshQueue()
    try publish(["task"], to: queue)
    let impatient = try worker(queue, ["--drain", "--retry-delay", "1h"], script: "exit 1").run()
    #expect(impatient.status == 75)
    #expect(impatient.error.containsWhole("1 scheduled for retry"))
    try Peer.move(from: retryQueue(of: queue, after: .seconds(3600)), to: queue)
    let options = ["--drain", "--retry-delay", "1s", "--idle-timeout", "1m"]
    let script = "[ $WORKQ_ATTEMPT = 3 ] && echo done"
    let patient = try worker(queue, options, script: script).run()
    #expect(patient.status == 0)
    #expect(patient.output == "done\n")
  }

  @Test(.everyVersion) func `stops after --count tasks, and the rest is not marked as redelivered`() throws {
    let queue = freshQueue()
    try publish((1...10).map { "\($0)" }, to: queue)
    let options = ["--count", "4", "--prefetch", "0", "-j", "2"]
    let result = try worker(queue, options, script: "read x; echo $x").run()
    #expect(result.status == 0)
    #expect(result.outputLines.sorted() == ["1", "2", "3", "4"])
    try expectWaiting(in: queue, equals: 6)
    let rest = try worker(queue, ["--drain"], script: "echo $WORKQ_REDELIVERED").run()
    #expect(rest.outputLines == Array(repeating: "0", count: 6))
  }

  @Test func `stops after --idle-timeout without a task, or after --max-time`() throws {
    let queue = freshQueue()
    try publish(["a"], to: queue)
    let idle = try worker(queue, ["--idle-timeout", "1s"], script: "sleep 1.5; echo done").run()
    #expect(idle.status == 0)
    #expect(idle.output == "done\n")
    try publish(["b", "c"], to: queue)
    let gate = try NamedPipe()
    let options = ["-v", "--max-time", "2s"]
    let running = try worker(queue, options, script: "read line <'\(gate.path)'; cat").start()
    try running.wait(for: .finishing(1))
    try gate.write("\n")
    let timed = try running.end()
    #expect(timed.status == 0)
    #expect(timed.output == "b")
    try expectWaiting(in: queue, equals: 1)
  }

  @Test(arguments: [SIGINT, SIGHUP])
  func `the first signal lets the running tasks of three jobs finish`(signal: Int32) throws {
    let queue = freshQueue()
    let gate = try NamedPipe()
    try publish(["1", "2", "3", "4", "5"], to: queue)
    let script = "read x; read y <'\(gate.path)'; echo $x"
    let worker = try worker(queue, ["-v", "-j", "3"], script: script).start()
    try worker.waitForStart(of: 3)
    worker.signal(signal)
    try worker.wait(for: .finishing(3))
    try gate.write("\n\n\n")
    let result = try worker.end()
    #expect(result.status == 0)
    #expect(result.outputLines.count == 3)
    try expectWaiting(in: queue, equals: 2)
  }

  /// After the second signal, the worker does not wait for `--kill-after`.
  @Test(arguments: [SIGINT, SIGTERM])
  func `a second signal ends the worker, and running tasks that ignore SIGTERM are requeued`(signal: Int32)
    throws
  {
    let queue = freshQueue()
    try publish(["a", "b"], to: queue)
    let options = ["-v", "-j", "2", "--prefetch", "2", "--kill-after", "1h", "--output", "passthrough"]
    let worker = try worker(queue, options, script: "trap '' TERM; echo $$; exec sleep 600").start()
    try worker.waitForOutput("\n", count: 2)
    worker.signal(signal)
    try worker.wait(for: .finishing(2))
    worker.signal(signal)
    let result = try worker.end()
    #expect(result.status == 128 + signal)
    try expectWaiting(in: queue, equals: 2)
    for pid in result.outputLines { #expect(!isAlive(pid)) }
  }

  @Test func `a task that is done before a second signal has its event`() throws {
    let queue = freshQueue()
    let scratch = try ScratchDirectory()
    let ready = "\(scratch.path)/ready"
    try publish(["a", "b"], to: queue)
    let script = "echo '#1 0' >&3; : >'\(ready)'; exec sleep 600"
    let worker = try worker(queue, ["-v", "--batch", "2", "--json"], script: script).start()
    try waitUntil("the first task is done") { FileManager.default.fileExists(atPath: ready) }
    worker.signal(SIGTERM)
    try worker.wait(for: .stopping)
    worker.signal(SIGTERM)
    let result = try worker.end()
    let isDone = result.output.contains(#""event":"done""#)
    try expectWaiting(in: queue, equals: isDone ? 1 : 2)
    #expect(isDone, "\(result.output)")
  }

  @Test func `stops and requeues running tasks after --grace`() throws {
    let queue = freshQueue()
    try publish(["a"], to: queue)
    let worker = try worker(queue, ["-v", "--grace", "500ms"], script: "exec sleep 600").start()
    try worker.waitForStart(of: 1)
    worker.signal(SIGTERM)
    let result = try worker.end()
    #expect(result.status == 0)
    #expect(result.error.contains("stopping and requeueing 1 task"))
    #expect(result.error.containsWhole("1 requeued"))
    try expectWaiting(in: queue, equals: 1)
    let fake = try Program.workq("work", "-q", queue, "--dot", "1h", "--grace", "300ms").start()
    try publish(["."], to: queue)
    try fake.waitForOutput("Received '.'")
    fake.signal(SIGTERM)
    try expect(fake.end().status, equals: 0)
    try expectWaiting(in: queue, equals: 1)
  }

  @Test func `at the end of --grace, --no-ack loses only what runs`() throws {
    let queue = freshQueue()
    try publish(["a", "b", "c"], to: queue)
    let worker = try worker(queue, ["-v", "--no-ack", "--grace", "300ms"], script: "exec sleep 600").start()
    try worker.waitForStart(of: 1)
    try worker.waitForState("2 prefetched")
    worker.signal(SIGTERM)
    let result = try worker.end()
    #expect(result.error.containsWhole("1 task lost (--no-ack)"), "\(result.error)")
    #expect(result.error.contains(" 0 done, 2 requeued, 1 lost; "), "\(result.error)")
    try expectWaiting(in: queue, equals: 2)
  }

  @Test func `a worker without acknowledgements ends when its connection is lost while it stops`() throws {
    let proxy = try FaultProxy(to: .shared)
    defer { proxy.stop() }
    let queue = freshQueue()
    let gate = try NamedPipe()
    try publish(["a", "b", "c"], to: queue)
    let worker = try worker(queue, ["-v", "--no-ack", "--no-reconnect"], script: "read x <'\(gate.path)'")
      .at(Broker.shared.with(url: proxy.url(of: .shared))).start()
    try worker.waitForStart(of: 1)
    worker.signal(SIGTERM)
    try worker.wait(for: .stopping)
    proxy.cut()
    try worker.wait(for: .connectionLost)
    try gate.write("\n")
    try expect(worker.end().status, equals: 69)
  }

  /// The proxy delays all data, so a worker that does not wait for `connection.close-ok` exits before the
  /// broker has its acknowledgements.
  @Test(.everyVersion, arguments: [("classic", 1), ("quorum", 16)])
  func `loses no acknowledgement on a slow network when it exits`(type: String, tasks: Int) throws {
    let proxy = try FaultProxy(to: .shared)
    defer { proxy.stop() }
    let queue = freshQueue()
    try expect(Program.workq("declare", "--type", type, queue).run().status, equals: 0)
    try publish((1...tasks).map { "\($0)" }, to: queue)
    proxy.set(.slow(0.1))
    let options = ["--count", "\(tasks)", "--prefetch", "\(tasks)", "-j", "8", "--quiet"]
    let result = try worker(queue, options, script: "true")
      .at(Broker.shared.with(url: proxy.url(of: .shared))).run()
    #expect(result.status == 0)
    try waitUntil("its consumer is gone") { try consumers(of: queue) == 0 }
    try expectEmpty(queue)
  }

  @Test func `Ctrl-C at a terminal interrupts only the worker, not the command`() throws {
    let queue = freshQueue()
    try publish(["a"], to: queue)
    let worker = try worker(queue, ["-v"], script: "sleep 1; echo survived").inTerminal().start()
    try worker.waitForOutput("[1] a: started")
    try worker.type("\u{3}")
    let result = try worker.end()
    #expect(result.status == 0)
    #expect(result.output.contains("survived"))
  }

  @Test func `handles signals that its parent process has blocked`() throws {
    // A child can inherit such a signal mask from a Dispatch thread or a shell.
    let queue = freshQueue()
    let script = """
      import os, signal, sys
      signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM, signal.SIGCHLD])
      signal.signal(signal.SIGCHLD, signal.SIG_IGN)
      os.execv(sys.argv[1], ["workq", "work", "-v", "-q", sys.argv[2], "--", "cat"])
      """
    try publish(["a"], to: queue)
    let worker = try Program("/usr/bin/python3", ["-c", script, TestEnvironment.binary, queue]).start()
    try worker.wait(for: .done("[1] a"))
    worker.signal(SIGTERM)
    try expect(worker.end().status, equals: 0)
  }

  @Test func `exits on the first signal while the broker is unreachable`() throws {
    let proxy = try FaultProxy(to: .shared)
    defer { proxy.stop() }
    let queue = freshQueue()
    let worker = try worker(queue, script: "cat").at(Broker.shared.with(url: proxy.url(of: .shared))).start()
    try worker.wait(for: .consuming)
    proxy.refuse(true)
    proxy.cut()
    try worker.wait(for: .retrying)
    worker.signal(SIGTERM)
    try expect(worker.end().status, equals: 0)
  }

  /// timeout(1) sends its signal to the worker and then to the process group; systemd can send HUP after TERM.
  @Test func `lets the running task finish when a second signal follows the first at once`() throws {
    let queue = freshQueue()
    let gate = try NamedPipe()
    try publish(["task"], to: queue)
    let worker = try worker(queue, script: "echo begun; read line <'\(gate.path)'; echo $line").start()
    try worker.waitForOutput("begun")
    for signal in [SIGSTOP, SIGTERM, SIGHUP, SIGCONT] { worker.signal(signal) }
    try worker.wait(for: .finishing(1))
    try gate.write("ended\n")
    let result = try worker.end()
    #expect(result.status == 0, "\(result.error)")
    #expect(result.output == "begun\nended\n")
  }

  @Test func `exits with 69 when the broker sends no heartbeats to an idle worker`() throws {
    let proxy = try FaultProxy(to: .shared)
    defer { proxy.stop() }
    let worker = try worker(freshQueue(), ["--heartbeat", "1s", "--no-reconnect"], script: "cat")
      .at(Broker.shared.with(url: proxy.url(of: .shared))).start()
    try worker.wait(for: .consuming)
    proxy.set(.frozen)
    let result = try worker.end()
    #expect(result.status == 69)
    #expect(result.error.contains("the broker sent nothing for two heartbeats"), "\(result.error)")
  }

  @Test func `idles, and exits on the first signal, while it reconnects to a broker that does not answer`()
    throws
  {
    let proxy = try FaultProxy(to: .shared)
    defer { proxy.stop() }
    let queue = freshQueue()
    let options = ["--heartbeat", "1s", "--connect-timeout", "1h"]
    let worker = try worker(queue, options, script: "cat").at(Broker.shared.with(url: proxy.url(of: .shared)))
      .start()
    try worker.wait(for: .consuming)
    proxy.set(.frozen)
    try worker.wait(for: .connectionLost)
    try waitUntil("the worker reconnects") { proxy.connections > 1 }
    try expectIdle(worker)
    worker.signal(SIGTERM)
    try expect(worker.end().status, equals: 0)
  }

  @Test func `exits with 69 after a lost connection with --no-reconnect, or after --retry-for`() throws {
    let proxy = try FaultProxy(to: .shared)
    defer { proxy.stop() }
    let broker = Broker.shared.with(url: proxy.url(of: .shared))
    let others = broker.with(url: "\(broker.url),\(Broker.shared.url)")
    let workers = try [
      worker(freshQueue(), ["--no-reconnect"], script: "cat").at(broker).start(),
      worker(freshQueue(), ["--retry-for", "2s"], script: "cat").at(broker).start(),
      // It does not connect to another node, either.
      worker(freshQueue(), ["--no-reconnect"], script: "cat").at(others).start(),
    ]
    for worker in workers { try worker.wait(for: .consuming) }
    proxy.refuse(true)
    proxy.cut()
    for worker in workers { try expect(worker.end().status, equals: 69) }
    #expect(!workers[0].error.contains("trying again"))
    #expect(workers[1].error.contains("trying again"))
  }

  @Test func `exits with 69 when the first connection fails, after --retry-for if given`() throws {
    var program = worker(freshQueue(), script: "cat")
    program.environment["AMQP_URL"] = "amqp://127.0.0.1:1"
    let start = Date.now
    try expect(program.run().status, equals: 69)
    program = worker(freshQueue(), ["--retry-for", "1s"], script: "cat")
    program.environment["AMQP_URL"] = "amqp://127.0.0.1:1"
    try expect(program.run().status, equals: 69)
    #expect(Date.now.timeIntervalSince(start) >= 1)
  }

  @Test func `the run of a task counts although its connection was lost meanwhile`() throws {
    let proxy = try FaultProxy(to: .shared)
    defer { proxy.stop() }
    let queue = freshQueue()
    try publish(["a"], to: queue)
    let gate = try NamedPipe()
    let script = "read x <'\(gate.path)'; echo $WORKQ_REDELIVERED"
    let worker = try worker(queue, ["-v", "--count", "1"], script: script)
      .at(Broker.shared.with(url: proxy.url(of: .shared))).start()
    try worker.waitForStart(of: 1)
    proxy.cut()
    try worker.waitForError("[1] a: redelivered; its result is kept")
    try gate.write("\n\n")
    let result = try worker.end()
    #expect(result.status == 0)
    #expect(result.outputLines == ["0"])
    #expect(
      result.error.containsWhole("1 task is still running, and may also start on another worker"))
    #expect(result.error.contains(": 1 done;"))
    // The acknowledgement may still be in the proxy when the worker has exited.
    try expectEmpty(queue, within: 120)
    try waitUntil("its consumer is gone") { try consumers(of: queue) == 0 }
  }

  @Test func `the worker stops its commands when the reader of its stdout exits`() throws {
    let queue = freshQueue()
    try publish(["a", "b", "c"], to: queue)
    let scratch = try ScratchDirectory()
    let file = "\(scratch.path)/file"
    let script = """
      "$0" work -q "$1" -j 2 --prefetch 3 --quiet -- \
        sh -c 'read x; if [ $x = a ]; then echo $$ > "$2"; exec sleep 600; fi
          until [ -s "$2" ]; do sleep 0.05; done; echo line' x x "$2" \
        | true
      """
    let result = try Program(
      "/bin/sh", ["-c", script, TestEnvironment.binary, queue, file]
    ).run()
    #expect(result.error == "")
    let pid = try String(contentsOfFile: file, encoding: .utf8).trimmingCharacters(
      in: .whitespacesAndNewlines)
    try waitUntil("the command is gone") { !isAlive(pid) }
  }

  @Test(.slow, arguments: [[], ["--batch", "1"]])
  func `a command that exits while the worker is stopped was not too slow`(options: [String]) throws {
    let queue = freshQueue()
    try publish(["a", "b"], to: queue)
    let limits = ["-j", "2", "--timeout", "5s", "--output", "passthrough", "--drain"]
    let running = try worker(queue, limits + options, script: "echo started >&2; sleep 1").start()
    try waitUntil("both run") { running.error.ranges(of: "started").count == 2 }
    running.signal(SIGSTOP)
    let end = Date.now + 6
    try waitUntil("the time limit has passed") { Date.now > end }
    running.signal(SIGCONT)
    let result = try running.end()
    #expect(result.status == 0, "\(result.error)")
  }

  @Test(
    arguments: [
      (["--shell", "--", "cat"], "--shell runs the task itself"),
      (["--no-ack", "--on-failure", "requeue", "--", "cat"], "--no-ack cannot be used with 'requeue'"),
    ])
  func `invalid combinations are usage errors`(options: [String], message: String) throws {
    let result = try Program.workq(["work"] + options).run()
    #expect(result.status == 64)
    #expect(result.output == "")
    #expect(result.error.hasPrefix("workq: \(message)"), "\(result.error)")
  }
}
