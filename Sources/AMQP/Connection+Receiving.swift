internal import CRabbitMQ
internal import SystemSupport

extension amqp_method_t {
  func decoded<Method>(as type: Method.Type) -> Method {
    unsafe decoded.assumingMemoryBound(to: type).pointee
  }

  var name: String { unsafe amqp_method_name(id).map { unsafe String(cString: $0) } ?? "an unknown method" }
}

/// Converts the broker's frames to events, and copies them out of rabbitmq-c's memory.
extension Connection {
  /// Handles a frame, and returns the event that it completes.
  func handle(_ frame: amqp_frame_t) throws(AMQPError) -> Event? {
    let number = unsafe frame.channel
    let isOfTasks = number == 0 || number == taskChannel.number
    switch Int32(unsafe frame.frame_type) {
    case AMQP_FRAME_METHOD:
      let method = unsafe frame.payload.method
      if !isOpen, try unsafe login.handle(method, using: &writer) { return finishLoginStep() }
      if isOfTasks { return try unsafe handle(method) }
      if number == listenerChannel?.number { return try unsafe handleListenerMethod(method) }
      if let index = pendingRequests.firstIndex(where: { $0.channel?.number == number }) {
        return try unsafe handleResponse(method, toRequestAt: index)
      }
      try unsafe handleLateMethod(method, onClosedChannel: number)
      return nil
    case AMQP_FRAME_HEADER, AMQP_FRAME_BODY:
      if isOfTasks { return try unsafe taskChannel.assembler.add(frame) }
      return number == listenerChannel?.number ? try unsafe handleListenerContent(frame) : nil
    case AMQP_FRAME_HEARTBEAT: return nil
    case Int32(UInt8(ascii: "A")): throw Login.protocolMismatchError  // rabbitmq-c's mark for a protocol header
    default: throw AMQPError.unexpected("a frame of an unknown type")
    }
  }

  /// A step of the log-in is done; the last one opens the connection.
  private func finishLoginStep() -> Event? {
    (roundTripTime, lastProgressAt) = (.now - lastProgressAt, .now)
    guard isOpen else { return nil }
    heartbeats = Heartbeats(every: login.heartbeatSeconds, sendingEvery: login.serverHeartbeatSeconds)
    freeChannels.removeAll { $0.number > login.channelMax }
    return .opened
  }

  /// Handles what still arrives on a channel that we have closed.
  private func handleLateMethod(_ method: amqp_method_t, onClosedChannel number: amqp_channel_t)
    throws(AMQPError)
  {
    if unsafe method.id == AMQP_CHANNEL_CLOSE_OK_METHOD {
      freeChannelNumber(number)
      try sendQueuedRequests()
    } else if unsafe method.id == AMQP_CHANNEL_CLOSE_METHOD {
      // Sent before the broker has read ours: until it has a reply, it does not let the number be opened again.
      var ok = amqp_channel_close_ok_t()
      try unsafe writer.appendMethod(AMQP_CHANNEL_CLOSE_OK_METHOD, on: number, fields: &ok)
    }
  }

  private func handle(_ method: amqp_method_t) throws(AMQPError) -> Event? {
    switch unsafe method.id {
    case AMQP_BASIC_ACK_METHOD:
      let ack = unsafe method.decoded(as: amqp_basic_ack_t.self)
      return .confirmed(tag: ack.delivery_tag, multiple: ack.multiple != 0, accepted: true)
    case AMQP_BASIC_NACK_METHOD:
      let nack = unsafe method.decoded(as: amqp_basic_nack_t.self)
      return .confirmed(tag: nack.delivery_tag, multiple: nack.multiple != 0, accepted: false)
    case AMQP_BASIC_DELIVER_METHOD:
      let deliver = unsafe method.decoded(as: amqp_basic_deliver_t.self)
      try unsafe taskChannel.assembler.begin(
        .init(
          tag: Delivery.Tag(session: session, number: deliver.delivery_tag), isForConsumer: true,
          isRedelivered: deliver.redelivered != 0, exchange: deliver.exchange.text,
          routingKey: deliver.routing_key.text))
    case AMQP_BASIC_GET_OK_METHOD:
      let got = unsafe method.decoded(as: amqp_basic_get_ok_t.self)
      try unsafe taskChannel.assembler.begin(
        .init(
          tag: Delivery.Tag(session: session, number: got.delivery_tag), isRedelivered: got.redelivered != 0,
          exchange: got.exchange.text, routingKey: got.routing_key.text))
    case AMQP_BASIC_GET_EMPTY_METHOD: return .getResponse(nil)
    case AMQP_BASIC_RETURN_METHOD:
      let back = unsafe method.decoded(as: amqp_basic_return_t.self)
      try unsafe taskChannel.assembler.begin(
        .init(
          returnReason: back.reply_text.text.sanitized, exchange: back.exchange.text,
          routingKey: back.routing_key.text))
    case AMQP_BASIC_CANCEL_METHOD: return .consumerCancelled
    case AMQP_CONNECTION_BLOCKED_METHOD:
      let reason = unsafe method.decoded(as: amqp_connection_blocked_t.self).reason.text.sanitized
      blockedReason = reason
      return .blocked(reason: reason)
    case AMQP_CONNECTION_UNBLOCKED_METHOD:
      (blockedReason, lastProgressAt) = (nil, .now)
      return .unblocked
    case AMQP_CHANNEL_CLOSE_METHOD:
      let close = unsafe method.decoded(as: amqp_channel_close_t.self)
      let cause = unsafe UInt32(close.class_id) << 16 | UInt32(close.method_id)
      let operation = cause == AMQP_BASIC_PUBLISH_METHOD ? AMQPError.publishOperation : "use the channel"
      let error = try unsafe handleChannelClose(on: taskChannel.number, method: method, operation: operation)
      taskChannel = try takeFreeChannel(isForTasks: true)
      return unsafe .channelClosed(error, isCausedByConsume: cause == AMQP_BASIC_CONSUME_METHOD)
    case AMQP_CONNECTION_CLOSE_METHOD:
      let close = unsafe method.decoded(as: amqp_connection_close_t.self)
      var ok = amqp_connection_close_ok_t()
      try? unsafe writer.appendMethod(AMQP_CONNECTION_CLOSE_OK_METHOD, on: 0, fields: &ok)
      flush()
      throw unsafe AMQPError(
        replyCode: close.reply_code, replyText: close.reply_text.text, operation: "use the connection")
    case AMQP_CONNECTION_CLOSE_OK_METHOD:
      isClosed = true
      throw AMQPError(.connectionLost, operation: "use the connection", detail: "it is closed")
    case AMQP_BASIC_QOS_OK_METHOD:
      let barrier = taskChannel.pendingBarriers.popFirst() ?? nil
      return recordResponse(
        barrier.map { .confirmed(tag: $0, multiple: true, accepted: true) } ?? .barrierReached)
    case AMQP_BASIC_CONSUME_OK_METHOD: return recordResponse(.consumeOK)
    case AMQP_BASIC_CANCEL_OK_METHOD: return recordResponse(.consumerCancelled)
    case AMQP_CHANNEL_OPEN_OK_METHOD, AMQP_CONFIRM_SELECT_OK_METHOD: break
    default: throw unsafe AMQPError.unexpected(method.name)
    }
    return nil
  }

  /// The broker has closed a channel.
  ///
  /// - Returns: why.
  func handleChannelClose(
    on number: amqp_channel_t, method: amqp_method_t, operation: String
  ) throws(AMQPError) -> AMQPError {
    var ok = amqp_channel_close_ok_t()
    try unsafe writer.appendMethod(AMQP_CHANNEL_CLOSE_OK_METHOD, on: number, fields: &ok)
    freeChannelNumber(number)
    let close = unsafe method.decoded(as: amqp_channel_close_t.self)
    return unsafe AMQPError(
      replyCode: close.reply_code, replyText: close.reply_text.text, operation: operation)
  }

  /// A channel for a question, an open one if possible; or for tasks, a new one if possible.
  func takeFreeChannel(isForTasks: Bool = false) throws(AMQPError) -> Channel {
    let unopened = isForTasks ? freeChannels.firstIndex { !$0.isOpen } : nil
    guard let index = unopened ?? freeChannels.indices.first else {
      throw timeoutError(operation: "open a channel")
    }
    return freeChannels.remove(at: index)
  }

  private func freeChannelNumber(_ number: amqp_channel_t) {
    freeChannels.append(Channel(number: number, rpcTimeout: options.rpcTimeout))
  }

  private func recordResponse(_ event: Event) -> Event {
    taskChannel.resetResponseDeadline(pendingDelta: -1)
    return event
  }
}
