internal import AMQP
internal import WorkQueue

/// `workq purge` without `--delete` or a filter: removes the ready tasks of a family, and leaves its queues.
struct FamilyEmptier {
  let settings: Settings
  private var console: Console { settings.output.console }
  private var report: PurgeReport { PurgeReport(settings: settings) }

  func empty(_ family: FamilySnapshot, on connection: inout Connection) throws {
    let work = family.work
    guard !settings.purge.isDryRun else { return report.printDryRun(family.related + [work]) }
    // A work queue with consumers comes first, so that workers do not start its tasks during a wait for readers.
    let earlierCount = try work.hasConsumers ? connection.performRemoval(.purge(family.workQueue)) : 0
    do {
      let failure = try settings.forEachContinuingOnFailure(family.related, on: &connection) {
        // A reader may be saving the tasks, so it may finish unless a worker could start them meanwhile.
        try empty($0, waitsFirst: $0.member.role == .failed || !work.hasConsumers, on: &$1)
      }
      if let failure { throw failure }
    } catch {
      if work.hasConsumers { report.printResult(work, removedCount: earlierCount) }
      throw error
    }
    // The work queue always comes last, because the delay queues may have dead-lettered tasks to it meanwhile.
    if !work.isMissing { try empty(work, waitsFirst: false, adding: earlierCount, on: &connection) }
  }

  /// Purges a queue after its readers, whose unacked tasks `queue.purge` would leave; unless `waitsFirst`, also at once.
  private func empty(
    _ queue: QueueSnapshot, waitsFirst: Bool, adding earlierCount: UInt32 = 0, on connection: inout Connection
  ) throws {
    let name = queue.member.name
    var removedCount = try waitsFirst ? 0 : earlierCount + connection.performRemoval(.purge(name))
    var lock: ReadingLock
    do {
      lock = try .acquire(for: name, on: &connection) { ReportingBrowser.reportWait(for: name, to: console) }
      // After a wait in vain, the tasks that have arrived meanwhile must stay.
      if try lock != .timedOut || (waitsFirst && !hasGrown(queue, on: connection)) {
        removedCount += try connection.performRemoval(.purge(name))
      }
    } catch {
      if !waitsFirst { report.printResult(queue, removedCount: removedCount) }
      throw error
    }
    report.printResult(queue, removedCount: removedCount)
    // The consumer that was seen before may have been a reader.
    let consumerCount = try queue.hasConsumers ? connection.status(ofQueue: name)?.consumerCount ?? 0 : 0
    if lock == .timedOut {
      console.alwaysWarn("stopped waiting for another command that reads '\(name)', so tasks may remain")
    }
    if consumerCount > 0 {
      let holders = consumerCount == 1 ? "its consumer has" : "its \(consumerCount) consumers have"
      console.warning("tasks of '\(name)' that \(holders) received are not purged")
    }
    try lock.release(on: connection)
  }

  private func hasGrown(_ queue: QueueSnapshot, on connection: Connection) throws(AMQPError) -> Bool {
    try (connection.status(ofQueue: queue.member.name)?.readyCount ?? 0) > (queue.status?.readyCount ?? 0)
  }
}
