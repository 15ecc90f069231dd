import SystemSupport

/// A classic queue, quorum queue or stream of the model, with its ready messages, deliveries and consumers.
final class BrokerQueue {
  /// Why a delivery goes back to its queue.
  enum RequeueCause {
    case nack
    case reject
    /// The channel that had the delivery was closed.
    case channelClosed
  }

  /// The time for which a program has had a consumer of the queue.
  struct Subscription {
    let program: ObjectIdentifier
    let startTime: Time
    /// This is `never` for a consumer that still exists, and for one that a fault has removed.
    var endTime: Time = .never
  }

  /// The delivery limit of a quorum queue that was declared without one, from RabbitMQ 4.0 on.
  private static let defaultDeliveryLimit = 20
  /// How long a quorum queue waits before it tries again to dead-letter a message to a missing or leaderless queue.
  private static let deadLetterRetryInterval = Time.seconds(10)
  /// The same for a message that a full queue has refused, which is `dead_letter_worker_publisher_confirm_timeout`.
  private static let hiddenRetryInterval: Time = .seconds(180)

  let name: String
  let arguments: [String: String]
  /// The connection that declared the queue as exclusive.
  let owner: BrokerConnection?
  unowned let broker: Broker
  /// The ready messages in the order in which they will be delivered.
  private(set) var ready: [QueuedMessage] = []
  /// The number of messages at the front of `ready` that a quorum queue has requeued.
  private var requeuedCount = 0
  /// The rejected messages that wait for a delayed retry by the broker.
  private(set) var delayed: [QueuedMessage] = []
  /// The expired messages that a full queue has refused, which no count includes.
  private(set) var hidden: [QueuedMessage] = []
  /// The unacked deliveries by the sequence numbers of their messages.
  private(set) var unacked: [Int: UnackedDelivery] = [:]
  private(set) var consumers: [BrokerConsumer] = []
  /// All consumers that the queue has had, in the order of their starts.
  private(set) var subscriptions: [Subscription] = []
  private var addedCount = 0
  /// The number of enqueues and deliveries so far, from which `SourceQueue` tells whether others used the queue.
  private(set) var useCount = 0
  /// When a message last ceased to be ready or unacked.
  private(set) var lastRemovalTime = Time.zero
  let creationTime: Time
  var leaderlessUntil = Time.zero
  /// The time until which `queue.declare`, `basic.consume` and `basic.get` get no response for this queue.
  var unresponsiveUntil = Time.zero
  /// The time until which `basic.consume` on this queue makes the broker close the connection.
  var brokenUntil = Time.zero
  /// Until when the reader of the last `read` event has the readers' lock.
  private(set) var readingEndTime = Time.zero
  private(set) var isDeleted = false
  /// When the broker last cancelled the queue's consumers.
  private(set) var lastCancelTime: Time?
  private var lastDeclareTime = Time.zero
  /// When the queue will have stored all that it has been sent so far.
  private var storedTime = Time.zero

  init(_ name: String, arguments: [String: String], owner: BrokerConnection?, broker: Broker) {
    self.name = name
    self.arguments = arguments
    self.owner = owner
    self.broker = broker
    creationTime = broker.world.now
  }

  var isQuorum: Bool { arguments["x-queue-type"] == "quorum" }
  /// Whether the queue is a stream, which delivers every message to every consumer and removes no message.
  var isStream: Bool { arguments["x-queue-type"] == "stream" }
  /// Whether the queue is the one to which workers report the completions for a `publish --wait`.
  var holdsCompletions: Bool { name.contains(".worker.") && owner == nil }
  /// The tasks that are ready or unacked, in no particular order.
  var tasks: [TaskRecord] { (ready + unacked.values.map(\.message)).compactMap(\.task) }
  var hasLeader: Bool { leaderlessUntil <= broker.world.now }

  /// Returns the duration in an argument that counts milliseconds.
  private func duration(of argument: String) -> Time? {
    arguments[argument].flatMap { Int64($0) }.map(Time.milliseconds)
  }

  /// How often a message's delivery may fail before the queue drops it; nil if there is no limit.
  ///
  /// The story `delivery-limit` compares the limits with RabbitMQ.
  private var deliveryLimit: Int? {
    guard isQuorum else { return nil }
    guard let policyLimit = broker.deliveryLimits[name] else { return declaredDeliveryLimit }
    return arguments["x-delivery-limit"] == nil
      ? policyLimit : min(policyLimit, declaredDeliveryLimit ?? .max)
  }

  private var declaredDeliveryLimit: Int? {
    let isBeforeVersion4 = broker.version < Broker.Version(4, 0)
    guard let limit = arguments["x-delivery-limit"].flatMap({ Int($0) }) else {
      return isBeforeVersion4 ? nil : Self.defaultDeliveryLimit
    }
    // Before RabbitMQ 4.0, -1 is a limit like any other number.
    return limit < 0 && !isBeforeVersion4 ? nil : limit
  }

  /// Whether a policy's `max-length` makes the queue refuse messages; a quorum queue first exceeds that limit by one.
  var refusesMessages: Bool {
    guard let limit = broker.lengthLimits[name], arguments["x-overflow"] == "reject-publish" else {
      return false
    }
    return isQuorum ? ready.count > limit : ready.count >= limit
  }

  /// Whether the queue has no ready task, and no delayed, hidden or unacked message.
  var isDrained: Bool {
    !ready.contains { $0.task != nil } && delayed.isEmpty && hidden.isEmpty && unacked.isEmpty
  }

  /// Returns whether the queue is exclusive to another connection.
  func isLocked(against connection: BrokerConnection) -> Bool { owner != nil && owner !== connection }

  /// Returns the error with which a connection's declare, consume or get fails, or nil if the queue is accessible.
  func accessError(for connection: BrokerConnection) -> BrokerError? {
    if isLocked(against: connection) { return .locked(queue: name) }
    return hasLeader ? nil : .unavailable(queue: name)
  }

  /// Records a declaration that is not passive, which postpones the queue's expiry.
  func recordUse() {
    lastDeclareTime = broker.world.now
    deleteIfUnused()
  }

  /// Deletes a queue without consumers once its `x-expires` has passed, and otherwise schedules the next check.
  private func deleteIfUnused() {
    guard let timeToLive = duration(of: "x-expires"), !isDeleted else { return }
    let expiryTime = max(lastDeclareTime, broker.lastStart) + timeToLive
    if expiryTime <= broker.world.now, consumers.isEmpty, broker.isRunning {
      broker.delete(self)
      return
    }
    let nextCheck = max(expiryTime, broker.world.now + .seconds(1))
    broker.world.schedule(at: nextCheck) { [weak self] in self?.deleteIfUnused() }
  }

  /// Adds a write that takes `duration`, and returns the delay until it is stored; writes finish in their order.
  func reserveStoreTime(_ duration: Time) -> Time {
    storedTime = max(storedTime, broker.world.now + duration)
    return storedTime - broker.world.now
  }

  @discardableResult
  private func takeFirst() -> QueuedMessage {
    requeuedCount = max(0, requeuedCount - 1)
    lastRemovalTime = broker.world.now
    return ready.removeFirst()
  }

  // MARK: Enqueuing and expiry

  func add(_ message: QueuedMessage) {
    message.sequenceNumber = addedCount
    message.readyTime = broker.world.now
    message.waitingSince = broker.world.now
    addedCount += 1
    useCount += 1
    message.task?.recordArrival(in: name)
    let limits = [duration(of: "x-message-ttl"), message.properties.expiration]
    if let timeToLive = limits.compactMap({ $0 }).min() {
      message.expiryTime = broker.world.now + timeToLive
      broker.world.schedule(after: timeToLive) { [self] in expire() }
    }
    ready.append(message)
    deliver()
    dropOverflow()
  }

  /// Drops the oldest messages beyond a policy's `max-length`, unless the queue refuses new messages instead.
  func dropOverflow() {
    guard let limit = broker.lengthLimits[name], arguments["x-overflow"] != "reject-publish" else { return }
    while ready.count > limit {
      let message = takeFirst()
      broker.world.log("task \(message) falls out of \(name)")
      message.task?.recordRemoval(.lostByBroker)
    }
  }

  /// Removes the expired messages at the front of the queue; a delay queue dead-letters them to its work queue.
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
        for target in broker.queues(boundTo: key) {
          target.add(deadLetteredCopy(of: first, exchange: exchange, routingKey: key))
        }
        continue
      }
      if isQuorum, broker.queues[key]?.refusesMessages == true {
        hidden.append(takeFirst())
        broker.world.log("\(key) is full, so \(name) hides task \(first)")
        scheduleReturn(ofHidden: first, to: key)
        continue
      }
      guard let target = broker.queues[key], target.hasLeader, !target.refusesMessages else {
        // A quorum queue dead-letters at least once, so it keeps the message until the target can accept it.
        guard isQuorum else {
          takeFirst()
          first.task?.recordRemoval(.lostByBroker)
          continue
        }
        broker.world.schedule(after: Self.deadLetterRetryInterval) { [self] in expire() }
        return
      }
      takeFirst()
      deadLetter(first, to: target)
    }
  }

  private func scheduleReturn(ofHidden message: QueuedMessage, to key: String) {
    broker.world.schedule(after: Self.hiddenRetryInterval) { [self] in
      guard !isDeleted else { return }
      guard let target = broker.queues[key], target.hasLeader, !target.refusesMessages else {
        return scheduleReturn(ofHidden: message, to: key)
      }
      hidden.removeAll { $0 === message }
      deadLetter(message, to: target)
    }
  }

  private func deadLetter(_ message: QueuedMessage, to target: BrokerQueue) {
    broker.world.log("task \(message) returns from \(name)")
    target.add(deadLetteredCopy(of: message, exchange: "", routingKey: target.name))
    message.task?.recordRemoval(.moved)
  }

  private func deadLetteredCopy(of message: QueuedMessage, exchange: String, routingKey: String)
    -> QueuedMessage
  {
    var properties = message.properties
    properties.removeExpiration()
    let copy = QueuedMessage(
      body: message.body, properties: properties, exchange: exchange, routingKey: routingKey,
      task: message.task)
    let record = DeadLetterRecord(
      queue: name, exchange: message.exchange, routingKey: message.routingKey, time: broker.world.now)
    copy.death = message.death ?? record
    return copy
  }

  // MARK: Delivering

  func consume(_ consumer: BrokerConsumer) {
    consumers.append(consumer)
    subscriptions.append(
      Subscription(program: ObjectIdentifier(consumer.program), startTime: consumer.startTime))
    deliver()
  }

  func remove(_ consumer: BrokerConsumer) {
    consumers.removeAll { $0 === consumer }
    let index: Int? = subscriptions.lastIndex {
      $0.program == ObjectIdentifier(consumer.program) && $0.startTime == consumer.startTime
    }
    if let index { subscriptions[index].endTime = broker.world.now }
  }

  /// The consumers that `queue.declare-ok` counts; a quorum queue includes cancelled ones with unsettled deliveries.
  var reportedConsumers: [BrokerConsumer] {
    let holders = isQuorum ? unacked.values.compactMap(\.consumer) : []
    var seen: Set<ObjectIdentifier> = []
    return (consumers + holders).filter { seen.insert(ObjectIdentifier($0)).inserted }
  }

  /// Whether the queue has a single active consumer, which is its oldest consumer.
  ///
  /// The next consumer becomes active as soon as the active consumer is cancelled, even if that still has deliveries.
  var hasSingleConsumer: Bool { arguments["x-single-active-consumer"] == "true" }

  /// The index of the first consumer that has the highest priority among the consumers with room.
  private var nextConsumerIndex: Int? {
    if hasSingleConsumer { return consumers.first?.hasRoom == true ? 0 : nil }
    var bestIndex: Int?
    var bestPriority = Int.min
    for (index, consumer) in consumers.enumerated() where consumer.hasRoom && consumer.priority > bestPriority
    {
      bestIndex = index
      bestPriority = consumer.priority
    }
    return bestIndex
  }

  /// Delivers ready messages as long as a consumer has room.
  func deliver() {
    if isStream {
      deliverStream()
      return
    }
    while !ready.isEmpty, hasLeader, let index = nextConsumerIndex {
      let consumer = consumers[index]
      // Moving the consumer to the end makes the deliveries round-robin.
      if !hasSingleConsumer { consumers.append(consumers.remove(at: index)) }
      let message = takeFirst()
      let tag = assign(message, to: consumer.channel, consumer: consumer)
      let note = message.isRedelivered ? ", redelivered" : ""
      broker.world.log("task \(message) goes from \(name) to \(consumer.channel)\(note)")
      send(message, tag: tag, to: consumer)
    }
  }

  private func deliverStream() {
    for consumer in consumers {
      for message in ready.dropFirst(consumer.streamOffset) {
        let channel = consumer.channel
        channel.lastTag += 1
        // Only the channel records the delivery, because its ack changes nothing in a stream.
        channel.unacked.append(UnackedDelivery(message, from: self, to: nil, tag: channel.lastTag))
        send(message, tag: channel.lastTag, to: consumer)
      }
      consumer.streamOffset = ready.count
    }
  }

  private func send(_ message: QueuedMessage, tag: UInt64, to consumer: BrokerConsumer) {
    let channel = consumer.channel
    channel.forward { writer in
      message.writeDeliver(to: &writer, on: channel.number, consumerTag: consumer.tag, tag: tag)
      message.writeContent(to: &writer, on: channel.number, counts: countHeaders(of: message))
    }
  }

  /// Takes the first ready message for `basic.get`.
  func get(for channel: BrokerChannel) -> (QueuedMessage, tag: UInt64)? {
    guard !ready.isEmpty else { return nil }
    let message = takeFirst()
    let tag = assign(message, to: channel, consumer: nil)
    return (message, tag)
  }

  /// Records that a message is delivered on a channel, and returns its delivery tag.
  private func assign(_ message: QueuedMessage, to channel: BrokerChannel, consumer: BrokerConsumer?)
    -> UInt64
  {
    channel.lastTag += 1
    message.acquiredCount += 1
    useCount += 1
    channel.connection.program.deliveredCounts[name, default: 0] += 1
    if let consumer, !consumer.requiresAcks {
      message.task?.recordRemoval(.acked)
      return channel.lastTag
    }
    let delivery = UnackedDelivery(message, from: self, to: consumer, tag: channel.lastTag)
    unacked[message.sequenceNumber] = delivery
    consumer?.unackedCount += 1
    channel.unacked.append(delivery)
    return channel.lastTag
  }

  /// Returns the counting headers that this version of RabbitMQ adds to a message that has just been assigned.
  func countHeaders(of message: QueuedMessage) -> [(name: String, count: Int)] {
    countHeaders(of: message, earlierDeliveries: message.acquiredCount - 1)
  }

  /// Returns the counting headers that the next delivery of a ready message would have.
  func countHeaders(ofReady message: QueuedMessage) -> [(name: String, count: Int)] {
    countHeaders(of: message, earlierDeliveries: message.acquiredCount)
  }

  private func countHeaders(of message: QueuedMessage, earlierDeliveries: Int) -> [(name: String, count: Int)]
  {
    guard isQuorum else { return [] }
    var counts: [(name: String, count: Int)] = []
    if message.deliveryCount > 0 || broker.version < Broker.Version(3, 12) {
      counts.append(("x-delivery-count", message.deliveryCount))
    }
    if broker.version >= Broker.Version(4, 3), earlierDeliveries > 0 {
      counts.append(("x-acquired-count", earlierDeliveries))
    }
    return counts
  }

  // MARK: Settling

  /// Returns the current delivery to which a classic queue applies an ack, nack or reject of `settled`.
  ///
  /// A classic queue identifies a message only by its sequence number. The result therefore differs from `settled`
  /// if that is an earlier delivery of the message, or a delivery from a deleted queue with the same name. The story
  /// `deleted-queue` compares this with RabbitMQ.
  func delivery(sameAs settled: UnackedDelivery) -> UnackedDelivery? {
    isQuorum ? nil : unacked[settled.message.sequenceNumber]
  }

  /// Returns whether the queue still waits for a delivery to be settled.
  func holds(_ delivery: UnackedDelivery) -> Bool { unacked[delivery.message.sequenceNumber] === delivery }

  func remove(_ delivery: UnackedDelivery) {
    unacked[delivery.message.sequenceNumber] = nil
    lastRemovalTime = broker.world.now
  }

  /// Makes the message of a delivery ready again, unless the delivery limit drops it or a retry delays it.
  ///
  /// A classic queue puts the message at its original position. A quorum queue puts it behind the other requeued
  /// messages, and before all that were not requeued. Up to RabbitMQ 4.2, however, a quorum queue without a delivery
  /// limit puts a nacked or rejected message at its end.
  func requeue(_ delivery: UnackedDelivery, cause: RequeueCause) {
    let message = delivery.message
    remove(delivery)
    guard !isDeleted else { return }
    message.isRedelivered = true
    message.readyTime = broker.world.now
    if !delivery.isHeldByReader { message.waitingSince = broker.world.now }
    message.lastHolder = delivery.program
    // From RabbitMQ 4.3 on, a nack does not count as a failed delivery.
    if cause != .nack || broker.version < Broker.Version(4, 3) { message.deliveryCount += 1 }
    broker.world.log("task \(message) returns to \(name)")
    if let deliveryLimit, message.deliveryCount > deliveryLimit {
      broker.world.log("task \(message) has reached the delivery limit of \(name)")
      message.task?.recordRemoval(.lostByBroker)
    } else if cause == .reject, let delay = retryDelay(of: message) {
      delayed.append(message)
      broker.world.schedule(after: delay) { [self] in endDelay(of: message) }
    } else if !isQuorum {
      let index = ready.firstIndex { $0.sequenceNumber > message.sequenceNumber } ?? ready.count
      ready.insert(message, at: index)
    } else if cause != .channelClosed, deliveryLimit == nil, broker.version < Broker.Version(4, 3) {
      ready.append(message)
    } else {
      ready.insert(message, at: requeuedCount)
      requeuedCount += 1
    }
    // The message may have reached its expiry time while it was unacked.
    if message.expiryTime <= broker.world.now { expire() }
  }

  /// Returns how long a quorum queue of RabbitMQ 4.3 delays a rejected message; the delay grows linearly.
  private func retryDelay(of message: QueuedMessage) -> Time? {
    guard isQuorum, broker.version >= Broker.Version(4, 3) else { return nil }
    guard let step = duration(of: "x-delayed-retry-min") else { return nil }
    let delay = Time(nanoseconds: step.nanoseconds * Int64(message.deliveryCount))
    return min(delay, duration(of: "x-delayed-retry-max") ?? .never)
  }

  private func endDelay(of message: QueuedMessage) {
    guard let index = delayed.firstIndex(where: { $0 === message }) else { return }
    delayed.remove(at: index)
    // The message arrives only now, like a task that returns from a retry queue.
    message.readyTime = broker.world.now
    message.waitingSince = broker.world.now
    message.lastHolder = nil
    ready.insert(message, at: requeuedCount)
    requeuedCount += 1
    deliver()
  }

  // MARK: Faults

  /// Lets another client hold the first `count` ready messages, and disconnect after `duration` without settling them.
  func borrow(_ count: Int, for duration: Time, isReader: Bool = false) {
    useCount += 1
    let taken = ready.prefix(count).map { UnackedDelivery($0, from: self, to: nil, tag: 0) }
    for delivery in taken {
      delivery.message.acquiredCount += 1
      delivery.isHeldBySlowReader = isReader
      unacked[delivery.message.sequenceNumber] = delivery
    }
    ready.removeFirst(taken.count)
    requeuedCount = max(0, requeuedCount - taken.count)
    broker.world.schedule(after: duration) { [self] in
      for delivery in taken where holds(delivery) {
        if !isReader { delivery.message.task?.returnTime = broker.world.now }
        requeue(delivery, cause: .channelClosed)
      }
      deliver()
    }
  }

  /// Returns whether a name is that of the queue's readers' lock.
  func isReadersLock(_ lockName: String) -> Bool {
    lockName.hasSuffix(".once.read.\(Array(name.utf8).digestOrExit()).lock")
  }

  /// Lets a slow reader borrow messages as soon as no other client has the readers' lock.
  func read(_ count: Int, for duration: Time) {
    guard readingEndTime < broker.world.now, !broker.queues.keys.contains(where: isReadersLock) else {
      broker.world.schedule(after: .seconds(0.02)) { [self] in read(count, for: duration) }
      return
    }
    readingEndTime = broker.world.now + duration
    borrow(count, for: duration, isReader: true)
  }

  /// Sends `basic.cancel` to all consumers, whose deliveries stay unacked.
  func cancelConsumers() {
    lastCancelTime = broker.world.now
    for consumer in consumers {
      consumer.channel.consumers.removeAll { $0 === consumer }
      consumer.channel.forward(.cancel) { writer in
        writer.shortString(consumer.tag)
        writer.number(UInt8(1))  // This is the flag `no-wait`.
      }
    }
    consumers = []
    for delivery in unacked.values {
      delivery.message.task?.allowRerun(forFaultAt: broker.world.now, in: delivery.program)
    }
  }

  /// Removes all consumers without sending them `basic.cancel`.
  func forgetConsumers() { consumers = [] }

  /// Drops the messages that a classic queue loses in a restart of the broker, because they are not persistent.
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
    for message in ready + delayed + hidden + unacked.values.map(\.message) {
      message.task?.recordRemoval(.deleted)
    }
    ready = []
    delayed = []
    hidden = []
    requeuedCount = 0
    unacked = [:]
    cancelConsumers()
  }

  /// Removes the ready messages, and returns their number.
  func purge() -> Int {
    let count = ready.count
    for message in ready { message.task?.recordRemoval(.deleted) }
    ready = []
    requeuedCount = 0
    return count
  }
}
