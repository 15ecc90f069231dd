internal import Glibc
internal import SystemSupport

/// A running command, and when it is stopped.
///
/// Runners' subclasses add the command's tasks.
class CommandRun {
  let child: ChildProcess
  /// When its runner has to check it; if it was asked to end, when it is killed, or its group is looked at again.
  fileprivate var deadline = Instant.never
  /// Whether it was asked to end, for the reason that is its outcome.
  fileprivate(set) var isTerminating = false
  /// How it has ended; `interrupted` while it runs.
  fileprivate(set) var result = RunResult.interrupted
  /// Whether it has ended by itself, with an exit status.
  var hasExitStatus: Bool { if case .exited = result { true } else { false } }
  let startTime = Instant.now
  /// When it was reaped; `never` while it runs.
  fileprivate(set) var reapTime = Instant.never
  /// Whether a process that nobody here may stop was reported.
  fileprivate var wasReportedUnstoppable = false
  /// Whether the group of those that are seldom ready watches it.
  fileprivate var isInPollGroup = false

  /// The group of a command that has exited by itself, if `sparesBackgroundProcesses` and the group still had processes.
  fileprivate(set) var backgroundGroup: ProcessGroup?

  init(_ child: ChildProcess) {
    self.child = child
  }

  /// Whether the runner takes over `backgroundGroup`.
  ///
  /// Otherwise, the group is killed as soon as the command exits.
  var sparesBackgroundProcesses: Bool { false }

  /// Reaps the command, which has exited.
  ///
  /// - Returns: The status from wait(2).
  fileprivate func reap() -> Int32 {
    guard sparesBackgroundProcesses, !isTerminating else { return child.killGroupAndReap() }
    let (status, group) = child.reapLeader()
    if case .signalled = RunResult(waitStatus: status) {
      group?.kill()
    } else if group?.hasProcesses == true {
      backgroundGroup = group
    }
    return status
  }

  /// Ends its stdin, after it was asked to end.
  func closeStdinIfSafe() {}

  /// Sets when its runner has to check it, unless it was asked to end.
  func setDeadline(_ limit: Instant) {
    if !isTerminating { deadline = limit }
  }
}

/// The running commands: each exits by itself, or is sent TERM, and then KILL if it does not exit.
///
/// A command that was asked to end has not ended while its group has a process of another user, which we may not signal:
/// its task would run again beside that.
final class CommandSupervisor<Member: CommandRun> {
  /// How often groups are looked at whose processes were killed, and those with a process of another user.
  private static var groupCheckIntervals: (short: Duration, long: Duration) {
    (.milliseconds(10), .milliseconds(500))
  }
  /// After this time, killed processes are ones that nobody reaps.
  private static var killedGroupTimeout: Duration { .seconds(1) }

  private let killAfter: Duration
  /// Whether only one ends at a time: the event of its task's end has the output that was passed on since the last one.
  private let finishesOneAtATime: Bool
  /// Where all output of commands goes that we pass on.
  private let outputSink: CommandOutput.Sink
  /// Gets the leader of a group with a process that nobody here may stop.
  private let reportUnstoppable: (pid_t) -> Void
  /// In the order of their starts; also those that have exited, but that were asked to end and have more processes.
  private(set) var running: [Member] = []
  /// Watches those whose output is all read: a thousand that write nothing cost no more than one.
  private let pollGroup = PollGroup()
  /// The commands that have exited while their background processes may still write output; see `finishOutput(of:)`.
  private var lingering: [Member] = []
  /// Those that have ended, until all of their output is passed on, one after the other.
  private var draining: [Member] = []
  /// Whether all were asked to end because their tasks are requeued: from then on the rest of the output is cut off.
  private(set) var isInterrupted = false

  /// For this number of commands at a time.
  init(
    _ options: Command.Options, concurrency count: Int, outputSink: @escaping CommandOutput.Sink,
    reportUnstoppable: @escaping (pid_t) -> Void
  ) {
    (killAfter, finishesOneAtATime) = (options.killAfter, options.outputMode == .captured)
    (self.outputSink, self.reportUnstoppable) = (outputSink, reportUnstoppable)
    // Three each for stdout and stderr, two for the result channel, and one for the stdin of a resident command.
    Files.raiseDescriptorLimit(toHold: 9 * count)
  }

  var count: Int { running.count + lingering.count + draining.count }

  var nextDeadline: Instant {
    if let first = draining.first, !first.child.output.isDrainBlocked { return .past }
    return running.reduce(.never) { min($0, $1.deadline) }
  }

  func add(_ run: Member) { running.append(run) }

  /// The running command with this pid; nil when there is none.
  func member(withPID pid: pid_t) -> Member? { running.first { $0.child.pid == pid } }

  /// The last one with a process that nobody here may stop.
  var unstoppablePID: pid_t? { running.last { $0.wasReportedUnstoppable }?.child.pid }

  // MARK: Time limits

  /// Kills commands that have not exited in time, and returns those whose limit has passed; it is then no limit.
  func processDeadlines(at now: Instant) -> [Member] {
    let due = running.filter { $0.deadline <= now }
    for run in due {
      run.deadline = .never
      if run.reapTime != .never {
        checkProcessGroup(of: run, at: now)
      } else if run.isTerminating {
        run.child.kill()
      }
    }
    return due.filter { !$0.isTerminating }
  }

  /// Asks a command to end, unless it was asked before; it is killed after `killAfter`.
  func terminate(_ run: Member, result outcome: RunResult = .interrupted) {
    guard !run.isTerminating else { return }
    (run.isTerminating, run.result, run.deadline) = (true, outcome, .after(killAfter))
    if !run.child.terminate() { reportUnstoppableOnce(run) }
    run.closeStdinIfSafe()
  }

  /// Asks a command to end because its task was cancelled, unless it has exited.
  func cancel(where isMeant: (Member) -> Bool) {
    if let run = running.first(where: isMeant), !run.child.hasExited { terminate(run, result: .cancelled) }
  }

  private func reportUnstoppableOnce(_ run: Member) {
    guard !run.wasReportedUnstoppable else { return }
    run.wasReportedUnstoppable = true
    reportUnstoppable(run.child.pid)
  }

  /// A command that was asked to end has exited: it has ended when nothing is left of its group.
  private func checkProcessGroup(of run: Member, at now: Instant) {
    switch run.child.groupSignalErrno {
    // What was killed has not ended yet.
    case 0 where now < run.reapTime + Self.killedGroupTimeout:
      run.deadline = now + Self.groupCheckIntervals.short
    // It belongs to another user.
    case EPERM:
      reportUnstoppableOnce(run)
      run.deadline = now + Self.groupCheckIntervals.long
    default: moveToDraining(run)
    }
  }

  /// Asks all commands to end, because their tasks are requeued.
  func interruptAll() {
    isInterrupted = true
    for run in running { terminate(run) }
  }

  // MARK: Exits

  /// Reaps the command with this process ID, which has exited; `drainAndTakeFinished()` returns it.
  ///
  /// If the command has a `backgroundGroup`, the caller must call `finishOutput(of:)` first.
  ///
  /// - Returns: the command; nil when there is none.
  func reap(pid: pid_t) -> Member? {
    guard let run = member(withPID: pid) else { return nil }
    let status = run.reap()
    run.reapTime = .now
    if run.isTerminating {
      checkProcessGroup(of: run, at: run.reapTime)
    } else {
      run.result = RunResult(waitStatus: status)
      // A Ctrl-C that was only for us.
      if run.result == .signalled(run.child.signalDuringSpawn) { run.result = .interrupted }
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
    let isComplete = run.child.output.finishCollecting()
    if !isComplete, run.result != .interrupted {
      run.result = .noResult("its output does not fit in TMPDIR")
    }
  }

  private func moveToDraining(_ run: Member) {
    removeFromRunning(run)
    draining.append(run)
  }

  private func removeFromRunning(_ run: Member) {
    removeFromPollGroup(run)
    running.removeAll { $0 === run }
  }

  /// Passes on a bounded part of the output of those that have ended, and removes those whose output is complete.
  ///
  /// So a file of gigabytes, or a reader that does not read, delays nothing else.
  func drainAndTakeFinished() -> [Member] {
    var (room, count) = (CommandOutput.maxBytesPerTurn, 0)
    for run in draining {
      if isInterrupted { room = CommandOutput.maxBytesPerTurn }
      if !run.child.output.drain(byteBudget: &room, into: outputSink) {
        guard isInterrupted else { break }
        terminate(run)  // its task runs again, because the rest of its output is lost
      }
      count += 1
      if finishesOneAtATime { break }
    }
    defer { draining.removeFirst(count) }
    return Array(draining.prefix(count))
  }

  /// Lets another process read what those write that go on when we exit.
  func detachOutput() { for run in running { run.child.output.detach() } }

  // MARK: Input and output

  func watch(on loop: inout EventLoop) {
    loop.watch(pollGroup)
    for run in running where !run.isInPollGroup {
      run.isInPollGroup = run.child.isReadingOutput && pollGroup.insert(run.child.readEnds)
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

  /// Those of which something can be ready.
  private func possiblyReadyMembers(_ ready: DescriptorSet) -> [Member] {
    pollGroup.isReady(in: ready) ? running : running.filter { !$0.isInPollGroup }
  }

  /// The commands that have written results.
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
