internal import AMQP
internal import SystemSupport
internal import WorkQueue

/// Says after a `--drain` that tasks are scheduled for retry.
///
/// A run without tasks says so only to a person, because cron would mail the line. A run with tasks says so if it has
/// `--wait-for-retries`, which waits only for its own retries, so that its summary looks as if nothing were left.
///
/// An error while looking for these tasks only omits the advice.
enum ScheduledRetryAdvice {
  /// How long the search may delay the worker's exit.
  private static let timeout: Duration = .seconds(2)

  /// Prints the advice if it applies, and returns whether it has named any retries.
  static func report(for options: Worker.Options, counts: TaskCounts, settings: Settings) -> Bool {
    let console = settings.output.console
    let isEmptyRun = counts == TaskCounts()
    let isWanted = isEmptyRun ? Console.stderrIsTerminal : options.limits.waitsForRetries
    guard options.limits.drains, isWanted, !console.isQuiet, Signals.stopSignal == nil else { return false }
    var hasNamedRetries: Bool = false
    do {
      try settings.withConnection(for: "work", by: .after(timeout)) { connection, _ in
        let registry = try QueueRegistry.read(at: connection.address, options: connection.options)
        for queue in options.queues {
          let family = QueueFamily(workQueue: queue, relatedNames: registry?.entries[queue] ?? [])
          var reader = QueueStatusReader(
            families: [family.filtered(byRoles: .retry)], verifiesEmptyQueues: false)
          let count = try reader.readQueues(on: &connection).reduce(0) {
            $0 + Int($1.status?.readyCount ?? 0)
          }
          guard count > 0 else { continue }
          let command = settings.connection.suggestedCommand("retry", Quoted.queueArgument(queue), "--now")
          let tasks = NumberFormat.taskCount(count)
          let subject = isEmptyRun ? "no task waits in '\(queue)', but \(tasks)" : "\(tasks) of '\(queue)'"
          console.info(
            "\(subject) \(count == 1 ? "is" : "are") "
              + "scheduled for retry (to make \(count == 1 ? "it" : "them") due now: \(command))")
          hasNamedRetries = true
        }
      }
    } catch {
      console.debug("cannot look for scheduled retries: \((error as? Failure)?.message ?? "\(error)")")
    }
    return hasNamedRetries
  }
}
