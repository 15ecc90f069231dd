internal import CRabbitMQ

/// Receives the messages that are addressed to this process, such as control requests.
///
/// The listener has a channel of its own, so that tasks are not affected if the broker refuses it and closes that
/// channel.
extension Connection {
  private static let listenerConsumerTag: String = "requests"

  /// Starts to consume a queue without acks; its messages arrive as `Event.listenerDelivered`.
  ///
  /// - Throws: `unavailable` if the broker allows too few channels, and `tooLarge` if the queue's name is too long.
  package func listen(on queue: String) throws(AMQPError) {
    guard hasSpareChannel else {
      throw AMQPError(
        .unavailable, operation: "consume from queue '\(queue)'", detail: "the broker allows too few channels"
      )
    }
    defer { pool.recycle() }
    var consume = unsafe amqp_basic_consume_t(
      ticket: 0, queue: try pool.shortString(queue), consumer_tag: pool.bytes(Self.listenerConsumerTag),
      no_local: 0, no_ack: 1, exclusive: 0, nowait: 1, arguments: pool.table([:]))
    var channel = try takeFreeChannel(preferring: .unopened)
    try channel.open(using: &writer)
    try unsafe writer.appendMethod(AMQP_BASIC_CONSUME_METHOD, on: channel.number, fields: &consume)
    listenerChannel = channel
  }

  /// Handles a method on the listener's channel.
  func handleListenerMethod(_ method: amqp_method_t) throws(AMQPError) -> Event? {
    switch unsafe method.id {
    case AMQP_BASIC_DELIVER_METHOD:
      let deliver = unsafe method.decoded(as: amqp_basic_deliver_t.self)
      try unsafe listenerChannel?.assembler.begin(
        .init(
          tag: Delivery.Tag(session: 0, number: deliver.delivery_tag), isForConsumer: true, exchange: "",
          routingKey: deliver.routing_key.text))
      return nil
    case AMQP_CHANNEL_CLOSE_METHOD:
      guard let number = listenerChannel.take()?.number else { return nil }
      return .listenerClosed(
        try unsafe handleChannelClose(on: number, method: method, operation: "receive requests"))
    case AMQP_BASIC_CANCEL_METHOD:
      // The broker cancels the consumer when the queue is deleted.
      if let channel = listenerChannel.take() { try close(channel) }
      return .listenerClosed(nil)
    default: return nil
    }
  }

  /// Handles a header or body frame on the listener's channel.
  func handleListenerContent(_ frame: amqp_frame_t) throws(AMQPError) -> Event? {
    let event = try unsafe listenerChannel?.assembler.add(frame)
    guard case .delivered(let delivery) = event else { return nil }
    return .listenerDelivered(delivery)
  }
}
