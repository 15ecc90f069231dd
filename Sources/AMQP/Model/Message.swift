/// An AMQP message, which consists of a body of arbitrary bytes and of properties.
package struct Message: Equatable, Sendable {
  /// The highest `max_message_size` that RabbitMQ can be given (`MAX_MSG_SIZE` in rabbit.hrl), in bytes.
  package static let maxBodySize: Int = 512 << 20

  package var body: [UInt8]
  package var properties: Properties

  package init(body: [UInt8], properties: Properties = Properties()) {
    self.body = body
    self.properties = properties
  }

  /// Hashes all bytes of the body at once, whereas `Array` would hash them one by one.
  package func hashBody(into hasher: inout Hasher) {
    unsafe body.withUnsafeBytes { unsafe hasher.combine(bytes: $0) }
  }

  /// The properties of AMQP's basic class; a property that is nil is not sent.
  package struct Properties: Equatable, Sendable {
    /// Whether a message survives a restart of the broker.
    package enum DeliveryMode: UInt8, Sendable {
      /// The broker keeps the message in memory, and loses it in a restart.
      case transient = 1
      /// The broker writes the message to its disk.
      case persistent = 2
    }

    package var contentType: String?
    package var contentEncoding: String?
    package var headers: FieldTable?
    package var deliveryMode: DeliveryMode?
    package var priority: UInt8?
    package var correlationID: String?
    package var replyTo: String?
    /// How long the message may wait in a queue, as a decimal number of milliseconds, which is AMQP's format.
    package var expiration: String?
    package var messageID: String?
    /// Seconds since 1970.
    package var timestamp: UInt64?
    package var type: String?
    package var userID: String?
    package var appID: String?

    package init(deliveryMode: DeliveryMode? = nil) { self.deliveryMode = deliveryMode }
  }
}
