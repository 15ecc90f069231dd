internal import CRabbitMQ
internal import SystemSupport

extension amqp_method_t {
  /// Returns the method's fields; `type` must be rabbitmq-c's structure for the method's `id`.
  func decoded<Method>(as type: Method.Type) -> Method {
    unsafe decoded.assumingMemoryBound(to: type).pointee
  }

  var name: String { unsafe amqp_method_name(id).map { unsafe String(cString: $0) } ?? "an unknown method" }
}

/// Converts the broker's frames to events, and copies their contents out of rabbitmq-c's memory.
extension Connection {
  /// Handles a frame, and returns the event that the frame completes, if there is one.
  func handle(_ frame: amqp_frame_t) throws(AMQPError) -> Event? {
    let number = unsafe frame.channel
    // The methods of the connection class arrive on channel 0, and are handled with the methods of the task channel.
    let isOnMainChannel = number == 0 || number == taskChannel.number
    switch Int32(unsafe frame.frame_type) {
    case AMQP_FRAME_METHOD:
      let method = unsafe frame.payload.method
      if !isOpen {
        let result = try unsafe login.handle(method, using: &writer)
        if result == .handled { return finishLoginStep() }
      }
      if isOnMainChannel { return try unsafe handleMainMethod(method) }
      if number == listenerChannel?.number { return try unsafe handleListenerMethod(method) }
      if let index = pendingRequests.firstIndex(where: { $0.channel?.number == number }) {
        return try unsafe handleResponse(method, toRequestAt: index)
      }
      try unsafe handleLateMethod(method, onClosedChannel: number)
      return nil
    case AMQP_FRAME_HEADER, AMQP_FRAME_BODY:
      if isOnMainChannel { return try unsafe taskChannel.assembler.add(frame) }
      return number == listenerChannel?.number ? try unsafe handleListenerContent(frame) : nil
    case AMQP_FRAME_HEARTBEAT: return nil
    // A server that wants another protocol version sends its own protocol header, "AMQP…". rabbitmq-c reports that
    // header as a frame of the type "A".
    case Int32(UInt8(ascii: "A")): throw Login.protocolMismatchError
    default: throw AMQPError.unexpected("a frame of an unknown type")
    }
  }

  /// Records the time that a step of the log-in has taken, and returns `opened` after the last step.
  private func finishLoginStep() -> Event? {
    roundTripTime = .now - lastProgressAt
    lastProgressAt = .now
    guard isOpen else { return nil }
    heartbeats = Heartbeats(every: login.heartbeatSeconds, sendingEvery: login.serverHeartbeatSeconds)
    freeChannels.removeAll { $0.number > login.channelMax }
    options.didLogIn(address)
    return .opened
  }

  /// Handles a method that still arrives on a channel that workq has closed or set aside.
  private func handleLateMethod(
    _ method: amqp_method_t, onClosedChannel number: amqp_channel_t
  ) throws(AMQPError) {
    if unsafe method.id == AMQP_CHANNEL_CLOSE_OK_METHOD {
      freeChannelNumber(number)
      try sendQueuedRequests()
    } else if unsafe method.id == AMQP_CHANNEL_CLOSE_METHOD {
      // The broker sent its own `channel.close` before it read ours, or has closed a channel that is set aside, as at its
      // consumer timeout. It does not let the number be opened again until it gets a `channel.close-ok`.
      setAsideChannelNumbers.removeAll { $0 == number }
      var ok = amqp_channel_close_ok_t()
      try unsafe writer.appendMethod(AMQP_CHANNEL_CLOSE_OK_METHOD, on: number, fields: &ok)
    }
  }

  /// Handles a method on channel 0 or on the task channel.
  private func handleMainMethod(_ method: amqp_method_t) throws(AMQPError) -> Event? {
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
      let ok = unsafe method.decoded(as: amqp_basic_get_ok_t.self)
      try unsafe taskChannel.assembler.begin(
        .init(
          tag: Delivery.Tag(session: session, number: ok.delivery_tag), isRedelivered: ok.redelivered != 0,
          exchange: ok.exchange.text, routingKey: ok.routing_key.text))
    case AMQP_BASIC_GET_EMPTY_METHOD: return .getResponse(nil)
    case AMQP_BASIC_RETURN_METHOD:
      let returned = unsafe method.decoded(as: amqp_basic_return_t.self)
      try unsafe taskChannel.assembler.begin(
        .init(
          returnReason: returned.reply_text.text.sanitized, exchange: returned.exchange.text,
          routingKey: returned.routing_key.text))
    case AMQP_BASIC_CANCEL_METHOD: return .consumerCancelled
    case AMQP_CONNECTION_BLOCKED_METHOD:
      let reason = unsafe method.decoded(as: amqp_connection_blocked_t.self).reason.text.sanitized
      blockedReason = reason
      return .blocked(reason: reason)
    case AMQP_CONNECTION_UNBLOCKED_METHOD:
      blockedReason = nil
      lastProgressAt = .now
      return .unblocked
    case AMQP_CHANNEL_CLOSE_METHOD:
      let close = unsafe method.decoded(as: amqp_channel_close_t.self)
      // rabbitmq-c identifies a method by its class in the upper 16 bits, and its number in the lower 16 bits.
      let cause = unsafe UInt32(close.class_id) << 16 | UInt32(close.method_id)
      let operation = cause == AMQP_BASIC_PUBLISH_METHOD ? AMQPError.publishOperation : "use the channel"
      let error = try unsafe handleChannelClose(on: taskChannel.number, method: method, operation: operation)
      taskChannel = try takeFreeChannel(preferring: .unopened)
      return unsafe .channelClosed(error, isCausedByConsume: cause == AMQP_BASIC_CONSUME_METHOD)
    case AMQP_CONNECTION_CLOSE_METHOD:
      let close = unsafe method.decoded(as: amqp_connection_close_t.self)
      var ok = amqp_connection_close_ok_t()
      try? unsafe writer.appendMethod(AMQP_CONNECTION_CLOSE_OK_METHOD, on: 0, fields: &ok)
      flush()
      let error = unsafe AMQPError(
        replyCode: close.reply_code, replyText: close.reply_text.text, operation: "use the connection")
      throw error.explained(byUnansweredQueues: unansweredQueues, in: address.vhost, on: serverVersion)
    case AMQP_CONNECTION_CLOSE_OK_METHOD:
      isClosed = true
      throw AMQPError(.connectionLost, operation: "use the connection", detail: "it is closed")
    case AMQP_BASIC_QOS_OK_METHOD:
      let barrier = taskChannel.pendingBarriers.popFirst()
      taskChannel.recordResponse()
      guard case .publishes(upTo: let tag) = barrier else { return .barrierReached }
      return .confirmed(tag: tag, multiple: true, accepted: true)
    case AMQP_BASIC_CONSUME_OK_METHOD:
      taskChannel.recordResponse()
      taskChannel.pendingConsumeQueue = nil
      return .consumeOK
    case AMQP_BASIC_CANCEL_OK_METHOD:
      taskChannel.recordResponse()
      return .consumerCancelled
    case AMQP_CHANNEL_OPEN_OK_METHOD, AMQP_CONFIRM_SELECT_OK_METHOD: break
    case AMQP_TX_SELECT_OK_METHOD, AMQP_TX_ROLLBACK_OK_METHOD: break
    case AMQP_TX_COMMIT_OK_METHOD: taskChannel.transaction.didCommit()
    default: throw unsafe AMQPError.unexpected(method.name)
    }
    return nil
  }

  /// The queues of the requests and of the `basic.consume` that were sent, and have no response yet.
  private var unansweredQueues: [String] {
    var queues: [String] = pendingRequests.filter { $0.channel != nil }.map(\.request.queueName)
    if let queue = taskChannel.pendingConsumeQueue { queues.append(queue) }
    return queues
  }

  /// Responds to the broker's `channel.close`, frees the channel's number, and returns the broker's reason.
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

  /// Which kind of free channel a caller would rather have.
  enum ChannelPreference {
    /// A channel that an earlier queue request has opened, which saves a `channel.open`.
    case open
    /// A channel that has not been used since its number became free.
    case unopened
  }

  /// Removes a channel from `freeChannels`, which is of the preferred kind if there is such a channel.
  ///
  /// - Throws: `timedOut` if no channel is free.
  func takeFreeChannel(preferring preference: ChannelPreference) throws(AMQPError) -> Channel {
    // The open channels are at the front.
    let unopened = preference == .unopened ? freeChannels.firstIndex { !$0.isOpen } : nil
    guard let index = unopened ?? freeChannels.indices.first else {
      throw timeoutError(operation: "open a channel")
    }
    return freeChannels.remove(at: index)
  }

  private func freeChannelNumber(_ number: amqp_channel_t) {
    freeChannels.append(Channel(number: number, rpcTimeout: options.rpcTimeout))
  }

}
