import Foundation
import TestSupport
import Testing

/// What a worker does about the processes that a command leaves running when it exits.
@Suite(.live) struct BackgroundProcessTests {
  private static let launcher: String = "nohup tail -f /dev/null >/dev/null 2>&1 & echo $!"

  private let queue = freshQueue("background")

  @Test(
    arguments: ["classic", "quorum"],
    [
      (["--shell"], "write '>log 2>&1'"), (["--shell", "--no-ack"], "write '>log 2>&1'"),
      (["--", "sh", "-c", "for n in 1 2; do sleep 600 & done"], "killed 'sleep' in the background"),
      (["--batch", "2", "--", "sh", "-c", "echo '#1 0' >&3; sleep 600 &"], "run it in the foreground"),
      (["-j", "2", "--", "sh", "-c", launcher], "killed 'tail' in the background"),
      (
        ["--batch", "2", "--", "bash", "-c", "(sleep 600; true) & disown"], "killed 'bash' in the background"
      ),
      (
        [
          "-j", "2", "--", "python3", "-c",
          "import subprocess; subprocess.Popen(['tail', '-f', '/dev/null'])",
        ],
        "killed 'tail' in the background"
      ),
    ])
  func `a task whose work was killed in the background is parked`(
    type: String, run: (words: [String], reason: String)
  )
    throws
  {
    try Program.workq("declare", queue, "--type", type).succeed()
    try publish(["sleep 600 &> /dev/null", "sleep 600 &> /dev/null"], to: queue)
    let result = try Program.workq(["work", queue, "--drain", "--quiet"] + run.words).run()
    #expect(result.status == 1)
    // The summary has this form only if both tasks have the same reason.
    #expect(result.error.hasPrefix("workq: 2 tasks failed: killed '"), "\(result.error)")
    for part in [run.reason, "had succeeded, so a retry repeats its work", "add --on-exit 0=ack"] {
      #expect(result.error.contains(part), "\(result.error)")
    }
    #expect(!result.error.contains("wait"), "\(result.error)")
    try expectWaiting(in: "\(queue).failed", equals: 2)
  }

  @Test(arguments: [
    (["--on-exit", "0=ack"], launcher), (["--on-exit", "3=ack"], launcher + "; exit 3"),
    (["--on-exit", "0=ack"], "{ tail -f /dev/null & echo $!; wait; } &"), ([], "sleep 600 & echo $!"),
  ])
  func `an allowed helper, or the sleep of a watchdog, is killed in silence`(
    options: [String], script: String
  )
    throws
  {
    try publish(["a"], to: queue)
    let result = try worker(queue, ["--drain", "--quiet"] + options, script: script).succeed()
    #expect(result.error == "")
    try expectEmpty(queue)
    for pid in result.outputLines { try waitUntil("the background process is gone") { !isAlive(pid) } }
  }

  @Test func `an action for another status allows no helper after the status 0`() throws {
    try publish(["a"], to: queue)
    let result = try worker(queue, ["--drain", "--on-exit", "3=ack"], script: Self.launcher).run()
    #expect(result.status == 1)
    try expectWaiting(in: "\(queue).failed", equals: 1)
  }

  @Test(arguments: ["classic", "quorum"])
  func `a task is kept if a second signal ends the grace period of its work`(type: String) throws {
    try Program.workq("declare", queue, "--type", type).succeed()
    try publish(["a"], to: queue)
    let script = "tail -f /dev/null & echo $$"
    let worker = try worker(queue, ["-v", "--kill-after", "0"], script: script).start()
    try worker.waitForOutput("\n")
    try waitUntil("the command has exited") { !isAlive(String(worker.output.dropLast())) }
    worker.signal(SIGTERM)
    try worker.waitForError("stopping")
    worker.signal(SIGTERM)
    let result = try worker.end()
    #expect(!result.error.contains("done in"), "\(result.error)")
    let tasks = try Program.workq("peek", queue, "--all", "--json").succeed().outputLines
    #expect(tasks.contains { $0.contains(#""body":"a""#) }, "\(tasks)")
  }

  @Test(arguments: [[], ["--batch", "2"]])
  func `each kill is an event that names a task`(mode: [String]) throws {
    try publish(["a", "b"], to: queue)
    let result = try worker(queue, mode + ["--drain", "--json"], script: "sleep 600 &").run()
    let kills = result.outputLines.filter { $0.contains(#""event":"background_killed""#) }
    #expect(kills.count == (mode.isEmpty ? 2 : 1), "\(result.output)")
    #expect(kills.first?.containsWhole(#""task":1"#) == true, "\(result.output)")
  }

  @Test(arguments: [
    ("sh", "JOB & echo started >&2", "JOB"), ("sh", "JOB &>/dev/stdout", "JOB >/dev/stdout 2>&1"),
    ("bash", "echo | tee >(JOB) >/dev/null", "set -o pipefail; echo | JOB"),
    ("sh", "JOB & JOB &", #"JOB & a=$!; true & b=$!; wait "$a" || exit; wait "$b" || exit"#),
  ])
  func `after the advice on killed work, the work is done, and its failure counts`(
    shell: String, script: String, corrected: String
  ) throws {
    func run(_ script: String, job: String) throws -> Program.Result {
      let code = script.replacing("JOB", with: "sh -c '\(job)'")
      return try Program.workq(
        "work", queue, "--drain", "--quiet", "--max-attempts", "1", "--", shell, "-c", code
      )
      .run()
    }
    try publish(["a"], to: queue)
    let killed = try run(script, job: "sleep 600; true")
    #expect(killed.error.contains("the foreground"), "\(killed.error)")
    try Program.workq("retry", queue).succeed()
    let failed = try run(corrected, job: "exit 7")
    #expect(failed.error.contains("exit status 7"), "\(failed.error)")
    try Program.workq("retry", queue).succeed()
    let finished = try run(corrected, job: "sleep 0.3; echo result")
    #expect(finished.output == "result\n")
    #expect(finished.error == "")
    try expectEmpty(queue)
  }

  @Test func `what a failed command has left running is killed without a further message`() throws {
    try publish(["a"], to: queue)
    let result = try worker(queue, ["--count", "1"], script: "sleep 600 & echo $!; exit 1").run()
    #expect(!result.error.contains("background"), "\(result.error)")
    try waitUntil("the background process is gone") { !isAlive(result.outputLines[0]) }
  }

  @Test(arguments: [("echo 0 >&3; exit 1", true), ("echo 1 >&3; exit 0", false)])
  func `a result line decides whether the command has succeeded`(ending: String, hasSucceeded: Bool) throws {
    try publish(["a"], to: queue)
    let result = try worker(queue, ["--count", "1"], script: "\(Self.launcher); \(ending)").run()
    #expect(result.error.contains("in the background") == hasSucceeded, "\(result.error)")
    #expect(result.error.contains("retry in 10 s") != hasSucceeded, "\(result.error)")
  }

  @Test func `the next attempt does not run beside what the failed attempt has left running`() throws {
    let pidFile = try TemporaryFile("")
    try publish(["a"], to: queue)
    let script = """
      if [ $WORKQ_ATTEMPT = 1 ]; then sleep 600 & echo $! >'\(pidFile.path)'; exit 1; fi
      if kill -0 $(cat '\(pidFile.path)') 2>/dev/null; then echo beside; else echo alone; fi
      """
    let result = try worker(queue, ["--drain", "--on-failure", "requeue"], script: script).run()
    #expect(result.output == "alone\n")
  }

  @Test(arguments: [[], ["--batch", "1"]])
  func `the next task starts only when the background process of the last one is gone`(mode: [String]) throws
  {
    let lock = try TemporaryFile("")
    try publish(["a", "b", "c"], to: queue)
    let command = ["--", "flock", "-n", lock.path, "sh", "-c", "sleep 600 & echo locked"]
    let result = try Program.workq(["work", queue, "--drain", "--prefetch", "3"] + mode + command).run()
    #expect(result.outputLines == ["locked", "locked", "locked"], "\(result.error)")
  }

  @Test func `what a resident command leaves running at its exit is killed and reported`() throws {
    try publish(["a"], to: queue)
    let script = "sleep 600 & echo $!; while read -r task; do echo 0 >&3; done"
    let result = try worker(queue, ["--resident=lines", "--drain", "--quiet"], script: script).run()
    #expect(result.error.hasPrefix("workq: killed a background process"), "\(result.error)")
    try waitUntil("the background process is gone") { !isAlive(result.outputLines[0]) }
  }
}

/// These processes must get processor time within their grace periods of 200 ms and two seconds.
@Suite(.alone) struct BackgroundGracePeriodTests {
  private let queue = freshQueue("grace")

  @Test(arguments: [0, 1])
  func `a process that ends just after its command is neither killed nor reported`(status: Int) throws {
    try publish(["a"], to: queue)
    let script = "(sleep 0.03; echo late) & exit \(status)"
    let result = try worker(queue, ["--count", "1", "--quiet"], script: script).run()
    #expect(result.output == "late\n")
    #expect(result.error == "")
  }

  @Test(arguments: [("; true", 0, "late\n"), (" &", 1, "")])
  func `a process gets two seconds, unless the code ends in the background`(
    ending: String, status: Int32, output: String
  ) throws {
    try publish(["a"], to: queue)
    let script = "{ (sleep 1; echo late) & }" + ending
    let result = try worker(queue, ["--drain", "--quiet"], script: script).run()
    #expect(result.status == status)
    #expect(result.output == output)
  }

  @Test func `an allowed helper does not get two seconds`() throws {
    try publish(["a"], to: queue)
    let script = "(sleep 1.5; echo late) & true"
    try expect(worker(queue, ["--drain", "--on-exit", "0=ack"], script: script).succeed().output, equals: "")
  }

  @Test func `stdout that passes through a process substitution is tagged, and stays on stdout`() throws {
    try publish(["a"], to: queue)
    let command = ["--", "bash", "-c", "exec > >(sleep 0.5; exec tee /dev/null); echo result"]
    let result = try Program.workq(["work", queue, "--drain", "--quiet", "--output", "tagged"] + command)
      .run()
    #expect(result.output == "[1] result\n")
    #expect(result.error == "")
  }

  @Test func `output that a background process writes just after the command is part of the task's output`()
    throws
  {
    let next = freshQueue("next")
    try publish(["a"], to: queue)
    // The output is larger than a pipe, so the worker has to read while it waits.
    let script = "(sleep 0.02; head -c 200000 /dev/zero) &"
    try worker(queue, ["--drain", "--then", next], script: script).succeed()
    try expect(drain(next).map(\.bytes.count), equals: [200_000])
  }
}
