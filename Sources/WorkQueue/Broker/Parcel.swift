internal import AMQP
internal import SystemSupport

/// A message in flight to a queue, until the broker's reply is known.
///
/// A class, because it is passed on many times.
package class Parcel {
  /// By default, RabbitMQ 4 accepts no larger bodies.
  private static let largestSafeBody = 16 << 20

  /// The message; for a waiting queue its routing key is the work queue's name.
  package let envelope: Envelope
  /// The queue that must be found before it is sent; nil when only a return makes that necessary.
  ///
  /// For an `existing` one nothing is sent: only whether it exists is of interest.
  let needs: QueueSetup.Target?
  /// The place in the order of adding.
  var place = 0
  /// From adding on, that of all messages for its queue.
  lazy var lane = Lane(target)
  /// The routing key that it is sent with: the name of a waiting queue, or its own.
  var routingKey: String
  /// When it was last sent; `never` again when it came back.
  var sent = Instant.never
  /// Number of times it was returned because its queue was missing.
  var returns = 0
  /// Whether it is sent only while nothing else is in flight: the broker may close the channel because of it.
  var isSingle: Bool
  /// The exchange and the user id that the broker may refuse; nil when it cannot.
  let risk: String?
  /// Its share of `Lane.room`: its size, and for small ones more, which limits their number to 1000.
  let weight: Int

  init(_ envelope: Envelope, needs: QueueSetup.Target? = nil) {
    (self.envelope, self.needs, routingKey) = (envelope, needs, envelope.routingKey)
    isSingle = envelope.size > Self.largestSafeBody
    weight = max(envelope.size, 8000)
    let (exchange, user) = (envelope.exchange, envelope.message.properties.userID)
    risk = exchange.isEmpty && user == nil ? nil : "\(exchange) \(user ?? "")"
  }

  /// The queue that it finally gets to.
  var queue: String { envelope.routingKey }
  var target: Lane.Target {
    Lane.Target(exchange: envelope.exchange, routingKey: queue, needs: needs)
  }
  /// Whether its queue is created if it is missing, whatever the options say.
  var createsQueue: Bool { false }
  /// Whether anybody still waits for the broker's reply; otherwise it is not sent, nor sent again.
  var isWanted: Bool { true }
}
