internal import SystemSupport

/// The state of one command that a `CommandSupervisor` watches, until all its processes are gone and its output has been
/// forwarded.
///
/// A subclass can add the tasks on which the command works. Terminate and reap a run only through its supervisor.
///
/// The end of a command's first process says little about the others: a script dies of SIGTERM at once, while the program
/// below it still saves its work. So the others get SIGKILL at `killTime`, which depends on how the command has ended:
///
/// - after workq's SIGTERM, or after a stop signal from somebody else: after `--kill-after`;
/// - after any other exit status: after `backgroundGracePeriod`;
/// - after any other signal: at once.
///
/// Only after a stop signal from somebody else is there time for workq to stop these processes; see `requestStop()`.
class CommandRun {
  /// A time by which the owner of a run expects something from the command.
  struct TimeLimit {
    enum Kind {
      /// The command must have finished its oldest task (`--timeout`).
      case timeout
      /// A resident command without `--timeout` should have written a result line, or the user is warned.
      case missingResult
      /// A resident command that has no task and no stdin any more must have exited.
      case exit
    }

    let kind: Kind
    let time: Instant
  }

  /// The time for processes that end by themselves just after their command.
  ///
  /// Examples are the `tee` of `exec > >(tee log)`, and the helpers of Python's multiprocessing.
  private static let backgroundGracePeriod: Duration = .milliseconds(200)
  /// How long after a command's end workq's own stop signal may arrive, and still count as the same stop.
  private static let stopSignalDelay: Duration = .seconds(1)

  let child: ChildProcess
  let startTime: Instant = .now
  /// The limit from `setTimeLimit(_:)`; nil once it has passed, or the command is terminated.
  ///
  /// Only the timeout outlasts the command's exit, because it also applies to the processes that the command has left.
  private var timeLimit: TimeLimit?
  /// When the supervisor next checks the processes; `never` until the command is terminated or reaped.
  private(set) var nextCheckTime: Instant = .never
  /// Whether the supervisor has terminated the command, in which case `result` is the reason for that.
  private(set) var isTerminating: Bool = false
  /// Whether the command has ended by a stop signal that workq has not sent.
  private(set) var wasStoppedFromOutside: Bool = false
  /// How the run has ended; `interrupted` until the command is terminated or reaped.
  private(set) var result: RunResult = .interrupted
  /// When the command was reaped; `never` while it runs.
  private(set) var reapTime: Instant = .never
  /// When the remaining processes get SIGKILL; `never` while the command runs undisturbed, and after SIGKILL.
  private(set) var killTime: Instant = .never
  /// When the remaining processes got SIGKILL; `never` before that.
  private(set) var killSentTime: Instant = .never
  /// Whether `requestStop()` was called.
  private var isStopRequested: Bool = false
  /// Whether the processes that the command has left have had a stop signal, from workq or together with workq.
  private var areLeftoversSignalled: Bool = false
  /// Whether the supervisor has reported that SIGKILL does not end one of the processes.
  var isUnkillable: Bool = false
  /// When the supervisor stopped waiting for an unkillable process; `never` if it has not.
  private var abandonTime: Instant = .never
  /// Until when a stop signal to workq makes the run `interrupted`; nil unless the run waits for such a signal.
  private(set) var stopSignalDeadline: Instant?
  /// The process group that the supervisor has reported because this user may not signal its processes.
  var unstoppableGroup: Int32?
  /// Whether the supervisor's `PollGroup` watches the command's descriptors.
  var isInPollGroup: Bool = false

  init(_ child: ChildProcess) {
    self.child = child
  }

  /// Whether the command has exited by itself, with an exit status.
  var hasExitStatus: Bool { if case .exited = result { true } else { false } }
  var hasBeenReaped: Bool { reapTime != .never }
  var wasKilled: Bool { killSentTime != .never }
  var isAbandoned: Bool { abandonTime != .never }
  /// How long the command has run; meaningful once it is reaped or abandoned.
  var duration: Duration { min(reapTime, abandonTime) - startTime }
  /// When the supervisor must next act on this run.
  var nextDeadline: Instant { min(timeLimit?.time ?? .never, nextCheckTime) }

  /// Sets the limit at which `CommandSupervisor.processDeadlines(at:isSuccess:)` returns this run, unless the run is ending.
  func setTimeLimit(_ limit: TimeLimit?) {
    if !isTerminating, !hasBeenReaped { timeLimit = limit }
  }

  /// Keeps the run from finishing for a moment, and makes it `interrupted` if workq has a stop signal by then.
  ///
  /// Slurm, and systemd without `KillMode=mixed`, signal workq and its commands together, in any order.
  func awaitStopSignal() {
    assert(wasStoppedFromOutside, "only the command's own stop signal can be part of a common stop")
    stopSignalDeadline = reapTime + Self.stopSignalDelay
  }

  // MARK: For subclasses

  /// Whether the processes that the command leaves running at its exit get `backgroundGracePeriod`.
  var sparesBackgroundProcesses: Bool { true }

  // MARK: For the supervisor

  /// Removes the time limit if it has passed, and returns its kind.
  func takeTimeLimit(passedAt now: Instant) -> TimeLimit.Kind? {
    guard let limit = timeLimit, limit.time <= now else { return nil }
    timeLimit = nil
    return limit.kind
  }

  /// Makes `result` final, and schedules SIGKILL unless the command has been reaped, which has scheduled it.
  func recordTermination(result: RunResult, killAfter: Duration) {
    assert(!isTerminating, "a command is terminated once")
    isTerminating = true
    self.result = result
    timeLimit = nil
    guard !hasBeenReaped else { return }
    killTime = .after(killAfter)
    nextCheckTime = .past
  }

  /// Reaps the command, which has exited, and takes `result` from its status unless the command was terminated.
  func reap(killAfter: Duration) {
    let status = child.reapLeader()
    reapTime = .now
    if timeLimit?.kind != .timeout { timeLimit = nil }
    nextCheckTime = .past
    guard !isTerminating else { return }
    result = RunResult(waitStatus: status)
    wasStoppedFromOutside = result.isStopSignal
    if wasStoppedFromOutside {
      killTime = reapTime + killAfter
    } else {
      killTime = hasExitStatus && sparesBackgroundProcesses ? reapTime + Self.backgroundGracePeriod : reapTime
    }
  }

  /// Asks for SIGTERM to the processes that a command has left at its exit; the command's own result stays.
  func requestStop() {
    isStopRequested = true
    if hasBeenReaped { nextCheckTime = .past }
  }

  /// Returns true once, if the processes that the command has left must get SIGTERM now.
  ///
  /// A second stop signal could end a program that is saving its work.
  func takeStopRequest() -> Bool {
    guard isStopRequested, wasStoppedFromOutside, !areLeftoversSignalled else { return false }
    areLeftoversSignalled = true
    return true
  }

  /// Sends SIGKILL to the processes that are left.
  func kill() {
    child.kill()
    killSentTime = .now
    killTime = .never
  }

  /// Lets the run finish although SIGKILL has not ended all its processes.
  func abandon() {
    abandonTime = .now
    child.isAbandoned = true
  }

  /// Notices a stop of workq together with the command, and ends the wait of `awaitStopSignal()` if that is over.
  func checkStopSignal(at now: Instant) {
    guard wasStoppedFromOutside else { return }
    let hasSignal = Signals.stopSignal != nil
    let isInTime = stopSignalDeadline != nil || now <= reapTime + Self.stopSignalDelay
    if hasSignal, isInTime { areLeftoversSignalled = true }
    guard let stopSignalDeadline else { return }
    if hasSignal { result = .interrupted }
    if hasSignal || stopSignalDeadline <= now { self.stopSignalDeadline = nil }
  }

  /// Schedules the next check of the processes, which is earlier if SIGKILL or the end of a wait is due before.
  func scheduleCheck(after interval: Duration, from now: Instant) {
    // The time for SIGKILL may have passed while no process was left that this user may signal.
    nextCheckTime = min(now + interval, killTime > now ? killTime : .never, stopSignalDeadline ?? .never)
  }

  /// Collects the last output, and fails a run that has ended by itself if any output was lost.
  func finishCollectingOutput() {
    child.output.finishCollecting()
    if child.output.isTruncated, !isTerminating, result != .interrupted {
      result = .noResult("its output does not fit in TMPDIR")
    }
  }
}
