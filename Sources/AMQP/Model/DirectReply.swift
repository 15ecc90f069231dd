/// RabbitMQ's direct reply-to, which delivers replies without a queue.
///
/// A client consumes `pseudoQueue`, and publishes its requests with that name in `reply_to`. The broker replaces the
/// name with a token, which routes replies to that client for as long as its channel is open.
package enum DirectReply {
  package static let pseudoQueue: String = "amq.rabbitmq.reply-to"

  /// Returns whether a name is a direct reply-to token of RabbitMQ or of LavinMQ.
  package static func isToken(_ queue: String) -> Bool {
    queue.hasPrefix("\(pseudoQueue).") || queue.hasPrefix("amq.direct.reply-to.")
  }
}
