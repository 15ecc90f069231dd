internal import SystemSupport

/// Decides from the counts around an outage whether RabbitMQ may hold due retries that no count includes.
///
/// A delay queue that dead-letters a task while the broker is still starting finds no target, and tries again only after
/// `dead_letter_worker_publisher_confirm_timeout`. Meanwhile the task is ready in no queue. This was seen after some
/// restarts of RabbitMQ 3.13; `WaitFaultTests` imitates it.
package struct HiddenRetries {
  /// The broker's default timeout of three minutes, and a margin for the tasks to arrive.
  package static let maxDuration: Duration = .seconds(200)
  /// How long a drain waits for a retry that a full work queue has refused, which was seen to take up to two timeouts.
  package static let maxDurationAtFullQueue: Duration = .seconds(420)

  /// The ready count of each delay queue at the last complete count.
  private var scheduledCounts: [QueueFamily.Member: Int] = [:]
  private var lastCountTime: Instant = .past
  private var hasOutageSinceLastCount: Bool = false
  /// Until when tasks may be hidden.
  private(set) var endTime: Instant = .past

  /// Records that the broker is unreachable.
  mutating func recordOutage() { hasOutageSinceLastCount = true }

  /// Records a count; a queue that cannot be counted is an outage, too.
  mutating func record(_ workloads: [Workload], at time: Instant) {
    guard workloads.allSatisfy({ $0.countError == nil }) else { return recordOutage() }
    var newCounts: [QueueFamily.Member: Int] = [:]
    for snapshot in workloads.flatMap(\.snapshots.related) where snapshot.member.delay != nil {
      newCounts[snapshot.member] = Int(snapshot.status?.readyCount ?? 0)
    }
    // After an outage that is longer than the delay, new retries may have taken the place of the due ones.
    let haveTasksLeft = scheduledCounts.contains { queue, count in
      count > 0 && ((newCounts[queue] ?? 0) < count || (queue.delay ?? .zero) <= time - lastCountTime)
    }
    let wereTasksHidden = lastCountTime < endTime
    if hasOutageSinceLastCount, haveTasksLeft || wereTasksHidden { endTime = time + Self.maxDuration }
    hasOutageSinceLastCount = false
    scheduledCounts = newCounts
    lastCountTime = time
  }
}
