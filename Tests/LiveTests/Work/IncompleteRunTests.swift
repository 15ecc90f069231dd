import Foundation
import TestSupport
import Testing

/// The exit code of a worker with `--drain` or `--count` that leaves work undone.
@Suite(.live) final class IncompleteRunTests {
  private static let types = ["classic", "quorum"]
  private let queue = freshQueue("incomplete")
  private let gate: NamedPipe

  init() throws { gate = try NamedPipe() }

  private func fill(type: String, with tasks: [String]) throws {
    try Program.workq("declare", queue, "--type", type).succeed()
    try publish(tasks, to: queue)
  }

  // MARK: Signals

  /// Sends a signal while the first of three tasks runs, lets that task finish, and returns the worker's result.
  private func stop(_ program: Program, by signal: Int32, type: String = "classic") throws -> Program.Result {
    try fill(type: type, with: ["1", "2", "3"])
    let worker = try program.start()
    try worker.waitForOutput("running")
    worker.signal(signal)
    try worker.waitForError("stopping: finishing 1 running task")
    try gate.write("\n")
    return try worker.end()
  }

  private func gatedWorker(_ options: [String]) -> Program {
    worker(queue, options, script: "echo running; read line <'\(gate.path)'")
  }

  @Test(
    arguments: [
      (["--drain"], SIGTERM), (["--count", "2"], SIGHUP), (["--drain", "--max-time", "1h"], SIGINT),
      (["--drain"], SIGUSR2),
    ], types)
  func `a signal that cuts the run short ends the worker, after an orderly stop`(
    run: (options: [String], signal: Int32), type: String
  ) throws {
    let result = try stop(gatedWorker(run.options), by: run.signal, type: type)
    #expect(result.status == 128 + run.signal, "\(result.error)")
    #expect(result.error.contains(": 1 done"), "\(result.error)")
    try expectWaiting(in: queue, equals: 2)
  }

  @Test(arguments: [[], ["--idle-timeout", "1h"], ["--max-time", "1h"], ["--count", "1"]])
  func `a signal gives 0 if no amount of work was asked for, or all of it is done`(options: [String]) throws {
    let result = try stop(gatedWorker(options), by: SIGTERM)
    #expect(result.status == 0, "\(result.error)")
  }

  @Test func `a signal ends the worker if --grace stops the last task of --count`() throws {
    try fill(type: "quorum", with: ["1"])
    let worker = try gatedWorker(["--count", "1", "--grace", "0"]).start()
    try worker.waitForOutput("running")
    worker.signal(SIGTERM)
    try expect(worker.end().status, equals: 128 + SIGTERM)
    try expectWaiting(in: queue, equals: 1)
  }

  @Test(arguments: [SIGQUIT, SIGXCPU])
  func `the worker dies of the signal, and leaves no core file`(signal: Int32) throws {
    try fill(type: "classic", with: ["1", "2"])
    let directory = try ScratchDirectory()
    let script = """
      import os, resource, subprocess, sys
      workq, queue, number, directory = sys.argv[1:]
      limit = resource.getrlimit(resource.RLIMIT_CORE)[1]
      resource.setrlimit(resource.RLIMIT_CORE, (limit, limit))
      os.environ["WORKQ_URL"] = os.environ["AMQP_URL"]
      command = [workq, "work", queue, "--drain", "--", "sh", "-c", f"kill -{number} $PPID"]
      worker = subprocess.Popen(command, cwd=directory)
      status = os.waitpid(worker.pid, 0)[1]
      print(os.WTERMSIG(status), os.WCOREDUMP(status))
      """
    let arguments = ["-c", script, TestEnvironment.binary, queue, "\(signal)", directory.path]
    let result = try Program("/usr/bin/python3", arguments).at(.shared).succeed()
    #expect(result.outputLines == ["\(signal) False"], "\(result.error)")
  }

  // MARK: --max-time

  @Test(arguments: types) func `a drain that --max-time ends names the tasks that wait`(type: String) throws {
    try fill(type: type, with: ["1", "2", "3"])
    let options = ["--drain", "--max-time", "5s", "--rate", "1/h"]
    let result = try worker(queue, options, script: "true").succeed()
    let line = "workq: --max-time has ended the drain, with 2 tasks waiting in '\(queue)'\n"
    #expect(result.error.hasSuffix(line), "\(result.error)")
    try expect(worker(queue, options + ["--quiet"], script: "true").succeed().error, equals: "")
  }

  // MARK: Retries

  @Test(arguments: types) func `a drain that leaves its retry exits with 75, and says so`(type: String) throws
  {
    try fill(type: type, with: ["1"])
    let result = try worker(queue, ["--drain", "--quiet", "--retry-delay", "1h"], script: "exit 1").run()
    #expect(result.status == 75)
    #expect(
      result.error == "workq: 1 task failed, and is scheduled for retry "
        + "(to run retries before the exit, add --wait-for-retries)\n")
  }

  @Test(arguments: [
    (["--drain", "--fail-on-retry"], 1), (["--drain", "--idle-timeout", "1m"], 75),
    (["--idle-timeout", "1s"], 0),
    (["--drain", "--count", "1"], 0), (["--drain", "--wait-for-retries", "--max-time", "5s"], 0),
  ])
  func `a retry that is left gives 75 only if the drain has ended on an empty queue`(
    options: [String], status: Int
  ) throws {
    try fill(type: "classic", with: ["1"])
    let result = try worker(queue, options + ["--retry-delay", "1h"], script: "exit 1").run()
    #expect(result.status == status, "\(result.error)")
  }

  @Test func `a parked task decides the exit code before a retry does`() throws {
    try fill(type: "classic", with: ["65", "1"])
    let result = try worker(queue, ["--drain", "--retry-delay", "1h"], script: "exit $(cat)").run()
    #expect(result.status == 1, "\(result.error)")
  }

  @Test(arguments: types) func `a retry that has run leaves the exit code at 0`(type: String) throws {
    try fill(type: type, with: ["1"])
    let options = ["--drain", "--idle-timeout", "1m", "--retry-delay", "100ms"]
    let result = try worker(queue, options, script: "echo $WORKQ_ATTEMPT; [ $WORKQ_ATTEMPT = 2 ]").succeed()
    #expect(result.outputLines == ["1", "2"])
  }
}
