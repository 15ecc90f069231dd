import Foundation
import TestSupport
import Testing

/// What a worker does about the processes that a command leaves running when it exits.
@Suite(.live) struct BackgroundProcessTests {
  private let queue = freshQueue("background")

  @Test func `killing what successful commands have left running is reported once, also with --quiet`() throws
  {
    try publish(["sleep 600 & true", "sleep 600 & true"], to: queue)
    let result = try Program.workq("work", queue, "--shell", "--drain", "--quiet").run()
    #expect(result.status == 0)
    #expect(result.error.split(separator: "\n").count == 1, "\(result.error)")
    #expect(result.error.contains("counted as done, but killed a background process"), "\(result.error)")
    #expect(result.error.contains("write '>log 2>&1'"), "\(result.error)")
  }

  @Test(
    arguments: ["classic", "quorum"],
    [
      (["--shell"], "write '>log 2>&1'"), (["--shell", "--no-ack"], "write '>log 2>&1'"),
      (["--", "sh", "-c", "for n in 1 2; do sleep 600 & done"], "end the script with 'wait'"),
      (["--batch", "2", "--", "sh", "-c", "echo '#1 0' >&3; sleep 600 &"], "end the script with 'wait'"),
    ])
  func `a task whose work was killed in the background is parked`(
    type: String, run: (words: [String], cure: String)
  )
    throws
  {
    try Program.workq("declare", queue, "--type", type).succeed()
    try publish(["sleep 600 &> /dev/null", "sleep 600 &> /dev/null"], to: queue)
    let result = try Program.workq(["work", queue, "--drain", "--quiet"] + run.words).run()
    #expect(result.status == 1)
    #expect(result.error.contains(run.cure), "\(result.error)")
    #expect(!result.error.contains("counted as done"), "\(result.error)")
    try expectWaiting(in: "\(queue).failed", equals: 2)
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
    ("(sleep 1; echo result) & true", "(sleep 1; echo result) & wait"),
    ("echo result > >(sleep 1; cat)", "set -o pipefail; echo result | (sleep 1; cat)"),
    ("exec > >(sleep 1; cat); echo result", "set -o pipefail; { echo result; } | (sleep 1; cat)"),
  ])
  func `the advice of the warning lets the process finish`(script: String, corrected: String) throws {
    func run(_ script: String) throws -> Program.Result {
      try publish(["a"], to: queue)
      return try Program.workq("work", queue, "--drain", "--quiet", "--", "bash", "-c", script).succeed()
    }
    let killed = try run(script.replacing("sleep 1", with: "sleep 600"))
    #expect(killed.error.contains("with 'wait'; instead of '>(...)', use a pipe"), "\(killed.error)")
    let finished = try run(corrected)
    #expect(finished.output == "result\n")
    #expect(finished.error == "")
  }

  @Test func `what a failed command has left running is killed without a further message`() throws {
    try publish(["a"], to: queue)
    let result = try worker(queue, ["--count", "1"], script: "sleep 600 & echo $!; exit 1").run()
    #expect(!result.error.contains("background"), "\(result.error)")
    try waitUntil("the background process is gone") { !isAlive(result.outputLines[0]) }
  }

  @Test(arguments: [("echo 0 >&3; exit 1", true), ("echo 1 >&3; exit 0", false)])
  func `a result line decides whether the task counts as done`(ending: String, isDone: Bool) throws {
    try publish(["a"], to: queue)
    let result = try worker(queue, ["--count", "1"], script: "sleep 600 & \(ending)").run()
    #expect(result.error.contains("counted as done, but killed") == isDone, "\(result.error)")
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

/// These processes must get processor time within their grace period of 200 ms.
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

  @Test func `stdout that passes through a process substitution is tagged, and stays on stdout`() throws {
    try publish(["a"], to: queue)
    let command = ["--", "bash", "-c", "exec > >(sleep 0.03; exec tee /dev/null); echo result"]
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
