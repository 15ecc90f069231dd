internal import Glibc
internal import SystemSupport

/// Watches running commands, terminates them on request, reaps them, and forwards their output.
///
/// A run passes through up to three lists:
///
/// 1. It is `running` until the command exits by itself, or after SIGTERM and, if that does not suffice, SIGKILL.
/// 2. It is `lingering` while the owner waits for background processes, which may still write output.
/// 3. It is `draining` until its output has been forwarded, and then `drainAndTakeFinished()` returns it.
///
/// A terminated command stays `running` while its group has a process of another user, which workq may not signal.
/// Otherwise the task would run again beside that process.
final class CommandSupervisor<Member: CommandRun> {
  /// How often a process group is checked after SIGKILL.
  private static var killedGroupCheckInterval: Duration { .milliseconds(10) }
  /// How often a process group is checked whose remaining processes belong to another user.
  private static var foreignGroupCheckInterval: Duration { .milliseconds(500) }
  /// How long to wait for a killed group to disappear, after which its processes are taken for unreaped zombies.
  private static var killedGroupTimeout: Duration { .seconds(1) }
  /// A command needs three descriptors each for stdout and stderr, two for its result channel, and one for stdin.
  private static var descriptorsPerCommand: Int { 9 }
  /// Up to this number of running commands, polling their descriptors costs less than adding them to the poll group.
  private static var maxCommandsWithoutPollGroup: Int { 8 }

  private let killAfter: Duration
  /// Whether `drainAndTakeFinished()` returns at most one run.
  ///
  /// `OutputMode.captured` needs this, because a task's event gets all output that was forwarded since the last event.
  private let finishesOneAtATime: Bool
  /// Receives the forwarded output of all commands.
  private let outputSink: CommandOutput.Sink
  /// Receives the id of a process group that has a process that this user may not signal.
  private let reportUnstoppable: (pid_t) -> Void
  /// Watches the commands whose descriptors are all being read, so that silent commands add nothing to a turn's wait.
  private let pollGroup: PollGroup = PollGroup()
  /// The running commands in the order of their starts, including terminated commands whose groups are not empty.
  private(set) var running: [Member] = []
  /// The commands that have exited while their background processes may still write output; see `finishOutput(of:)`.
  private var lingering: [Member] = []
  /// The commands that have ended, whose remaining output is forwarded for one command after the other.
  private var draining: [Member] = []
  /// Whether `interruptAll()` was called, after which output that cannot be forwarded at once is discarded.
  private(set) var isInterrupted: Bool = false

  /// Creates a supervisor, and raises the limit on open descriptors for `concurrency` commands at a time.
  init(
    _ options: Command.Options, concurrency: Int, outputSink: @escaping CommandOutput.Sink,
    reportUnstoppable: @escaping (pid_t) -> Void
  ) {
    killAfter = options.killAfter
    finishesOneAtATime = options.outputMode == .captured
    self.outputSink = outputSink
    self.reportUnstoppable = reportUnstoppable
    Files.raiseDescriptorLimit(toHold: Self.descriptorsPerCommand * concurrency)
  }

  var count: Int { running.count + lingering.count + draining.count }

  /// The latest time for the next calls of `processDeadlines(at:)` and `drainAndTakeFinished()`.
  var nextDeadline: Instant {
    if let first = draining.first, !first.child.output.isDrainBlocked { return .past }
    return running.reduce(.never) { min($0, $1.deadline) }
  }

  /// The process ID of the newest running command that was passed to `reportUnstoppable`.
  var unstoppablePID: pid_t? { running.last { $0.wasReportedUnstoppable }?.child.pid }

  /// Returns the running command with this process ID.
  func member(withPID pid: pid_t) -> Member? { running.first { $0.child.pid == pid } }

  func add(_ run: Member) { running.append(run) }

  // MARK: Time limits and termination

  /// Acts on the deadlines that have passed, and clears them.
  ///
  /// A terminated command gets SIGKILL or, if it has been reaped, another check of its process group.
  ///
  /// - Returns: The commands that were not terminated, and have reached the time limit of `CommandRun.setDeadline(_:)`.
  func processDeadlines(at now: Instant) -> [Member] {
    let dueRuns = running.filter { $0.deadline <= now }
    for run in dueRuns {
      run.clearDeadline()
      if run.hasBeenReaped {
        checkProcessGroup(of: run, at: now)
      } else if run.isTerminating {
        run.child.kill()
      }
    }
    return dueRuns.filter { !$0.isTerminating }
  }

  /// Sends SIGTERM to a command and schedules SIGKILL after `killAfter`, unless the command is already terminating.
  func terminate(_ run: Member, result: RunResult = .interrupted) {
    guard !run.isTerminating else { return }
    run.recordTermination(result: result, killTime: .after(killAfter))
    let signalResult = run.child.terminate()
    if signalResult == .notPermitted { reportUnstoppableOnce(run) }
    run.closeStdinIfSafe()
  }

  /// Terminates the first matching command because its task was cancelled, unless the command has already exited.
  func cancel(where predicate: (Member) -> Bool) {
    guard let run = running.first(where: predicate), !run.child.hasExited else { return }
    terminate(run, result: .cancelled)
  }

  /// Terminates all commands, because their tasks are requeued.
  func interruptAll() {
    isInterrupted = true
    for run in running { terminate(run) }
  }

  private func reportUnstoppableOnce(_ run: Member) {
    guard !run.wasReportedUnstoppable else { return }
    run.wasReportedUnstoppable = true
    reportUnstoppable(run.child.pid)
  }

  /// Ends a run that was terminated and reaped if its process group is gone, and otherwise schedules the next check.
  private func checkProcessGroup(of run: Member, at now: Instant) {
    switch run.child.groupState {
    case .hasOwnProcesses where now < run.reapTime + Self.killedGroupTimeout:
      // SIGKILL was sent when the command was reaped, but has not taken effect yet.
      run.scheduleGroupCheck(at: now + Self.killedGroupCheckInterval)
    case .hasOnlyForeignProcesses:
      reportUnstoppableOnce(run)
      run.scheduleGroupCheck(at: now + Self.foreignGroupCheckInterval)
    case .hasOwnProcesses, .empty:
      removeFromRunning(run)
      draining.append(run)
    }
  }

  // MARK: Exits

  /// Reaps the command with this process ID, which has exited; `drainAndTakeFinished()` later returns the command.
  ///
  /// If the command has a `backgroundGroup`, the caller must call `finishOutput(of:)` first.
  ///
  /// - Returns: The command; nil if no running command has this process ID, in which case nothing is reaped.
  func reap(pid: pid_t) -> Member? {
    guard let run = member(withPID: pid) else { return nil }
    run.reap()
    if run.isTerminating {
      checkProcessGroup(of: run, at: run.reapTime)
    } else {
      removeFromRunning(run)
      lingering.append(run)
      if run.backgroundGroup == nil { finishOutput(of: run) }
    }
    return run
  }

  /// Ends the output of a command that has exited by itself, so that `drainAndTakeFinished()` returns the command.
  func finishOutput(of run: Member) {
    assert(lingering.contains { $0 === run }, "the output of a command ends once, after its exit")
    lingering.removeAll { $0 === run }
    draining.append(run)
    run.finishCollectingOutput()
  }

  private func removeFromRunning(_ run: Member) {
    removeFromPollGroup(run)
    running.removeAll { $0 === run }
  }

  /// Forwards some output of the commands that have ended, and removes and returns the commands that have none left.
  ///
  /// The amount per call is bounded, so that gigabytes of output, or a reader that does not read, delay nothing else.
  func drainAndTakeFinished() -> [Member] {
    var byteBudget = CommandOutput.maxBytesPerTurn
    var finishedCount = 0
    for run in draining {
      if isInterrupted { byteBudget = CommandOutput.maxBytesPerTurn }
      let forwardResult = run.child.output.drain(byteBudget: &byteBudget, into: outputSink)
      if forwardResult == .incomplete {
        guard isInterrupted else { break }
        // The rest of the output is lost, so the run must count as interrupted, which makes its task run again.
        terminate(run)
      }
      finishedCount += 1
      if finishesOneAtATime { break }
    }
    defer { draining.removeFirst(finishedCount) }
    return Array(draining.prefix(finishedCount))
  }

  /// Hands the output of the running commands to cat(1), so that they can keep writing after workq has exited.
  func detachOutput() {
    for run in running { run.child.output.detach() }
  }

  // MARK: Input and output

  /// Makes the event loop wait for the result lines and the output of all commands.
  ///
  /// While many commands run, a command joins the poll group if all its descriptors are being read. Other commands are
  /// watched one by one.
  func watch(on loop: inout EventLoop) {
    loop.watch(pollGroup)
    let usesPollGroup = running.count > Self.maxCommandsWithoutPollGroup
    for run in running where !run.isInPollGroup {
      if usesPollGroup, run.child.isReadingOutput { run.isInPollGroup = pollGroup.insert(run.child.readEnds) }
      guard !run.isInPollGroup else { continue }
      if !run.child.resultChannel.hasRejectedLine { loop.watch(run.child.resultChannel.readEnd) }
      run.child.output.watch(on: &loop)
    }
    for run in lingering { run.child.output.watch(on: &loop) }
    draining.first?.child.output.watch(on: &loop)
  }

  private func removeFromPollGroup(_ run: Member) {
    if run.isInPollGroup { pollGroup.remove(run.child.readEnds) }
    run.isInPollGroup = false
  }

  /// Returns the running commands, without the members of the poll group unless that group is ready.
  private func possiblyReadyMembers(_ ready: DescriptorSet) -> [Member] {
    pollGroup.isReady(in: ready) ? running : running.filter { !$0.isInPollGroup }
  }

  /// Returns the commands whose result channels are readable.
  func membersWithResultLines(_ ready: DescriptorSet) -> [Member] {
    possiblyReadyMembers(ready).filter { ready.contains($0.child.resultChannel.readEnd) }
  }

  /// Reads what commands have written to stdout and stderr.
  func readOutput(_ ready: DescriptorSet) {
    draining.first?.child.output.unblockIfWritable(ready)
    for run in lingering { run.child.output.readIfReady(ready, into: outputSink) }
    for run in possiblyReadyMembers(ready) {
      run.child.output.readIfReady(ready, into: outputSink)
      if !run.child.isReadingOutput { removeFromPollGroup(run) }
    }
  }
}
