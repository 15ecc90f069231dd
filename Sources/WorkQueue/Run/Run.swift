internal import Glibc
internal import SystemSupport

/// A running command, and when it is stopped.
///
/// Runners' subclasses add the command's tasks.
class Run {
  let child: Child
  /// When its runner has to check it; if it was asked to end, when it is killed, or its group is looked at again.
  fileprivate var due = Instant.never
  /// Whether it was asked to end, for the reason that is its outcome.
  fileprivate(set) var isEnding = false
  /// How it has ended; `interrupted` while it runs.
  fileprivate(set) var result = RunResult.interrupted
  /// Whether it has ended by itself, with an exit status.
  var hasExited: Bool { if case .exited = result { true } else { false } }
  let started = Instant.now
  /// When it was reaped; `never` while it runs.
  fileprivate(set) var ended = Instant.never
  /// Whether a process that nobody here may stop was reported.
  fileprivate var isReported = false
  /// Whether the group of those that are seldom ready watches it.
  fileprivate var isInGroup = false

  /// The group of a command that has exited by itself, if `sparesBackgroundProcesses` and the group still had processes.
  fileprivate(set) var backgroundGroup: ProcessGroup?

  init(_ child: Child) {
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
    guard sparesBackgroundProcesses, !isEnding else { return child.reap() }
    let (status, group) = child.reapLeader()
    if case .signalled = RunResult(waitStatus: status) {
      group?.kill()
    } else if group?.hasProcesses == true {
      backgroundGroup = group
    }
    return status
  }

  /// Ends its stdin, after it was asked to end.
  func endInput() {}

  /// Sets when its runner has to check it, unless it was asked to end.
  func setLimit(_ limit: Instant) {
    if !isEnding { due = limit }
  }
}

/// The running commands: each exits by itself, or is sent TERM, and then KILL if it does not exit.
///
/// A command that was asked to end has not ended while its group has a process of another user, which we may not signal:
/// its task would run again beside that.
final class Runs<Member: Run> {
  /// How often groups are looked at whose processes were killed, and those with a process of another user.
  private static var intervals: (short: Duration, long: Duration) { (.milliseconds(10), .milliseconds(500)) }
  /// After this time, killed processes are ones that nobody reaps.
  private static var deathTime: Duration { .seconds(1) }

  private let killAfter: Duration
  /// Whether only one ends at a time: the event of its task's end has the output that was passed on since the last one.
  private let takesOne: Bool
  /// Where all output of commands goes that we pass on.
  private let show: CommandOutput.Sink
  /// Gets the leader of a group with a process that nobody here may stop.
  private let reportForeign: (pid_t) -> Void
  /// In the order of their starts; also those that have exited, but that were asked to end and have more processes.
  private(set) var running: [Member] = []
  /// Watches those whose output is all read: a thousand that write nothing cost no more than one.
  private let group = PollGroup()
  /// The commands that have exited while their background processes may still write output; see `finishOutput(of:)`.
  private var lingering: [Member] = []
  /// Those that have ended, until all of their output is passed on, one after the other.
  private var ended: [Member] = []
  /// Whether all were asked to end because their tasks are requeued: from then on the rest of the output is cut off.
  private(set) var isInterrupted = false

  /// For this number of commands at a time.
  init(
    _ options: Command.Options, atMost count: Int, show: @escaping CommandOutput.Sink,
    reportForeign: @escaping (pid_t) -> Void
  ) {
    (killAfter, takesOne) = (options.killAfter, options.output == .captured)
    (self.show, self.reportForeign) = (show, reportForeign)
    // Three each for stdout and stderr, two for the result channel, and one for the stdin of a resident command.
    Files.raiseDescriptorLimit(toHold: 9 * count)
  }

  var count: Int { running.count + lingering.count + ended.count }

  var nextDeadline: Instant {
    if let first = ended.first, !first.child.output.isBlocked { return .past }
    return running.reduce(.never) { min($0, $1.due) }
  }

  func add(_ run: Member) { running.append(run) }

  /// The running command with this pid; nil when there is none.
  func of(pid: pid_t) -> Member? { running.first { $0.child.pid == pid } }

  /// The last one with a process that nobody here may stop.
  var foreign: pid_t? { running.last { $0.isReported }?.child.pid }

  // MARK: Time limits

  /// Kills commands that have not exited in time, and returns those whose limit has passed; it is then no limit.
  func takeDue(_ now: Instant) -> [Member] {
    let due = running.filter { $0.due <= now }
    for run in due {
      run.due = .never
      if run.ended != .never { checkGroup(of: run, now) } else if run.isEnding { run.child.kill() }
    }
    return due.filter { !$0.isEnding }
  }

  /// Asks a command to end, unless it was asked before; it is killed after `killAfter`.
  func end(_ run: Member, _ outcome: RunResult = .interrupted) {
    guard !run.isEnding else { return }
    (run.isEnding, run.result, run.due) = (true, outcome, .after(killAfter))
    if !run.child.terminate() { reportOnce(run) }
    run.endInput()
  }

  /// Asks a command to end because its task was cancelled, unless it has exited.
  func cancel(where isMeant: (Member) -> Bool) {
    if let run = running.first(where: isMeant), !run.child.hasExited { end(run, .cancelled) }
  }

  private func reportOnce(_ run: Member) {
    guard !run.isReported else { return }
    run.isReported = true
    reportForeign(run.child.pid)
  }

  /// A command that was asked to end has exited: it has ended when nothing is left of its group.
  private func checkGroup(of run: Member, _ now: Instant) {
    switch run.child.groupError {
    // What was killed has not ended yet.
    case 0 where now < run.ended + Self.deathTime: run.due = now + Self.intervals.short
    // It belongs to another user.
    case EPERM:
      reportOnce(run)
      run.due = now + Self.intervals.long
    default: hasEnded(run)
    }
  }

  /// Asks all commands to end, because their tasks are requeued.
  func interrupt() {
    isInterrupted = true
    for run in running { end(run) }
  }

  // MARK: Exits

  /// Reaps the command with this process ID, which has exited; `takeEnded()` returns it.
  ///
  /// If the command has a `backgroundGroup`, the caller must call `finishOutput(of:)` first.
  ///
  /// - Returns: the command; nil when there is none.
  func reap(pid: pid_t) -> Member? {
    guard let run = of(pid: pid) else { return nil }
    let status = run.reap()
    run.ended = .now
    if run.isEnding {
      checkGroup(of: run, run.ended)
    } else {
      run.result = RunResult(waitStatus: status)
      // A Ctrl-C that was only for us.
      if run.result == .signalled(run.child.earlySignal) { run.result = .interrupted }
      removeFromRunning(run)
      lingering.append(run)
      if run.backgroundGroup == nil { finishOutput(of: run) }
    }
    return run
  }

  /// Ends the output of a command that has exited by itself, so that `takeEnded()` returns the command.
  func finishOutput(of run: Member) {
    assert(lingering.contains { $0 === run }, "the output of a command ends once, after its exit")
    lingering.removeAll { $0 === run }
    ended.append(run)
    let isComplete = run.child.output.end()
    if !isComplete, run.result != .interrupted {
      run.result = .noResult("its output does not fit in TMPDIR")
    }
  }

  private func hasEnded(_ run: Member) {
    removeFromRunning(run)
    ended.append(run)
  }

  private func removeFromRunning(_ run: Member) {
    takeOut(run)
    running.removeAll { $0 === run }
  }

  /// Passes on a bounded part of the output of those that have ended, and removes those whose output is complete.
  ///
  /// So a file of gigabytes, or a reader that does not read, delays nothing else.
  func takeEnded() -> [Member] {
    var (room, count) = (CommandOutput.largestTurn, 0)
    for run in ended {
      if isInterrupted { room = CommandOutput.largestTurn }
      if !run.child.output.drain(&room, show) {
        guard isInterrupted else { break }
        end(run)  // its task runs again, because the rest of its output is lost
      }
      count += 1
      if takesOne { break }
    }
    defer { ended.removeFirst(count) }
    return Array(ended.prefix(count))
  }

  /// Lets another process read what those write that go on when we exit.
  func leave() { for run in running { run.child.output.leave() } }

  // MARK: Input and output

  func watch(on loop: inout EventLoop) {
    loop.watch(group)
    for run in running where !run.isInGroup {
      run.isInGroup = run.child.isHeard && group.insert(run.child.readEnds)
      guard !run.isInGroup else { continue }
      if !run.child.results.hasRejectedLine { loop.watch(run.child.results.readEnd) }
      run.child.output.watch(on: &loop)
    }
    for run in lingering { run.child.output.watch(on: &loop) }
    ended.first?.child.output.watch(on: &loop)
  }

  private func takeOut(_ run: Member) {
    if run.isInGroup { group.remove(run.child.readEnds) }
    run.isInGroup = false
  }

  /// Those of which something can be ready.
  private func active(_ ready: DescriptorSet) -> [Member] {
    group.isReady(in: ready) ? running : running.filter { !$0.isInGroup }
  }

  /// The commands that have written results.
  func withResults(_ ready: DescriptorSet) -> [Member] {
    active(ready).filter { ready.contains($0.child.results.readEnd) }
  }

  /// Reads what commands have written to stdout and stderr.
  func readOutput(_ ready: DescriptorSet) {
    ended.first?.child.output.unblock(ready)
    for run in lingering { run.child.output.read(ready, show) }
    for run in active(ready) {
      run.child.output.read(ready, show)
      if !run.child.isHeard { takeOut(run) }
    }
  }
}
