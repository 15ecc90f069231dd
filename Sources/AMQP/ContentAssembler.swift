internal import CRabbitMQ

/// Assembles a content from its frames: METHOD, HEADER, then BODY frames until the body is complete.
struct ContentAssembler {
  /// What the method says that announced the content.
  struct ContentMethod {
    /// Why a message comes back, if it does.
    var returnReason: String?
    var tag = Delivery.Tag(session: 0, number: 0)
    /// Whether it comes to a consumer, and answers no `basic.get`.
    var isForConsumer = false
    var isRedelivered = false
    let exchange: String
    let routingKey: String
  }

  /// No more than this many bytes are reserved at once, because the size that the peer announces is not trusted.
  private static let maxReservedBytes: UInt64 = 16 << 20

  private var contentMethod: ContentMethod?
  /// Its properties are read in place: each task has them, and copying them is slow.
  var message = Message(body: [])
  /// The bytes of the body; nil before the header has arrived.
  private var expectedBodySize: UInt64?

  mutating func begin(_ announcement: consuming ContentMethod) throws(AMQPError) {
    guard self.contentMethod == nil else {
      throw AMQPError.unexpected("a content while another was not complete")
    }
    self.contentMethod = announcement
  }

  /// Takes a header or body frame; the last one completes the content.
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

  /// Takes the header, whose properties the message has already; a content without a body is complete with it.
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
    guard let announcement = contentMethod.take() else { return nil }
    let message = exchange(&message, with: Message(body: []))
    expectedBodySize = nil
    let delivery = Delivery(
      tag: announcement.tag, isRedelivered: announcement.isRedelivered, exchange: announcement.exchange,
      routingKey: announcement.routingKey, message: message)
    if let reason = announcement.returnReason { return .returned(delivery, reason: reason) }
    return announcement.isForConsumer ? .delivered(delivery) : .getResponse(delivery)
  }
}
