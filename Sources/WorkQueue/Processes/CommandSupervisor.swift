internal import Glibc
internal import SystemSupport

/// Watches running commands, terminates them on request, reaps them, and forwards their output.
///
/// `drainAndTakeFinished(at:)` returns a run when its processes are gone and its output has been forwarded. So a task is
/// neither settled nor followed by the next one while a process of its command is left. `RunLifecycle` says
/// how long these processes have. Processes of another user, which workq may not signal, are waited for only if the
/// command was terminated, because the task would otherwise run again beside them. An unkillable process is waited
/// for unless the command has succeeded, or the owner is stopping.
///
/// The owner must be a subreaper (`ProcessGroup.becomeSubreaper()`), and must reap all its children.
final class CommandSupervisor<Member: CommandRun> {
  /// Whether a run still waits, for its processes or for a stop signal.
  private enum Progress { case ending, ended }

  /// How often the processes of an ending command are checked, because not every exit sends workq a SIGCHLD.
  private static var checkInterval: Duration { .milliseconds(250) }
  /// How often an abandoned command is checked, which may stay for days.
  private static var abandonedCheckInterval: Duration { .seconds(5) }
  /// How long after a command's exit the supervisor begins to check whether only zombies are left.
  private static var zombieCheckDelay: Duration { .seconds(1) }
  /// How long stops share one `ProcessTable`, so that stopping many commands does not take quadratic time.
  private static var processTableLifetime: Duration { .milliseconds(20) }
  /// A command needs three descriptors each for stdout and stderr, two for its result channel, and one for stdin.
  private static var descriptorsPerCommand: Int { 9 }
  /// Up to this number of running commands, polling their descriptors costs less than adding them to the poll group.
  private static var maxCommandsWithoutPollGroup: Int { 8 }

  private let killAfter: Duration
  /// Whether `drainAndTakeFinished(at:)` returns at most one run.
  ///
  /// `OutputMode.captured` needs this, because a task's event gets all output that was forwarded since the last event.
  private let finishesOneAtATime: Bool
  /// Receives the forwarded output of all commands.
  private let outputSink: CommandOutput.Sink
  private let reportUnstoppable: (UnstoppableProcess) -> Void
  /// Returns whether a program that a command has left running gets `RunLifecycle.longGracePeriod`.
  private let grantsLongGracePeriod: (Member) -> Bool
  /// Watches the commands whose descriptors are all being read, so that silent commands add nothing to a turn's wait.
  private let pollGroup: PollGroup = PollGroup()
  /// The commands that are running, terminating or lingering, in the order of their starts.
  private(set) var live: [Member] = []
  /// The commands that have ended, whose remaining output is forwarded for one command after the other.
  private var draining: [Member] = []
  /// The commands that have finished, and still have an unkillable process.
  private(set) var abandoned: [Member] = []
  /// Whether the owner is about to exit, so that no command waits for an unkillable process.
  var isStopping: Bool = false
  /// Whether `interruptAll()` was called, after which output that cannot be forwarded at once is discarded.
  private(set) var isInterrupted: Bool = false
  /// The processes whose output was forwarded to a stdout that had lost its reader during a stop.
  private(set) var pidsWithLostOutput: Set<pid_t> = []
  private var cachedProcessTable: (table: ProcessTable, expiry: Instant)?

  /// Creates a supervisor, and raises the limit on open descriptors for `concurrency` commands at a time.
  init(
    _ options: Command.Options, concurrency: Int, outputSink: @escaping CommandOutput.Sink,
    reportUnstoppable: @escaping (UnstoppableProcess) -> Void,
    grantsLongGracePeriod: @escaping (Member) -> Bool = { _ in false }
  ) {
    killAfter = options.killAfter
    finishesOneAtATime = options.outputMode == .captured
    self.outputSink = outputSink
    self.reportUnstoppable = reportUnstoppable
    self.grantsLongGracePeriod = grantsLongGracePeriod
    Files.raiseDescriptorLimit(toHold: Self.descriptorsPerCommand * concurrency)
  }

  /// The number of commands that `drainAndTakeFinished(at:)` has yet to return.
  var count: Int { live.count + draining.count }

  /// The latest time for the next calls of `processDeadlines(at:isSuccess:)` and `drainAndTakeFinished(at:)`.
  var nextDeadline: Instant {
    if draining.first(where: { !mustAwaitFile($0) })?.child.output.isDrainBlocked == false { return .past }
    var deadline = Instant.never
    for run in live { deadline = min(deadline, run.nextDeadline) }
    for run in abandoned { deadline = min(deadline, run.nextCheckTime) }
    return deadline
  }

  /// The newest process group of a running command that was passed to `reportUnstoppable`.
  var unstoppableGroup: pid_t? { live.lazy.compactMap(\.unstoppableGroup).last }

  /// Returns the command with this process ID that has not been reaped.
  func member(withPID pid: pid_t) -> Member? { live.first { $0.child.pid == pid && !$0.hasBeenReaped } }

  func add(_ run: Member) { live.append(run) }

  // MARK: Time limits and termination

  /// Checks the processes of the commands that are ending; call this in each turn, after reaping all children.
  ///
  /// A command for which `isSuccess` is true does not wait for an unkillable process.
  ///
  /// - Returns: The commands that have reached their time limit, which is cleared.
  func processDeadlines(at now: Instant, isSuccess: (Member) -> Bool) -> [(
    run: Member, limit: CommandRun.TimeLimit.Kind
  )] {
    var overdueRuns: [(run: Member, limit: CommandRun.TimeLimit.Kind)] = []
    for run in live {
      let needsCheck: Bool = run.nextCheckTime <= now || run.hasBeenReaped
      let progress: Progress = needsCheck ? checkProcesses(of: run, at: now) : .ending
      if progress == .ended {
        run.record(.processesGone, at: now)
        beginDraining(run, at: now)
      } else if needsCheck, run.lifecycle.killState == .failed, isStopping || isSuccess(run) {
        run.record(.processesAbandoned, at: now)
        run.child.isAbandoned = true
        beginDraining(run, at: now)
      } else if let limit = run.takeTimeLimit(passedAt: now) {
        overdueRuns.append((run, limit))
      }
    }
    return overdueRuns
  }

  /// Terminates a command with a result or, if the command has exited by itself, stops the processes that it has left.
  func stop(_ run: Member, result: RunResult) {
    if run.hasBeenReaped || run.child.hasExited { run.requestStop() } else { terminate(run, result: result) }
  }

  /// Sends SIGTERM to a command's processes and schedules SIGKILL, unless the command is already terminating.
  ///
  /// A command that has been reaped only gets the result.
  func terminate(_ run: Member, result: RunResult = .interrupted) {
    guard !run.isTerminating else { return }
    run.recordTermination(result: result, killAfter: killAfter)
    guard !run.hasBeenReaped else { return }
    sendTermination(to: run)
    // The end of stdin also reaches processes of another user. While a task is only partly written, the pipe stays open,
    // because a resident command could take that part for a whole task.
    if run.child.stdinPipe?.hasUnsent == false { run.child.stdinPipe?.close() }
  }

  /// Stops the first matching command, because its task was cancelled.
  func cancel(where predicate: (Member) -> Bool) {
    if let run = live.first(where: predicate) { stop(run, result: .cancelled) }
  }

  /// Stops all commands, because their tasks are requeued.
  func interruptAll() {
    isStopping = true
    isInterrupted = true
    for run in live { stop(run, result: .interrupted) }
  }

  /// Kills what exited commands have left running, without waiting for the end of their grace periods.
  func killLeftovers() {
    for run in live where run.lifecycle.isLingering && !run.wasKilled {
      let state: ProcessGroup.State = run.child.removeEmptyGroups()
      if state == .hasOwnProcesses { kill(run) }
    }
  }

  private func sendTermination(to run: Member) {
    // The search comes first, because the signal ends the parents by which descendants are found.
    run.child.trackDescendants(in: readProcessTable())
    run.child.terminate()
  }

  private func readProcessTable() -> ProcessTable {
    if let cachedProcessTable, !cachedProcessTable.expiry.hasPassed { return cachedProcessTable.table }
    let table = ProcessTable.read()
    cachedProcessTable = (table: table, expiry: .after(Self.processTableLifetime))
    return table
  }

  // MARK: Exits

  /// Reaps the command with this process ID, which has exited; `drainAndTakeFinished(at:)` later returns the command.
  ///
  /// - Returns: The command; nil if no running command has this process ID, in which case nothing is reaped.
  func reap(pid: pid_t) -> Member? {
    guard let run = member(withPID: pid) else { return nil }
    run.reap(killAfter: killAfter)
    guard !run.isTerminating else { return run }
    if run.wasStoppedFromOutside { run.child.trackDescendants(in: readProcessTable()) }
    removeFromPollGroup(run)
    return run
  }

  /// Kills the processes of an ending command if their time is up, and schedules the next check unless they are gone.
  private func checkProcesses(of run: Member, at now: Instant) -> Progress {
    let isCheckDue = run.nextCheckTime <= now
    if run.wasStoppedFromOutside {
      run.record(.workerSignalChecked(hasArrived: Signals.stopSignal != nil), at: now)
    }
    let areProcessesGone: Bool
    switch run.child.removeEmptyGroups() {
    case .empty:
      areProcessesGone = true
    case .hasOwnProcesses:
      if run.mustStopLeftovers {
        sendTermination(to: run)
        run.record(.leftoversSignalled, at: now)
      }
      if run.lifecycle.killTime <= now { killOrExtendGracePeriod(of: run, at: now) }
      areProcessesGone = isCheckDue && hasOnlyZombies(run, at: now)
      if isCheckDue, !areProcessesGone { reportIfUnkillable(run, at: now) }
    case .hasOnlyForeignProcesses(let group):
      if run.isTerminating { handleUnstoppable(group, of: run) }
      areProcessesGone = !run.isTerminating
    }
    let awaitsSignal: Bool = run.lifecycle.outsideStop?.workerSignalDeadline != nil
    guard areProcessesGone, run.hasBeenReaped || run.isAbandoned, !awaitsSignal else {
      let interval = run.isAbandoned ? Self.abandonedCheckInterval : Self.checkInterval
      if isCheckDue { run.scheduleCheck(after: interval, from: now) }
      return .ending
    }
    return .ended
  }

  private func beginDraining(_ run: Member, at now: Instant) {
    removeFromPollGroup(run)
    live.removeAll { $0 === run }
    draining.append(run)
    run.child.output.finishCollecting()
    if run.child.output.isTruncated { run.record(.outputTruncated, at: now) }
  }

  private func killOrExtendGracePeriod(of run: Member, at now: Instant) {
    let mayExtend: Bool = run.hasExitStatus && now < run.reapTime + RunLifecycle.longGracePeriod
    if mayExtend, grantsLongGracePeriod(run), case .program = readLeftovers(of: run) {
      run.record(.gracePeriodExtended, at: now)
    } else {
      kill(run)
    }
  }

  private func kill(_ run: Member) {
    if run.isTerminating || run.wasStoppedFromOutside { run.child.trackDescendants(in: readProcessTable()) }
    if run.hasExitStatus { run.killedLeftovers = readLeftovers(of: run) }
    run.child.kill()
    run.record(.killSent, at: .now)
  }

  private func readLeftovers(of run: Member) -> Leftovers {
    Leftovers(run.child.processes(in: readProcessTable()))
  }

  /// Returns whether a command's groups only have zombies, which workq cannot reap if their parent is a daemon.
  ///
  /// A killed process with much memory may take seconds to become a zombie. If /proc shows nothing, SIGKILL must suffice.
  private func hasOnlyZombies(_ run: Member, at now: Instant) -> Bool {
    guard run.isAbandoned || (run.hasBeenReaped && run.reapTime + Self.zombieCheckDelay <= now) else {
      return false
    }
    let processes = run.child.processes(in: readProcessTable())
    return processes.isEmpty ? run.wasKilled : processes.allSatisfy(\.isZombie)
  }

  private func handleUnstoppable(_ group: pid_t, of run: Member) {
    // These processes would wait for more input, and no other process is left that could misread a part of a task.
    if run.hasBeenReaped { run.child.stdinPipe?.close() }
    guard run.unstoppableGroup == nil else { return }
    run.unstoppableGroup = group
    reportUnstoppable(.foreign(group: group))
  }

  private func reportIfUnkillable(_ run: Member, at now: Instant) {
    guard case .sent(let killTime) = run.lifecycle.killState,
      now - killTime >= UnstoppableProcess.maxKillDuration
    else { return }
    run.record(.killFailed, at: now)
    let process = run.child.processes(in: readProcessTable()).first { !$0.isZombie }
    reportUnstoppable(.unkillable(pid: process?.pid ?? run.child.pid, name: process?.name))
  }

  /// Forwards some output of the commands that have ended, and removes and returns the commands that have none left.
  ///
  /// The amount per call is bounded, so that gigabytes of output, or a reader that does not read, delay nothing else.
  func drainAndTakeFinished(at now: Instant) -> [Member] {
    var byteBudget = CommandOutput.maxBytesPerTurn
    var finishedRuns: [Member] = []
    // Each file has its own output, so a command may overtake one whose file is still being synced.
    for run in draining where !mustAwaitFile(run) {
      if isInterrupted { byteBudget = CommandOutput.maxBytesPerTurn }
      let forwardResult = run.child.output.drain(byteBudget: &byteBudget) { forward($1, of: run, to: $0) }
      if forwardResult == .incomplete {
        guard isInterrupted else { break }
        // The rest of the output is lost, so the run must count as interrupted, which makes its task run again.
        terminate(run)
      }
      run.record(.outputForwarded, at: now)
      finishedRuns.append(run)
      if finishesOneAtATime { break }
    }
    if !finishedRuns.isEmpty { draining.removeAll { $0.lifecycle.isFinished } }
    for run in finishedRuns where run.isAbandoned { abandoned.append(run) }
    return finishedRuns
  }

  /// Returns whether a command's file is still being written or synced; whoever learns of the task's end expects a complete file.
  private func mustAwaitFile(_ run: Member) -> Bool { run.child.output.awaitsFile && !isInterrupted }

  /// Removes and returns the abandoned commands whose processes are gone.
  func takeVanished(at now: Instant) -> [Member] {
    var vanishedRuns: [Member] = []
    for run in exchange(&abandoned, with: []) {
      switch checkProcesses(of: run, at: now) {
      case .ended: vanishedRuns.append(run)
      case .ending: abandoned.append(run)
      }
    }
    return vanishedRuns
  }

  /// Gives up the running commands, and hands their output to cat(1), so that they can write after workq has exited.
  func detachRunning() {
    for run in live where !run.lifecycle.isLingering {
      run.child.isAbandoned = true
      run.child.output.detach()
    }
  }

  // MARK: Input and output

  /// Makes the event loop wait for the result lines and the output of all commands.
  ///
  /// While many commands run, a command joins the poll group if all its descriptors are being read. Other commands are
  /// watched one by one.
  func watch(on loop: inout EventLoop) {
    loop.watch(pollGroup)
    let usesPollGroup = live.count > Self.maxCommandsWithoutPollGroup
    for run in live where !run.isInPollGroup {
      // A line that a background process writes is no result.
      guard !run.lifecycle.isLingering else {
        run.child.output.watch(on: &loop)
        continue
      }
      if usesPollGroup, run.child.isReadingOutput { run.isInPollGroup = pollGroup.insert(run.child.readEnds) }
      guard !run.isInPollGroup else { continue }
      if !run.child.resultChannel.hasRejectedLine { loop.watch(run.child.resultChannel.readEnd) }
      run.child.output.watch(on: &loop)
    }
    draining.first?.child.output.watch(on: &loop)
  }

  private func forward(_ bytes: ArraySlice<UInt8>, of run: Member, to stream: OutputStream) {
    outputSink(stream, bytes)
    if stream == .stdout, OutputRelay.isStdoutBrokenDuringStop { pidsWithLostOutput.insert(run.child.pid) }
  }

  private func removeFromPollGroup(_ run: Member) {
    if run.isInPollGroup { pollGroup.remove(run.child.readEnds) }
    run.isInPollGroup = false
  }

  /// Returns the live commands, without the members of the poll group unless that group is ready.
  private func possiblyReadyMembers(_ ready: DescriptorSet) -> [Member] {
    pollGroup.isReady(in: ready) ? live : live.filter { !$0.isInPollGroup }
  }

  /// Returns the commands whose result channels are readable.
  func membersWithResultLines(_ ready: DescriptorSet) -> [Member] {
    possiblyReadyMembers(ready).filter {
      ready.contains($0.child.resultChannel.readEnd) && !$0.lifecycle.isLingering
    }
  }

  /// Reads what commands have written to stdout and stderr.
  func readOutput(_ ready: DescriptorSet) {
    draining.first?.child.output.unblockIfWritable(ready)
    for run in possiblyReadyMembers(ready) {
      run.child.output.readIfReady(ready) { forward($1, of: run, to: $0) }
      if !run.child.isReadingOutput { removeFromPollGroup(run) }
    }
  }
}
