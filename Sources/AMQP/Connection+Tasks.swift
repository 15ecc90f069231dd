internal import CRabbitMQ

/// Publishing, consuming and settling tasks, on a channel of their own.
///
/// They only append to the output, which the next `nextEvent(within:)` or `flush()` sends.
extension Connection {
  /// Publishes a message (`basic.publish`, mandatory); with `leavesHeadroom`, its headers must leave space in their frame
  /// for headers that the broker adds.
  ///
  /// - Returns: the publish tag, which its confirm will carry.
  /// - Throws: `tooLarge` before the message is sent.
  package func publish(
    _ message: Message, exchange: String = "", routingKey: String, confirms: Bool = true,
    leavesHeadroom: Bool = false
  ) throws(AMQPError) -> UInt64 {
    if leavesHeadroom { try message.properties.checkHeadroom(frameMax: login.frameMax) }
    defer { pool.recycle() }
    var properties = try unsafe pool.properties(message.properties)
    // Up to RabbitMQ 4.0, the broker delivers a mandatory one and returns it, too.
    let isDirectReply = exchange.isEmpty && DirectReply.isToken(routingKey)
    var method = unsafe amqp_basic_publish_t(
      ticket: 0, exchange: try pool.shortString(exchange, describedAs: "the exchange's name"),
      routing_key: try pool.shortString(routingKey, describedAs: "the routing key"),
      mandatory: isDirectReply ? 0 : 1,
      immediate: 0)
    try taskChannel.open(using: &writer)
    if confirms, taskChannel.lastPublishTag == 0 {
      var select = amqp_confirm_select_t(nowait: 1)
      try unsafe writer.appendMethod(AMQP_CONFIRM_SELECT_METHOD, on: taskChannel.number, fields: &select)
    }
    try unsafe writer.appendPublish(
      &method, properties: &properties, body: message.body, on: taskChannel.number, frameMax: login.frameMax)
    taskChannel.lastPublishTag += 1
    return taskChannel.lastPublishTag
  }

  /// Without confirm mode: requests a confirm for what was published, which says that the broker has read it.
  package func sendPublishBarrier() throws(AMQPError) {
    if taskChannel.pendingBarriers.last != taskChannel.lastPublishTag { try sendQoS(prefetch: 0) }
  }

  /// Asks whether the broker has read the settlements that were sent: `barrierReached` says so.
  package func sendBarrier() throws(AMQPError) { try sendQoS(prefetch: 0, isAckBarrier: true) }
  package var hasPendingBarrier: Bool { !taskChannel.pendingBarriers.isEmpty }

  /// Limits the unacknowledged tasks of the next consumer (`basic.qos`), 0 for no limit; nothing changes for a publisher, or
  /// for a present consumer.
  private func sendQoS(prefetch: UInt16, isAckBarrier isReceipt: Bool = false) throws(AMQPError) {
    var qos = amqp_basic_qos_t(prefetch_size: 0, prefetch_count: prefetch, global: 0)
    try unsafe taskChannel.sendRequest(AMQP_BASIC_QOS_METHOD, method: &qos, using: &writer)
    taskChannel.pendingBarriers.append(isReceipt ? nil : taskChannel.lastPublishTag)
  }

  /// Starts to receive direct replies, unless the channel does.
  ///
  /// The broker accepts messages with `DirectReply.pseudoQueue` only afterwards, on the same channel.
  package func consumeDirectReplies() throws(AMQPError) {
    guard !taskChannel.isConsumingDirectReplies else { return }
    try consume(queue: DirectReply.pseudoQueue, consumerTag: "", prefetch: nil, manualAck: false)
    taskChannel.isConsumingDirectReplies = true
  }

  /// Starts to receive a queue's tasks; they arrive as events, after `consuming`.
  ///
  /// `consumer` is the tag that the broker shows. A broker ignores unknown arguments.
  package func consume(
    queue: String, consumerTag consumer: String, prefetch: UInt16?, manualAck acknowledges: Bool,
    arguments: FieldTable = [:]
  ) throws(AMQPError) {
    defer { pool.recycle() }
    if let prefetch { try sendQoS(prefetch: prefetch) }
    var consume = unsafe amqp_basic_consume_t(
      ticket: 0, queue: try pool.shortString(queue), consumer_tag: pool.bytes(consumer), no_local: 0,
      no_ack: acknowledges ? 0 : 1, exclusive: 0, nowait: 0, arguments: pool.table(arguments))
    try unsafe taskChannel.sendRequest(AMQP_BASIC_CONSUME_METHOD, method: &consume, using: &writer)
  }

  /// Stops receiving (`basic.cancel`); deliveries in flight arrive before `cancelled`.
  package func cancel(consumerTag consumer: String) throws(AMQPError) {
    defer { pool.recycle() }
    var cancel = unsafe amqp_basic_cancel_t(consumer_tag: pool.bytes(consumer), nowait: 0)
    try unsafe taskChannel.sendRequest(AMQP_BASIC_CANCEL_METHOD, method: &cancel, using: &writer)
  }

  /// Requests one waiting task (`basic.get`); the reply arrives as `getResponse`, and has no time limit.
  package func get(queue: String) throws(AMQPError) {
    defer { pool.recycle() }
    var get = unsafe amqp_basic_get_t(ticket: 0, queue: try pool.shortString(queue), no_ack: 0)
    try taskChannel.open(using: &writer)
    try unsafe writer.appendMethod(AMQP_BASIC_GET_METHOD, on: taskChannel.number, fields: &get)
  }

  /// Closes the channel (`channel.close`): the broker requeues everything unacknowledged on it, in order.
  package func closeChannel() throws(AMQPError) {
    guard taskChannel.isOpen else { return }
    try close(taskChannel)
    taskChannel = try takeFreeChannel(isForTasks: true)
  }

  /// Tells the broker what becomes of a task; with `multiple`, of all that were delivered up to it.
  ///
  /// A tag of an earlier session is ignored: the broker has already redelivered that task.
  package func settle(_ tag: Delivery.Tag, as end: Delivery.Disposition, multiple: Bool = false) {
    guard tag.session == session else { return }
    // The only error is a method that is larger than a frame, and these have ten bytes.
    switch end {
    case .ack:
      var ack = amqp_basic_ack_t(delivery_tag: tag.number, multiple: multiple ? 1 : 0)
      try? unsafe writer.appendMethod(AMQP_BASIC_ACK_METHOD, on: taskChannel.number, fields: &ack)
    case .nackRequeue:
      var nack = amqp_basic_nack_t(delivery_tag: tag.number, multiple: multiple ? 1 : 0, requeue: 1)
      try? unsafe writer.appendMethod(AMQP_BASIC_NACK_METHOD, on: taskChannel.number, fields: &nack)
    case .rejectRequeue, .reject:
      var reject = amqp_basic_reject_t(delivery_tag: tag.number, requeue: end == .rejectRequeue ? 1 : 0)
      try? unsafe writer.appendMethod(AMQP_BASIC_REJECT_METHOD, on: taskChannel.number, fields: &reject)
    }
  }
}

extension Delivery {
  package enum Disposition: Sendable {
    /// Acknowledged.
    case ack
    /// Requeued without a failure (`basic.nack`): from RabbitMQ 4.3 on, this brings no task nearer to a delivery limit.
    case nackRequeue
    /// Requeued after a failure (`basic.reject`).
    case rejectRequeue
    /// Dropped, or dead-lettered if the queue says so (`basic.reject`).
    case reject
  }
}
