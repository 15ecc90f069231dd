/// The routing and confirming of the messages that a client publishes.
extension BrokerChannel {
  /// The arguments of `basic.publish`.
  struct Publish {
    let exchange: String
    let routingKey: String
    let isMandatory: Bool
  }

  /// The parts of the message whose frames are arriving.
  struct IncomingMessage {
    var publish: Publish?
    var properties = Properties()
    var bodySize = 0
    var body: [UInt8] = []
  }

  /// A task that was published with direct reply-to.
  struct Call {
    let task: TaskRecord
    /// When the broker sent the reply to the caller.
    var replyTime = Time.never
  }

  /// Handles `basic.publish`.
  func handlePublish(_ reader: inout WireReader) {
    reader.skipReserved()
    let exchange = reader.shortString()
    let routingKey = reader.shortString()
    incoming.publish = Publish(exchange: exchange, routingKey: routingKey, isMandatory: reader.flags()[0])
  }

  func handleContentHeader(_ payload: ArraySlice<UInt8>) {
    var reader = WireReader(payload)
    reader.skip(4)  // The class id and the weight are always the same.
    incoming.bodySize = Int(reader.number(UInt64.self))
    incoming.properties = Properties(payload[reader.index...])
    incoming.body = []
    if incoming.bodySize == 0 { handleCompleteMessage() }
  }

  func handleContentBody(_ payload: ArraySlice<UInt8>) {
    incoming.body += payload
    if incoming.body.count == incoming.bodySize { handleCompleteMessage() }
  }

  private func handleCompleteMessage() {
    guard let publish = incoming.publish.take() else {
      world.reportViolation("\(self) sends a content without a method")
      return
    }
    let body = incoming.body
    let task = publish.exchange.isEmpty ? broker.ledger.registerTask(withBody: body) : nil
    // The client knows that a refused message has not arrived, so it must not be recorded as an unconfirmed publish,
    // which would excuse another run of its task.
    if let maxMessageSize, body.count > maxMessageSize {
      task?.refusedPublisher = connection.program
      let reason = "message size \(body.count) is larger than configured max size \(maxMessageSize)"
      close(BrokerError(.preconditionFailed, "PRECONDITION_FAILED - \(reason)"), cause: .publish)
      return
    }
    var properties = incoming.properties
    if properties.replyTo == Broker.directReplyTo {
      properties.setReplyTo("\(Broker.replyAddressPrefix)\(connection.number).\(number)")
      if let task {
        calls[properties.correlationID] = Call(task: task)
        task.isRepeatedCall = task.isCall
        task.isCall = true
      }
    }
    let message = QueuedMessage(
      body: body, properties: properties, exchange: publish.exchange, routingKey: publish.routingKey,
      task: task)
    let tag = confirms.recordPublish(task)
    route(message, tag: tag, isMandatory: publish.isMandatory)
  }

  private func route(_ message: QueuedMessage, tag: UInt64, isMandatory: Bool) {
    let key = message.routingKey
    if key.hasPrefix(Broker.replyAddressPrefix), let caller = broker.channel(forReplies: key),
      caller.receivesReplies
    {
      caller.deliverReply(message)
      caller.connection.program.lastReplyTimes[ObjectIdentifier(connection.program)] = world.now
      confirm(tag, after: .zero)
      return
    }
    if message.exchange.isEmpty, broker.isBeingDeleted(key) {
      if broker.version < Broker.Version(4, 3) {
        connection.close(.internalFailure())
      } else {
        confirm(tag, isAck: false, after: .zero)
      }
      return
    }
    let targets = targetQueues(of: message)
    guard let firstTarget = targets.first else {
      world.log("task \(message) is unroutable: \(key)")
      if isMandatory { sendReturn(message) }
      confirm(tag, after: .zero)
      return
    }
    let confirmDelay = firstTarget.reserveStoreTime(random.nextTime(in: broker.conditions.confirmTime))
    if firstTarget.holdsCompletions {
      broker.maxCompletionStoreTime = max(broker.maxCompletionStoreTime, confirmDelay)
    }
    guard firstTarget.hasLeader else {
      route(message, toLeaderless: firstTarget, tag: tag, confirmDelay: confirmDelay)
      return
    }
    guard !firstTarget.refusesMessages else {
      world.log("\(key) is full, and refuses task \(message)")
      confirm(tag, isAck: false, after: confirmDelay)
      return
    }
    world.log("\(self) publishes task \(message) to \(key)")
    let isLate = connection.takeLateMessage()
    if isLate || !connection.isOpenAtClient { message.task?.recordLateArrival() }
    if connection.program.movesTasks { message.task?.returnTime = world.now }
    connection.program.publishedCounts[key, default: 0] += 1
    countOncePerPublish(of: message)
    for queue in targets { queue.add(queue === firstTarget ? message : message.makeCopy()) }
    if let task = message.task, key.contains(".retry."),
      let workQueue = firstTarget.arguments["x-dead-letter-routing-key"]
    {
      connection.program.lastRetries[task.id] = Program.Retry(
        workQueue: workQueue, publishTime: world.now, dueTime: message.expiryTime)
    }
    confirm(message, tag: tag, after: confirmDelay)
  }

  private func targetQueues(of message: QueuedMessage) -> [BrokerQueue] {
    if message.exchange.isEmpty { return broker.queues[message.routingKey].map { [$0] } ?? [] }
    return ([message.routingKey] + message.properties.ccKeys).flatMap { broker.queues(boundTo: $0) }
  }

  /// Nacks a message, or withholds its confirm until the queue has a leader again; a quorum queue may do either.
  private func route(
    _ message: QueuedMessage, toLeaderless queue: BrokerQueue, tag: UInt64, confirmDelay: Time
  ) {
    if random.roll(0.5) {
      confirm(tag, isAck: false, after: confirmDelay)
      return
    }
    world.schedule(at: queue.leaderlessUntil) { [self] in
      guard !queue.isDeleted else { return }
      countOncePerPublish(of: message)
      queue.add(message)
      confirm(message, tag: tag, after: confirmDelay)
    }
  }

  private func countOncePerPublish(of message: QueuedMessage) {
    if connection.program.has("--once-per") { message.task?.oncePerPublishCount += 1 }
  }

  /// Sends an unroutable message back with `basic.return`.
  private func sendReturn(_ message: QueuedMessage) {
    connection.send { writer in
      writer.methodFrame(.basicReturn, on: number) { writer in
        writer.number(ReplyCode.noRoute.rawValue)
        writer.shortString("NO_ROUTE")
        writer.shortString(message.exchange)
        writer.shortString(message.routingKey)
      }
      message.writeContent(to: &writer, on: number)
    }
  }

  /// Delivers a message to this channel's consumer of direct reply-to, without a queue.
  private func deliverReply(_ message: QueuedMessage) {
    guard let replyConsumerTag else { return }
    calls[message.properties.correlationID]?.replyTime = world.now
    lastTag += 1
    connection.send { writer in
      message.writeDeliver(to: &writer, on: number, consumerTag: replyConsumerTag, tag: lastTag)
      message.writeContent(to: &writer, on: number)
    }
  }

  // MARK: Confirms

  private var canConfirm: Bool { state == .open && connection.isOpenAtBroker }

  /// Confirms a message that is in a queue, and records that in the ledger.
  private func confirm(_ message: QueuedMessage, tag: UInt64, after delay: Time) {
    if connection.program.isWorker { message.task?.recordCopy(message, by: connection.program) }
    let copy = (publisher: connection.program, arrivalTime: world.now)
    if let task = message.task {
      world.schedule(after: delay) { task.confirmedCopies.append(copy) }
    }
    confirm(tag, after: delay)
  }

  /// Adds a publisher confirm to the next batch after `delay`, if the client has asked for confirms.
  private func confirm(_ tag: UInt64, isAck: Bool = true, after delay: Time) {
    guard confirms.isEnabled else { return }
    world.schedule(after: delay) { [self] in
      guard canConfirm else { return }
      let startsBatch = confirms.batch.isEmpty
      confirms.addToBatch(PublisherConfirms.Confirm(tag: tag, isAck: isAck), at: world.now)
      if startsBatch { world.schedule(after: PublisherConfirms.batchDelay) { [self] in sendConfirms() } }
    }
  }

  private func sendConfirms() {
    guard canConfirm else { return }
    for confirm in confirms.takeBatch() {
      send(confirm.isAck ? .ack : .nack) { writer in
        writer.number(confirm.tag)
        writer.number(UInt8(confirm.isMultiple ? 1 : 0))
      }
    }
  }
}
