package import AMQP

/// What a delivery's flag and headers say about earlier deliveries of its task; `RedeliveryPolicy` acts on that.
package struct DeliveryHistory: Equatable, Sendable {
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
  /// Whether no reading and no orderly stop can have raised `deliveryCount`, because its queue counts nacks separately.
  let countsOnlyFailures: Bool
  /// Whether the delivery counts may be those of another queue, which RabbitMQ 4.3 continues after dead-lettering.
  ///
  /// Such a task is marked as redelivered at once, so it looks just like a task that has failed in this queue. Only after
  /// a requeue does its `x-acquired-count` begin anew (`BrokerRetryTests`).
  let mayHaveForeignCounts: Bool
  /// The part of `deliveryCount` that can be blamed on the task's runs from this queue.
  let ownDeliveryCount: Int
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
    let acquiredCount: Int = headers?.count(forHeader: "x-acquired-count") ?? 0
    countsOnlyFailures = acquiredCount > 0 && deliveryCount <= acquiredCount
    failedDeliveryCount = acquiredCount > 0 && deliveryCount > acquiredCount ? 0 : deliveryCount
    mayHaveForeignCounts =
      deliveryCount > failedDeliveryCount || DeathRecord.all(in: headers).contains { !$0.isEndOfDelay }
    // Up to RabbitMQ 4.2, which has no `x-acquired-count`, each queue counts from zero.
    let ownCountIfForeign: Int = deliveryCount > acquiredCount ? acquiredCount : 0
    ownDeliveryCount = mayHaveForeignCounts && acquiredCount > 0 ? ownCountIfForeign : deliveryCount
    recordedStarts = headers?.count(forHeader: TaskHeaders.starts) ?? 0
    wasDeliveredBefore = isRedelivered || headers?[TaskHeaders.starts] != nil
    // A quorum queue of RabbitMQ 4.3 counts a nack only in `x-acquired-count`, so either header rules out a classic
    // queue.
    isUncountedRedelivery =
      isRedelivered && recordedStarts == 0 && headers?["x-delivery-count"] == nil
      && headers?["x-acquired-count"] == nil
  }
}

extension Delivery {
  package var history: DeliveryHistory {
    DeliveryHistory(headers: message.properties.headers, isRedelivered: isRedelivered)
  }
}
