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
  package static let suspiciousReturns = 10
  /// From this count on it is replaced even while it only waits: 20 is the limit of RabbitMQ 4.
  static let mostReturns = 15
  /// A task with this many recorded starts and no end is parked when it is redelivered.
  package static let mostStarts = 5

  /// Returned deliveries of this copy of the task, counted by the broker; a dead-lettered one has brought along the count
  /// of another queue until it is returned here.
  package let returns: Int
  /// Recorded starts.
  package let starts: Int
  /// Whether the task was delivered before, also as the original of this copy.
  package let wasDelivered: Bool
  /// Whether this copy of the task was returned, and its worker may have died.
  var isReturned: Bool
  /// Whether it was returned to a queue that counts nothing, and no start is recorded.
  let isUncounted: Bool

  package init(_ headers: FieldTable?, isRedelivered: Bool = false) {
    returns = isRedelivered ? headers?.count("x-delivery-count") ?? 0 : 0
    starts = headers?.count(TaskHeaders.starts) ?? 0
    isReturned = isRedelivered
    wasDelivered = isRedelivered || headers?[TaskHeaders.starts] != nil
    isUncounted =
      isRedelivered && starts == 0 && headers?["x-delivery-count"] == nil
      && headers?["x-acquired-count"] == nil
  }

  /// Whether the start of its next run must be recorded first.
  package var isSuspicious: Bool { returns >= Self.suspiciousReturns || starts > 0 && isReturned }

  /// Whether enough runs were started and none has ended.
  var hasKilledWorkers: Bool { starts >= Self.mostStarts && isReturned }

  /// Whether the task must not be returned again, because that would get near the limit or look like a dead worker.
  package var mustNotReturn: Bool { returns >= Self.suspiciousReturns || starts > 0 }

  /// Whether a task that was not run must not be returned, because one more return may lose it, or make it look like one
  /// that kills its workers.
  ///
  /// A policy can give any queue a delivery limit, which nobody sees. Where looks count, one return is therefore the most;
  /// from RabbitMQ 4.3 on, only a look that breaks off counts.
  package func mustBeReplaced(on version: BrokerVersion?) -> Bool {
    guard let version else { return false }
    return starts >= Self.mostStarts || returns >= (version.countsEveryRequeue ? 1 : Self.suspiciousReturns)
  }

  /// Whether it must be replaced even while it only waits.
  var isNearLimit: Bool { returns >= Self.mostReturns }
}

extension Delivery {
  /// The history of the task's deliveries, up to this one.
  package var history: DeliveryHistory {
    DeliveryHistory(message.properties.headers, isRedelivered: isRedelivered)
  }
}
