internal import SystemSupport

/// The processes of a command runner, and what all modes do alike: slots, time limits and result lines.
final class ProcessPool {
  /// A result line that could not be accepted, for which its process was terminated.
  struct InvalidLine {
    let reason: String
    /// The task that fails because of the line; nil if the process had not read any task.
    let blamedTask: HeldTask?
  }

  let command: Command
  let supervisor: CommandSupervisor<TaskProcess>
  /// Nil without `--output-dir`.
  let outputDirectory: OutputDirectory?
  private let environment: WorkerEnvironment
  private let backgroundRule: BackgroundRule
  /// The broker whose URL the commands get; nil unless `Command.Options.needsBrokerURL`.
  private let passedBroker: SourceBroker?
  /// The values of `WORKQ_SLOT` that no command has, one for each free job; the last one is used next.
  private var unusedSlots: [Int]
  /// The number of starts so far, by which tagged output tells batches and resident processes apart.
  private var startCount: Int = 0
  /// The files of successful commands that a stall has kept open until after their results, unless they are complete now.
  private var lateFiles: [OutputFile] = []
  private var unreadStdinRule: UnreadStdinRule
  private var hasReportedEmptyOutput: Bool = false

  init(command options: Command.Options, environment: WorkerEnvironment, sourceBroker: SourceBroker) {
    self.environment = environment
    backgroundRule = BackgroundRule(environment: environment)
    passedBroker = options.needsBrokerURL ? sourceBroker : nil
    command = Command(options)
    unreadStdinRule = UnreadStdinRule(options)
    if case .files(let path) = options.outputMode {
      outputDirectory = OutputDirectory(path) {
        environment.report(.outputFileFailed($0, reason: $1.description))
      }
      outputDirectory?.thread.reportStall = { environment.report(.outputStalled($0, isStalled: $1)) }
    } else {
      outputDirectory = nil
    }
    unusedSlots = (1...environment.options.concurrency).reversed()
    supervisor = CommandSupervisor(
      options, concurrency: environment.options.concurrency,
      outputSink: { environment.report(.output($0, $1)) },
      reportUnstoppable: { environment.report(.unstoppable($0)) },
      grantsLongGracePeriod: backgroundRule.grantsLongGracePeriod)
  }

  /// How many more processes may run (`--jobs`).
  var freeSlots: Int { unusedSlots.count }
  /// Whether every job is kept by the unkillable process of a command that has finished.
  var areAllJobsLost: Bool { unusedSlots.isEmpty && supervisor.count == 0 }
  /// Whether nothing is left to wait for: no process, even in the background, and no output that is not in its file.
  var isEmpty: Bool { supervisor.count == 0 && !mustAwaitFiles }
  var nextDeadline: Instant { min(supervisor.nextDeadline, outputDirectory?.thread.nextDeadline ?? .never) }

  /// The number of files that lack output, although their tasks were not parked for that, because the loss came later.
  var incompleteFileCountOfDoneTasks: Int { lateFiles.count(where: \.isIncomplete) }

  /// Whether the worker must stay for its files; only `--grace` or a second signal gives up stalled output or a sync.
  private var mustAwaitFiles: Bool {
    guard let outputDirectory, !outputDirectory.thread.isIdle else { return false }
    guard outputDirectory.thread.stalledPath != nil else {
      return outputDirectory.thread.hasQueuedJobs || !supervisor.isInterrupted
    }
    return !supervisor.isInterrupted && !outputDirectory.incompleteFiles.isEmpty
  }
  private var runsOneTaskPerProcess: Bool { command.options.mode == .perTask }

  // MARK: Running processes

  /// Begins to create the output file of the process for one task or a batch; `tasks` is read only if there is a file.
  ///
  /// - Returns: Whether `start(workingOn:capturesStdout:)` may be called; if not, ask again in each pass.
  func prepareStart(workingOn tasks: @autoclosure () -> [HeldTask]) -> Bool {
    guard let outputDirectory else { return true }
    let tasks = tasks()
    guard tasks.count == 1 else { return outputDirectory.prepareFile(label: "batch") }
    let label = OutputFileName.label(body: tasks[0].message.body, messageID: tasks[0].messageID)
    return outputDirectory.prepareFile(label: label)
  }

  /// Starts a process for one task or a batch, with its `--timeout`, or without tasks a resident process.
  ///
  /// All three runners start their processes here.
  ///
  /// - Throws: The result of the tasks, if the process cannot be started.
  func start(workingOn tasks: [HeldTask], capturesStdout: Bool = false) throws(RunResult) -> TaskProcess {
    assert(freeSlots > 0, "no more processes run than --jobs allows")
    startCount += 1
    let setup = Command.Setup(
      slot: unusedSlots.last, brokerURL: passedBroker?.secretURL, capturesStdout: capturesStdout,
      outputFile: try outputDirectory?.takeFile())
    let child: ChildProcess
    do throws(RunResult) {
      child = try spawn(for: tasks, setup: setup)
    } catch {
      setup.outputFile?.remove()
      throw error
    }
    unusedSlots.removeLast()
    let process = TaskProcess(child)
    process.add(tasks, isBatch: !runsOneTaskPerProcess)
    if !tasks.isEmpty, let timeout = command.options.timeout {
      process.setTimeLimit(TaskProcess.TimeLimit(kind: .timeout, time: process.timeLimitStart + timeout))
    }
    supervisor.add(process)
    return process
  }

  private func spawn(for tasks: [HeldTask], setup: Command.Setup) throws(RunResult) -> ChildProcess {
    switch command.options.mode {
    case .perTask:
      return try command.start(tasks[0], setup: setup)
    case .batch(let format, _, _):
      return try command.startBatch(tasks, format: format, number: startCount, setup: setup)
    case .resident:
      let onlyQueue = environment.hasMultipleQueues ? nil : environment.queues[0].name
      return try command.startResident(queue: onlyQueue, number: startCount, setup: setup)
    }
  }

  /// Does the work for past and future processes that should not delay an ack or a start.
  func tidyUp() {
    command.pipes.closeUsedPipes()
    if freeSlots > 0 { command.pipes.restock() }
    outputDirectory?.discardUnwantedFile()
  }

  /// Stops a process whose oldest task has exceeded `--timeout`, or what the process has left.
  func terminateForTimeout(_ process: TaskProcess) {
    guard let timeout = command.options.timeout else { return }
    let wasBlocked: Bool =
      process.child.output.file.map { $0.isBlockedByStall || $0.blockedDuration >= timeout / 2 } ?? false
    // With `--no-ack`, a task that is released is lost, so it must fail and be retried.
    let isExcused = wasBlocked && environment.options.acksAfterRun
    supervisor.stop(process, result: isExcused ? .timedOutInStall : .timedOut(timeout))
    if process.isTerminating { process.blamedTask = process.oldestTask }
  }

  /// Reads lines from a process's descriptor 3, and terminates the process if a line is invalid.
  ///
  /// Progress lines are handled here. `accept` gets each result line, and returns false if the line is for none of the
  /// process's tasks.
  @discardableResult
  func readResultLines(
    of process: TaskProcess, maxReads: Int, accept: (ResultLine) -> Bool
  ) -> InvalidLine? {
    let isReaped = process.hasBeenReaped
    // The last line about a single task needs no newline.
    let acceptsUnterminatedLine = isReaped && runsOneTaskPerProcess
    let reason = process.child.resultChannel.readLines(
      maxReads: maxReads, includingPartialLine: acceptsUnterminatedLine
    ) { line in
      if process.recordProgress(line) { return true }
      return accept(line)
    }
    // If a signal has killed the process, that is a better reason for the failure than a line that it cut off.
    let wasKilled = isReaped && !process.hasExitStatus
    guard let reason, !wasKilled else { return nil }
    let invalidLine = InvalidLine(reason: reason, blamedTask: process.oldestTaskIfRead)
    if !process.isTerminating { process.blamedTask = invalidLine.blamedTask }
    supervisor.terminate(process, result: .noResult(reason))
    return invalidLine
  }

  /// Reports a process that cannot be stopped, and detaches the output of all processes that are left.
  ///
  /// These have survived SIGKILL: they belong to another user, or hang in a file system.
  func abandonProcesses() {
    if let pid = supervisor.unstoppableGroup { environment.report(.leftRunning(pid: pid)) }
    supervisor.detachRunning()
  }

  /// Reports the files whose output is lost, because the worker exits now.
  func reportIncompleteFiles() {
    for path in outputDirectory?.incompleteFiles ?? [] { environment.report(.outputAbandoned(path)) }
  }

  // MARK: Exited processes

  /// Returns whether a command has exited with a status that counts as success.
  func isSuccess(_ runResult: RunResult) -> Bool {
    guard case .exited(let status) = runResult else { return false }
    return status == 0 || environment.options.retryPolicy.actionsByExitStatus[status] == .ack
  }

  /// Returns the output that was collected for `--reply` or `--then`, and reports a success that looks like a mistake.
  ///
  /// The output has one byte more than can be published if it is too large. Each kind of mistake is reported once: the
  /// command has not read its task, or has printed nothing for the next queue.
  func collectOutput(of process: TaskProcess) -> [UInt8] {
    let output = process.child.output.capturedStdout(upTo: CommandOutput.maxCapturedStdoutSize + 1)
    guard case .exited(0) = process.result, case nil = process.undoneResult else { return output }
    let needsNote: Bool = unreadStdinRule.takeNote(about: process)
    if needsNote { environment.report(.stdinUnread) }
    if !hasReportedEmptyOutput, let nextQueue = environment.options.outputRouting.nextQueue, output.isEmpty {
      hasReportedEmptyOutput = true
      environment.report(.emptyOutput(nextQueue: nextQueue))
    }
    return output
  }

  /// Lets a command that a stop signal has ended count as interrupted, if the worker gets such a signal, too.
  ///
  /// With `--no-ack`, an interrupted task would be lost, so the command counts as failed, and its task is retried.
  func spareIfStoppedWithWorker(_ process: TaskProcess) {
    guard process.wasStoppedFromOutside, environment.options.acksAfterRun else { return }
    let runResult = effectiveResult(of: process)
    if runResult.isStopSignal, !isSuccess(runResult) { process.awaitStopSignal() }
  }

  /// Returns whether a command has succeeded, by its exit status or by the result line of its single task.
  func hasSucceeded(_ process: TaskProcess) -> Bool { isSuccess(effectiveResult(of: process)) }

  /// Removes and returns the commands whose processes are gone or abandoned, and whose output is complete.
  ///
  /// An abandoned command keeps its slot, because its last process may still have a GPU, a port or a lock.
  func takeFinished(at now: Instant) -> [TaskProcess] {
    if !supervisor.abandoned.isEmpty {
      unusedSlots += supervisor.takeVanished(at: now).compactMap(\.child.slot)
    }
    let finished = supervisor.drainAndTakeFinished(at: now)
    for process in finished {
      if let slot = process.child.slot, !process.isAbandoned { unusedSlots.append(slot) }
      if let file = process.child.output.file, !file.isClosed, file.writeError == nil, hasSucceeded(process) {
        lateFiles.removeAll { $0.isClosed && !$0.isIncomplete }
        lateFiles.append(file)
      }
      process.undoneResult = unreadStdinRule.judge(process, beside: supervisor.live)
      if process.killedLeftovers != nil { judgeKilledLeftovers(of: process) }
    }
    assert(
      unusedSlots.count + supervisor.count + supervisor.abandoned.count == environment.options.concurrency,
      "each job has one slot")
    return finished
  }

  private func judgeKilledLeftovers(of process: TaskProcess) {
    if let reason = backgroundRule.undoneReason(of: process) {
      // The result `stdinUnread` stays, because it stops the worker, which would otherwise park every further task.
      if process.undoneResult != .stdinUnread { process.undoneResult = .invalidTask(reason) }
      environment.report(.killedBackgroundProcesses(process.anyTask))
    } else if backgroundRule.needsWarning(process) {
      environment.report(.killedBackgroundProcesses(nil))
    }
  }

  /// Returns how a command has ended, where the result line of a single task replaces the exit status.
  private func effectiveResult(of process: TaskProcess) -> RunResult {
    let resultLine = runsOneTaskPerProcess && process.hasExitStatus ? process.keptResults.first?.line : nil
    return resultLine.map { .exited($0.exitStatus) } ?? process.result
  }
}
