/// A channel of the model: a process of its own, which handles its frames in order and later than others theirs.
final class BrokerChannel: CustomStringConvertible {
  let number: UInt16
  let link: BrokerLink
  private var broker: Broker { link.broker }
  private var world: World { broker.world }
  private var chance: Chance
  /// Whether the broker has closed it and waits for the answer; and whether its number is free again.
  private(set) var (isClosing, isOver) = (false, false)

  private var inbox: [(type: UInt8, payload: ArraySlice<UInt8>)] = []
  /// When it has handled what was sent to it.
  private(set) var busyUntil = Time.zero
  /// What queues have sent to the client.
  private var (mail, hasMail) = (WireWriter(), false)
  private var prefetch = 0
  var consumers: [Subscription] = []
  var lastTag: UInt64 = 0
  /// In the order of their tags.
  var unacknowledged: [Unacknowledged] = []
  /// The consumer of answers that come without a queue.
  private var replyConsumer: String?
  private var replyName: String { "amq.rabbitmq.reply-to.\(link.number).\(number)" }
  var receivesReplies: Bool { replyConsumer != nil && link.isAlive && !isOver }
  /// The tasks that it has published for an answer, and when that was sent.
  private var calls: [String: (task: TaskRecord, answered: Time?)] = [:]

  // Messages that the client publishes.
  private var confirms = PublisherConfirms()
  /// The broker's `max_message_size` at the time when this channel was opened, because RabbitMQ reads the setting only then.
  private let maxMessageSize: Int?
  private var publish: (exchange: String, key: String, isMandatory: Bool)?
  private var (properties, body, size) = (Properties([0, 0]), [UInt8](), 0)

  init(_ number: UInt16, _ link: BrokerLink) {
    (self.number, self.link) = (number, link)
    chance = Chance(link.broker.seed, 2, link.number << 16 | Int(number))
    maxMessageSize = link.broker.maxMessageSize
  }

  var description: String { "\(link)/\(number)" }

  func send(_ method: Method, _ arguments: (inout WireWriter) -> Void = { _ in }) {
    link.send(method, on: number, arguments)
  }

  /// Passes on what a queue sends to the client, after what the channel does now: its answer to a passive declaration may
  /// overtake deliveries.
  func passOn(_ write: (inout WireWriter) -> Void) {
    write(&mail)
    guard !hasMail else { return }
    hasMail = true
    world.after(chance.time(.seconds(0.000_001)...(.seconds(0.000_3)))) { [self] in
      if !isOver, !isClosing { link.send { [mail] in $0.add(mail.bytes) } }
      (mail, hasMail) = (WireWriter(), false)
    }
  }

  func passOn(_ method: Method, _ arguments: (inout WireWriter) -> Void) {
    passOn { writer in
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
    busyUntil = world.now + chance.time(.seconds(0.000_001)...(.seconds(0.000_3)))
    world.at(busyUntil) { [self] in work() }
  }

  /// The client knows that the broker has closed it: the number can be used again, whatever the channel's process does.
  func heardOfEnd() { if isClosing { isOver = true } }

  /// Handles what has arrived, up to a request for a queue that does not answer.
  private func work() {
    while let (type, payload) = inbox.first, link.isAlive, !isOver {
      let end = type == 1 ? silenceEnd(of: payload) : .zero
      guard end <= world.now else {
        busyUntil = end
        return world.at(end) { [self] in work() }
      }
      inbox.removeFirst()
      handle(type, payload)
    }
    inbox = []
  }

  /// Until when the queue of a request is silent.
  private func silenceEnd(of payload: ArraySlice<UInt8>) -> Time {
    var reader = WireReader(payload)
    let method = Method(reader.number(), reader.number())
    guard method == .declare || method == .consume || method == .get else { return .zero }
    reader.skip(2)
    return broker.queues[reader.short()]?.silenceEnd ?? .zero
  }

  private func handle(_ type: UInt8, _ payload: ArraySlice<UInt8>) {
    var reader = WireReader(payload)
    guard !isClosing else {
      guard type == 1 else { return }
      let method = Method(reader.number(), reader.number())
      if method == .channelClose { send(.channelCloseOk) }
      if method == .channelClose || method == .channelCloseOk { isOver = true }
      return
    }
    switch type {
    case 2:
      reader.skip(4)
      size = Int(reader.number(UInt64.self))
      (properties, body) = (Properties(payload[reader.index...]), [])
      if size == 0 { received() }
    case 3:
      body += payload
      if body.count == size { received() }
    default: handle(Method(reader.number(), reader.number()), &reader)
    }
  }

  private func handle(_ method: Method, _ reader: inout WireReader) {
    switch method {
    case .channelOpen: send(.channelOpenOk) { $0.long([]) }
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
      let (queue, _, key) = (reader.short(), reader.short(), reader.short())
      broker.bind(queue, to: key)
      send(.bindOk)
    case .purge, .delete:
      reader.skip(2)
      let name = reader.short()
      let isOnlyIfEmpty = method == .delete && reader.number(UInt8.self) & 2 != 0
      guard !broker.refuse(self, lockedQueue: name, method) else { return }
      guard let queue = broker.queues[name] else {
        if method == .purge { return close(404, broker.missing(name), method) }
        return send(Method(50, method.number + 1)) { $0.number(UInt32(0)) }
      }
      if isOnlyIfEmpty, !queue.ready.isEmpty {
        return close(406, "queue '\(name)' in vhost '/' not empty", method)
      }
      let count = method == .purge ? queue.purge() : queue.ready.count
      if method == .delete { broker.delete(queue) }
      send(Method(50, method.number + 1)) { $0.number(UInt32(count)) }
    case .prefetch:
      reader.skip(4)
      prefetch = Int(reader.number(UInt16.self))
      send(.prefetchOk)
    case .consume: consume(&reader)
    case .cancel: cancel(reader.short())
    case .publish:
      reader.skip(2)
      publish = (reader.short(), reader.short(), reader.number(UInt8.self) & 1 != 0)
    case .get: get(&reader)
    case .ack: settle(reader.number(), isMultiple: reader.number(UInt8.self) != 0, by: .acknowledged)
    case .reject:
      settle(reader.number(), isMultiple: false, by: reader.number(UInt8.self) != 0 ? .rejected : .dropped)
    case .nack:
      let (tag, bits) = (reader.number(UInt64.self), reader.number(UInt8.self))
      settle(tag, isMultiple: bits & 1 != 0, by: bits & 2 != 0 ? .returned : .dropped)
    default: world.violated("\(self) sends the unknown method \(method.group).\(method.number)")
    }
  }

  // MARK: Consuming

  private func consume(_ reader: inout WireReader) {
    reader.skip(2)
    let (name, tag, bits) = (reader.short(), reader.short(), reader.number(UInt8.self))
    let arguments = reader.table()
    if name == "amq.rabbitmq.reply-to" {
      replyConsumer = tag
      return send(.consumeOk) { $0.short(tag) }
    }
    guard !broker.isBeingDeleted(name) else {
      let reason = " - failed consuming from quorum queue '\(name)' in vhost '/': {shutdown,delete}"
      return link.close(541, "INTERNAL_ERROR\(broker.version < (4, 3) ? "" : reason)")
    }
    guard let queue = broker.queues[name] else { return close(404, broker.missing(name), .consume) }
    guard !broker.refuse(self, lockedQueue: name, .consume) else { return }
    guard queue.hasLeader else { return close(404, broker.unavailable(name), .consume) }
    guard queue.breakEnd <= world.now else { return link.close(541, "INTERNAL_ERROR") }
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
      return link.close(530, "NOT_ALLOWED - attempt to reuse consumer tag '\(tag)'")
    }
    let consumer = Subscription(
      tag, self, queue, acknowledges: bits & 2 == 0, prefetch: prefetch,
      priority: arguments["x-priority"].flatMap { Int($0) } ?? 0)
    consumers.append(consumer)
    world.log("\(self) consumes \(name) as \(tag), prefetch \(prefetch)")
    passOn(.consumeOk) { $0.short(tag) }
    queue.consume(consumer)
  }

  private func cancel(_ tag: String) {
    let queue = consumers.first { $0.tag == tag }?.queue
    let end = { [self] in
      guard !isOver, !isClosing else { return }
      for consumer in consumers where consumer.tag == tag { consumer.queue.remove(consumer) }
      consumers.removeAll { $0.tag == tag }
      world.log("\(self) cancels its consumer \(tag)")
      passOn(.cancelOk) { $0.short(tag) }
      // Another one may become the single active consumer.
      queue?.deliver()
    }
    // A quorum queue first does what it was told before.
    let time = queue.map { $0.isQuorum ? $0.confirmTime(.zero) : .zero } ?? .zero
    if time > .zero { world.after(time, end) } else { end() }
  }

  private func get(_ reader: inout WireReader) {
    reader.skip(2)
    let name = reader.short()
    guard let queue = broker.queues[name] else { return close(404, broker.missing(name), .get) }
    guard !broker.refuse(self, lockedQueue: name, .get) else { return }
    guard queue.hasLeader else { return close(404, broker.unavailable(name), .get) }
    guard let (message, tag) = queue.get(for: self) else { return send(.getEmpty) { $0.short("") } }
    link.send { writer in
      writer.frame(1, number) { writer in
        writer.method(.getOk)
        writer.number(tag)
        writer.number(UInt8(message.isRedelivered ? 1 : 0))
        writer.short(message.exchange)
        writer.short(message.routingKey)
        writer.number(UInt32(queue.ready.count))
      }
      queue.write(message, to: &writer, number)
    }
  }

  private func settle(_ tag: UInt64, isMultiple: Bool, by end: DeliveryEnd) {
    let settled = unacknowledged.filter { isMultiple ? $0.tag <= tag || tag == 0 : $0.tag == tag }
    guard !settled.isEmpty || isMultiple && tag == 0 else {
      world.violated("\(self) settles the unknown delivery tag \(tag)")
      return close(406, "PRECONDITION_FAILED - unknown delivery tag \(tag)", .ack)
    }
    unacknowledged.removeAll { isMultiple ? $0.tag <= tag || tag == 0 : $0.tag == tag }
    var returned: [Unacknowledged] = []
    for old in settled {
      var delivery = old
      if let other = broker.queues[old.queue.name]?.delivery(sameAs: old), other.consumer?.channel === self {
        if other !== old {
          world.log("a settlement is taken for that of task \(other.message)")
          other.message.task?.mayRunAgain(since: world.now)
          other.message.task?.isConfused = true
        }
        delivery = other
      }
      guard delivery.queue.holds(delivery) else { continue }
      broker.settled?(delivery, end)
      if end == .returned || end == .rejected {
        returned.append(delivery)
        continue
      }
      delivery.consumer?.unacknowledged -= 1
      delivery.queue.remove(delivery)
      world.log("task \(delivery.message) is \(end)")
      // For a moment the client does not know that its queue was deleted.
      let isExcused =
        delivery.message !== old.message
        && (broker.isSlow || world.now - (old.queue.interrupted ?? .zero) < .seconds(1))
      delivery.message.task?.left(isExcused ? .deleted : end)
      delivery.queue.deliver()
    }
    guard !returned.isEmpty else { return }
    // A quorum queue has to store that first. Acknowledgements that a classic queue gets at the same time overtake them.
    let (queue, time) = (returned[0].queue, chance.time(broker.conditions.confirmTime))
    world.after(queue.isQuorum ? queue.confirmTime(time) : .seconds(0.000_001)) {
      let held = returned.filter { $0.queue.holds($0) }
      for delivery in held {
        delivery.consumer?.unacknowledged -= 1
        delivery.queue.requeue(delivery, by: end)
      }
      for delivery in held { delivery.queue.deliver() }
    }
  }

  // MARK: Publishing

  /// Routes a message that is complete.
  private func received() {
    guard let (exchange, key, isMandatory) = publish.take() else {
      return world.violated("\(self) sends a content without a method")
    }
    let task = exchange.isEmpty ? broker.ledger.task(of: body) : nil
    // The client knows that a refused message has not arrived, so it must not be recorded as an unconfirmed publish, which
    // would excuse another run of its task.
    if let maxMessageSize, body.count > maxMessageSize {
      task?.refusedPublisher = link.program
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
    let tag = confirms.published(task)
    if key.hasPrefix("amq.rabbitmq.reply-to."), broker.channel(forReplies: key)?.reply(message) == true {
      return confirm(tag, after: .zero)
    }
    let targets =
      exchange.isEmpty
      ? [broker.queues[key]].compactMap(\.self)
      : ([key] + properties.copies).flatMap { broker.queues(boundTo: $0) }
    guard exchange != "" || !broker.isBeingDeleted(key) else {
      return broker.version < (4, 3)
        ? link.close(541, "INTERNAL_ERROR") : confirm(tag, isAccepted: false, after: .zero)
    }
    guard let queue = targets.first else {
      world.log("task \(message) is unroutable: \(key)")
      if isMandatory { sendBack(message) }
      return confirm(tag, after: .zero)
    }
    let time = queue.confirmTime(chance.time(broker.conditions.confirmTime))
    guard queue.hasLeader else {
      // A quorum queue declines it, or says nothing until it has a leader.
      if chance.happens(0.5) { return confirm(tag, isAccepted: false, after: time) }
      return world.at(queue.outageEnd) { [self] in
        guard !queue.isDeleted else { return }
        if link.program.has("--once-per") { task?.publications += 1 }
        queue.add(message)
        confirm(tag, after: time)
      }
    }
    world.log("\(self) publishes task \(message) to \(key)")
    if link.takeLateMessage() || !link.isOpen { task?.arrivesLate() }
    link.program.published[key, default: 0] += 1
    if link.program.has("--once-per") { task?.publications += 1 }
    for queue in targets { queue.add(queue === targets[0] ? message : message.copy) }
    confirm(tag, after: time)
  }

  private func sendBack(_ message: QueuedMessage) {
    link.send { writer in
      writer.frame(1, number) { writer in
        writer.method(.returned)
        writer.number(UInt16(312))
        writer.short("NO_ROUTE")
        writer.short(message.exchange)
        writer.short(message.routingKey)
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
    link.send { writer in
      writer.frame(1, number) { writer in
        writer.method(.deliver)
        writer.short(replyConsumer)
        writer.number(lastTag)
        writer.number(UInt8(0))
        writer.short(message.exchange)
        writer.short(message.routingKey)
      }
      BrokerQueue("", [:], owner: nil, broker).write(message, to: &writer, number)
    }
    return true
  }

  private func confirm(_ tag: UInt64, isAccepted: Bool = true, after time: Time) {
    guard confirms.isOn else { return }
    world.after(time) { [self] in
      guard !isOver, !isClosing, link.isAlive, confirms.add(tag, isAccepted: isAccepted, world.now) else {
        return
      }
      world.after(PublisherConfirms.delay) { [self] in
        guard !isOver, !isClosing, link.isAlive else { return }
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
    guard !isOver, !isClosing else { return }
    world.log("\(self) is closed: \(text)")
    isClosing = true
    send(.channelClose) { writer in
      writer.number(code)
      writer.short(text)
      writer.method(cause)
    }
    takeBack()
  }

  func end() {
    guard !isOver else { return }
    isOver = true
    takeBack()
  }

  /// Returns the messages that it had to their queues.
  private func takeBack() {
    for consumer in consumers { consumer.queue.remove(consumer) }
    let deliveries = unacknowledged
    (unacknowledged, consumers) = ([], [])
    let (moment, isWorker) = (world.now, link.program.arguments.first == "work")
    for task in confirms.doubtful(since: link.heardUntil) { task.mayRunAgain(since: moment) }
    // Their caller may send them again.
    for (task, answered) in calls.values where answered.map({ $0 >= link.heardUntil }) != false {
      task.mayRunAgain(since: moment)
    }
    calls = [:]
    world.after(chance.time(.seconds(0.000_01)...(.seconds(0.01)))) {
      var queues: [BrokerQueue] = []
      for delivery in deliveries where delivery.queue.holds(delivery) {
        // Others than workers run none: there must be a copy.
        if let task = delivery.message.task, isWorker || task.copies > 1 || task.successes > 0 {
          task.mayRunAgain(since: moment)
        }
        delivery.queue.requeue(delivery, by: nil)
        if !queues.contains(where: { $0 === delivery.queue }) { queues.append(delivery.queue) }
      }
      for queue in queues { queue.deliver() }
    }
  }
}
