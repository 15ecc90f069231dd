/// How one attempt at a task has ended, and what the worker has decided to do with the task.
package final class JobResult {
  package let job: Job
  package private(set) var outcome: Outcome
  /// How long the work ran; zero if it was not started.
  package let took: Duration
  /// The last bytes of the command's stderr.
  let stderr: [UInt8]
  /// The reason for the failure that the command has written to descriptor 3.
  package internal(set) var reason: String?
  /// The minimum delay before the next attempt that the command has requested on descriptor 3.
  let retryIn: Duration?
  /// The command's output, if `--reply` or `--then` needs it; otherwise empty.
  private(set) var answer: [UInt8]
  /// The output of the whole batch, if the task has no output of its own.
  let shared: BatchOutput?
  /// What becomes of the task.
  ///
  /// This is set before the result is reported. Afterwards it changes only if a publish fails, through
  /// `revertToRelease()` or `parkForRefusedOutput(reason:)`.
  package private(set) var settlement: Settlement = .release
  /// Whether the task was the probe during a pause of `--pause-after`, whose failure uses no attempt.
  package private(set) var isProbe: Bool = false

  /// Creates a result that is not decided yet.
  ///
  /// A result line from descriptor 3 replaces the exit status in `outcome`, and its reply replaces the output.
  init(
    _ job: Job, _ outcome: Outcome, _ line: ResultLine? = nil, took: Duration = .zero, stderr: [UInt8] = [],
    answer: [UInt8] = [], shared: BatchOutput? = nil
  ) {
    self.job = job
    self.outcome = line.map { .exited($0.status) } ?? outcome
    self.took = took
    self.stderr = stderr
    self.answer = line?.reply ?? answer
    self.shared = shared
    reason = line?.reason
    retryIn = line?.retryIn
  }

  /// The number of attempts that the task has used up, including this attempt if it counts.
  var attempts: Int { attempts(includingThisOne: !isProbe || settlement == .park) }

  /// Returns the number of attempts that the task has used up, if this attempt counts or if it does not.
  func attempts(includingThisOne: Bool) -> Int {
    switch outcome {
    case .attemptsExceeded(let times): times
    case .workersDied(let starts): job.attempt - 1 + starts
    case .cancelled where !job.isStarted: job.attempt - 1
    default: includingThisOne ? job.attempt : job.attempt - 1
    }
  }

  /// Whether the task is lost: it was acked at its start (`--no-ack`), and then interrupted.
  package var isLost: Bool { settlement == .release && job.claim == .acknowledged && took > .zero }
  /// Whether the task's channel has closed, so that the broker redelivers the task whatever this result is.
  package var isStale: Bool { job.isStale }
  /// Why the attempt failed: in the command's words if it gave a reason, otherwise in the worker's.
  var failureReason: String { reason ?? outcome.description }

  var hasOversizedOutput: Bool { answer.count > CommandOutput.largestAnswer }

  /// Records what becomes of the task.
  func decide(_ settlement: Settlement, isProbe: Bool) {
    self.settlement = settlement
    self.isProbe = isProbe
  }

  /// Records the planner's verdict, and drops an output that is too large to publish.
  func apply(_ verdict: Planner.Verdict) {
    if hasOversizedOutput { answer = [] }
    outcome = verdict.outcome
    decide(verdict.settlement, isProbe: verdict.isProbe)
  }

  /// Gives up the decision, because the worker requeues the original without waiting for its publishes.
  func revertToRelease() { settlement = .release }

  /// Turns a success into a parked task, because the broker will never accept the task's output.
  func parkForRefusedOutput(reason: String) {
    assert(settlement == .acknowledge, "a failed task keeps its decision when its output is refused")
    outcome = .invalidTask("cannot send its output: \(reason)")
    settlement = .park
  }
}
