package import AMQP

/// The tasks of one work queue, as far as the ready counts of its family and the replies of its workers show them.
package struct Workload: Equatable {
  package let snapshots: FamilySnapshot
  /// The replies of the work queue's workers.
  let workers: [ControlReply]
  /// For each queue of the family, the number of its consumers that have not replied, if there are any.
  ///
  /// Such a consumer may hold any number of tasks. It is another program, a worker with `--no-control`, a worker in its
  /// first second, or a command such as `workq retry`.
  let silentConsumerCounts: [String: Int]

  /// Combines the snapshots of a family with the replies of workers, by the name of the queue that they consume.
  ///
  /// `silentWorkerCounts` has the workers that had tasks and no longer reply, which need not be consumers any more.
  init(
    snapshots: FamilySnapshot, repliesByQueue: [String: [ControlReply]],
    silentWorkerCounts: [String: Int] = [:]
  ) {
    self.snapshots = snapshots
    workers = repliesByQueue[snapshots.workQueue] ?? []
    var silentCounts: [String: Int] = [:]
    for snapshot in snapshots.all {
      let name = snapshot.member.name
      // On a classic queue, a cancelled consumer hides a silent one, but only while its tasks keep the workload busy.
      let replyingCount = repliesByQueue[name]?.consumerCount ?? 0
      let silentCount = max(
        Int(snapshot.status?.consumerCount ?? 0) - replyingCount, silentWorkerCounts[name] ?? 0)
      if silentCount > 0 { silentCounts[name] = silentCount }
    }
    silentConsumerCounts = silentCounts
  }

  package var workQueue: String { snapshots.workQueue }

  // MARK: Counts

  /// The tasks that are ready in the work queue, or prefetched by a worker.
  package var waitingCount: Int { snapshots.readyCount(of: .work) + prefetchedCount }
  /// The tasks that workers have begun, and not settled yet.
  package var runningCount: Int { max(0, unfinishedCount - prefetchedCount) }
  /// The tasks in the retry queues and delay queues.
  package var scheduledCount: Int { snapshots.readyCount(of: .retry) + snapshots.readyCount(of: .delay) }
  /// The tasks that are waiting, running or scheduled.
  package var remainingCount: Int { waitingCount + runningCount + scheduledCount }
  package var hasTasks: Bool { remainingCount > 0 }
  /// Why one of the queues cannot be counted at present, if that is so.
  package var countError: AMQPError? { snapshots.all.lazy.compactMap(\.error).first }

  /// Whether a worker uses `--retry-by broker`, whose retries are in no count.
  var hasBrokerRetries: Bool { workers.contains(where: \.retriesByBroker) }

  private var prefetchedCount: Int { workers.reduce(0) { $0 + $1.prefetchedCount } }

  /// The tasks that workers hold.
  private var unfinishedCount: Int { workers.reduce(0) { $0 + $1.unfinishedCount } }

  // MARK: Stalls

  /// Why the tasks make no progress, or nil if they do or if the reason is unknown.
  var stall: Stall? {
    guard silentConsumerCounts[workQueue] == nil, workers.allSatisfy({ $0.runningCount + $0.keptCount == 0 })
    else {
      return nil
    }
    if snapshots.readyCount(of: .work) == 0 {
      let holdsEndedTasks = workers.contains { $0.unfinishedCount > $0.prefetchedCount }
      return holdsEndedTasks ? Stall(queue: workQueue, cause: .endedTasksHeld) : nil
    }
    if workers.isEmpty { return Stall(queue: workQueue, cause: .noWorker) }
    if workers.allSatisfy(\.isPaused) { return Stall(queue: workQueue, cause: .paused) }
    guard !workers.contains(where: \.isConsuming) else { return nil }
    guard let busyQueue = workers.lazy.compactMap(\.busyQueue).first else {
      return Stall(queue: workQueue, cause: .notConsumed)
    }
    return Stall(queue: workQueue, cause: .busyWithOtherQueue, otherQueue: busyQueue)
  }
}

/// The reason why the tasks of a work queue make no progress.
///
/// Two stalls are equal if they differ only in `otherQueue`, so that a set of stalls has each cause once.
package struct Stall: Hashable {
  package enum Cause {
    case noWorker
    /// `workq pause` has paused the workers.
    case paused
    /// The workers run tasks of `otherQueue`.
    case busyWithOtherQueue
    /// The workers do not consume, for example because of `--pause-after`.
    case notConsumed
    /// A worker holds tasks that have ended, because the broker does not accept their copies or outputs.
    case endedTasksHeld

    /// Whether a single count can find this cause in a worker that is between two tasks.
    var mayBeMomentary: Bool { self == .notConsumed || self == .endedTasksHeld }
  }

  package let queue: String
  package let cause: Cause
  package var otherQueue: String?

  package static func == (left: Stall, right: Stall) -> Bool {
    left.queue == right.queue && left.cause == right.cause
  }

  package func hash(into hasher: inout Hasher) {
    hasher.combine(queue)
    hasher.combine(cause)
  }
}
