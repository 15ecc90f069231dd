internal import SystemSupport

/// A message in an outbox, from when it is added until it has a result.
///
/// This is a class, because it is passed on many times.
package class PendingPublish {
  /// The largest body that RabbitMQ 4 accepts by default (`max_message_size`).
  private static let maxSafeBodySize: Int = 16 << 20
  /// The weight of a small message, which limits the messages in flight to 1000 for each destination.
  private static let minWeight: Int = 8000

  /// The message and its destination.
  ///
  /// For a message that goes through a delay queue, the envelope's routing key is the name of the work queue.
  package let envelope: Envelope
  /// The queue that must be set up before the message is sent, or nil if only a `basic.return` causes a setup.
  ///
  /// With the target `existing`, the message is never sent, and its result only says whether the queue exists.
  let requiredQueue: QueueSetup.Target?
  /// The position of the message in the order in which messages were added to the outbox.
  var sequenceNumber: Int = 0
  /// The flow control of the destination, which all messages for the destination share once they are in an outbox.
  lazy var destinationState: DestinationState = DestinationState(destinationStateKey)
  /// The routing key of `basic.publish`, which is the name of a delay queue or else the envelope's routing key.
  var routingKey: String
  /// When the message was last sent, or `never` if it is new, or was nacked or returned since.
  var sentAt: Instant = .never
  var wasSent: Bool { sentAt != .never }
  /// The number of times that the broker has returned the message because its queue was missing.
  var returnCount: Int = 0
  /// Whether the named queue may only look like a delay queue of workq, and so may not dead-letter.
  var isForForeignQueue: Bool = false
  /// Whether that foreign queue does not belong to the work queue of its name, and so stays out of the registry.
  var isForUnrelatedQueue: Bool = false
  /// Whether the message is sent only while nothing else is in flight, because it may make the broker close the
  /// channel.
  var requiresIsolation: Bool
  /// The exchange and the user id, which the broker may refuse; nil for the default exchange without a user id.
  let authorizationKey: String?
  /// The message's share of `DestinationState.maxInFlightWeight`, which is its size but at least `minWeight`.
  let weight: Int

  init(_ envelope: Envelope, requiredQueue: QueueSetup.Target? = nil) {
    self.envelope = envelope
    self.requiredQueue = requiredQueue
    routingKey = envelope.routingKey
    requiresIsolation = envelope.estimatedByteCount > Self.maxSafeBodySize
    weight = max(envelope.estimatedByteCount, Self.minWeight)
    let userID = envelope.message.properties.userID
    let needsAuthorization = !envelope.exchange.isEmpty || userID != nil
    authorizationKey = needsAuthorization ? "\(envelope.exchange) \(userID ?? "")" : nil
  }

  /// The queue that finally receives the message, if it is published to the default exchange.
  var queue: String { envelope.routingKey }

  var destinationStateKey: DestinationState.Key {
    DestinationState.Key(exchange: envelope.exchange, routingKey: queue, requiredQueue: requiredQueue)
  }

  /// The work queue to which `requiredQueue` belongs, if the envelope itself names a retry, delay or failed queue.
  var owningWorkQueue: String? { nil }

  /// Whether a missing queue is created for this message, whatever `OutboxOptions.missingQueuePolicy` is.
  var alwaysCreatesQueue: Bool { false }

  /// Whether the owner still needs the result; otherwise the message is neither sent nor sent again.
  var isAwaited: Bool { true }
}
