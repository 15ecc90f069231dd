internal import WorkQueue

/// Tells a person that a `--drain` has got no task, because a silent exit with 0 looks like finished work.
///
/// The usual causes are a misspelt queue, and a list that is piped into the worker, as into xargs(1).
enum EmptyDrainAdvice {
  /// Prints the note at a terminal; the caller must not have given other advice about the missing tasks.
  static func report(for options: Worker.Options, counts: TaskCounts, settings: Settings) {
    guard options.limits.drains, counts == TaskCounts() else { return }
    let output: OutputSettings = settings.output
    // Simulated work prints the tutorial's line, and the other formats report the stop with its counts.
    let hasOtherReport: Bool = options.command == nil || output.isVerbose || output.isJSON || output.logsJSON
    guard !hasOtherReport else { return }
    var note: String = "got no task from \(options.quotedQueueNames)"
    if StandardStreams.stdinIsRedirected {
      let command: String = settings.connection.suggestedCommand(
        "publish", "--lines -q", Quoted.shellWord(options.queues[0]))
      note += "; tasks do not come from stdin (pass a list to: \(command))"
    }
    output.console.terminalNote(note)
  }
}
