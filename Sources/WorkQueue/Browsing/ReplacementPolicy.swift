internal import AMQP

/// Decides which tasks a `QueueBrowser` replaces by copies at the tail of their queue, instead of requeuing them.
///
/// Up to RabbitMQ 4.2, every requeue brings a task in a quorum queue closer to the delivery limit, at which the broker
/// drops the task. A policy can set that limit unseen. A copy starts again with a delivery count of 0 (`DeliveryLimitTests`,
/// "loses no task when 12 peeks and 12 moves return it to the queue"). In a small queue, where copies cost little, a
/// task is replaced after a single requeue.
struct ReplacementPolicy {
  /// The delivery count from which a task in a large queue is replaced, because one more requeue would make it a suspect.
  private static let deliveryCountThreshold: Int = RedeliveryPolicy.suspiciousDeliveryCount - 1
  private static let maxSmallQueueTaskCount: Int = 1000
  private static let maxSmallQueueByteCount: Int = 16 << 20

  let serverVersion: BrokerVersion?
  /// The number of ready tasks in the queue at the start.
  let readyCount: Int
  /// Whether the browser receives all ready tasks in any case.
  let receivesWholeQueue: Bool
  /// The limit with which the queue was declared, if it is known.
  var deliveryLimit: Int?
  /// Whether the browser reads the queue a second time, so that even one earlier delivery may have reached the limit.
  var isSecondReading: Bool = false
  /// Whether a task was replaced, and all tasks behind it are replaced, too, in order to keep the order of the queue.
  ///
  /// In a small queue, the browser receives the remaining tasks for that purpose alone.
  private(set) var replacesAllRemaining: Bool = false

  /// Returns whether the queue is known to drop a task at its next requeue.
  func isAtLimit(_ task: Delivery) -> Bool { deliveryLimit.map { task.history.deliveryCount >= $0 } ?? false }

  /// Decides whether to replace the next task that stays in the queue, and updates `replacesAllRemaining`.
  mutating func decideWhetherToReplace(_ task: Delivery) -> Bool {
    if replacesAllRemaining { return true }
    let history = task.history
    guard history.mustBeReplaced(on: serverVersion) || isAtLimit(task) else { return false }
    let isQueueSmall =
      readyCount <= Self.maxSmallQueueTaskCount
      && readyCount * task.message.body.count <= Self.maxSmallQueueByteCount
    let isNearLimit =
      isSecondReading || isAtLimit(task) || history.deliveryCount >= Self.deliveryCountThreshold
      || history.recordedStarts >= RedeliveryPolicy.maxRecordedStarts
    replacesAllRemaining = isQueueSmall || (receivesWholeQueue && isNearLimit)
    return isQueueSmall || isNearLimit
  }
}

extension DeliveryHistory {
  /// The delivery count from which a reader replaces a task although a nack does not count, because a killed reader does.
  private static let highDeliveryCount: Int = 10

  /// Returns whether a reader's nack could get the task dropped or parked; false if the broker is not RabbitMQ.
  func mustBeReplaced(on version: BrokerVersion?) -> Bool {
    guard version != nil else { return false }
    return hasCountedRequeue(on: version) || deliveryCount >= Self.highDeliveryCount
      || recordedStarts >= RedeliveryPolicy.maxRecordedStarts
  }
}
