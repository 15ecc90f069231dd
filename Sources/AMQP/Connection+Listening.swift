internal import CRabbitMQ

/// Receives messages to this process beside the tasks, on a channel of its own: a refusal ends nothing else.
extension Connection {
  private static let listenerConsumerTag = "requests"

  /// Starts to consume a queue without acknowledgements; its messages arrive as `requested`.
  ///
  /// - Throws: `unavailable` when the broker allows too few channels; `tooLarge` for a name.
  package func listen(on queue: String) throws(AMQPError) {
    guard freeChannels.count > 2 else {
      throw AMQPError(
        .unavailable, operation: "consume from queue '\(queue)'", detail: "the broker allows too few channels"
      )
    }
    defer { pool.recycle() }
    var consume = unsafe amqp_basic_consume_t(
      ticket: 0, queue: try pool.shortString(queue), consumer_tag: pool.bytes(Self.listenerConsumerTag),
      no_local: 0, no_ack: 1,
      exclusive: 0, nowait: 1, arguments: pool.table([:]))
    var channel = try takeFreeChannel(isForTasks: true)
    try channel.open(using: &writer)
    try unsafe writer.appendMethod(AMQP_BASIC_CONSUME_METHOD, on: channel.number, fields: &consume)
    listenerChannel = channel
  }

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
    case AMQP_BASIC_CANCEL_METHOD:  // the queue was deleted
      if let channel = listenerChannel.take() { try close(channel) }
      return .listenerClosed(nil)
    default: return nil
    }
  }

  func handleListenerContent(_ frame: amqp_frame_t) throws(AMQPError) -> Event? {
    guard case .delivered(let delivery) = try unsafe listenerChannel?.assembler.add(frame) else { return nil }
    return .listenerDelivered(delivery)
  }
}
