internal import SystemSupport

/// Starts the command once for several tasks (`--batch`).
///
/// A task uses an attempt only if it ran alone, or has a result line of its own. A batch that fails without result
/// lines is split, and each half runs again, until the failing task is alone.
final class BatchRunner: CommandRunner {
  let pool: ProcessPool
  private let format: TaskFormat
  private let environment: WorkerEnvironment
  /// Takes the results of tasks, which the scheduler then settles.
  private let log: AttemptLog
  private var unassigned: UnassignedTasks

  init(
    pool: ProcessPool, format: TaskFormat, batches: BatchQueue, environment: WorkerEnvironment,
    log: AttemptLog
  ) {
    self.pool = pool
    self.format = format
    self.environment = environment
    self.log = log
    unassigned = UnassignedTasks(batches: batches, log: log)
  }

  /// How many more tasks fit into the batches that could start now.
  private var roomInNextBatches: Int {
    unassigned.batches.batchSize * pool.freeSlots - unassigned.batches.count
  }

  /// One more batch than there are processes, so that the next batch fills while all processes work.
  var capacity: Int {
    let isOutOfMemory = pool.freeSlots <= 0 && unassigned.batches.isFull
    return isOutOfMemory ? 0 : roomInNextBatches + unassigned.batches.batchSize
  }
  var canStartAtOnce: Bool { roomInNextBatches > 0 }
  var nextDeadline: Instant {
    let canStart = pool.freeSlots > 0 && pool.outputDirectory?.isCreatingFile != true
    return min(pool.nextDeadline, canStart ? unassigned.batches.nextDeadline : .never)
  }

  // MARK: Starting

  func start(_ task: HeldTask) {
    let body = task.message.body
    if let failure = pool.command.inputBuilder.validationError(for: body) {
      return log.recordWithoutRun(failure, for: task)
    }
    let fitsFormat = format.validationError(for: body) == nil
    if fitsFormat, !task.history.isAlwaysIsolated {
      unassigned.batches.append(task, at: environment.timer.currentTime())
    } else {
      unassigned.batches.insert([task], batchSize: 1, atFront: false)
    }
  }

  func dispatch() {
    let now = environment.timer.currentTime()
    while pool.freeSlots > 0, unassigned.batches.nextDeadline <= now {
      let isPrepared = pool.prepareStart(workingOn: unassigned.batches.peekBatch(at: now))
      guard isPrepared, let batch = unassigned.batches.popBatch(at: now) else { return }
      run(batch)
    }
  }

  private func run(_ batch: [HeldTask]) {
    do throws(RunResult) {
      let collectsOutput = environment.options.outputRouting.nextQueue != nil
      let process = try pool.start(workingOn: batch, capturesStdout: collectsOutput)
      for task in batch { log.recordAssignment(of: task, to: process) }
    } catch {
      // The tasks may only be too large together, such as for the arguments of exec(2).
      if case .invalidTask = error, batch.count > 1 { return unassigned.putBack(batch) }
      for task in batch { log.recordWithoutRun(error, for: task) }
    }
  }

  // MARK: Results

  func collectResults(of process: TaskProcess) {
    let runResult = process.result
    let duration = process.duration
    let usage = process.child.usage
    let output = pool.collectOutput(of: process)
    let fileError: SystemError? = process.child.output.file?.writeError
    let tasksWithoutLine = process.takeAll()
    unassigned.batches.recordFinishedRun(at: environment.timer.currentTime())
    for (task, line) in process.keptResults {
      log.record(
        AttemptResult(
          of: task, runResult: runResult, line: line, duration: duration, usage: usage,
          outputFileError: fileError, undoneResult: process.undoneResult))
    }

    if pool.isSuccess(runResult), !tasksWithoutLine.isEmpty {
      let batchOutput = BatchOutput(taskCount: tasksWithoutLine.count)
      for task in tasksWithoutLine {
        log.record(
          AttemptResult(
            of: task, runResult: runResult, duration: duration, usage: usage, output: output,
            batchOutput: batchOutput, outputFileError: fileError, undoneResult: process.undoneResult))
      }
      return
    }
    // No task publishes this output, so the user gets to see it, unless it is in a file.
    if !output.isEmpty, process.child.output.file == nil { environment.report(.output(.stdout, output[...])) }
    let ranAlone = process.keptResults.isEmpty && tasksWithoutLine.count == 1
    if runResult == .interrupted || runResult == .timedOutInStall || ranAlone {
      for task in tasksWithoutLine {
        log.record(
          AttemptResult(
            of: task, runResult: runResult, duration: duration, usage: usage,
            stderr: process.child.output.stderrExcerpt))
      }
      return
    }
    if tasksWithoutLine.contains(where: { !$0.wasInFailedBatch }) {
      environment.report(
        .batchFailed(taskCount: process.keptResults.count + tasksWithoutLine.count, runResult))
      for task in tasksWithoutLine { task.wasInFailedBatch = true }
    }
    if process.keptResults.isEmpty { environment.report(.batchSplit(tasksWithoutLine)) }
    unassigned.putBack(tasksWithoutLine)
  }

  // MARK: Stopping

  func releaseUnstarted(of queue: TaskQueue?) { unassigned.release(of: queue) }

  func stopAccepting(releasingUnstarted: Bool) { unassigned.close(releasing: releasingUnstarted) }

  func cancel(_ task: HeldTask) {
    unassigned.cancel(task)
    pool.supervisor.cancel { $0.isWorking(on: task) }
  }
}
