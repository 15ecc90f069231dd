internal import WorkQueue

/// Says after a `--drain` that retries are left, although the exit code is 0.
///
/// A run without tasks says so only to a person, because cron would mail the line. A run with tasks says so if it has
/// `--wait-for-retries`, whose summary would look as if nothing were left.
enum ScheduledRetryAdvice {
  /// Prints the advice if it applies, and returns whether it has named any retries.
  static func report(
    _ retries: [CountedRetries], for options: Worker.Options, counts: TaskCounts, settings: Settings
  ) -> Bool {
    let isEmptyRun = counts == TaskCounts()
    let isWanted = isEmptyRun ? Console.stderrIsTerminal : options.limits.waitsForRetries
    // Without another consumer, either `--idle-timeout` has ended the wait for the retries, or `RunVerdict` names them.
    let namedRetries = retries.filter { $0.hasOtherConsumer ? isWanted : options.limits.waitsForRetries }
    for retries in namedRetries {
      let queue: String = retries.queue
      let command = settings.connection.suggestedCommand("retry", Quoted.queueArgument(queue), "--now")
      let tasks = NumberFormat.taskCount(retries.count)
      let subject = isEmptyRun ? "no task waits in '\(queue)', but \(tasks)" : "\(tasks) of '\(queue)'"
      settings.output.console.info(
        "\(subject) \(retries.count == 1 ? "is" : "are") "
          + "scheduled for retry (to make \(retries.count == 1 ? "it" : "them") due now: \(command))")
    }
    return !namedRetries.isEmpty
  }
}
