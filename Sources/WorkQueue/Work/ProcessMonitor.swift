internal import SystemSupport

/// Watches, reaps and kills the worker's child processes.
///
/// `TaskScheduler.advance()` settles the tasks whose processes have ended here. Simulated work has no commands, but such a
/// worker still reaps the children that it inherits.
struct ProcessMonitor {
  /// How long commands may take to exit after a second signal before they are killed, and again after that.
  private static let exitTimeout: Duration = .seconds(1)

  let environment: WorkerEnvironment
  let tasks: TaskTable
  let scheduler: TaskScheduler

  /// Nil if the work is simulated.
  private var runner: (any CommandRunner)? { scheduler.commandRunner }

  /// Whether a process of the command is left, including a resident process without tasks, or output of a process.
  var hasProcesses: Bool { runner?.pool.isEmpty == false }

  func watch(on loop: inout EventLoop) { runner?.watch(on: &loop) }

  /// Reads what the commands have written to those of their descriptors that are ready, and reaps the children that have
  /// exited.
  ///
  /// Call this before `TaskScheduler.advance()`: after the worker was stalled, a command that has exited in time must not
  /// count as timed out.
  func poll(_ ready: DescriptorSet, signals: borrowing Signals) {
    runner?.read(ready)
    let hasChildChanged = signals.takeChildEvent()
    if hasChildChanged { reapChildren() }
  }

  /// Reaps the children that have exited, including those inherited from commands or as PID 1 of a container.
  private func reapChildren() {
    while let change = ChildProcess.pollStateChange() {
      switch change {
      case .exited(let pid):
        let wasCommand = runner?.reap(pid: pid) ?? false
        if !wasCommand { ChildProcess.reap(pid) }
      case .stopped(let pid, let signal):
        guard let task = runner?.oldestTask(ofProcess: pid) else { continue }
        environment.report(.commandStopped(task, signal: signal))
      }
    }
  }

  // MARK: Stopping

  /// Asks resident processes to exit, once no task is left for them.
  func closeIdleProcesses() { runner?.closeIdleProcesses() }

  /// Reports the files of `--output-dir` whose output is lost, because the worker exits now.
  func reportIncompleteFiles() { runner?.pool.reportIncompleteFiles() }

  /// Interrupts all tasks, and blocks until the commands have exited.
  ///
  /// Commands get SIGKILL after a second at most, or as soon as `receiveStopSignal` returns true.
  func terminateCommands(signals: borrowing Signals, receiveStopSignal: () -> Bool) {
    scheduler.interrupt()
    var deadline = Instant.after(min(Self.exitTimeout, environment.options.command?.killAfter ?? .zero))
    var hasKilled = false
    while true {
      if tasks.runningCount == 0 {
        closeIdleProcesses()
        guard hasProcesses else { return }
      }
      let hasNewSignal = receiveStopSignal()
      if hasKilled, deadline.hasPassed {
        runner?.pool.abandonProcesses()
        return
      }
      if !hasKilled, hasNewSignal || deadline.hasPassed {
        // Without this step, a command's leftovers would seem to have ended by themselves, and its task would be acked.
        runner?.pool.supervisor.killLeftovers()
        ProcessGroup.killAll()
        hasKilled = true
        deadline = .after(Self.exitTimeout)
      }
      // No SIGCHLD reports the exit of another user's process, so the groups are polled.
      let nextPoll = min(Instant.after(Self.exitTimeout / 10), scheduler.nextDeadline)
      EventLoop.wait(for: [signals.descriptor, signals.childDescriptor], until: min(deadline, nextPoll))
      signals.takeChildEvent()
      reapChildren()
      scheduler.advance()
    }
  }
}
