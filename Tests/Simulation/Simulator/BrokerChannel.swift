/// A channel of the model: a process of its own, which handles its frames in order and later than others theirs.
final class BrokerChannel: CustomStringConvertible {
  let number: UInt16
  let connection: BrokerConnection
  private var broker: Broker { connection.broker }
  private var world: World { broker.world }
  private var random: SeededRandom
  /// Whether the broker has closed it and waits for the answer; and whether its number is free again.
  private(set) var (isClosing, isClosed) = (false, false)

  private var inbox: [(type: UInt8, payload: ArraySlice<UInt8>)] = []
  /// When it has handled what was sent to it.
  private(set) var busyUntil = Time.zero
  /// What queues have sent to the client.
  private var (forwardedFrames, isFlushScheduled) = (WireWriter(), false)
  private var prefetch = 0
  var consumers: [BrokerConsumer] = []
  var lastTag: UInt64 = 0
  /// In the order of their tags.
  var unacked: [UnackedDelivery] = []
  /// The consumer of answers that come without a queue.
  private var replyConsumer: String?
  private var replyName: String { "amq.rabbitmq.reply-to.\(connection.number).\(number)" }
  var receivesReplies: Bool { replyConsumer != nil && connection.isOpenAtBroker && !isClosed }
  /// The tasks that it has published for an answer, and when that was sent.
  private var calls: [String: (task: TaskRecord, answered: Time?)] = [:]

  // Messages that the client publishes.
  private var confirms = PublisherConfirms()
  /// The broker's `max_message_size` at the time when this channel was opened, because RabbitMQ reads the setting only then.
  private let maxMessageSize: Int?
  private var publish: (exchange: String, key: String, isMandatory: Bool)?
  private var (properties, body, size) = (Properties([0, 0]), [UInt8](), 0)

  init(_ number: UInt16, _ connection: BrokerConnection) {
    (self.number, self.connection) = (number, connection)
    random = SeededRandom(connection.broker.seed, 2, connection.number << 16 | Int(number))
    maxMessageSize = connection.broker.maxMessageSize
  }

  var description: String { "\(connection)/\(number)" }

  func send(_ method: Method, _ arguments: (inout WireWriter) -> Void = { _ in }) {
    connection.send(method, on: number, arguments)
  }

  /// Passes on what a queue sends to the client, after what the channel does now: its answer to a passive declaration may
  /// overtake deliveries.
  func forward(_ write: (inout WireWriter) -> Void) {
    write(&forwardedFrames)
    guard !isFlushScheduled else { return }
    isFlushScheduled = true
    world.schedule(after: random.nextTime(in: .seconds(0.000_001)...(.seconds(0.000_3)))) { [self] in
      if !isClosed, !isClosing { connection.send { [forwardedFrames] in $0.add(forwardedFrames.bytes) } }
      (forwardedFrames, isFlushScheduled) = (WireWriter(), false)
    }
  }

  func forward(_ method: Method, _ arguments: (inout WireWriter) -> Void) {
    forward { writer in
      writer.frame(1, number) { writer in
        writer.method(method)
        arguments(&writer)
      }
    }
  }

  // MARK: Frames

  func receive(_ type: UInt8, _ payload: ArraySlice<UInt8>) {
    inbox.append((type, payload))
    guard inbox.count == 1 else { return }
    busyUntil = world.now + random.nextTime(in: .seconds(0.000_001)...(.seconds(0.000_3)))
    world.schedule(at: busyUntil) { [self] in processInbox() }
  }

  /// The client knows that the broker has closed it: the number can be used again, whatever the channel's process does.
  func handleCloseOk() { if isClosing { isClosed = true } }

  /// Handles what has arrived, up to a request for a queue that does not answer.
  private func processInbox() {
    while let (type, payload) = inbox.first, connection.isOpenAtBroker, !isClosed {
      let end = type == 1 ? unresponsiveUntil(of: payload) : .zero
      guard end <= world.now else {
        busyUntil = end
        return world.schedule(at: end) { [self] in processInbox() }
      }
      inbox.removeFirst()
      handle(type, payload)
    }
    inbox = []
  }

  /// Until when the queue of a request is silent.
  private func unresponsiveUntil(of payload: ArraySlice<UInt8>) -> Time {
    var reader = WireReader(payload)
    let method = Method(reader.number(), reader.number())
    guard method == .declare || method == .consume || method == .get else { return .zero }
    reader.skip(2)
    return broker.queues[reader.shortString()]?.unresponsiveUntil ?? .zero
  }

  private func handle(_ type: UInt8, _ payload: ArraySlice<UInt8>) {
    var reader = WireReader(payload)
    guard !isClosing else {
      guard type == 1 else { return }
      let method = Method(reader.number(), reader.number())
      if method == .channelClose { send(.channelCloseOk) }
      if method == .channelClose || method == .channelCloseOk { isClosed = true }
      return
    }
    switch type {
    case 2:
      reader.skip(4)
      size = Int(reader.number(UInt64.self))
      (properties, body) = (Properties(payload[reader.index...]), [])
      if size == 0 { routeMessage() }
    case 3:
      body += payload
      if body.count == size { routeMessage() }
    default: handle(Method(reader.number(), reader.number()), &reader)
    }
  }

  private func handle(_ method: Method, _ reader: inout WireReader) {
    switch method {
    case .channelOpen: send(.channelOpenOk) { $0.longString([]) }
    case .channelClose:
      end()
      send(.channelCloseOk)
    case .channelCloseOk: break
    case .confirms:
      confirms.isOn = true
      if reader.number(UInt8.self) == 0 { send(.confirmsOk) }
    case .declare: broker.declare(&reader, on: self)
    case .bind:
      reader.skip(2)
      let (queue, _, key) = (reader.shortString(), reader.shortString(), reader.shortString())
      broker.bind(queue, to: key)
      send(.bindOk)
    case .purge, .delete:
      reader.skip(2)
      let name = reader.shortString()
      let isOnlyIfEmpty = method == .delete && reader.number(UInt8.self) & 2 != 0
      guard !broker.refuse(self, lockedQueue: name, method) else { return }
      guard let queue = broker.queues[name] else {
        if method == .purge { return close(404, broker.notFoundText(name), method) }
        return send(Method(50, method.methodID + 1)) { $0.number(UInt32(0)) }
      }
      if isOnlyIfEmpty, !queue.ready.isEmpty {
        return close(406, "queue '\(name)' in vhost '/' not empty", method)
      }
      let count = method == .purge ? queue.purge() : queue.ready.count
      if method == .delete { broker.delete(queue) }
      send(Method(50, method.methodID + 1)) { $0.number(UInt32(count)) }
    case .prefetch:
      reader.skip(4)
      prefetch = Int(reader.number(UInt16.self))
      send(.prefetchOk)
    case .consume: consume(&reader)
    case .cancel: cancel(reader.shortString())
    case .publish:
      reader.skip(2)
      publish = (reader.shortString(), reader.shortString(), reader.number(UInt8.self) & 1 != 0)
    case .get: get(&reader)
    case .ack: settle(reader.number(), isMultiple: reader.number(UInt8.self) != 0, by: .acked)
    case .reject:
      settle(
        reader.number(), isMultiple: false, by: reader.number(UInt8.self) != 0 ? .rejectRequeue : .dropped)
    case .nack:
      let (tag, bits) = (reader.number(UInt64.self), reader.number(UInt8.self))
      settle(tag, isMultiple: bits & 1 != 0, by: bits & 2 != 0 ? .nackRequeue : .dropped)
    default: world.reportViolation("\(self) sends the unknown method \(method.classID).\(method.methodID)")
    }
  }

  // MARK: Consuming

  private func consume(_ reader: inout WireReader) {
    reader.skip(2)
    let (name, tag, bits) = (reader.shortString(), reader.shortString(), reader.number(UInt8.self))
    let arguments = reader.table()
    if name == "amq.rabbitmq.reply-to" {
      replyConsumer = tag
      return send(.consumeOk) { $0.shortString(tag) }
    }
    guard !broker.isBeingDeleted(name) else {
      let reason = " - failed consuming from quorum queue '\(name)' in vhost '/': {shutdown,delete}"
      return connection.close(541, "INTERNAL_ERROR\(broker.version < (4, 3) ? "" : reason)")
    }
    guard let queue = broker.queues[name] else { return close(404, broker.notFoundText(name), .consume) }
    guard !broker.refuse(self, lockedQueue: name, .consume) else { return }
    guard queue.hasLeader else { return close(404, broker.unavailableText(name), .consume) }
    guard queue.brokenUntil <= world.now else { return connection.close(541, "INTERNAL_ERROR") }
    let unknown = queue.isQuorum ? ["x-stream-offset"] : ["x-consumer-timeout", "x-stream-offset"]
    if !queue.isStream, broker.version >= (4, 3),
      let argument = unknown.first(where: { arguments[$0] != nil })
    {
      return close(
        406,
        "PRECONDITION_FAILED - invalid arg '\(argument)' for queue '\(name)' in vhost '/' of queue type "
          + (queue.isQuorum ? "rabbit_quorum_queue" : "rabbit_classic_queue"), .consume)
    }
    guard !consumers.contains(where: { $0.tag == tag }) else {
      return connection.close(530, "NOT_ALLOWED - attempt to reuse consumer tag '\(tag)'")
    }
    let consumer = BrokerConsumer(
      tag, self, queue, requiresAcks: bits & 2 == 0, prefetch: prefetch,
      priority: arguments["x-priority"].flatMap { Int($0) } ?? 0)
    consumers.append(consumer)
    world.log("\(self) consumes \(name) as \(tag), prefetch \(prefetch)")
    forward(.consumeOk) { $0.shortString(tag) }
    queue.consume(consumer)
  }

  private func cancel(_ tag: String) {
    let queue = consumers.first { $0.tag == tag }?.queue
    let end = { [self] in
      guard !isClosed, !isClosing else { return }
      for consumer in consumers where consumer.tag == tag { consumer.queue.remove(consumer) }
      consumers.removeAll { $0.tag == tag }
      world.log("\(self) cancels its consumer \(tag)")
      forward(.cancelOk) { $0.shortString(tag) }
      // Another one may become the single active consumer.
      queue?.deliver()
    }
    // A quorum queue first does what it was told before.
    let time = queue.map { $0.isQuorum ? $0.reserveStoreTime(.zero) : .zero } ?? .zero
    if time > .zero { world.schedule(after: time, end) } else { end() }
  }

  private func get(_ reader: inout WireReader) {
    reader.skip(2)
    let name = reader.shortString()
    guard let queue = broker.queues[name] else { return close(404, broker.notFoundText(name), .get) }
    guard !broker.refuse(self, lockedQueue: name, .get) else { return }
    guard queue.hasLeader else { return close(404, broker.unavailableText(name), .get) }
    guard let (message, tag) = queue.get(for: self) else { return send(.getEmpty) { $0.shortString("") } }
    connection.send { writer in
      writer.frame(1, number) { writer in
        writer.method(.getOk)
        writer.number(tag)
        writer.number(UInt8(message.isRedelivered ? 1 : 0))
        writer.shortString(message.exchange)
        writer.shortString(message.routingKey)
        writer.number(UInt32(queue.ready.count))
      }
      queue.write(message, to: &writer, number)
    }
  }

  private func settle(_ tag: UInt64, isMultiple: Bool, by end: Disposition) {
    let settled = unacked.filter { isMultiple ? $0.tag <= tag || tag == 0 : $0.tag == tag }
    guard !settled.isEmpty || isMultiple && tag == 0 else {
      world.reportViolation("\(self) settles the unknown delivery tag \(tag)")
      return close(406, "PRECONDITION_FAILED - unknown delivery tag \(tag)", .ack)
    }
    unacked.removeAll { isMultiple ? $0.tag <= tag || tag == 0 : $0.tag == tag }
    var returned: [UnackedDelivery] = []
    for old in settled {
      var delivery = old
      if let other = broker.queues[old.queue.name]?.delivery(sameAs: old), other.consumer?.channel === self {
        if other !== old {
          world.log("a settlement is taken for that of task \(other.message)")
          other.message.task?.allowRerun(forFaultAt: world.now)
          other.message.task?.wasSettledByMistake = true
        }
        delivery = other
      }
      guard delivery.queue.holds(delivery) else { continue }
      broker.onSettle?(delivery, end)
      if end == .nackRequeue || end == .rejectRequeue {
        returned.append(delivery)
        continue
      }
      delivery.consumer?.unacked -= 1
      delivery.queue.remove(delivery)
      world.log("task \(delivery.message) is \(end.rawValue)")
      // For a moment the client does not know that its queue was deleted.
      let isExcused =
        delivery.message !== old.message
        && (broker.isSlow || world.now - (old.queue.lastCancelTime ?? .zero) < .seconds(1))
      delivery.message.task?.recordRemoval(isExcused ? .deleted : end)
      delivery.queue.deliver()
    }
    guard !returned.isEmpty else { return }
    // A quorum queue has to store that first. Acknowledgements that a classic queue gets at the same time overtake them.
    let (queue, time) = (returned[0].queue, random.nextTime(in: broker.conditions.confirmTime))
    world.schedule(after: queue.isQuorum ? queue.reserveStoreTime(time) : .seconds(0.000_001)) {
      let held = returned.filter { $0.queue.holds($0) }
      for delivery in held {
        delivery.consumer?.unacked -= 1
        delivery.queue.requeue(delivery, by: end)
      }
      for delivery in held { delivery.queue.deliver() }
    }
  }

  // MARK: Publishing

  /// Routes a message that is complete.
  private func routeMessage() {
    guard let (exchange, key, isMandatory) = publish.take() else {
      return world.reportViolation("\(self) sends a content without a method")
    }
    let task = exchange.isEmpty ? broker.ledger.registerTask(withBody: body) : nil
    // The client knows that a refused message has not arrived, so it must not be recorded as an unconfirmed publish, which
    // would excuse another run of its task.
    if let maxMessageSize, body.count > maxMessageSize {
      task?.refusedPublisher = connection.program
      let reason = "message size \(body.count) is larger than configured max size \(maxMessageSize)"
      return close(406, "PRECONDITION_FAILED - \(reason)", .publish)
    }
    if properties.replyTo == "amq.rabbitmq.reply-to" {
      properties.setReplyTo(replyName)
      if let task {
        calls[properties.correlationID] = (task, nil)
        (task.isCall, task.isRepeatedCall) = (true, task.isCall)
      }
    }
    let message = QueuedMessage(body, properties, exchange: exchange, routingKey: key, task)
    let tag = confirms.recordPublish(task)
    if key.hasPrefix("amq.rabbitmq.reply-to."), broker.channel(forReplies: key)?.reply(message) == true {
      return confirm(tag, after: .zero)
    }
    let targets =
      exchange.isEmpty
      ? [broker.queues[key]].compactMap(\.self)
      : ([key] + properties.ccKeys).flatMap { broker.queues(boundTo: $0) }
    guard exchange != "" || !broker.isBeingDeleted(key) else {
      return broker.version < (4, 3)
        ? connection.close(541, "INTERNAL_ERROR") : confirm(tag, isAck: false, after: .zero)
    }
    guard let queue = targets.first else {
      world.log("task \(message) is unroutable: \(key)")
      if isMandatory { sendReturn(message) }
      return confirm(tag, after: .zero)
    }
    let time = queue.reserveStoreTime(random.nextTime(in: broker.conditions.confirmTime))
    guard queue.hasLeader else {
      // A quorum queue declines it, or says nothing until it has a leader.
      if random.roll(0.5) { return confirm(tag, isAck: false, after: time) }
      return world.schedule(at: queue.leaderlessUntil) { [self] in
        guard !queue.isDeleted else { return }
        if connection.program.has("--once-per") { task?.oncePerPublishCount += 1 }
        queue.add(message)
        confirm(tag, after: time)
      }
    }
    world.log("\(self) publishes task \(message) to \(key)")
    if connection.takeLateMessage() || !connection.isOpenAtClient { task?.recordLateArrival() }
    connection.program.publishedCounts[key, default: 0] += 1
    if connection.program.has("--once-per") { task?.oncePerPublishCount += 1 }
    for queue in targets { queue.add(queue === targets[0] ? message : message.copy) }
    confirm(tag, after: time)
  }

  private func sendReturn(_ message: QueuedMessage) {
    connection.send { writer in
      writer.frame(1, number) { writer in
        writer.method(.basicReturn)
        writer.number(UInt16(312))
        writer.shortString("NO_ROUTE")
        writer.shortString(message.exchange)
        writer.shortString(message.routingKey)
      }
      BrokerQueue("", [:], owner: nil, broker).write(message, to: &writer, number)
    }
  }

  /// Delivers an answer that needs no queue.
  ///
  /// - Returns: false when nobody waits for it.
  private func reply(_ message: QueuedMessage) -> Bool {
    guard let replyConsumer, receivesReplies else { return false }
    calls[message.properties.correlationID]?.answered = world.now
    lastTag += 1
    connection.send { writer in
      writer.frame(1, number) { writer in
        writer.method(.deliver)
        writer.shortString(replyConsumer)
        writer.number(lastTag)
        writer.number(UInt8(0))
        writer.shortString(message.exchange)
        writer.shortString(message.routingKey)
      }
      BrokerQueue("", [:], owner: nil, broker).write(message, to: &writer, number)
    }
    return true
  }

  private func confirm(_ tag: UInt64, isAck: Bool = true, after time: Time) {
    guard confirms.isOn else { return }
    world.schedule(after: time) { [self] in
      guard !isClosed, !isClosing, connection.isOpenAtBroker, confirms.add(tag, isAck: isAck, world.now)
      else {
        return
      }
      world.schedule(after: PublisherConfirms.delay) { [self] in
        guard !isClosed, !isClosing, connection.isOpenAtBroker else { return }
        for (method, tag, isMultiple) in confirms.take() {
          send(method) { writer in
            writer.number(tag)
            writer.number(UInt8(isMultiple ? 1 : 0))
          }
        }
      }
    }
  }

  // MARK: Its end

  /// Closes it because of an error.
  func close(_ code: UInt16, _ text: String, _ cause: Method = Method(0, 0)) {
    guard !isClosed, !isClosing else { return }
    world.log("\(self) is closed: \(text)")
    isClosing = true
    send(.channelClose) { writer in
      writer.number(code)
      writer.shortString(text)
      writer.method(cause)
    }
    releaseDeliveries()
  }

  func end() {
    guard !isClosed else { return }
    isClosed = true
    releaseDeliveries()
  }

  /// Returns the messages that it had to their queues.
  private func releaseDeliveries() {
    for consumer in consumers { consumer.queue.remove(consumer) }
    let deliveries = unacked
    (unacked, consumers) = ([], [])
    let (moment, isWorker) = (world.now, connection.program.arguments.first == "work")
    for task in confirms.tasksInDoubt(since: connection.deliveredUntil) {
      task.allowRerun(forFaultAt: moment)
    }
    // Their caller may send them again.
    for (task, answered) in calls.values where answered.map({ $0 >= connection.deliveredUntil }) != false {
      task.allowRerun(forFaultAt: moment)
    }
    calls = [:]
    world.schedule(after: random.nextTime(in: .seconds(0.000_01)...(.seconds(0.01)))) {
      var queues: [BrokerQueue] = []
      for delivery in deliveries where delivery.queue.holds(delivery) {
        // Others than workers run none: there must be a copy.
        if let task = delivery.message.task, isWorker || task.copyCount > 1 || task.successCount > 0 {
          task.allowRerun(forFaultAt: moment)
        }
        delivery.queue.requeue(delivery, by: nil)
        if !queues.contains(where: { $0 === delivery.queue }) { queues.append(delivery.queue) }
      }
      for queue in queues { queue.deliver() }
    }
  }
}
