/// A channel of the model.
///
/// Like RabbitMQ's channel process, a channel handles its frames in order, but after a random delay, so the frames of
/// different channels can overtake each other. Consuming, publishing and transactions are in extensions.
final class BrokerChannel: CustomStringConvertible {
  enum State {
    case open
    /// The broker has sent `channel.close`, and waits for `channel.close-ok`.
    case closing
    /// The channel's number is free again.
    case closed
  }

  private struct ReceivedFrame {
    let type: UInt8
    let payload: ArraySlice<UInt8>
  }

  /// How long a channel takes to get to a frame of the client or of a queue.
  private static let processingDelay: ClosedRange<Time> = .seconds(0.000_001)...(.seconds(0.000_3))
  /// How long the queues take to notice that a channel is closed.
  private static let releaseDelay: ClosedRange<Time> = .seconds(0.000_01)...(.seconds(0.01))

  let number: UInt16
  let connection: BrokerConnection
  var random: SeededRandom
  private(set) var state = State.open
  private var inbox: [ReceivedFrame] = []
  /// When the channel will have handled the frames that it has received.
  private(set) var busyUntil = Time.zero
  /// The frames that queues have passed to the channel, and that the channel has not sent yet.
  private var forwardedFrames = WireWriter()
  private var isFlushScheduled = false

  /// The prefetch count of the last `basic.qos`, which applies to consumers that start later.
  private(set) var prefetch = 0
  var consumers: [BrokerConsumer] = []
  /// The delivery tag of the latest delivery.
  var lastTag: UInt64 = 0
  /// The deliveries that the client has not settled, in the order of their tags; only these can time out.
  var unacked: [UnackedDelivery] = []
  /// The settlements that wait for `tx.commit`; nil unless the channel is in transaction mode.
  var transaction: [UncommittedSettlement]?
  /// The tag of the channel's consumer of direct reply-to.
  var replyConsumerTag: String?
  /// The calls that the client has published, by their correlation ids.
  var calls: [String: Call] = [:]

  var confirms = PublisherConfirms()
  /// The broker's `max_message_size` when the channel was opened, because RabbitMQ reads the setting only then.
  let maxMessageSize: Int?
  var incoming = IncomingMessage()

  init(number: UInt16, of connection: BrokerConnection) {
    self.number = number
    self.connection = connection
    random = SeededRandom(
      connection.broker.seed, for: .channel, number: connection.number << 16 | Int(number))
    maxMessageSize = connection.broker.maxMessageSize
  }

  var broker: Broker { connection.broker }
  var world: World { broker.world }
  var description: String { "\(connection)/\(number)" }

  /// Whether a direct reply to this channel would be delivered.
  var receivesReplies: Bool { replyConsumerTag != nil && connection.isOpenAtBroker && state != .closed }

  // MARK: Sending

  func send(_ method: Method, _ arguments: (inout WireWriter) -> Void = { _ in }) {
    connection.send(method, on: number, arguments)
  }

  /// Sends frames that come from a queue, after a short delay.
  ///
  /// The channel's own responses are not delayed, so the response to a passive declare can overtake a delivery.
  func forward(_ write: (inout WireWriter) -> Void) {
    write(&forwardedFrames)
    guard !isFlushScheduled else { return }
    isFlushScheduled = true
    world.schedule(after: random.nextTime(in: Self.processingDelay)) { [self] in
      if state == .open { connection.send { [forwardedFrames] in $0.add(forwardedFrames.bytes) } }
      forwardedFrames = WireWriter()
      isFlushScheduled = false
    }
  }

  func forward(_ method: Method, _ arguments: (inout WireWriter) -> Void) {
    forward { $0.methodFrame(method, on: number, arguments) }
  }

  // MARK: Receiving

  func receive(frameOfType type: UInt8, payload: ArraySlice<UInt8>) {
    inbox.append(ReceivedFrame(type: type, payload: payload))
    guard inbox.count == 1 else { return }
    busyUntil = world.now + random.nextTime(in: Self.processingDelay)
    world.schedule(at: busyUntil) { [self] in processInbox() }
  }

  /// Frees the channel's number as soon as `channel.close-ok` arrives, even if the channel is still busy.
  func handleCloseOk() {
    if state == .closing { state = .closed }
  }

  /// Handles the received frames, up to a request to an unresponsive queue.
  private func processInbox() {
    while let frame = inbox.first, connection.isOpenAtBroker, state != .closed {
      let resumeTime = earliestResponseTime(for: frame)
      guard resumeTime <= world.now else {
        busyUntil = resumeTime
        world.schedule(at: resumeTime) { [self] in processInbox() }
        return
      }
      inbox.removeFirst()
      if state == .closing { handleWhileClosing(frame) } else { handle(frame) }
    }
    inbox = []
  }

  /// Returns the time until which a request waits for an unresponsive queue, or zero if the frame needs no queue.
  private func earliestResponseTime(for frame: ReceivedFrame) -> Time {
    guard frame.type == FrameType.method else { return .zero }
    var reader = WireReader(frame.payload)
    let method = reader.method()
    guard method == .declare || method == .consume || method == .get else { return .zero }
    reader.skipReserved()
    return broker.queues[reader.shortString()]?.unresponsiveUntil ?? .zero
  }

  /// Ignores all frames except `channel.close` and `channel.close-ok`.
  private func handleWhileClosing(_ frame: ReceivedFrame) {
    guard frame.type == FrameType.method else { return }
    var reader = WireReader(frame.payload)
    let method = reader.method()
    if method == .channelClose { send(.channelCloseOk) }
    if method == .channelClose || method == .channelCloseOk { state = .closed }
  }

  private func handle(_ frame: ReceivedFrame) {
    switch frame.type {
    case FrameType.contentHeader: handleContentHeader(frame.payload)
    case FrameType.contentBody: handleContentBody(frame.payload)
    default: handleMethod(frame.payload)
    }
  }

  private func handleMethod(_ payload: ArraySlice<UInt8>) {
    var reader = WireReader(payload)
    let method = reader.method()
    switch method {
    case .channelOpen: send(.channelOpenOk) { $0.longString([]) }
    case .channelClose:
      end()
      send(.channelCloseOk)
    case .channelCloseOk: break
    case .confirmSelect:
      if transaction != nil { world.reportViolation("\(self) wants confirms in a transaction") }
      confirms.isEnabled = true
      let isNoWait = reader.flags()[0]
      if !isNoWait { send(.confirmSelectOk) }
    case .txSelect: handleTransactionSelect()
    case .txCommit: handleCommit()
    case .txRollback: handleRollback()
    case .declare: broker.declare(&reader, on: self)
    case .bind:
      reader.skipReserved()
      let queue = reader.shortString()
      _ = reader.shortString()  // The model ignores the exchange.
      broker.bind(queue, to: reader.shortString())
      send(.bindOk)
    case .purge: handlePurge(&reader)
    case .delete: handleDelete(&reader)
    case .qos:
      reader.skip(4)  // The model ignores `prefetch-size`.
      prefetch = Int(reader.number(UInt16.self))
      send(.qosOk)
    case .consume: handleConsume(&reader)
    case .cancel: handleCancel(consumerTag: reader.shortString())
    case .publish:
      if transaction != nil { world.reportViolation("\(self) publishes in a transaction") }
      handlePublish(&reader)
    case .get: handleGet(&reader)
    case .ack:
      let tag = reader.number(UInt64.self)
      settle(tag, isMultiple: reader.flags()[0], as: .acked)
    case .reject:
      let tag = reader.number(UInt64.self)
      let requeues = reader.flags()[0]
      settle(tag, isMultiple: false, as: requeues ? .rejectRequeue : .dropped)
    case .nack:
      let tag = reader.number(UInt64.self)
      let flags = reader.flags()
      let requeues = flags[1]
      settle(tag, isMultiple: flags[0], as: requeues ? .nackRequeue : .dropped)
    default: world.reportViolation("\(self) sends the unknown method \(method.classID).\(method.methodID)")
    }
  }

  private func handlePurge(_ reader: inout WireReader) {
    reader.skipReserved()
    let name = reader.shortString()
    guard let queue = broker.queues[name] else {
      close(.notFound(queue: name), cause: .purge)
      return
    }
    if queue.isLocked(against: connection) {
      close(.locked(queue: name), cause: .purge)
    } else {
      let count = queue.purge()
      send(.purgeOk) { $0.number(UInt32(count)) }
    }
  }

  private func handleDelete(_ reader: inout WireReader) {
    reader.skipReserved()
    let name = reader.shortString()
    let flags = reader.flags()
    let isOnlyIfEmpty = flags[1]
    let isNoWait = flags[2]
    guard !broker.isLockOfSlowReader(name) else { return close(.locked(queue: name), cause: .delete) }
    guard let queue = broker.queues[name] else {
      if !isNoWait { send(.deleteOk) { $0.number(UInt32(0)) } }
      return
    }
    if queue.isLocked(against: connection) {
      close(.locked(queue: name), cause: .delete)
    } else if isOnlyIfEmpty, !queue.ready.isEmpty {
      close(BrokerError(.preconditionFailed, "queue '\(name)' in vhost '/' not empty"), cause: .delete)
    } else {
      let count = queue.ready.count
      broker.delete(queue)
      if !isNoWait { send(.deleteOk) { $0.number(UInt32(count)) } }
    }
  }

  // MARK: Closing

  /// Sends `channel.close` with an error, which the client's method `cause` has caused.
  func close(_ error: BrokerError, cause: Method = .noCause) {
    guard state == .open else { return }
    world.log("\(self) is closed: \(error.text)")
    state = .closing
    send(.channelClose) { writer in
      writer.number(error.code.rawValue)
      writer.shortString(error.text)
      writer.method(cause)
    }
    releaseDeliveries()
  }

  /// Closes the channel without an error, because the client has closed it or its connection has ended.
  func end() {
    guard state != .closed else { return }
    state = .closed
    releaseDeliveries()
  }

  /// Removes the channel's consumers, requeues its unacked deliveries, and records which tasks may run again.
  private func releaseDeliveries() {
    for consumer in consumers { consumer.queue.remove(consumer) }
    consumers = []
    let deliveries = outstanding
    unacked = []
    transaction = nil
    let closeTime = world.now
    let program = connection.program
    for task in confirms.tasksInDoubt(since: connection.deliveredUntil) {
      task.allowRerun(forFaultAt: closeTime, in: program)
    }
    // A caller may publish a call again if its reply has not certainly arrived.
    for call in calls.values where call.replyTime >= connection.deliveredUntil {
      call.task.allowRerun(forFaultAt: closeTime, in: program)
    }
    calls = [:]
    world.schedule(after: random.nextTime(in: Self.releaseDelay)) {
      var queues: [BrokerQueue] = []
      for delivery in deliveries where delivery.queue.holds(delivery) {
        // Only a worker runs tasks, so another program causes a second run only if it has published a copy.
        if let task = delivery.message.task, program.isWorker || task.copyCount > 1 || task.successCount > 0 {
          task.allowRerun(forFaultAt: closeTime, in: program)
        }
        delivery.queue.requeue(delivery, cause: .channelClosed)
        if !queues.contains(where: { $0 === delivery.queue }) { queues.append(delivery.queue) }
      }
      for queue in queues { queue.deliver() }
    }
  }
}
