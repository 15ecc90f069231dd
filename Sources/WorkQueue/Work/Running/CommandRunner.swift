internal import SystemSupport

/// A runner whose work is done by processes of the user's command.
///
/// The extension below drives the processes. A conforming type decides which tasks a process gets, and what its exit
/// and its result lines mean for them.
protocol CommandRunner: TaskRunner {
  var pool: ProcessPool { get }

  /// Prepares the start of a task, and returns whether `start(_:)` may follow; if not, ask again in each pass.
  func prepareStart(of task: HeldTask) -> Bool
  /// Adds the descriptors that the runner reads or writes to the loop's next wait.
  func watch(on loop: inout EventLoop)
  /// Reads a bounded amount from each of the runner's descriptors that is ready.
  func read(_ ready: DescriptorSet)
  /// Reads and handles the result lines that a process has written to descriptor 3, with at most `maxReads` calls of
  /// read(2).
  func readResultLines(of process: TaskProcess, maxReads: Int)
  /// Acts on a process whose time limit has passed.
  func handleTimeLimit(_ limit: TaskProcess.TimeLimit.Kind, of process: TaskProcess)
  /// Records the results of a process that has exited and whose output is complete, or starts its tasks again.
  func collectResults(of process: TaskProcess)
  /// Asks processes that wait for more tasks to exit.
  func closeIdleProcesses()
}

extension CommandRunner {
  /// How many calls of read(2) suffice to empty the result pipe of a process that has exited.
  private static var finalReadCount: Int { 16 }

  func prepareStart(of task: HeldTask) -> Bool { true }

  func watch(on loop: inout EventLoop) {
    pool.supervisor.watch(on: &loop)
    pool.outputDirectory?.thread.watch(on: &loop)
  }

  func read(_ ready: DescriptorSet) { readResultsAndOutput(ready) }

  func readResultLines(of process: TaskProcess, maxReads: Int) {
    pool.readResultLines(of: process, maxReads: maxReads, accept: process.keepUntilExit)
  }

  func handleTimeLimit(_ limit: TaskProcess.TimeLimit.Kind, of process: TaskProcess) {
    assert(limit == .timeout, "only a resident command has other limits")
    pool.terminateForTimeout(process)
  }

  func closeIdleProcesses() {}

  func advance(to now: Instant) {
    pool.outputDirectory?.thread.poll()
    let overdueProcesses = pool.supervisor.processDeadlines(at: now, isSuccess: pool.hasSucceeded)
    for (process, limit) in overdueProcesses { handleTimeLimit(limit, of: process) }
    for process in pool.takeFinished(at: now) { collectResults(of: process) }
  }

  /// Whether every job is kept by the unkillable process of a command that has finished.
  var areAllJobsLost: Bool { pool.areAllJobsLost }
  /// Whether no process can start, because a file of `--output-dir` stalls.
  var isOutputStalled: Bool { pool.outputDirectory?.thread.stalledPath != nil }

  /// Returns whether a stdout without a reader has cost an attempt its output, or may have made the command fail.
  func isHarmedByBrokenStdout(_ result: AttemptResult, outputRouting: OutputRouting) -> Bool {
    if let pid = result.task.commandPID, pool.supervisor.pidsWithLostOutput.contains(pid) { return true }
    let sharesStdout: Bool =
      pool.command.options.outputMode == .passthrough && !outputRouting.needsOutput(of: result.task.delivery)
    return sharesStdout && !pool.isSuccess(result.runResult)
  }

  /// Returns the oldest unfinished task of a process; nil if it has none, or is not one of the runner's processes.
  func oldestTask(ofProcess pid: Int32) -> HeldTask? { pool.supervisor.member(withPID: pid)?.oldestTask }

  /// Does the work for past and future processes that should not delay an ack or a start.
  func tidyUp() { pool.tidyUp() }

  /// Lets no task wait for an unkillable process from now on, because the worker is about to exit.
  func beginShutdown() { pool.supervisor.isStopping = true }

  /// Terminates all commands, by SIGTERM and later SIGKILL, so that their tasks are requeued like the unstarted ones.
  func interrupt() {
    stopAccepting(releasingUnstarted: true)
    pool.supervisor.interruptAll()
    pool.outputDirectory?.discardNextFile()
  }

  /// Reads what the processes have written to descriptor 3, stdout and stderr.
  func readResultsAndOutput(_ ready: DescriptorSet) {
    for process in pool.supervisor.membersWithResultLines(ready) { readResultLines(of: process, maxReads: 1) }
    pool.supervisor.readOutput(ready)
  }

  /// Reaps a child that has exited; `advance(to:)` records the results of its tasks when its other processes are gone.
  ///
  /// - Returns: False if the child is not one of the runner's processes, and was not reaped.
  func reap(pid: Int32) -> Bool {
    guard let process = pool.supervisor.reap(pid: pid) else { return false }
    // Unless the command was terminated, this is the last read: a line that a background process writes is no result.
    readResultLines(of: process, maxReads: Self.finalReadCount)
    pool.spareIfStoppedWithWorker(process)
    return true
  }
}

extension Command.Options {
  /// Creates the runner for the command's mode.
  func makeRunner(
    environment: WorkerEnvironment, tasks: TaskTable, sourceBroker: SourceBroker, log: AttemptLog
  ) -> any CommandRunner {
    let pool = ProcessPool(command: self, environment: environment, sourceBroker: sourceBroker)
    switch mode {
    case .perTask:
      return PerTaskRunner(pool: pool, outputRouting: environment.options.outputRouting, log: log)
    case .batch(let format, let size, let wait):
      let batches = BatchQueue(
        batchSize: size, fillTimeout: wait, expectsNoMoreTasks: environment.options.limits.drains)
      return BatchRunner(pool: pool, format: format, batches: batches, environment: environment, log: log)
    case .resident(let format, let window, let maxTasks):
      let limits = ResidentRunner.Limits(window: window, maxTasksPerProcess: maxTasks ?? .max)
      return ResidentRunner(
        pool: pool, format: format, limits: limits, environment: environment, tasks: tasks, log: log)
    }
  }
}
