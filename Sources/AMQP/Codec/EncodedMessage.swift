internal import CRabbitMQ

/// A message's `basic.publish` and content header in AMQP's encoding, without frames and without the body.
package struct EncodedMessage: Equatable, Sendable {
  /// The fields of `basic.publish`, which include the exchange's name and the routing key.
  package let method: [UInt8]
  /// The content header, which holds the body's size in bytes and the properties.
  package let header: [UInt8]

  package init(method: [UInt8], header: [UInt8]) {
    self.method = method
    self.header = header
  }

  /// Encodes a message so that `decode(body:)` restores it exactly.
  ///
  /// - Throws: `tooLarge` if a name or the headers do not fit, or if tables are nested too deeply to be decoded again.
  package init(_ message: Message, exchange: String, routingKey: String) throws(AMQPError) {
    try message.properties.checkShortStringLengths()
    try self.init(encoding: message, exchange: exchange, routingKey: routingKey)
    guard decode(body: message.body) != nil else {
      throw AMQPError(
        .tooLarge, operation: AMQPError.publishOperation, detail: "the headers are nested too deep")
    }
  }

  private init(encoding message: Message, exchange: String, routingKey: String) throws(AMQPError) {
    var pool = MemoryPool()
    var publish = unsafe amqp_basic_publish_t(
      ticket: 0, exchange: try pool.shortString(exchange, describedAs: "the exchange's name"),
      routing_key: try pool.shortString(routingKey, describedAs: "the routing key"), mandatory: 1,
      immediate: 0)
    var writer = FrameWriter()
    var size = unsafe try writer.encode(operation: AMQPError.publishOperation) {
      unsafe amqp_encode_method(AMQP_BASIC_PUBLISH_METHOD, &publish, $0)
    }
    method = Array(writer.scratch[..<size])
    var properties = unsafe try pool.properties(message.properties)
    size = unsafe try writer.encode(operation: AMQPError.publishOperation) {
      unsafe amqp_encode_properties(UInt16(AMQP_BASIC_CLASS), &properties, $0)
    }
    header = Self.headerPrefix(bodySize: message.body.count) + writer.scratch[..<size]
  }

  /// Decodes the message and its destination, and gives the message `body`.
  ///
  /// - Returns: nil if the encoded bytes are malformed, or belong to a body of another size.
  package func decode(body: [UInt8]) -> (message: Message, exchange: String, routingKey: String)? {
    let prefix = Self.headerPrefix(bodySize: body.count)
    guard header.starts(with: prefix), header.count <= Connection.defaultFrameMax else { return nil }
    var pool = MemoryPool()
    let publish = unsafe pool.decode(method, as: amqp_basic_publish_t.self) {
      unsafe amqp_decode_method(AMQP_BASIC_PUBLISH_METHOD, $0, $1, $2)
    }
    let properties = unsafe pool.decode(Array(header[prefix.count...]), as: amqp_basic_properties_t.self) {
      unsafe amqp_decode_properties(UInt16(AMQP_BASIC_CLASS), $0, $1, $2)
    }
    guard let publish = unsafe publish, let properties = unsafe properties else { return nil }
    let message = unsafe Message(body: body, properties: Message.Properties(properties))
    let exchange = unsafe publish.exchange.text
    let routingKey = unsafe publish.routing_key.text
    // Encoding the result again detects bytes that the decoders have skipped, which would otherwise be lost.
    let reencoded = try? EncodedMessage(encoding: message, exchange: exchange, routingKey: routingKey)
    guard reencoded == self else { return nil }
    return (message, exchange, routingKey)
  }

  /// Returns the start of a content header, which consists of the class, a weight of 0 and the body's size.
  private static func headerPrefix(bodySize: Int) -> [UInt8] {
    unsafe withUnsafeBytes(of: (UInt32(AMQP_BASIC_CLASS) << 16).bigEndian) { unsafe Array($0) }
      + withUnsafeBytes(of: UInt64(bodySize).bigEndian) { unsafe Array($0) }
  }
}
