internal import SystemSupport

/// How one attempt at a task has ended, and what the worker has decided to do with the task.
package final class AttemptResult {
  package let task: HeldTask
  package private(set) var runResult: RunResult
  /// How long the work ran; zero if it was not started.
  package let duration: Duration
  /// What the process of the task or of its batch has used; nil if the attempt had no process of its own.
  package let usage: ResourceUsage?
  let stderr: StderrExcerpt
  /// The reason for the failure that the command has written to descriptor 3.
  package internal(set) var reportedReason: String?
  /// The minimum delay before the next attempt that the command has requested on descriptor 3.
  let requestedRetryDelay: Duration?
  /// The command's output, if `--reply` or `--then` needs it; otherwise empty.
  private(set) var output: [UInt8]
  /// The output of the whole batch, if the task has no output of its own.
  let batchOutput: BatchOutput?
  /// Why the attempt's file of `--output-dir` lacks some of the command's output, if it does.
  let outputFileError: SystemError?
  /// The result that replaces a success, because the command has not done its work; see `TaskProcess.undoneResult`.
  private let undoneResult: RunResult?
  /// What becomes of the task.
  ///
  /// This is set before the result is reported. Afterwards it changes only if a publish fails, through
  /// `revertToRelease()` or `parkForRefusedOutput(reason:)`.
  package private(set) var decision: Decision = .release
  /// Whether the task was the probe during a pause of `--pause-after`, whose failure uses no attempt.
  package private(set) var isProbe: Bool = false
  /// Whether the message about this result is left to `WorkerEvent.deferredResult`; see `ParkingReporter`.
  package internal(set) var isReportDeferred: Bool = false
  /// Whether the failed queue has confirmed the task's copy.
  package internal(set) var isParked: Bool = false
  /// Whether a retry queue has confirmed the copy instead, because the failed queue is full.
  var isParkingPostponed: Bool = false

  /// Creates a result that is not decided yet.
  ///
  /// A result line from descriptor 3 replaces the exit status in `runResult`, and its reply replaces the output.
  init(
    of task: HeldTask, runResult: RunResult, line: ResultLine? = nil, duration: Duration = .zero,
    usage: ResourceUsage? = nil, stderr: StderrExcerpt = StderrExcerpt(), output: [UInt8] = [],
    batchOutput: BatchOutput? = nil, outputFileError: SystemError? = nil, undoneResult: RunResult? = nil
  ) {
    self.task = task
    self.runResult = line.map { .exited($0.exitStatus) } ?? runResult
    self.duration = duration
    self.usage = usage
    self.stderr = stderr
    self.output = line?.output ?? output
    self.batchOutput = batchOutput
    self.outputFileError = outputFileError
    self.undoneResult = undoneResult
    reportedReason = line?.reason
    requestedRetryDelay = line?.retryDelay
  }

  /// The number of attempts that the task has used up, including this attempt if it counts.
  var attemptCount: Int { attemptCount(includingThisOne: !isProbe || decision == .park) }

  /// Returns the number of attempts that the task has used up, if this attempt counts or if it does not.
  func attemptCount(includingThisOne: Bool) -> Int {
    switch runResult {
    case .attemptsExceeded(let times): times
    case .workersDied(let starts): task.attempt - 1 + starts
    case .cancelled where !task.hasStarted: task.attempt - 1
    case .simulated, .exited, .signalled, .timedOut, .timedOutInStall, .noResult, .interrupted, .cancelled,
      .outputLost, .stdinUnread, .invalidTask, .callerGone, .unrunnable:
      includingThisOne ? task.attempt : task.attempt - 1
    }
  }

  /// Whether the task is lost: it was acked at its start (`--no-ack`), and then interrupted.
  package var isLost: Bool { decision == .release && task.ackState == .ackedAtStart && duration > .zero }
  /// Whether the task's channel has closed and no keeper is known, so that the task may run again whatever this result is.
  package var isOrphaned: Bool { task.isOrphaned && !task.isKeptElsewhere }
  /// Why the attempt failed: in the command's words if it gave a reason, otherwise in the worker's.
  var failureReason: String { reportedReason ?? runResult.description }

  private var hasOversizedOutput: Bool { output.count > CommandOutput.maxCapturedStdoutSize }

  /// The result that takes the place of a success; nil if nothing is wrong with the run.
  var fault: RunResult? {
    if let undoneResult { return undoneResult }
    if hasOversizedOutput {
      return .invalidTask("its output has more than \(CommandOutput.maxCapturedStdoutSize >> 20) MiB")
    }
    return outputFileError.map { .invalidTask("its output file is incomplete: \($0.description)") }
  }

  /// Replaces the command's result before the decision, so that the task is requeued without using an attempt.
  func recordLostOutput() { runResult = .outputLost }

  /// Records what becomes of the task.
  func decide(_ decision: Decision, isProbe: Bool) {
    self.decision = decision
    self.isProbe = isProbe
  }

  /// Records the planner's verdict, and drops an output that is too large to publish.
  func apply(_ verdict: Planner.Verdict) {
    if hasOversizedOutput { output = [] }
    runResult = verdict.runResult
    decide(verdict.decision, isProbe: verdict.isProbe)
  }

  /// Gives up the decision, because the worker requeues the original without waiting for its publishes.
  func revertToRelease() { decision = .release }

  /// Turns a success into a parked task, because the broker will never accept the task's output.
  func parkForRefusedOutput(reason: String) {
    assert(decision == .ack, "a failed task keeps its decision when its output is refused")
    runResult = .invalidTask("cannot send its output: \(reason)")
    decision = .park
  }
}
