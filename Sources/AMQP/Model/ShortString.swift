/// AMQP's type for routing keys, most properties, and the names of queues, exchanges and headers.
package enum ShortString {
  /// The maximum length in bytes; for a longer string, rabbitmq-c would encode a malformed frame.
  package static let maxLength: Int = 255
}
