internal import SystemSupport

/// The state of one process that a `CommandSupervisor` watches, from its start until its output has been forwarded.
///
/// A subclass can add the tasks on which the process works. Terminate and reap a run only through its supervisor.
class CommandRun {
  let child: ChildProcess
  let startTime: Instant = .now
  /// When the supervisor must next act on this run.
  ///
  /// At first this is the time limit from `setDeadline(_:)`. After SIGTERM it is the time for SIGKILL, and once a
  /// terminated command has been reaped, it is the time of the next check of the process group.
  private(set) var deadline: Instant = .never
  /// Whether the supervisor has terminated the command, in which case `result` is the reason for that.
  private(set) var isTerminating: Bool = false
  /// How the run has ended; `interrupted` until the command is terminated or reaped.
  private(set) var result: RunResult = .interrupted
  /// When the command was reaped; `never` while it runs.
  private(set) var reapTime: Instant = .never
  /// The group of a command that has exited by itself, if `sparesBackgroundProcesses` and the group had processes.
  private(set) var backgroundGroup: ProcessGroup?
  /// Whether the supervisor has reported that the group has a process that this user may not signal.
  var wasReportedUnstoppable: Bool = false
  /// Whether the supervisor's `PollGroup` watches the command's descriptors.
  var isInPollGroup: Bool = false

  init(_ child: ChildProcess) {
    self.child = child
  }

  /// Whether the command has exited by itself, with an exit status.
  var hasExitStatus: Bool { if case .exited = result { true } else { false } }
  var hasBeenReaped: Bool { reapTime != .never }

  /// Sets the time at which `CommandSupervisor.processDeadlines(at:)` returns this run, unless it is terminating.
  func setDeadline(_ timeLimit: Instant) {
    if !isTerminating { deadline = timeLimit }
  }

  // MARK: For subclasses

  /// Whether the owner of the run takes over `backgroundGroup`.
  ///
  /// Otherwise, the group is killed as soon as the command exits.
  var sparesBackgroundProcesses: Bool { false }

  /// Lets a subclass close the command's stdin; the supervisor calls this after it has sent SIGTERM.
  func closeStdinIfSafe() {}

  // MARK: For the supervisor

  /// Records that the command is being terminated, which makes `result` final.
  func recordTermination(result: RunResult, killTime: Instant) {
    assert(!isTerminating, "a command is terminated once")
    isTerminating = true
    self.result = result
    deadline = killTime
  }

  func clearDeadline() { deadline = .never }

  /// Sets when the supervisor next checks the process group of a command that was terminated and reaped.
  func scheduleGroupCheck(at time: Instant) { deadline = time }

  /// Reaps the command, which has exited, and takes `result` from its status unless the command was terminated.
  func reap() {
    let status = reapChild()
    reapTime = .now
    guard !isTerminating else { return }
    result = RunResult(waitStatus: status)
  }

  /// Collects the last output of a command that has exited by itself, and fails the run if any output was lost.
  func finishCollectingOutput() {
    child.output.finishCollecting()
    if child.output.isTruncated, result != .interrupted {
      result = .noResult("its output does not fit in TMPDIR")
    }
  }

  /// Reaps the command, and either kills the rest of its group or keeps it as `backgroundGroup`.
  ///
  /// - Returns: The status from wait(2).
  private func reapChild() -> Int32 {
    guard sparesBackgroundProcesses, !isTerminating else { return child.killGroupAndReap() }
    let (status, group) = child.reapLeader()
    if case .signalled = WaitStatus(status) {
      group?.kill()
    } else if group?.hasProcesses == true {
      backgroundGroup = group
    }
    return status
  }
}
