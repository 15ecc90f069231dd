internal import AMQP
internal import SystemSupport
internal import WorkQueue

/// Tells a person whose `--drain` has found no task that tasks are scheduled for retry.
///
/// An error while looking for these tasks only omits the advice.
enum ScheduledRetryAdvice {
  /// How long the search may delay the worker's exit.
  private static let timeout: Duration = .seconds(2)

  static func report(for options: Worker.Options, settings: Settings) {
    let console = settings.output.console
    guard Console.stderrIsTerminal, !console.isQuiet, Signals.stopSignal == nil else { return }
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
          console.terminalNote(
            "no task waits in '\(queue)', but \(NumberFormat.taskCount(count)) \(count == 1 ? "is" : "are") "
              + "scheduled for retry (to make \(count == 1 ? "it" : "them") due now: \(command))")
        }
      }
    } catch {
      console.debug("cannot look for scheduled retries: \((error as? Failure)?.message ?? "\(error)")")
    }
  }
}
