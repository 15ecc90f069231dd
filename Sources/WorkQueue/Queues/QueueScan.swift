internal import AMQP
internal import SystemSupport

/// Receives the first tasks of a queue in their order, and returns those that stay to their places.
///
/// One consumer after the other receives them: in a quorum queue each `basic.get` is a consumer of its own, which takes a
/// minute for 100,000 tasks. For each acknowledged task, a consumer gets another. If it is cancelled while one is in flight,
/// that never arrives, and loses its place. So a consumer is left only when it holds its full prefetch, or when the queue is
/// empty behind it.
struct QueueScan {
  private enum Phase: Equatable {
    /// There is no consumer. All tasks that are open stay, or a copy replaces them before the next one begins.
    case idle
    /// The broker has not begun the consumer. Up to RabbitMQ 4.2, the channel crashes if it is cancelled before.
    case awaitingConsumeOk
    case receiving
    /// Expected tasks do not arrive: a `basic.get`, whose answer arrives behind them, finds out if others took them.
    case awaitingGetResponse
    /// The consumer was cancelled: it was the last one if the queue is empty.
    case awaitingCancelOk(isLast: Bool)
    case done
  }

  /// How long expected tasks may take.
  private static let deliveryTimeout = Duration.seconds(1)
  /// How long the broker may take to requeue further tasks.
  private static let requeueTimeout = Duration.seconds(5)
  /// A closed channel returns the tasks of up to 32 consumers in order; some more may follow these.
  private static let prefetchGrowthThreshold = 16

  private let connection: Connection
  private let queue: String
  private var rpcTimeout: Duration { connection.options.rpcTimeout }
  private var phase = Phase.idle
  /// Number of tasks that wait, as far as known, including those received.
  private var expectedCount: Int
  /// Number of tasks received, and of their bytes.
  private(set) var (receivedCount, receivedByteCount) = (0, 0)
  /// Those that are neither acknowledged nor returned, with the number of their consumer; 0 for `basic.get`.
  private(set) var unacked = TagWindow<Int>()
  /// The number of the present consumer, how many tasks it holds, and with how many it is full.
  private var (consumerNumber, consumerUnackedCount, consumerPrefetch) = (0, 0, 0)
  /// How often the last task was returned before; classic queues count nothing, and return each task to its place.
  private var lastDeliveryCount = 0
  /// When the last task arrived, or the last question was asked; and how many were asked since.
  private var (lastActivityTime, emptinessCheckCount) = (Instant.now, 0)
  /// Whether to wait for tasks that others have.
  private let waitsForOtherConsumers: Bool

  init(
    queue: String, readyCount waiting: Int, waitsForOtherConsumers: Bool = false, on connection: Connection
  ) {
    (self.queue, self.expectedCount, self.waitsForOtherConsumers, self.connection) = (
      queue, waiting, waitsForOtherConsumers, connection
    )
  }

  var isFinished: Bool { phase == .done }
  /// Whether no consumer receives what is published to the queue.
  var isIdle: Bool { phase == .idle || isFinished }

  /// When to call `receiveNext(upTo:maxPrefetch:)` if no event arrives before.
  var nextDeadline: Instant {
    switch phase {
    // A large body arrives in many parts.
    case .receiving:
      receivedCount >= expectedCount
        ? .past : max(lastActivityTime, connection.lastProgressAt) + Self.deliveryTimeout
    case .awaitingGetResponse: max(lastActivityTime, connection.lastProgressAt) + rpcTimeout
    case .idle: .past
    case .awaitingConsumeOk, .awaitingCancelOk, .done: .never
    }
  }

  // MARK: Receiving

  /// The next task, which stays open until `remove(_:)`; nil while none has arrived.
  ///
  /// The scan ends when it has received `goal` tasks, and some more if their order needs it. One consumer receives `most`
  /// of them, if their order does not need more.
  ///
  /// - Throws: `unsupported` for a stream, and if the queue delivers only to another consumer; `timedOut`.
  mutating func receiveNext(upTo goal: Int, maxPrefetch most: Int = .max) throws(AMQPError) -> Delivery? {
    while true {
      if phase == .idle {
        guard let size = try chooseNextPrefetch(upTo: goal) else {
          phase = .done
          return nil
        }
        try startConsumer(prefetch: receivedCount < goal ? min(size, max(most, minPrefetch)) : size)
      }
      if phase == .receiving, consumerUnackedCount >= consumerPrefetch { try cancelConsumer(isLast: false) }
      switch (phase, try pollEvent()) {
      case (_, .delivered(let task)):
        consumerUnackedCount += 1
        return recordDelivery(task, consumerNumber: consumerNumber)
      case (.awaitingGetResponse, .getResponse(let task)):
        phase = .receiving
        if let task { return recordDelivery(task, consumerNumber: 0) }
        // A look that has them returns them soon.
        if waitsForOtherConsumers, unacked.isEmpty, emptinessCheckCount < 5 { break }
        expectedCount = receivedCount
        try cancelConsumer(isLast: true)
      case (.awaitingConsumeOk, .consumeOK): phase = .receiving
      case (.awaitingCancelOk(let isLast), .consumerCancelled):
        phase = isLast ? .done : .idle
        return nil
      case (_, .consumerCancelled):
        throw makeError(.unavailable, reason: "the queue was deleted or has moved to another node")
      case (_, nil) where !nextDeadline.hasPassed: return nil
      case (.receiving, nil): try checkForMoreTasks()
      case (_, nil): throw makeError(.timedOut, reason: "the broker did not answer in time")
      default: break
      }
    }
  }

  /// The consumer gets no more: the queue is empty behind it, or expected tasks are missing.
  private mutating func checkForMoreTasks() throws(AMQPError) {
    guard receivedCount == 0 || receivedCount < expectedCount else {
      if try refreshExpectedCount() == receivedCount { try cancelConsumer(isLast: true) }
      return
    }
    (lastActivityTime, emptinessCheckCount) = (.now, emptinessCheckCount + 1)
    // A slow broker has more for the consumer: a task that is got would overtake those.
    if receivedCount > 0, emptinessCheckCount < 10, try fetchReadyCount() > 0 { return }
    try connection.get(queue: queue)
    phase = .awaitingGetResponse
  }

  private func pollEvent() throws(AMQPError) -> Event? {
    do throws(AMQPError) { return try connection.nextEvent(gettingFrom: queue, within: .zero) } catch {
      // A stream refuses the consumer. The reason why it refuses a `basic.get` is clearer.
      if error.kind == .unsupported, phase == .awaitingConsumeOk {
        _ = try connection.getTask(of: queue, within: rpcTimeout)
      }
      throw error
    }
  }

  private mutating func recordDelivery(_ task: Delivery, consumerNumber consumer: Int) -> Delivery {
    (receivedCount, receivedByteCount, lastActivityTime, emptinessCheckCount) = (
      receivedCount + 1, receivedByteCount + task.message.body.count, .now, 0
    )
    unacked.append(consumer, tag: task.tag.number)
    let headers = task.message.properties.headers
    let count = max(
      headers?.count(forHeader: "x-delivery-count") ?? 0, headers?.count(forHeader: "x-acquired-count") ?? 0)
    lastDeliveryCount = task.isRedelivered ? count : 0
    return task
  }

  /// Notes that a task is to be acknowledged.
  ///
  /// - Returns: false if it was returned.
  mutating func removeUnacked(_ task: Delivery) -> Bool {
    guard let consumer = unacked.remove(task.tag.number) else { return false }
    if consumer == consumerNumber { consumerUnackedCount -= 1 }
    return true
  }

  /// Counts the waiting tasks again, including those received.
  mutating func refreshExpectedCount() throws(AMQPError) -> Int {
    expectedCount = try receivedCount + fetchReadyCount()
    return expectedCount
  }

  private func fetchReadyCount() throws(AMQPError) -> Int {
    Int(try fetchStatus()?.readyCount ?? 0)
  }

  /// The queue's state; nil when there is no such queue.
  ///
  /// While a classic queue takes back very many tasks, it answers nothing. A look would take its node for dead.
  private func fetchStatus() throws(AMQPError) -> Queue.Status? {
    do throws(AMQPError) { return try connection.status(ofQueue: queue, retryTimeout: rpcTimeout) } catch {
      guard error.kind == .unavailable else { throw error }
      return try connection.perform(.declarePassive(queue))
    }
  }

  private func makeError(_ kind: AMQPError.Kind, reason: String) -> AMQPError {
    AMQPError(kind, operation: "get tasks of queue '\(queue)'", detail: reason)
  }

  // MARK: Consumers

  /// How many tasks the next consumer receives; nil when the scan ends.
  private mutating func chooseNextPrefetch(upTo goal: Int) throws(AMQPError) -> Int? {
    // The broker may count none until it has requeued the tasks of a killed process.
    if receivedCount == 0 { return goal > 0 ? prefetch(forTaskCount: max(1, min(goal, expectedCount))) : nil }
    if receivedCount < goal {
      let rest =
        try min(goal, receivedCount < expectedCount ? expectedCount : refreshExpectedCount()) - receivedCount
      return rest > 0 ? prefetch(forTaskCount: rest) : nil
    }
    // A quorum queue puts returned tasks behind others that were returned before: so all of those are received, too. Each look
    // at the same tasks returns one more than the one before.
    guard lastDeliveryCount > 0, receivedCount < expectedCount else { return nil }
    return prefetch(
      forTaskCount: min(expectedCount - receivedCount, max(lastDeliveryCount + 1, receivedCount - goal)))
  }

  /// The prefetch of a consumer if this number of tasks is wanted: the broker holds the bodies of all in memory.
  private func prefetch(forTaskCount wanted: Int) -> Int {
    // The first one shows how large they are.
    guard receivedCount > 0 else { return min(wanted, 10) }
    // More than the copies that a move has in flight: these must not fill it.
    let fitting = min(2000, (64 << 20) / max(1, receivedByteCount / receivedCount))
    return min(wanted, max(1, fitting, minPrefetch), Int(UInt16.max))
  }

  /// No more than 32 consumers may hold tasks, see `requeueUnacked(afterAckCount:)`: so later ones hold as many as all before them.
  private var minPrefetch: Int { consumerNumber < Self.prefetchGrowthThreshold ? 0 : unacked.count }

  private mutating func startConsumer(prefetch: Int) throws(AMQPError) {
    (consumerNumber, consumerUnackedCount, consumerPrefetch) = (consumerNumber + 1, 0, prefetch)
    (phase, lastActivityTime) = (.awaitingConsumeOk, .now)
    // Workers that are idle get new tasks before a look does. Streams have no priorities, and refuse it.
    try connection.consume(
      queue: queue, consumerTag: "#\(1000 + consumerNumber) \(connection.options.name)",
      prefetch: UInt16(prefetch),
      manualAck: true, arguments: ["x-priority": .int64(-1)])
  }

  private mutating func cancelConsumer(isLast: Bool) throws(AMQPError) {
    phase = .awaitingCancelOk(isLast: isLast)
    try connection.cancel(consumerTag: "#\(1000 + consumerNumber) \(connection.options.name)")
  }

  // MARK: Returning

  /// Returns the tasks that are open to their places, when the scan is at its end.
  ///
  /// Up to RabbitMQ 4.2, a closed channel returns them to the front of the queue: those of up to 32 consumers in the order of
  /// the consumers' tags, then those of `basic.get`. `basic.nack` would put them behind all others, if the queue has no
  /// delivery limit. From 4.3 on a closed channel is a failed delivery, and `basic.nack` is none.
  ///
  /// Waits until the broker has acted on this, and on the `settlements` before.
  func requeueUnacked(afterAckCount settlements: Int) throws(AMQPError) {
    let (expected, session) = (expectedCount - receivedCount + unacked.count, connection.session)
    var another: Delivery?
    // The broker would lose buffered acknowledgements with the channel, and answers behind them.
    do throws(AMQPError) {
      if settlements > Connection.maxUnbufferedAcks {
        another = try connection.getTask(of: queue, within: rpcTimeout)
      }
    } catch  where error.kind == .unsupported {}  // a single active consumer: the channel has ended
    // The passive declares below use other channels, and can overtake the acks. If the process then ended by a signal, the
    // broker would drop the unprocessed acks, and their tasks would be in the queue beside their copies.
    if settlements > 0 { try connection.waitForBarrier(by: .after(rpcTimeout)) }
    if BrokerVersion(serverVersion: connection.serverVersion)?.countsEveryRequeue == true {
      try connection.closeChannel()
    } else {
      for tag in [unacked.slots.last { $0.element != nil }?.tag, another?.tag.number].compactMap(\.self) {
        connection.settle(.init(session: session, number: tag), as: .nackRequeue, multiple: true)
      }
    }
    let start = Instant.now
    var (most, end) = (0, start + Self.requeueTimeout)
    // Consumers take them at once.
    while let status = try fetchStatus(), status.readyCount < expected, !end.hasPassed,
      status.consumerCount == 0 || !(start + .milliseconds(100)).hasPassed
    {
      if status.readyCount > most { (most, end) = (Int(status.readyCount), .after(Self.requeueTimeout)) }
      _ = try connection.nextEvent(within: .milliseconds(20))
    }
  }
}
