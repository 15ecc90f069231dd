internal import AMQP
internal import WorkQueue

/// Says how many delayed tasks `wait`, `purge` or `retry` has left alone, as far as the registry lists their queues.
struct DelayedTaskAdvice {
  /// Each work queue that has listed delay queues, with only those queues.
  private let families: [QueueFamily]

  init(workQueues: [String], registry: RegistryContents) {
    let names = registry.delayQueueNames(at: WallClock.secondsSince1970)
    families = workQueues.compactMap { queue in
      names[queue].map { QueueFamily(workQueue: queue, relatedNames: $0).filtered(byRoles: .delay) }
    }
  }

  /// Whether there is a delay queue to look at.
  var isApplicable: Bool { !families.isEmpty }

  /// Counts the delayed tasks, and prints a line with the `remedy` for each work queue that has some.
  func report(remedy: String, on connection: inout Connection, console: Console) throws(AMQPError) {
    for family in families {
      var reader = QueueStatusReader(families: [family], verifiesEmptyQueues: false)
      let snapshots = try reader.readQueues(on: &connection)
      let count = snapshots.reduce(0) { $0 + Int($1.status?.readyCount ?? 0) }
      if count > 0 {
        let tasks =
          count == 1 ? "1 delayed task remains" : "\(NumberFormat.grouped(count)) delayed tasks remain"
        console.warning("\(tasks) for '\(family.workQueue)' (\(remedy))")
      } else if snapshots.contains(where: { $0.error != nil }) {
        console.warning("delayed tasks may remain for '\(family.workQueue)' (\(remedy))")
      }
    }
  }
}
