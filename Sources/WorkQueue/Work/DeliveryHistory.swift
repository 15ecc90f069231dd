package import AMQP

/// The history of a task's deliveries from its headers, and thus whether it may kill its workers.
///
/// A quorum queue counts returned deliveries (`x-delivery-count`), whatever the reason: a worker that died, a lost
/// connection, up to RabbitMQ 4.2 also a shutdown or a look. From 4.0 on it drops or dead-letters a task after 20,
/// unless it was declared with another limit. So the count says little about the task, and must not get near that
/// limit. A copy of the task at the end of the queue starts again with 0, and can carry our own count of starts
/// (`x-workq-starts`). A classic queue counts nothing: it only marks a task as redelivered.
package struct DeliveryHistory: Equatable, Sendable {
  /// From this count on a task is replaced before it is run or returned.
  package static let suspiciousDeliveryCount = 10
  /// From this count on it is replaced even while it only waits: 20 is the limit of RabbitMQ 4.
  static let criticalDeliveryCount = 15
  /// A task with this many recorded starts and no end is parked when it is redelivered.
  package static let maxRecordedStarts = 5

  /// Returned deliveries of this copy of the task, counted by the broker; a dead-lettered one has brought along the count
  /// of another queue until it is returned here.
  package let deliveryCount: Int
  /// Recorded starts.
  package let recordedStarts: Int
  /// Whether the task was delivered before, also as the original of this copy.
  package let wasDeliveredBefore: Bool
  /// Whether this copy of the task was returned, and its worker may have died.
  var isRedelivered: Bool
  /// Whether it was returned to a queue that counts nothing, and no start is recorded.
  let isUncountedRedelivery: Bool

  package init(headers: FieldTable?, isRedelivered: Bool = false) {
    deliveryCount = isRedelivered ? headers?.count(forHeader: "x-delivery-count") ?? 0 : 0
    recordedStarts = headers?.count(forHeader: TaskHeaders.starts) ?? 0
    self.isRedelivered = isRedelivered
    wasDeliveredBefore = isRedelivered || headers?[TaskHeaders.starts] != nil
    isUncountedRedelivery =
      isRedelivered && recordedStarts == 0 && headers?["x-delivery-count"] == nil
      && headers?["x-acquired-count"] == nil
  }

  /// Whether the start of its next run must be recorded first.
  package var mayBePoison: Bool {
    deliveryCount >= Self.suspiciousDeliveryCount || recordedStarts > 0 && isRedelivered
  }

  /// Whether enough runs were started and none has ended.
  var isPoison: Bool { recordedStarts >= Self.maxRecordedStarts && isRedelivered }

  /// Whether the task must not be returned again, because that would get near the limit or look like a dead worker.
  package var mustNotBeRequeued: Bool { deliveryCount >= Self.suspiciousDeliveryCount || recordedStarts > 0 }

  /// Whether a task that was not run must not be returned, because one more return may lose it, or make it look like one
  /// that kills its workers.
  ///
  /// A policy can give any queue a delivery limit, which nobody sees. Where looks count, one return is therefore the most;
  /// from RabbitMQ 4.3 on, only a look that breaks off counts.
  package func mustBeReplaced(on version: BrokerVersion?) -> Bool {
    guard let version else { return false }
    return recordedStarts >= Self.maxRecordedStarts
      || deliveryCount >= (version.countsEveryRequeue ? 1 : Self.suspiciousDeliveryCount)
  }

  /// Whether it must be replaced even while it only waits.
  var isNearDeliveryLimit: Bool { deliveryCount >= Self.criticalDeliveryCount }
}

extension Delivery {
  /// The history of the task's deliveries, up to this one.
  package var history: DeliveryHistory {
    DeliveryHistory(headers: message.properties.headers, isRedelivered: isRedelivered)
  }
}
