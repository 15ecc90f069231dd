package import AMQP

/// One entry of a message's `x-death` header, which says how often one queue has dead-lettered it for one reason.
package struct DeathRecord: Equatable, Sendable {
  package let queue: String
  /// The broker's reason, which is "expired", "rejected", "maxlen" or "delivery_limit".
  package let reason: String
  package let count: Int
  /// When the queue dead-lettered the message for the first time, in seconds since 1970.
  package let firstTime: UInt64?
  /// The exchange through which the message had reached `queue`.
  let exchange: String
  /// The routing key with which the message had reached `queue`.
  let routingKey: String

  /// Returns the valid entries of `x-death`, beginning with the most recent entry.
  package static func all(in headers: FieldTable?) -> [DeathRecord] {
    guard case .array(let entries) = headers?["x-death"] else { return [] }
    return entries.compactMap { entry in
      guard case .table(let table) = entry, let queue = table["queue"]?.text,
        let reason = table["reason"]?.text
      else { return nil }
      let routingKeys: [FieldValue] = if case .array(let keys) = table["routing-keys"] { keys } else { [] }
      return DeathRecord(
        queue: queue, reason: reason, count: max(1, table.count(forHeader: "count")),
        firstTime: table["time"]?.timestampSeconds, exchange: table["exchange"]?.text ?? "",
        routingKey: routingKeys.first?.text ?? queue)
    }
  }

  /// Whether the message had reached `queue` through the default exchange.
  var wasPublishedDirectlyToQueue: Bool { exchange.isEmpty && routingKey == queue }

  /// Whether `queue` is a retry or delay queue of workq, so that the record is no sign of a failure.
  var isEndOfDelay: Bool { DelayQueue.isDelayQueueName(queue) || DelayQueue(legacyName: queue) != nil }

  /// Why the broker has dead-lettered the task, as text for the user.
  package var explanation: String {
    switch reason {
    case "expired": "expired in '\(queue)'"
    case "rejected": "rejected by a consumer of '\(queue)'"
    case "maxlen": "'\(queue)' was full"
    case "delivery_limit": "returned to '\(queue)' too often"
    default: "dead-lettered by '\(queue)': \(reason)"
    }
  }
}

extension Message {
  /// The work queue from which a worker has parked the task, or which has dead-lettered it, if any header says so.
  package var workQueue: String? {
    if let queue = properties.headers?[TaskHeaders.queue]?.text { return queue }
    guard let lastDeath = DeathRecord.all(in: properties.headers).first else { return nil }
    return DelayQueue(name: lastDeath.queue)?.workQueue ?? lastDeath.queue
  }
}

extension FieldValue {
  /// The seconds since 1970, if the value is an AMQP timestamp, or the integer that JSON has made of one.
  var timestampSeconds: UInt64? {
    switch self {
    case .timestamp(let seconds): seconds
    case .int64(let seconds): UInt64(exactly: seconds)
    default: nil
    }
  }
}
