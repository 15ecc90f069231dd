/// A queue to be declared: the broker accepts an existing one only if these are its properties.
package struct Queue: Equatable, Sendable {
  package var name: String
  /// Whether the queue itself survives a restart of the broker.
  package var isDurable = true
  /// Whether the broker deletes it when its last consumer is gone.
  package var isAutoDelete = false
  /// Whether only this connection may use it; the broker deletes it with the connection.
  package var isExclusive = false
  /// The `x-` arguments: type, limits, dead-lettering.
  package var arguments = FieldTable()

  package init(name: String, arguments: FieldTable = FieldTable()) {
    (self.name, self.arguments) = (name, arguments)
  }

  /// The broker's reply to a declare (`queue.declare-ok`).
  package struct Status: Equatable, Sendable {
    package let name: String
    /// Waiting tasks; unacknowledged ones are not counted.
    package var readyCount: UInt32
    package var consumerCount: UInt32
  }
}

/// RabbitMQ's direct reply-to: answers without a queue.
///
/// A client that consumes `name` publishes with it in `reply_to`. The broker replaces it by a token, which leads to that
/// client as long as its channel is open.
package enum DirectReply {
  package static let pseudoQueue = "amq.rabbitmq.reply-to"

  /// RabbitMQ's, or LavinMQ's.
  package static func isToken(_ queue: String) -> Bool {
    queue.hasPrefix("\(pseudoQueue).") || queue.hasPrefix("amq.direct.reply-to.")
  }
}
