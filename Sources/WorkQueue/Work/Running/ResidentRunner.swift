internal import SystemSupport

/// Runs resident commands: each process is started once, reads task after task from stdin, and writes a result line for
/// each.
///
/// A task that a process cannot have begun to read uses no attempt when the process exits, and goes to the next
/// process.
final class ResidentRunner: CommandRunner {
  struct Limits {
    /// How many tasks a process may have without a result (`--window`).
    let window: Int
    /// After how many results a process is replaced.
    let maxTasksPerProcess: Int
  }

  /// Without `--timeout`, the worker warns once if a task has no result after this time.
  private static let missingResultWarningDelay: Duration = .seconds(30)

  let pool: ProcessPool
  private let format: TaskFormat
  private let limits: Limits
  private let environment: WorkerEnvironment
  private let tasks: TaskTable
  /// Takes the results of tasks, which the scheduler then settles.
  private let log: AttemptLog
  private var unassigned: UnassignedTasks
  private var restartBackoff: RestartBackoff = RestartBackoff()
  private var hasReportedMissingResult: Bool = false
  private var hasReportedStrayLine: Bool = false

  init(
    pool: ProcessPool, format: TaskFormat, limits: Limits, environment: WorkerEnvironment, tasks: TaskTable,
    log: AttemptLog
  ) {
    self.pool = pool
    self.format = format
    self.limits = limits
    self.environment = environment
    self.tasks = tasks
    self.log = log
    unassigned = UnassignedTasks(batches: BatchQueue(), log: log)
  }

  var capacity: Int {
    let isBacklogFull = pool.freeSlots <= 0 && unassigned.batches.isFull
    if isBacklogFull || tasks.areRunningTasksLarge { return 0 }
    return environment.options.concurrency * limits.window - tasks.runningCount
  }
  var canStartAtOnce: Bool { tasks.runningCount < environment.options.concurrency }
  var nextDeadline: Instant {
    let nextStart =
      pool.freeSlots > 0 ? max(unassigned.batches.nextDeadline, restartBackoff.nextStartTime) : .never
    return min(pool.nextDeadline, nextStart)
  }

  // MARK: Starting

  func start(_ task: HeldTask) {
    if let failure = format.validationError(for: task.message.body) {
      return log.recordWithoutRun(failure, for: task)
    }
    unassigned.batches.append(task, at: .past)
  }

  /// Sends tasks to processes whose window has room, and starts processes as needed.
  func dispatch() {
    let now = environment.timer.currentTime()
    while unassigned.batches.hasCompleteBatch {
      guard let process = findOrStartProcess(at: now), let batch = unassigned.batches.popBatch(at: now) else {
        break
      }
      for task in batch {
        log.recordAssignment(of: task, to: process)
        process.send(task, format: format)
      }
      if process.unfinishedCount == 1 { updateTimeLimit(of: process) }
    }
    for process in pool.supervisor.live where process.acceptsMoreTasks { process.child.stdinPipe?.flush() }
  }

  /// Returns an idle process, or else starts a new one, or else returns the process with the fewest tasks.
  private func findOrStartProcess(at now: Instant) -> TaskProcess? {
    var leastBusy: TaskProcess?
    for process in pool.supervisor.live where isWithinLimits(process) {
      guard process.unfinishedCount < leastBusy?.unfinishedCount ?? .max else { continue }
      process.child.stdinPipe?.flushIfFull()
      guard process.child.stdinPipe?.hasSpace == true else { continue }
      if process.unfinishedCount == 0 { return process }
      leastBusy = process
    }
    guard pool.freeSlots > 0, restartBackoff.nextStartTime <= now else { return leastBusy }
    return startProcess() ?? leastBusy
  }

  /// Returns whether a process may get another task, if its pipe has space.
  private func isWithinLimits(_ process: TaskProcess) -> Bool {
    process.acceptsMoreTasks && process.unfinishedCount < limits.window
      && process.resultCount + process.unfinishedCount < limits.maxTasksPerProcess
  }

  /// Starts a process; if that fails, all unassigned tasks end with the reason.
  private func startProcess() -> TaskProcess? {
    do throws(RunResult) {
      return try pool.start(workingOn: [])
    } catch {
      unassigned.end(with: error)
      return nil
    }
  }

  // MARK: Time limits

  /// Sets the time by which a process must finish its oldest task or, without tasks and without stdin, exit.
  private func updateTimeLimit(of process: TaskProcess) {
    let options = pool.command.options
    func setLimit(_ kind: TaskProcess.TimeLimit.Kind, after duration: Duration) {
      process.setTimeLimit(TaskProcess.TimeLimit(kind: kind, time: process.timeLimitStart + duration))
    }
    let hasTask = process.unfinishedCount > 0
    if hasTask, let timeout = options.timeout {
      setLimit(.timeout, after: timeout)
    } else if hasTask, !hasReportedMissingResult {
      setLimit(.missingResult, after: Self.missingResultWarningDelay)
    } else if !hasTask, process.isStdinClosed {
      setLimit(.exit, after: options.killAfter)
    } else {
      process.setTimeLimit(nil)
    }
  }

  func handleTimeLimit(_ limit: TaskProcess.TimeLimit.Kind, of process: TaskProcess) {
    switch limit {
    case .timeout:
      pool.terminateForTimeout(process)
    case .missingResult:
      guard !hasReportedMissingResult, let task = process.oldestTask else { return }
      hasReportedMissingResult = true
      environment.report(.resultOverdue(task, after: Self.missingResultWarningDelay))
    case .exit:
      pool.supervisor.terminate(process, result: .noResult("it closed its stdin, but did not exit"))
    }
  }

  // MARK: Input and output

  func watch(on loop: inout EventLoop) {
    pool.supervisor.watch(on: &loop)
    for process in pool.supervisor.live where process.acceptsMoreTasks {
      process.child.stdinPipe?.watch(on: &loop)
    }
  }

  func read(_ ready: DescriptorSet) {
    readResultsAndOutput(ready)
    for process in pool.supervisor.live
    where process.acceptsMoreTasks && process.child.stdinPipe?.hasLostReader(ready) == true {
      // The process has closed its stdin, so another process gets the tasks that are still in the pipe.
      unassigned.putBack(process.takeUnread())
      closeInput(of: process)
    }
  }

  func readResultLines(of process: TaskProcess, maxReads: Int) {
    let invalidLine = pool.readResultLines(of: process, maxReads: maxReads) { accept($0, from: process) }
    // No task fails because of this line, so the user would not learn of it otherwise.
    if let invalidLine, invalidLine.blamedTask == nil, !hasReportedStrayLine {
      hasReportedStrayLine = true
      environment.report(.strayResultLine(invalidLine.reason))
    }
    updateTimeLimit(of: process)
  }

  /// Ends the task that a result line is for.
  ///
  /// - Returns: False if the line is for none of the tasks that the process has read.
  private func accept(_ line: ResultLine, from process: TaskProcess) -> Bool {
    guard let task = process.takeTask(numbered: line.taskNumber) else { return false }
    // A line that arrives after the process was terminated because of this task does not undo the failure.
    log.recordEndingNow(process.result, for: task, line: process.blamedTask === task ? nil : line)
    restartBackoff.recordResult()
    if process.acceptsMoreTasks, process.resultCount >= limits.maxTasksPerProcess { process.closeStdin() }
    return true
  }

  // MARK: Exits

  func collectResults(of process: TaskProcess) {
    let isInterrupted = pool.supervisor.isInterrupted || process.result == .interrupted
    let wasTerminated = process.isTerminating || isInterrupted
    let unreadTasks = wasTerminated ? [] : process.takeUnread()
    var unfinishedTasks = process.takeAll()
    var runResult = process.result
    if !wasTerminated, let oldest = unfinishedTasks.first, assignBlame(forExitOf: process, to: oldest) {
      runResult = .noResult("ended without a result: \(runResult.description)")
    }
    if let victim = process.blamedTask, victim === unfinishedTasks.first {
      log.recordEndingNow(
        runResult, for: unfinishedTasks.removeFirst(), stderr: process.child.output.stderrExcerpt)
    }
    guard !isInterrupted else {
      for task in unfinishedTasks { log.recordEndingNow(.interrupted, for: task) }
      return
    }
    unassigned.putBack(unfinishedTasks + unreadTasks)
    // Neither a result nor a task to blame: the command cannot start, or has closed its stdin before reading a task.
    if process.resultCount == 0, process.blamedTask == nil, runResult != .cancelled {
      handleFailedStart(of: process)
    }
  }

  /// Makes the oldest task of a process that has exited by itself the victim, unless the command is the likelier cause.
  ///
  /// - Returns: Whether the task is now the victim.
  private func assignBlame(forExitOf process: TaskProcess, to task: HeldTask) -> Bool {
    if process.resultCount == 0 {
      let cause = restartBackoff.recordEarlyExit(with: task)
      guard cause == .task else { return false }
    }
    process.blamedTask = task
    return true
  }

  /// Delays the next start, or gives up the unassigned tasks after too many failed starts in a row.
  private func handleFailedStart(of process: TaskProcess) {
    let reason = process.result.description
    guard
      let delay = restartBackoff.recordFailure(
        startedAt: process.startTime, now: environment.timer.currentTime())
    else { return }
    guard restartBackoff.isExhausted else {
      return environment.report(.residentExitedEarly(reason: reason, retryDelay: delay))
    }
    let message =
      "cannot run the command: it ended before its first result \(restartBackoff.failureCount) times in a row (\(reason))"
    unassigned.end(with: .unrunnable(message, isTemporary: restartBackoff.hasWorked))
  }

  // MARK: Stopping

  func releaseUnstarted(of queue: TaskQueue?) { unassigned.release(of: queue) }

  func stopAccepting(releasingUnstarted: Bool) { unassigned.close(releasing: releasingUnstarted) }

  func cancel(_ task: HeldTask) {
    unassigned.cancel(task)
    pool.supervisor.cancel { $0.isWorking(on: task) }
  }

  func closeIdleProcesses() {
    for process in pool.supervisor.live where process.acceptsMoreTasks { closeInput(of: process) }
  }

  /// Closes a process's stdin, which asks it to finish its tasks and exit.
  private func closeInput(of process: TaskProcess) {
    process.closeStdin()
    updateTimeLimit(of: process)
  }
}
