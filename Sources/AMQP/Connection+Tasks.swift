internal import CRabbitMQ

/// Publishes, consumes and settles tasks, on the task channel.
///
/// These methods only append frames to the output, which the next `nextEvent(within:)` or `flush()` sends.
extension Connection {
  /// Publishes a message with a mandatory `basic.publish`.
  ///
  /// With `confirms`, the first publish of a session puts the channel into confirm mode. With `leavesHeadroom`, the
  /// message's headers must leave space in their frame for the headers that the broker adds.
  ///
  /// - Returns: The publish tag, which the message's confirm will carry.
  /// - Throws: `tooLarge`, in which case the message was not sent.
  package func publish(
    _ message: Message, exchange: String = "", routingKey: String, confirms: Bool = true,
    leavesHeadroom: Bool = false
  ) throws(AMQPError) -> UInt64 {
    precondition(!isInTransactionMode, "the next rollback would discard the message")
    if leavesHeadroom { try message.properties.checkHeadroom(frameMax: login.frameMax) }
    defer { pool.recycle() }
    var properties = try unsafe pool.properties(message.properties)
    // A direct reply is not mandatory, because RabbitMQ up to 4.0 would deliver it and also send `basic.return` for it
    // (`SpecialQueueTests`, "publishes a reply to amq.rabbitmq.reply-to once").
    let isDirectReply = exchange.isEmpty && DirectReply.isToken(routingKey)
    var method = unsafe amqp_basic_publish_t(
      ticket: 0, exchange: try pool.shortString(exchange, describedAs: "the exchange's name"),
      routing_key: try pool.shortString(routingKey, describedAs: "the routing key"),
      mandatory: isDirectReply ? 0 : 1, immediate: 0)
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

  /// Asks whether the broker has read all publishes so far, on a channel that is not in confirm mode.
  ///
  /// The response arrives as one `Event.confirmed` for all these publishes.
  package func sendPublishBarrier() throws(AMQPError) {
    let barrier = Channel.Barrier.publishes(upTo: taskChannel.lastPublishTag)
    if taskChannel.pendingBarriers.last != barrier { try sendQoS(prefetch: 0, as: barrier) }
  }

  /// Publishes an unroutable message; `Event.confirmed` or `channelClosed` then shows that no alarm blocks publishers.
  package func sendAlarmProbe() throws(AMQPError) {
    // No queue has an empty name.
    _ = try publish(Message(body: []), exchange: "", routingKey: "", confirms: false)
    // The broker still processes the first message during an alarm, so a publisher confirm could arrive before
    // `connection.blocked`. The barrier behind that message gets no response.
    try sendPublishBarrier()
  }

  /// Asks whether the broker has read all acks, nacks and rejects so far; the response is `Event.barrierReached`.
  package func sendBarrier() throws(AMQPError) { try sendQoS(prefetch: 0, as: .acks) }

  /// Whether any `basic.qos` on the task channel still awaits its response.
  package var hasPendingBarrier: Bool { !taskChannel.pendingBarriers.isEmpty }

  /// Sends `basic.qos`, which limits the unacked tasks of the next consumer; a `prefetch` of 0 means no limit.
  ///
  /// The method changes nothing for a publisher or for an existing consumer, so its round trip can serve as a barrier.
  private func sendQoS(prefetch: UInt16, as barrier: Channel.Barrier) throws(AMQPError) {
    var qos = amqp_basic_qos_t(prefetch_size: 0, prefetch_count: prefetch, global: 0)
    try unsafe taskChannel.sendRequest(AMQP_BASIC_QOS_METHOD, method: &qos, using: &writer)
    taskChannel.pendingBarriers.append(barrier)
  }

  /// Starts to consume direct replies, unless the task channel already does.
  ///
  /// The broker accepts a message with `DirectReply.pseudoQueue` in `reply_to` only afterwards, and only on this
  /// channel.
  package func consumeDirectReplies() throws(AMQPError) {
    guard !taskChannel.isConsumingDirectReplies else { return }
    try consume(queue: DirectReply.pseudoQueue, consumerTag: "", prefetch: nil, manualAck: false)
    taskChannel.isConsumingDirectReplies = true
  }

  /// Sends `basic.consume`; the queue's tasks arrive as `Event.delivered`, after `Event.consumeOK`.
  ///
  /// A `prefetch` of 0 means no limit, and with nil no `basic.qos` is sent. The broker shows `consumerTag` to its
  /// operators, and ignores unknown `arguments`.
  package func consume(
    queue: String, consumerTag: String, prefetch: UInt16?, manualAck: Bool, arguments: FieldTable = [:]
  ) throws(AMQPError) {
    defer { pool.recycle() }
    if let prefetch { try sendQoS(prefetch: prefetch, as: .publishes(upTo: taskChannel.lastPublishTag)) }
    var consume = unsafe amqp_basic_consume_t(
      ticket: 0, queue: try pool.shortString(queue), consumer_tag: pool.bytes(consumerTag), no_local: 0,
      no_ack: manualAck ? 0 : 1, exclusive: 0, nowait: 0, arguments: pool.table(arguments))
    try unsafe taskChannel.sendRequest(AMQP_BASIC_CONSUME_METHOD, method: &consume, using: &writer)
    taskChannel.pendingConsumeQueue = queue
  }

  /// Sends `basic.cancel`; deliveries that are in flight arrive before `Event.consumerCancelled`.
  package func cancel(consumerTag: String) throws(AMQPError) {
    defer { pool.recycle() }
    var cancel = unsafe amqp_basic_cancel_t(consumer_tag: pool.bytes(consumerTag), nowait: 0)
    try unsafe taskChannel.sendRequest(AMQP_BASIC_CANCEL_METHOD, method: &cancel, using: &writer)
  }

  /// Requests one ready task with `basic.get`; the response arrives as `Event.getResponse`, and has no timeout.
  package func get(queue: String) throws(AMQPError) {
    defer { pool.recycle() }
    var get = unsafe amqp_basic_get_t(ticket: 0, queue: try pool.shortString(queue), no_ack: 0)
    try taskChannel.open(using: &writer)
    try unsafe writer.appendMethod(AMQP_BASIC_GET_METHOD, on: taskChannel.number, fields: &get)
  }

  /// Closes the task channel, which makes the broker requeue all its unacked tasks, in order.
  package func closeChannel() throws(AMQPError) {
    guard taskChannel.isOpen else { return }
    try close(taskChannel)
    taskChannel = try takeFreeChannel(preferring: .unopened)
  }

  /// Acks, nacks or rejects a delivery; see `settle(_:holdsRest:)`.
  package func settle(_ tag: Delivery.Tag, as disposition: Delivery.Disposition, multiple: Bool = false) {
    settle([Delivery.Settlement(tag, as: disposition, multiple: multiple)])
  }

  /// Acks, nacks and rejects deliveries, in the given order.
  ///
  /// A tag of an earlier session is ignored, because the broker has already requeued that task. With `holdsRest`, the
  /// session's other deliveries cannot time out until the next settlement; see `AckTransaction`.
  package func settle(_ settlements: consuming [Delivery.Settlement], holdsRest: Bool = false) {
    let currentSession = session
    settlements.removeAll { $0.tag.session != currentSession }
    taskChannel.transaction.write(settlements, holdsRest: holdsRest && taskChannel.isOpen, to: &writer)
  }

  /// Makes each later `settle(_:holdsRest:)` of this session one transaction.
  package func enterTransactionMode() {
    if taskChannel.isOpen { taskChannel.transaction.select(to: &writer) }
  }

  /// Whether this session settles its deliveries in transactions, which rules out publishing.
  package var isInTransactionMode: Bool { taskChannel.transaction.isSelected }
  /// The number of rounds of settlements that were sent in transaction mode, and that the broker has yet to confirm.
  package var pendingCommitCount: Int { taskChannel.transaction.pendingCommitCount }
}
