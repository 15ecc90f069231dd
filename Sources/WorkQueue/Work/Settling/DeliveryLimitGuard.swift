/// Keeps a worker from requeueing a task near a quorum queue's delivery limit while an alarm blocks the task's copy.
///
/// RabbitMQ 4.0 to 4.2 drop a task after 20 requeues of any kind, and only a copy resets that count. Under cron, each worker
/// would give up on the copy and use up one requeue, so the worker stays until the alarm ends (`BlockedCopyTests`).
struct DeliveryLimitGuard {
  let tasks: TaskTable
  let shutdown: Shutdown
  let gates: Gates
  let sourceBroker: SourceBroker
  let publisher: CopyPublisher

  /// The number of tasks for which the worker's own limits wait, as they do for running tasks.
  var blockedCount: Int {
    tasks.publishingCount > 0 && publisher.isBlocked ? tasks.settling(.publishing).count(where: protects) : 0
  }

  /// Returns whether a publishing task must stay unacked, although the worker gives up on the other publishes.
  func awaitsEndOfAlarm(_ task: HeldTask) -> Bool { publisher.isBlocked && protects(task) }

  /// Returns whether a task needs its replacement however late that is, because the task cannot run instead.
  func requiresReplacement(of task: HeldTask) -> Bool {
    protects(task) && !gates.gate(of: task.queue).admitsDeliveries
  }

  private func protects(_ task: HeldTask) -> Bool {
    guard task.history.isNearDeliveryLimit, task.ackState == .unacked else { return false }
    guard let version = sourceBroker.version else { return false }
    let mustExit = shutdown.hasSignal || shutdown.reason?.isFailure == true
    return version.hasDefaultDeliveryLimit && version.countsEveryRequeue && !mustExit
  }
}
