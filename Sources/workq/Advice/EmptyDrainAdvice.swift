internal import WorkQueue

/// Tells a person that a `--drain` has got no task, because a silent exit with 0 looks like finished work.
///
/// The usual causes are the wrong queue, and a list that is piped into the worker, as into xargs(1).
enum EmptyDrainAdvice {
  /// Prints the note at a terminal; the caller must not have given other advice about the missing tasks.
  static func report(for options: Worker.Options, counts: TaskCounts, settings: Settings) {
    guard options.limits.drains, counts == TaskCounts() else { return }
    let output: OutputSettings = settings.output
    // Simulated work prints the tutorial's line, and the other formats report the stop with its counts.
    let hasOtherReport: Bool = options.command == nil || output.isVerbose || output.isJSON || output.logsJSON
    guard !hasOtherReport else { return }
    let stdinSuffix: String = stdinNote(for: options.queues[0], settings: settings).map { "; \($0)" } ?? ""
    output.console.terminalNote("got no task from \(options.quotedQueueNames)\(stdinSuffix)")
  }

  /// Returns how to turn a list into tasks; nil unless the worker's stdin may have such a list.
  static func stdinNote(for queue: String, settings: Settings) -> String? {
    guard StandardStreams.stdinIsRedirected else { return nil }
    let command: String = settings.connection.suggestedCommand(
      "publish", "--lines -q", Quoted.shellWord(queue))
    return "tasks do not come from stdin (pass a list to: \(command))"
  }
}
