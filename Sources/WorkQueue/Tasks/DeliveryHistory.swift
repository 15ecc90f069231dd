package import AMQP

/// What a delivery's flag and headers say about earlier deliveries of its task, and whether it may be a poison message.
///
/// A quorum queue counts every requeue in `x-delivery-count`: after a crash or a lost connection, and up to RabbitMQ
/// 4.2 also after an orderly shutdown or `workq peek`. From 4.0 on, the queue drops or dead-letters a task whose count
/// exceeds 20, unless it has another delivery limit. So the count says little about the task, and must be kept away
/// from that limit (`DeliveryLimitTests`).
///
/// The worker therefore replaces an often requeued task by a copy at the tail of its queue. The copy's count starts at
/// zero, and its header `x-workq-starts` counts only the runs that were started and never finished. A classic queue
/// counts nothing, and only sets the redelivered flag.
package struct DeliveryHistory: Equatable, Sendable {
  /// From this delivery count on, a task is replaced by a copy before it is run or requeued.
  package static let suspiciousDeliveryCount: Int = 10
  /// From this delivery count on, a task is replaced as soon as it is delivered, even if it then waits in the worker.
  package static let criticalDeliveryCount: Int = 15
  /// A task with this many recorded starts is parked when it is redelivered.
  package static let maxRecordedStarts: Int = 5

  /// How often the task's queue has counted a requeue of this message.
  ///
  /// The header is ignored in a first delivery, because a dead-lettered message brings along the count of its previous
  /// queue.
  package let deliveryCount: Int
  /// How often a quorum queue of RabbitMQ 4.3 or later has counted a reject or a lost consumer for this message.
  ///
  /// Until the first of these, the queue leaves the `x-delivery-count` with which the task was published. The queue's own
  /// count cannot exceed its `x-acquired-count`, so a higher count has come with the task.
  let failedDeliveryCount: Int
  /// The number of runs that were started since the last finished run, according to the header `TaskHeaders.starts`.
  package let recordedStarts: Int
  /// Whether the task was delivered before, as this message or as the original that this message replaces.
  package let wasDeliveredBefore: Bool
  /// Whether this very message was requeued, perhaps because its worker crashed.
  let isRedelivered: Bool
  /// Whether the redelivered flag is all that is known, because the queue counts nothing and no start is recorded.
  let isUncountedRedelivery: Bool

  package init(headers: FieldTable?, isRedelivered: Bool = false) {
    self.isRedelivered = isRedelivered
    deliveryCount = isRedelivered ? headers?.count(forHeader: "x-delivery-count") ?? 0 : 0
    let acquiredCount: Int = headers?.count(forHeader: "x-acquired-count") ?? deliveryCount
    failedDeliveryCount = deliveryCount > acquiredCount ? 0 : deliveryCount
    recordedStarts = headers?.count(forHeader: TaskHeaders.starts) ?? 0
    wasDeliveredBefore = isRedelivered || headers?[TaskHeaders.starts] != nil
    // A quorum queue of RabbitMQ 4.3 counts a nack only in `x-acquired-count`, so either header rules out a classic
    // queue.
    isUncountedRedelivery =
      isRedelivered && recordedStarts == 0 && headers?["x-delivery-count"] == nil
      && headers?["x-acquired-count"] == nil
  }

  /// Whether the task's next start must be recorded in a copy first.
  package var mayBePoison: Bool {
    deliveryCount >= Self.suspiciousDeliveryCount || (recordedStarts > 0 && isRedelivered)
  }

  /// Whether so many runs were started without finishing that the task is parked instead of run.
  var isPoison: Bool { recordedStarts >= Self.maxRecordedStarts && isRedelivered }

  /// Whether another requeue would bring the task too close to the delivery limit, or would look like a crash.
  package var mustNotBeRequeued: Bool { deliveryCount >= Self.suspiciousDeliveryCount || recordedStarts > 0 }

  /// Whether the task must be replaced as soon as it is delivered.
  var isNearDeliveryLimit: Bool { deliveryCount >= Self.criticalDeliveryCount }

  /// Returns whether a task that was not run must be replaced instead of nacked, given the broker's version if that is
  /// known.
  ///
  /// A policy can give a queue any delivery limit, which AMQP does not reveal. Up to RabbitMQ 4.2, where a nack counts,
  /// a task is therefore nacked only once. From 4.3 on, only rejects and closed channels count.
  package func mustBeReplaced(on version: BrokerVersion?) -> Bool {
    guard let version else { return false }
    let maxDeliveryCount = version.countsEveryRequeue ? 1 : Self.suspiciousDeliveryCount
    return recordedStarts >= Self.maxRecordedStarts || deliveryCount >= maxDeliveryCount
  }
}

extension Delivery {
  package var history: DeliveryHistory {
    DeliveryHistory(headers: message.properties.headers, isRedelivered: isRedelivered)
  }
}
