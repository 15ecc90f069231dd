/// The tasks of one work queue in all places, as `status --summary` shows them; a count is nil if it is unknown.
package struct QueueSummary: Equatable {
  /// The snapshot of the work queue.
  package let snapshot: QueueSnapshot
  /// The tasks that are ready in the work queue, or prefetched by a worker that has replied.
  package let waitingCount: Int?
  package let runningCount: Int?
  package let retryCount: Int?
  package let delayedCount: Int?
  package let parkedCount: Int?

  /// Combines the snapshots of a family with the `replies` of its workers, which are nil if these could not be asked.
  ///
  /// Without `knowsRegistry`, finding no retry queue or no delay queue does not show that there is none.
  package init(snapshots: FamilySnapshot, replies: [ControlReply]?, knowsRegistry: Bool) {
    func readyCount(of role: QueueFamily.Role) -> Int? {
      let chosen = snapshots.related.filter { $0.member.role == role }
      guard chosen.allSatisfy({ $0.status != nil }) else { return nil }
      guard knowsRegistry || role == .failed || !chosen.isEmpty else { return nil }
      return chosen.reduce(0) { $0 + Int($1.status?.readyCount ?? 0) }
    }
    snapshot = snapshots.work
    let workload = Workload(snapshots: snapshots, repliesByQueue: [snapshot.member.name: replies ?? []])
    waitingCount = snapshot.status == nil ? nil : workload.waitingCount
    let haveAllReplied = snapshot.error == nil && workload.silentConsumerCounts[workload.workQueue] == nil
    runningCount = haveAllReplied ? replies?.runningCount : nil
    retryCount = workload.hasBrokerRetries ? nil : readyCount(of: .retry)
    delayedCount = readyCount(of: .delay)
    parkedCount = readyCount(of: .failed)
  }
}
