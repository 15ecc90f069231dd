internal import AMQP
internal import SystemSupport
internal import WorkQueue

/// Says that `--max-time` has ended a drain while tasks wait, because the exit code 0 looks like finished work.
enum TimeUpReport {
  /// How long the count may delay the worker's exit.
  private static let timeout: Duration = .seconds(2)

  /// Prints the line if it applies, and returns whether it has.
  static func report(
    for options: Worker.Options, counts: TaskCounts, findings: DrainFindings, settings: Settings
  ) -> Bool {
    let console: Console = settings.output.console
    guard !console.isQuiet else { return false }
    var phrases: [String] = []
    do {
      try settings.withConnection(for: "work", by: .after(timeout)) { connection, _ in
        phrases = try options.queues.compactMap { queue in
          let count = Int(try connection.status(ofQueue: queue, retryTimeout: timeout)?.readyCount ?? 0)
          return count > 0 ? "\(NumberFormat.taskCount(count)) waiting in '\(queue)'" : nil
        }
      }
    } catch {
      console.debug("cannot count the waiting tasks: \((error as? Failure)?.message ?? "\(error)")")
      phrases = ["an unknown number of tasks waiting"]
    }
    let retryCount: Int = findings.retries.reduce(counts.scheduledRetryCount) { $0 + $1.count }
    if retryCount > 0 { phrases.append("\(NumberFormat.taskCount(retryCount)) scheduled for retry") }
    guard !phrases.isEmpty else { return false }
    console.info("--max-time has ended the drain, with \(phrases.joined(separator: ", and "))")
    return true
  }
}
