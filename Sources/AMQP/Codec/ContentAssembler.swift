internal import CRabbitMQ

/// Assembles a message from its method frame, its header frame and as many body frames as the body needs.
struct ContentAssembler {
  /// The fields of the `basic.deliver`, `basic.get-ok` or `basic.return` that announces a message.
  struct ContentMethod {
    /// The reply text of a `basic.return`, or nil for the other methods.
    var returnReason: String?
    var tag: Delivery.Tag = Delivery.Tag(session: 0, number: 0)
    /// Whether the method is `basic.deliver`.
    var isForConsumer: Bool = false
    var isRedelivered: Bool = false
    let exchange: String
    let routingKey: String
  }

  /// No more than this many bytes are reserved at once, because the size that the peer announces is not trusted.
  private static let maxReservedBytes: UInt64 = 16 << 20

  private var contentMethod: ContentMethod?
  /// The message that is being assembled.
  ///
  /// Its properties are decoded in place, because copying them for each task is slow.
  var message: Message = Message(body: [])
  /// The size of the body in bytes, or nil until the header frame has arrived.
  private var expectedBodySize: UInt64?

  /// Begins the message that a method announces.
  mutating func begin(_ method: consuming ContentMethod) throws(AMQPError) {
    guard contentMethod == nil else {
      throw AMQPError.unexpected("a content while another was not complete")
    }
    contentMethod = method
  }

  /// Adds a header or body frame, and returns the message's event if that frame is the last one.
  mutating func add(_ frame: amqp_frame_t) throws(AMQPError) -> Event? {
    guard Int32(unsafe frame.frame_type) == AMQP_FRAME_HEADER else {
      let fragment = unsafe frame.payload.body_fragment
      return try unsafe addBody(UnsafeRawBufferPointer(start: fragment.bytes, count: fragment.len))
    }
    let header = unsafe frame.payload.properties
    let properties = unsafe header.decoded.assumingMemoryBound(to: amqp_basic_properties_t.self)
    unsafe message.properties.update(from: properties.pointee)
    return try unsafe self.addHeader(bodySize: header.body_size)
  }

  /// Records the body size of a header frame whose properties are already stored in `message`.
  ///
  /// A message with an empty body has no body frames, so it is complete at this point.
  mutating func addHeader(bodySize: UInt64) throws(AMQPError) -> Event? {
    guard contentMethod != nil, expectedBodySize == nil else {
      throw AMQPError.unexpected("a content header that no method announced")
    }
    guard bodySize > 0 else { return complete() }
    expectedBodySize = bodySize
    message.body.reserveCapacity(Int(min(bodySize, Self.maxReservedBytes)))
    return nil
  }

  mutating func addBody(_ bytes: UnsafeRawBufferPointer) throws(AMQPError) -> Event? {
    guard let size = expectedBodySize else { throw AMQPError.unexpected("a content body without a header") }
    unsafe message.body.append(contentsOf: bytes)
    let received = UInt64(message.body.count)
    guard received <= size else { throw AMQPError.unexpected("a content body longer than announced") }
    return received == size ? complete() : nil
  }

  private mutating func complete() -> Event? {
    guard let method = contentMethod.take() else { return nil }
    let message = exchange(&message, with: Message(body: []))
    expectedBodySize = nil
    let delivery = Delivery(
      tag: method.tag, isRedelivered: method.isRedelivered, exchange: method.exchange,
      routingKey: method.routingKey, message: message)
    if let reason = method.returnReason { return .returned(delivery, reason: reason) }
    return method.isForConsumer ? .delivered(delivery) : .getResponse(delivery)
  }
}
