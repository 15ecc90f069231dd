internal import AMQP
internal import SystemSupport

/// A message in flight to a queue, until the broker's reply is known.
///
/// A class, because it is passed on many times.
package class PendingPublish {
  /// By default, RabbitMQ 4 accepts no larger bodies.
  private static let maxSafeBodySize = 16 << 20

  /// The message; for a waiting queue its routing key is the work queue's name.
  package let envelope: Envelope
  /// The queue that must be found before it is sent; nil when only a return makes that necessary.
  ///
  /// For an `existing` one nothing is sent: only whether it exists is of interest.
  let requiredQueue: QueueSetup.Target?
  /// The place in the order of adding.
  var sequenceNumber = 0
  /// From adding on, that of all messages for its queue.
  lazy var destinationState = DestinationState(destinationStateKey)
  /// The routing key that it is sent with: the name of a waiting queue, or its own.
  var routingKey: String
  /// When it was last sent; `never` again when it came back.
  var sentAt = Instant.never
  /// Number of times it was returned because its queue was missing.
  var returnCount = 0
  /// Whether it is sent only while nothing else is in flight: the broker may close the channel because of it.
  var requiresIsolation: Bool
  /// The exchange and the user id that the broker may refuse; nil when it cannot.
  let authorizationKey: String?
  /// Its share of `DestinationState.maxInFlightWeight`: its size, and for small ones more, which limits their number to 1000.
  let weight: Int

  init(_ envelope: Envelope, requiredQueue: QueueSetup.Target? = nil) {
    (self.envelope, self.requiredQueue, routingKey) = (envelope, requiredQueue, envelope.routingKey)
    requiresIsolation = envelope.estimatedByteCount > Self.maxSafeBodySize
    weight = max(envelope.estimatedByteCount, 8000)
    let (exchange, user) = (envelope.exchange, envelope.message.properties.userID)
    authorizationKey = exchange.isEmpty && user == nil ? nil : "\(exchange) \(user ?? "")"
  }

  /// The queue that it finally gets to.
  var queue: String { envelope.routingKey }
  var destinationStateKey: DestinationState.Key {
    DestinationState.Key(exchange: envelope.exchange, routingKey: queue, requiredQueue: requiredQueue)
  }
  /// Whether its queue is created if it is missing, whatever the options say.
  var alwaysCreatesQueue: Bool { false }
  /// Whether anybody still waits for the broker's reply; otherwise it is not sent, nor sent again.
  var isAwaited: Bool { true }
}
