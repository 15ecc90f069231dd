/// Keeps a worker from requeueing a task near a quorum queue's delivery limit while an alarm blocks the task's copy.
///
/// RabbitMQ 4.0 to 4.2 drop a task after 20 requeues of any kind, and only a copy resets that count. Under cron, each worker
/// would give up on the copy and use up one requeue, so the worker stays until the alarm ends (`BlockedCopyTests`).
package struct DeliveryLimitGuard {
  /// The delivery count from which a task is close to the default limit.
  package static let criticalDeliveryCount: Int = 15

  let tasks: TaskTable
  let shutdown: Shutdown
  let gates: Gates
  let sourceBroker: SourceBroker
  let publisher: CopyPublisher

  /// Whether a protected task can only wait for its blocked publish, as the worker's own limits then do, too.
  var awaitsEndOfAlarm: Bool {
    guard tasks.publishingCount > 0, publisher.isBlocked else { return false }
    return tasks.settling(.publishing).contains { task in
      task.currentPublish?.waitsIndefinitely == true ? protects(task) : requiresReplacement(of: task)
    }
  }

  /// Returns whether a worker that `awaitsEndOfAlarm` may give up on the publish of a task.
  ///
  /// A copy that was sent arrives when the alarm ends, because its connection stays open, so a requeue would double the task.
  func mayRequeue(_ task: HeldTask) -> Bool { !protects(task) && task.currentPublish?.wasSent == false }

  /// Returns whether a task needs its replacement however late that is, because the task cannot run instead.
  func requiresReplacement(of task: HeldTask) -> Bool {
    protects(task) && !gates.gate(of: task.queue).admitsDeliveries
  }

  /// Returns whether a few more nacks would make a quorum queue with the default limit drop a task.
  func isEndangeredByNack(_ task: HeldTask) -> Bool {
    guard task.history.deliveryCount >= Self.criticalDeliveryCount, task.ackState == .unacked else {
      return false
    }
    return sourceBroker.version?.limitsNacksByDefault == true
  }

  private func protects(_ task: HeldTask) -> Bool {
    let mustExit = shutdown.hasSignal || shutdown.reason?.isFailure == true
    return isEndangeredByNack(task) && !mustExit
  }
}
