internal import SystemSupport

/// Decides what the processes that a successful command leaves running mean for the command's tasks.
///
/// The worker cannot tell a helper from the work itself, so a task whose process it has to kill is parked. The user can
/// allow helpers with an explicit `--on-exit STATUS=ack`. Only the status 0 is a success without that option, so the rule
/// applies to no other status.
struct BackgroundRule {
  let environment: WorkerEnvironment

  /// Returns whether the programs that a command has left get more time, because they may be about to end.
  func grantsLongGracePeriod(to process: TaskProcess) -> Bool {
    !process.isResident && applies(to: process) && syntax(of: process) == nil
  }

  /// Returns why a finished command has not done its work; nil if the worker has killed nothing that matters.
  ///
  /// The reason has no pid and no arguments, because `workq failed` groups tasks by their reason.
  func undoneReason(of process: TaskProcess) -> String? {
    guard let leftovers = process.killedLeftovers, !process.isResident, applies(to: process) else {
      return nil
    }
    let syntax: BackgroundSyntax? = syntax(of: process)
    let program: String
    switch leftovers {
    case .program(let name?): program = "'\(name.sanitized)'"
    case .program(name: nil): program = "a process"
    case .sleep where syntax != nil: program = "'sleep'"
    case .sleep, .zombies: return nil
    }
    let cure: String =
      syntax == .ampersandRedirection
      ? "in sh, '&>log' starts a program in the background: for the foreground, write '>log 2>&1'"
      : "run it in the foreground, and parallel work with --jobs"
    return "killed \(program) in the background after the command had succeeded, so a retry repeats its work "
      + "(\(cure); for a helper, add --on-exit 0=ack)"
  }

  /// Returns whether a resident command, whose tasks are settled before its exit, deserves a warning instead.
  func needsWarning(_ process: TaskProcess) -> Bool {
    process.isResident && process.killedLeftovers != nil && process.unfinishedCount == 0
      && applies(to: process)
  }

  /// Returns whether a command has succeeded by the default meaning of the status 0.
  private func applies(to process: TaskProcess) -> Bool {
    guard case .exited(let status) = process.result,
      environment.options.retryPolicy.actionsByExitStatus[0] == nil
    else { return false }
    // A result line replaces the exit status for its task.
    let countsExitStatus: Bool = process.keptResults.isEmpty || process.unfinishedCount > 0
    return (countsExitStatus && status == 0) || process.keptResults.contains { $0.line.exitStatus == 0 }
  }

  private func syntax(of process: TaskProcess) -> BackgroundSyntax? {
    process.anyTask.flatMap { environment.findBackgroundSyntax($0.message.body) }
  }
}
