package import AMQP

/// A message and its destination.
package struct Envelope: Equatable, Sendable {
  package var message: Message
  /// The exchange's name; the default exchange (empty) routes to the queue that the routing key names.
  package var exchange: String
  package var routingKey: String
  /// The delay before its queue gets it.
  package var delay: Duration?

  package init(_ message: Message, exchange: String = "", routingKey: String, delay: Duration? = nil) {
    self.message = message
    self.exchange = exchange
    self.routingKey = routingKey
    self.delay = delay
  }

  /// What tells one destination from another: delayed tasks go to other queues first.
  package var destinationKey: [String] { [exchange, routingKey] + (delay == nil ? [] : ["delayed"]) }

  /// Its approximate size in memory, in bytes.
  var estimatedByteCount: Int { message.body.count + 256 }
}
