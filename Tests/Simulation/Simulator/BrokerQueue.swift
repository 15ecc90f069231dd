/// A queue of the model: what waits, in order, and what its consumers have.
final class BrokerQueue {
  let name: String
  let arguments: [String: String]
  let owner: BrokerConnection?
  unowned let broker: Broker
  private(set) var ready: [QueuedMessage] = []
  /// How many of them, the first ones, a quorum queue has taken back.
  private var requeuedCount = 0
  /// Those that have failed, and wait for their retry.
  private var delayed: [QueuedMessage] = []
  /// By the queue's number of the message.
  private(set) var unacked: [Int: UnackedDelivery] = [:]
  private(set) var consumers: [BrokerConsumer] = []
  private var addedCount = 0
  /// Number of messages that have come, and of those that somebody was sent.
  private(set) var useCount = 0
  /// Until when it has no leader.
  var leaderlessUntil = Time.zero
  /// Until when it answers nobody.
  var unresponsiveUntil = Time.zero
  /// Until when its consumers lose their connections.
  var brokenUntil = Time.zero
  private(set) var isDeleted = false
  /// When the broker has last ended its consumers.
  private(set) var lastCancelTime: Time?

  init(_ name: String, _ arguments: [String: String], owner: BrokerConnection?, _ broker: Broker) {
    (self.name, self.arguments, self.owner, self.broker) = (name, arguments, owner, broker)
  }

  /// When it was last declared; it expires if that is too long ago and nobody consumes it.
  private var lastUse = Time.zero

  func recordUse() {
    lastUse = broker.world.now
    deleteIfUnused()
  }

  private func deleteIfUnused() {
    guard let time = arguments["x-expires"].flatMap({ Int64($0) }), !isDeleted else { return }
    let end = max(lastUse, broker.lastStart) + Time(nanoseconds: time * 1_000_000)
    if end <= broker.world.now, consumers.isEmpty, broker.isRunning { return broker.delete(self) }
    broker.world.schedule(at: max(end, broker.world.now + .seconds(1))) { [weak self] in
      self?.deleteIfUnused()
    }
  }

  var isQuorum: Bool { arguments["x-queue-type"] == "quorum" }
  /// Whether each consumer gets all messages, and none goes.
  var isStream: Bool { arguments["x-queue-type"] == "stream" }
  var hasLeader: Bool { leaderlessUntil <= broker.world.now }
  private var timeToLive: Time? {
    arguments["x-message-ttl"].flatMap { Int64($0) }.map { Time(nanoseconds: $0 * 1_000_000) }
  }

  private var lastConfirm = Time.zero
  /// How long it needs to store a message: it confirms them in their order.
  func reserveStoreTime(_ time: Time) -> Time {
    lastConfirm = max(lastConfirm, broker.world.now + time)
    return lastConfirm - broker.world.now
  }

  /// How often a delivery may fail; nil means no limit.
  private var deliveryLimit: Int? {
    guard isQuorum else { return nil }
    guard let limit = arguments["x-delivery-limit"].flatMap({ Int($0) }) else {
      return broker.version < (4, 0) ? nil : 20
    }
    // Before 4.0, -1 is a limit, too.
    return limit < 0 && broker.version >= (4, 0) ? nil : limit
  }

  /// Whether it has no tasks, and nobody has any of it.
  var isDrained: Bool { !ready.contains { $0.task != nil } && delayed.isEmpty && unacked.isEmpty }

  @discardableResult
  private func takeFirst() -> QueuedMessage {
    requeuedCount = max(0, requeuedCount - 1)
    return ready.removeFirst()
  }

  // MARK: What comes

  func add(_ message: QueuedMessage) {
    (message.number, message.place, message.readyTime) = (addedCount, addedCount, broker.world.now)
    (addedCount, useCount) = (addedCount + 1, useCount + 1)
    message.task?.recordArrival(in: name)
    if let time = [timeToLive, message.properties.expiration].compactMap({ $0 }).min() {
      message.expiryTime = broker.world.now + time
      broker.world.schedule(after: time) { [self] in expire() }
    }
    ready.append(message)
    deliver()
  }

  /// Removes what has waited for too long; a waiting queue returns it to the work queue.
  private func expire() {
    guard !isDeleted else { return }
    while let first = ready.first, first.expiryTime <= broker.world.now {
      guard let key = arguments["x-dead-letter-routing-key"] else {
        takeFirst()
        first.task?.recordRemoval(.expired)
        continue
      }
      let exchange = arguments["x-dead-letter-exchange"] ?? ""
      guard exchange.isEmpty else {
        takeFirst()
        for target in broker.queues(boundTo: key) { target.add(deadLettered(first, to: exchange, key)) }
        continue
      }
      let target = broker.queues[key]
      guard let target, target.hasLeader else {
        // A quorum queue dead-letters at least once: it keeps the message.
        guard isQuorum else {
          takeFirst()
          first.task?.recordRemoval(.lostByBroker)
          continue
        }
        return broker.world.schedule(after: .seconds(10)) { [self] in expire() }
      }
      takeFirst()
      broker.world.log("task \(first) returns from \(name)")
      target.add(deadLettered(first, to: exchange, key))
      first.task?.recordRemoval(.moved)
    }
  }

  private func deadLettered(_ message: QueuedMessage, to exchange: String, _ key: String) -> QueuedMessage {
    let copy = QueuedMessage(
      message.body, message.properties, exchange: exchange, routingKey: key, message.task)
    copy.death =
      message.death
      ?? DeadLetterRecord(
        queue: name, exchange: message.exchange, routingKey: message.routingKey, broker.world.now)
    return copy
  }

  // MARK: What goes

  func consume(_ consumer: BrokerConsumer) {
    consumers.append(consumer)
    deliver()
  }

  func remove(_ consumer: BrokerConsumer) { consumers.removeAll { $0 === consumer } }

  /// Whether it delivers only to its oldest consumer; the next one follows as soon as that ends, whatever it still has.
  var hasSingleConsumer: Bool { arguments["x-single-active-consumer"] == "true" }

  /// The first one with room, of those with the highest priority.
  private var nextConsumer: Int? {
    if hasSingleConsumer { return consumers.first?.hasRoom == true ? 0 : nil }
    var best: Int?
    for (index, consumer) in consumers.enumerated()
    where consumer.hasRoom && consumer.priority > best.map({ consumers[$0].priority }) ?? .min {
      best = index
    }
    return best
  }

  func deliver() {
    if isStream { return deliverStream() }
    while !ready.isEmpty, hasLeader, let index = nextConsumer {
      // In turn.
      let consumer = consumers[index]
      if !hasSingleConsumer { consumers.append(consumers.remove(at: index)) }
      let message = takeFirst()
      let tag = assign(message, to: consumer.channel, consumer)
      broker.world.log(
        "task \(message) goes from \(name) to \(consumer.channel)\(message.isRedelivered ? ", redelivered" : "")"
      )
      send(message, tag, to: consumer)
    }
  }

  private func deliverStream() {
    for consumer in consumers {
      for message in ready.dropFirst(consumer.streamOffset) {
        let channel = consumer.channel
        channel.lastTag += 1
        // It is not one of the unacknowledged ones: its settlement changes nothing.
        channel.unacked.append(
          UnackedDelivery(message, self, nil, tag: channel.lastTag, since: broker.world.now))
        send(message, channel.lastTag, to: consumer)
      }
      consumer.streamOffset = ready.count
    }
  }

  private func send(_ message: QueuedMessage, _ tag: UInt64, to consumer: BrokerConsumer) {
    let number = consumer.channel.number
    consumer.channel.forward { writer in
      writer.frame(1, number) { writer in
        writer.method(.deliver)
        writer.shortString(consumer.tag)
        writer.number(tag)
        writer.number(UInt8(message.isRedelivered ? 1 : 0))
        writer.shortString(message.exchange)
        writer.shortString(message.routingKey)
      }
      write(message, to: &writer, number)
    }
  }

  /// Takes the first message for a channel that asks for it.
  func get(for channel: BrokerChannel) -> (QueuedMessage, tag: UInt64)? {
    guard !ready.isEmpty else { return nil }
    let message = takeFirst()
    return (message, assign(message, to: channel, nil))
  }

  private func assign(_ message: QueuedMessage, to channel: BrokerChannel, _ consumer: BrokerConsumer?)
    -> UInt64
  {
    channel.lastTag += 1
    message.acquiredCount += 1
    useCount += 1
    channel.connection.program.deliveredCounts[name, default: 0] += 1
    guard consumer?.requiresAcks != false else {
      message.task?.recordRemoval(.acked)
      return channel.lastTag
    }
    let delivery = UnackedDelivery(message, self, consumer, tag: channel.lastTag, since: broker.world.now)
    unacked[message.number] = delivery
    consumer?.unacked += 1
    channel.unacked.append(delivery)
    return channel.lastTag
  }

  /// What this version of RabbitMQ counts, and shows to the consumer that has just got the message.
  func countHeaders(of message: QueuedMessage) -> [(name: String, count: Int)] {
    guard isQuorum else { return [] }
    var counts: [(String, Int)] = []
    if message.deliveryCount > 0 || broker.version < (3, 13) {
      counts.append(("x-delivery-count", message.deliveryCount))
    }
    if broker.version >= (4, 3), message.acquiredCount > 1 {
      counts.append(("x-acquired-count", message.acquiredCount - 1))
    }
    return counts
  }

  /// Writes a message with the headers that this version of RabbitMQ adds.
  func write(_ message: QueuedMessage, to writer: inout WireWriter, _ channel: UInt16) {
    var headers = countHeaders(of: message).map { ($0.name, HeaderValue.count($0.count)) }
    if let death = message.death {
      headers += [("x-first-death-queue", .text(death.queue)), ("x-death", .bytes("A", death.list))]
    }
    writer.frame(2, channel) { writer in
      writer.number(UInt32(60 << 16))
      writer.number(UInt64(message.body.count))
      message.properties.write(to: &writer, adding: headers)
    }
    if !message.body.isEmpty { writer.frame(3, channel) { $0.add(message.body) } }
  }

  // MARK: Settlements

  /// The present delivery with the same number, which a classic queue takes for the one that a client settles: an old
  /// message of a deleted queue, or an earlier delivery.
  func delivery(sameAs old: UnackedDelivery) -> UnackedDelivery? {
    isQuorum ? nil : unacked[old.message.number]
  }

  func holds(_ delivery: UnackedDelivery) -> Bool { unacked[delivery.message.number] === delivery }

  func remove(_ delivery: UnackedDelivery) { unacked[delivery.message.number] = nil }

  /// Puts a message back, which the client has returned, or which it had when its channel ended.
  ///
  /// A classic queue knows its old place. A quorum queue delivers it before all that it has not taken back; but up to 4.2, and
  /// without a delivery limit, what the client returns becomes its last message.
  func requeue(_ delivery: UnackedDelivery, by end: Disposition?) {
    let message = delivery.message
    unacked[message.number] = nil
    guard !isDeleted else { return }
    message.isRedelivered = true
    (message.readyTime, message.lastHolder) = (
      broker.world.now, delivery.consumer?.channel.connection.program
    )
    if end != .nackRequeue || broker.version < (4, 3) { message.deliveryCount += 1 }
    broker.world.log("task \(message) returns to \(name)")
    if let deliveryLimit, message.deliveryCount > deliveryLimit {
      broker.world.log("task \(message) has reached the delivery limit of \(name)")
      message.task?.recordRemoval(.lostByBroker)
    } else if end == .rejectRequeue, let delay = retryDelay(of: message) {
      delayed.append(message)
      broker.world.schedule(after: delay) { [self] in endDelay(of: message) }
    } else if !isQuorum {
      ready.insert(message, at: ready.firstIndex { $0.place > message.place } ?? ready.count)
    } else if end != nil, deliveryLimit == nil, broker.version < (4, 3) {
      ready.append(message)
    } else {
      ready.insert(message, at: requeuedCount)
      requeuedCount += 1
    }
    // It may have been away when its time was over.
    if message.expiryTime <= broker.world.now { expire() }
  }

  /// A quorum queue of 4.3 can delay the next attempt, by the same step more each time.
  private func retryDelay(of message: QueuedMessage) -> Time? {
    func time(_ name: String) -> Int64? { arguments[name].flatMap { Int64($0) }.map { $0 * 1_000_000 } }
    guard isQuorum, broker.version >= (4, 3), let first = time("x-delayed-retry-min") else { return nil }
    return Time(nanoseconds: min(first * Int64(message.deliveryCount), time("x-delayed-retry-max") ?? .max))
  }

  private func endDelay(of message: QueuedMessage) {
    guard let index = delayed.firstIndex(where: { $0 === message }) else { return }
    delayed.remove(at: index)
    ready.insert(message, at: requeuedCount)
    requeuedCount += 1
    deliver()
  }

  // MARK: Faults

  /// Another client takes messages, and returns them later.
  func borrow(_ count: Int, for time: Time) {
    useCount += 1
    let taken = ready.prefix(count).map { message in
      message.acquiredCount += 1
      let delivery = UnackedDelivery(message, self, nil, tag: 0, since: broker.world.now)
      unacked[message.number] = delivery
      return delivery
    }
    ready.removeFirst(taken.count)
    requeuedCount = max(0, requeuedCount - taken.count)
    broker.world.schedule(after: time) { [self] in
      for delivery in taken where holds(delivery) { requeue(delivery, by: nil) }
      deliver()
    }
  }

  /// The broker ends the consumers, which keep their messages.
  func cancelConsumers() {
    lastCancelTime = broker.world.now
    for consumer in consumers {
      consumer.channel.consumers.removeAll { $0 === consumer }
      consumer.channel.forward(.cancel) { writer in
        writer.shortString(consumer.tag)
        writer.number(UInt8(1))
      }
    }
    consumers = []
    for delivery in unacked.values { delivery.message.task?.allowRerun(forFaultAt: broker.world.now) }
  }

  /// It has no consumers any more, which hear nothing of that.
  func forgetConsumers() { consumers = [] }

  /// The broker restarts: a classic queue has lost what it did not have to store.
  func dropTransientMessages() {
    guard !isQuorum else { return }
    for message in ready + unacked.values.map(\.message) where message.properties.isTransient {
      message.task?.recordRemoval(.deleted)
    }
    ready.removeAll(where: \.properties.isTransient)
    unacked = unacked.filter { !$0.value.message.properties.isTransient }
  }

  func delete() {
    isDeleted = true
    for message in ready + delayed + unacked.values.map(\.message) { message.task?.recordRemoval(.deleted) }
    (ready, delayed, requeuedCount, unacked) = ([], [], 0, [:])
    cancelConsumers()
  }

  func purge() -> Int {
    defer { (ready, requeuedCount) = ([], 0) }
    for message in ready { message.task?.recordRemoval(.deleted) }
    return ready.count
  }
}
