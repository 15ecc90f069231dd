internal import SystemSupport

/// The state of one command that a `CommandSupervisor` watches, until all its processes are gone and its output has been
/// forwarded.
///
/// A subclass can add the tasks on which the command works. Terminate and reap a run only through its supervisor.
/// `RunLifecycle` has the phases of a run.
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

  let child: ChildProcess
  let startTime: Instant = .now
  /// The limit from `setTimeLimit(_:)`; nil once it has passed, or the command is terminated.
  ///
  /// Only the timeout outlasts the command's exit, because it also applies to the processes that the command has left.
  private var timeLimit: TimeLimit?
  /// When the supervisor next checks the processes; `never` until the command is terminated or reaped.
  private(set) var nextCheckTime: Instant = .never
  private(set) var lifecycle: RunLifecycle = RunLifecycle()
  /// Whether `requestStop()` was called.
  private var isStopRequested: Bool = false
  /// The process group that the supervisor has reported because this user may not signal its processes.
  var unstoppableGroup: Int32?
  /// What the supervisor has killed after the command had exited with a status; nil if it has killed nothing then.
  var killedLeftovers: Leftovers?
  /// Whether the supervisor's `PollGroup` watches the command's descriptors.
  var isInPollGroup: Bool = false

  init(_ child: ChildProcess) {
    self.child = child
  }

  /// How the run has ended; `interrupted` until the command is terminated or reaped.
  var result: RunResult { lifecycle.outcome?.result ?? .interrupted }
  /// Whether the supervisor has terminated the command, in which case `result` is the reason for that.
  var isTerminating: Bool { lifecycle.outcome?.isImposed == true }
  /// Whether the run lingers after a stop signal that workq has not sent.
  var wasStoppedFromOutside: Bool { lifecycle.outsideStop != nil }
  /// When the command was reaped; `never` while it runs.
  var reapTime: Instant { lifecycle.outcome?.reapTime ?? .never }
  /// Whether the command has exited by itself, with an exit status.
  var hasExitStatus: Bool { if case .exited = result { true } else { false } }
  var hasBeenReaped: Bool { reapTime != .never }
  var wasKilled: Bool { if case .scheduled = lifecycle.killState { false } else { true } }
  var isAbandoned: Bool { lifecycle.abandonTime != .never }
  /// How long the command has run; meaningful once it is reaped or abandoned.
  var duration: Duration { min(reapTime, lifecycle.abandonTime) - startTime }
  /// When the supervisor must next act on this run.
  var nextDeadline: Instant { min(timeLimit?.time ?? .never, nextCheckTime) }

  /// Sets the limit at which `CommandSupervisor.processDeadlines(at:isSuccess:)` returns this run, unless the run is ending.
  func setTimeLimit(_ limit: TimeLimit?) {
    if lifecycle.isRunning { timeLimit = limit }
  }

  /// Keeps the run from finishing for a moment, and makes it `interrupted` if workq has a stop signal by then.
  func awaitStopSignal() { lifecycle.apply(.workerSignalAwaited, at: reapTime) }

  // MARK: For subclasses

  /// Whether the processes that the command leaves running at its exit get a moment to end by themselves.
  var sparesBackgroundProcesses: Bool { true }

  // MARK: For the supervisor

  /// Removes the time limit if it has passed, and returns its kind.
  func takeTimeLimit(passedAt now: Instant) -> TimeLimit.Kind? {
    guard let limit = timeLimit, limit.time <= now else { return nil }
    timeLimit = nil
    return limit.kind
  }

  /// Records a step that the supervisor has taken or observed.
  func record(_ input: RunLifecycle.Input, at now: Instant) { lifecycle.apply(input, at: now) }

  /// Makes `result` final, and schedules SIGKILL unless the command has been reaped, which has scheduled it.
  func recordTermination(result: RunResult, killAfter: Duration) {
    record(.terminated(result, killAfter: killAfter), at: .now)
    timeLimit = nil
    if !hasBeenReaped { nextCheckTime = .past }
  }

  /// Reaps the command, which has exited, and takes `result` from its status unless the command was terminated.
  func reap(killAfter: Duration) {
    let status: RunResult = RunResult(waitStatus: child.reapLeader())
    record(
      .reaped(status, killAfter: killAfter, sparesBackgroundProcesses: sparesBackgroundProcesses), at: .now)
    if timeLimit?.kind != .timeout { timeLimit = nil }
    nextCheckTime = .past
  }

  /// Asks for SIGTERM to the processes that a command has left at its exit; the command's own result stays.
  func requestStop() {
    isStopRequested = true
    if hasBeenReaped { nextCheckTime = .past }
  }

  /// Whether the processes that the command has left must get SIGTERM now.
  ///
  /// Only after a stop signal from somebody else is there time for that before SIGKILL.
  var mustStopLeftovers: Bool { isStopRequested && lifecycle.outsideStop?.areLeftoversSignalled == false }

  /// Schedules the next check of the processes, which is earlier if SIGKILL or the end of a wait is due before.
  func scheduleCheck(after interval: Duration, from now: Instant) {
    // The time for SIGKILL may have passed while no process was left that this user may signal.
    let killTime: Instant = lifecycle.killTime > now ? lifecycle.killTime : .never
    nextCheckTime = min(now + interval, killTime, lifecycle.outsideStop?.workerSignalDeadline ?? .never)
  }
}
