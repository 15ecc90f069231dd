internal import SystemSupport

/// Where a runner records the start and the result of each attempt.
///
/// Results are queued instead of handled at once, so that settling a task never calls back into a runner that is
/// halfway through a change.
final class AttemptLog {
  private let environment: WorkerEnvironment
  private let tasks: TaskTable
  private var results: Fifo<AttemptResult> = Fifo()

  init(environment: WorkerEnvironment, tasks: TaskTable) {
    self.environment = environment
    self.tasks = tasks
  }

  var hasResults: Bool { !results.isEmpty }

  /// Counts and reports the start of the work on a task; with `--no-ack`, this also acks the task.
  func recordStart(of task: HeldTask) {
    assert(task.state == .running, "the scheduler begins an attempt before the runner starts it")
    task.hasStarted = true
    environment.timer.setNeedsAnotherPass()
    if !environment.options.acksAfterRun { tasks.ackAtStart(task) }
    task.queue.attemptCounts.recordStart(isRedelivered: task.history.wasDeliveredBefore)
    environment.report(.attemptStarted(task))
  }

  /// Records that a process has got a task, which is the task's start unless an earlier process has had it.
  func recordAssignment(of task: HeldTask, to process: TaskProcess) {
    task.commandPID = process.child.pid
    if let file = process.child.output.file { task.outputFile = file.path }
    if !task.hasStarted { recordStart(of: task) }
  }

  func record(_ result: AttemptResult) {
    assert(result.task.state == .running, "an attempt has one result")
    results.append(result)
  }

  /// Records the result of an attempt that took no time, because no process is working on the task.
  func recordWithoutRun(_ runResult: RunResult, for task: HeldTask) {
    record(AttemptResult(of: task, runResult: runResult))
  }

  /// Records the result of an attempt that has lasted until now.
  func recordEndingNow(
    _ runResult: RunResult, for task: HeldTask, line: ResultLine? = nil,
    stderr: StderrExcerpt = StderrExcerpt()
  ) {
    let duration = environment.timer.currentTime() - task.startTime
    record(AttemptResult(of: task, runResult: runResult, line: line, duration: duration, stderr: stderr))
  }

  /// Removes and returns the oldest result.
  func popResult() -> AttemptResult? { results.popFirst() }
}
