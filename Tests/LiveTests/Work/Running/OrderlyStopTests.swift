import Foundation
import TestSupport
import Testing

/// What a stop means for all the processes of a command, and not only for the first.
@Suite(.live) struct OrderlyStopTests {
  enum Stop: CaseIterable { case timeout, grace, cancel }

  private static let modes = [[], ["--batch", "1"], ["--resident=lines"]]
  private let queue = freshQueue("orderly")
  private let directory: ScratchDirectory
  /// The program `train` saves its checkpoint after TERM only when the test has written a line to this pipe.
  private let gate: NamedPipe

  init() throws {
    directory = try ScratchDirectory()
    gate = try NamedPipe()
    let train = """
      trap 'echo saving; read x <"\(gate.path)"; echo saved; exit 143' TERM
      echo "training in $(ps -o pgid= -p $$)"
      while :; do sleep 0.1; done 2>/dev/null
      """
    try train.write(toFile: "\(directory.path)/train", atomically: true, encoding: .utf8)
    try Program.workq("publish", "-q", queue, "--message-id", "model", "model").succeed()
  }

  private var train: String { "sh '\(directory.path)/train'" }

  /// Starts a worker, and returns it with the process group of `train`.
  private func startTraining(_ options: [String], script: String) throws -> (RunningProgram, group: Int32) {
    let worker = try worker(queue, ["--max-attempts", "1"] + options, script: script).start()
    try worker.waitForOutput("\n")
    return (worker, try #require(worker.output.firstMatch(of: /training in +(\d+)/).flatMap { Int32($0.1) }))
  }

  /// Starts a worker, and has it stop its command; the second result is a `workq cancel` that must stay alive.
  private func stopTraining(by stop: Stop, _ options: [String], script: String) throws
    -> (RunningProgram, group: Int32, canceller: RunningProgram?)
  {
    let limit = stop == .timeout ? ["--timeout", "5s"] : ["--grace", "0"]
    let (worker, group) = try startTraining(["--count", "1"] + limit + options, script: script)
    if stop == .grace { worker.signal(SIGTERM) }
    guard stop == .cancel else { return (worker, group, nil) }
    try waitUntil("ps shows the task") { try Program.workq("ps", queue).run().output.contains("model") }
    return (worker, group, try Program.workq("cancel", queue, "model", "--timeout", "2m").start())
  }

  @Test(.slow, arguments: Stop.allCases, modes)
  func `a program below a script has time to save its work`(stop: Stop, mode: [String]) throws {
    let script = "read task; \(train); echo next step"
    let (worker, _, canceller) = try stopTraining(by: stop, ["--kill-after", "1h"] + mode, script: script)
    try worker.waitForOutput("saving")
    try worker.waitForState("1 running")
    try gate.write("\n")
    let result = try worker.end()
    #expect(result.outputLines.dropFirst() == ["saving", "saved"], "\(result.error)")
    try expectWaiting(in: stop == .grace ? queue : "\(queue).failed", equals: 1)
    if let canceller { try expect(canceller.end().status, equals: 0) }
  }

  @Test(.slow, arguments: Stop.allCases)
  func `a step in a process group of its own is stopped before its task is settled`(stop: Stop) throws {
    // The gate stays closed, so the step outlives TERM, and needs KILL.
    let script = "timeout 1h \(train); echo next step"
    let (worker, group, canceller) = try stopTraining(by: stop, ["--kill-after", "3s"], script: script)
    let result = try worker.end()
    #expect(result.output.contains("saving"), "\(result.output)")
    #expect(kill(-group, 0) == -1, "the step's group is empty")
    if let canceller { try expect(canceller.end().status, equals: 0) }
  }

  @Test func `KILL reaches a process group that has begun after TERM, but no daemon`() throws {
    let script = """
      setsid sleep 600 >/dev/null 2>&1 3>&- & daemon=$!
      trap 'timeout 1h sleep 600 & echo $! $daemon; wait' TERM
      \(train) & wait
      """
    let (worker, _, _) = try stopTraining(by: .grace, ["--kill-after", "3s"], script: script)
    let pids = try #require(try worker.end().output.firstMatch(of: /\n(\d+) (\d+)\n/))
    defer { kill(Int32(pids.2) ?? .max, SIGKILL) }
    #expect(!isAlive(String(pids.1)))
    #expect(isAlive(String(pids.2)))
  }

  @Test func `a second signal kills a step in a process group of its own`() throws {
    let (worker, group) = try startTraining(["--kill-after", "1h"], script: "timeout 1h \(train); true")
    worker.signal(SIGTERM)
    try worker.wait(for: .finishing(1))
    try waitUntil("a later signal has ended the worker") {
      worker.signal(SIGTERM)
      return !worker.isRunning
    }
    try waitUntil("the step is gone") { !isAlive("\(group)") }
  }

  @Test func `a zombie that only a daemon could reap does not hold up a stop`() throws {
    let script = """
      python3 -c 'import os, time
      if os.fork() == 0: os._exit(0)
      os.setsid(); print("training in", os.getpid(), flush=True); time.sleep(600)' & wait
      """
    let (worker, daemon, _) = try stopTraining(by: .grace, ["--kill-after", "1h"], script: script)
    defer { kill(daemon, SIGKILL) }
    try expect(worker.end().status, equals: 128 + SIGTERM)
  }

  // MARK: Signals from outside

  @Test(arguments: modes)
  func `a signal to the worker and its command uses no attempt`(mode: [String]) throws {
    let (worker, group) = try startTraining(
      ["--kill-after", "1h"] + mode, script: "read task; \(train); true")
    // The worker finds both the end of the script and its own signal when it continues, and handles them in that order.
    worker.signal(SIGSTOP)
    kill(-group, SIGTERM)
    try waitUntil("the script has ended") { !isAlive("\(group)") }
    worker.signal(SIGTERM)
    worker.signal(SIGCONT)
    try worker.waitForOutput("saving")
    try worker.wait(for: .finishing(1))
    try gate.write("\n")
    let result = try worker.end()
    #expect(result.status == 0, "\(result.error)")
    #expect(result.output.contains("saved"))
    try expectWaiting(in: queue, equals: 1)
    try expect(exists("\(queue).failed"), equals: false)
  }

  @Test(
    .slow,
    arguments: [
      ("exit 143", [], "requeued"), ("exit 130", [], "requeued"), ("kill -HUP $$", [], "requeued"),
      ("exit 0", [], "done"), ("exit 143", ["--on-exit", "143=ack"], "done"),
      ("echo 0 >&3; exit 143", [], "done"),
      ("exit 1", [], "parked"), ("kill -KILL $$", [], "parked"), ("exit 143", ["--no-ack"], "parked"),
    ])
  func `after the worker's signal, only the end by a stop signal requeues the task`(
    ending: String, options: [String], outcome: String
  ) throws {
    let script = "echo training in $$; read x <'\(gate.path)'; \(ending)"
    let (worker, _) = try startTraining(options, script: script)
    worker.signal(SIGTERM)
    try worker.wait(for: .finishing(1))
    try gate.write("\n")
    let result = try worker.end()
    #expect(result.error.contains(" 1 \(outcome)"), "\(result.error)")
  }

  @Test
  func `a step in a group of its own is waited for, although a signal from outside has ended its script`()
    throws
  {
    let pidFile = "\(directory.path)/pid"
    let script = "echo $$ >'\(pidFile)'; timeout 1h \(train); true"
    let (worker, stepGroup) = try startTraining(["--kill-after", "1h"], script: script)
    let scriptPID = try #require(Int32(String(contentsOfFile: pidFile, encoding: .utf8).dropLast()))
    worker.signal(SIGTERM)
    try worker.wait(for: .finishing(1))
    for group in [scriptPID, stepGroup] { kill(-group, SIGTERM) }
    try worker.waitForOutput("saving")
    try waitUntil("the script is reaped") { kill(scriptPID, 0) == -1 }
    try worker.waitForState("1 running")
    // timeout(1) passes its signal on, so the program may begin to save more than once.
    try gate.write("\n\n\n")
    try expect(worker.end().output.contains("saved"), equals: true)
    try expectWaiting(in: queue, equals: 1)
  }

  @Test func `a command that alone gets a stop signal has failed, when its other processes have ended`()
    throws
  {
    let (worker, group) = try startTraining(["--count", "1", "--kill-after", "1h"], script: "\(train); true")
    kill(-group, SIGTERM)
    try worker.waitForOutput("saving")
    try gate.write("\n")
    let result = try worker.end()
    #expect(result.output.contains("saved"))
    #expect(result.error.contains("failed: killed by SIGTERM"), "\(result.error)")
    try expectWaiting(in: "\(queue).failed", equals: 1)
  }

  // MARK: What a command has left

  @Test func `a stop spares what an earlier task of the same slot has left`() throws {
    try publish(["hang"], to: queue)
    // timeout(1) moves to a process group of its own, which a command that ends by itself leaves running.
    let script = """
      read task; [ $task = model ] || exec sleep 600
      timeout 600 sleep 600 >/dev/null 2>&1 3>&- &
      until [ $(ps -o pgid= -p $!) = $! ]; do sleep 0.1; done; echo $!
      """
    let options = ["--count", "2", "--timeout", "5s", "--max-attempts", "1"]
    let result = try worker(queue, options, script: script).run()
    let group = try #require(result.outputLines.first.flatMap { Int32($0) })
    defer { kill(-group, SIGKILL) }
    #expect(result.error.contains("hang: attempt 1 of 1 failed: timed out"), "\(result.error)")
    #expect(isAlive("\(group)"))
  }

  @Test(.slow, arguments: Stop.allCases, modes)
  func `a stop reaches what a command has left at its exit`(stop: Stop, mode: [String]) throws {
    // The script ends when `train` has set its trap, which it does before it prints its first line. A resident
    // command is started once more.
    let script = """
      read task; cd '\(directory.path)'; [ ! -e pid ] || exit 1
      \(train) >>log & until [ -s log ]; do sleep 0.1; done
      echo $$ >pid; exit 143
      """
    let limit = stop == .timeout ? ["--timeout", "5s"] : ["--grace", "2s"]
    let options = ["--count", "1", "--max-attempts", "1", "--kill-after", "1h"] + limit + mode
    let worker = try worker(queue, options, script: script).start()
    func contents(_ name: String) -> String {
      (try? String(contentsOfFile: "\(directory.path)/\(name)", encoding: .utf8)) ?? ""
    }
    try waitUntil("the script is reaped") { Int32(contents("pid").dropLast()).map { kill($0, 0) } == -1 }
    // After this second, the worker's signal no longer counts as part of the script's.
    let reapTime = ContinuousClock.now
    try waitUntil("a second has passed") { .now - reapTime > .seconds(1.5) }
    if stop == .grace { worker.signal(SIGTERM) }
    if stop == .cancel {
      try waitUntil("ps shows the task") { try Program.workq("ps", queue).run().output.contains("model") }
    }
    let canceller =
      stop == .cancel ? try Program.workq("cancel", queue, "model", "--timeout", "2m").start() : nil
    try waitUntil("the program has got TERM") { contents("log").contains("saving") }
    try gate.write("\n")
    _ = try worker.end()
    #expect(contents("log").hasSuffix("saved\n"))
    if let canceller { try expect(canceller.end().status, equals: 0) }
  }

  /// A service of systemd is non-dumpable, and only root could look into its commands if they stayed so.
  @Test
  func `an ordinary user's worker stops a step in another process group, and one whose parent has ended`()
    throws
  {
    let step = "timeout 600 sh -c 'echo $$; exec sleep 600'"
    let script = "(\(step) &); \(step); true"
    let worker = try worker(queue, ["--grace", "0", "--kill-after", "1h"], script: script)
      .withOwnPID(in: "SYSTEMD_EXEC_PID").unprivileged().start()
    try waitUntil("both steps run") { worker.output.count { $0 == "\n" } == 2 }
    worker.signal(SIGTERM)
    for pid in try worker.end().outputLines { #expect(!isAlive(pid)) }
  }

  @Test func `what is left after a signal to all processes gets no further TERM`() throws {
    let program = #"trap "echo TERM" TERM; echo training in $PPID; until [ -e end ]; do sleep 0.1; done"#
    let script = "cd '\(directory.path)'; sh -c '\(program)'; true"
    let (worker, group) = try startTraining(["--grace", "2s", "--kill-after", "1h"], script: script)
    kill(-group, SIGTERM)
    worker.signal(SIGTERM)
    try worker.waitForError("the grace period has ended")
    try worker.waitForState("1 running")
    try "".write(toFile: "\(directory.path)/end", atomically: false, encoding: .utf8)
    try expect(worker.end().outputLines.dropFirst(), equals: ["TERM"])
    try expectWaiting(in: queue, equals: 1)
  }
}
