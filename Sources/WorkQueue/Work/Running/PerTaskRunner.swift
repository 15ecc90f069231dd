internal import SystemSupport

/// Starts the command once for each task; its exit status is the task's result.
final class PerTaskRunner: CommandRunner {
  let pool: ProcessPool
  private let outputRouting: OutputRouting
  /// Takes the results of tasks, which the scheduler then settles.
  private let log: AttemptLog

  init(pool: ProcessPool, outputRouting: OutputRouting, log: AttemptLog) {
    self.pool = pool
    self.outputRouting = outputRouting
    self.log = log
  }

  var capacity: Int { pool.freeSlots }
  var canStartAtOnce: Bool { pool.freeSlots > 0 }
  var nextDeadline: Instant { pool.nextDeadline }

  func prepareStart(of task: HeldTask) -> Bool { pool.prepareStart(workingOn: [task]) }

  func start(_ task: HeldTask) {
    do throws(RunResult) {
      let process = try pool.start(
        workingOn: [task], capturesStdout: outputRouting.needsOutput(of: task.delivery))
      log.recordAssignment(of: task, to: process)
    } catch {
      log.recordWithoutRun(error, for: task)
    }
  }

  func cancel(_ task: HeldTask) { pool.supervisor.cancel { $0.isWorking(on: task) } }

  func collectResults(of process: TaskProcess) {
    let output = pool.collectOutput(of: process)
    // A result line replaces an exit status, but not a signal or a timeout.
    let line = process.hasExitStatus ? process.keptResults.first?.line : nil
    assert(process.keptResults.count + process.unfinishedCount == 1, "a process has one task")
    guard let task = process.anyTask else { return }
    log.record(
      AttemptResult(
        of: task, runResult: process.result, line: line, duration: process.duration,
        usage: process.child.usage, stderr: process.child.output.stderrExcerpt, output: output,
        outputFileError: process.child.output.file?.writeError, undoneResult: process.undoneResult))
  }
}
