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
    case beginning
    case receiving
    /// Expected tasks do not arrive: a `basic.get`, whose answer arrives behind them, finds out if others took them.
    case asking
    /// The consumer was cancelled: it was the last one if the queue is empty.
    case ending(isLast: Bool)
    case done
  }

  /// How long expected tasks may take.
  private static let quietTime = Duration.seconds(1)
  /// How long the broker may take to requeue further tasks.
  private static let returnTime = Duration.seconds(5)
  /// A closed channel returns the tasks of up to 32 consumers in order; some more may follow these.
  private static let fewConsumers = 16

  private let connection: Connection
  private let queue: String
  private var rpcTimeout: Duration { connection.options.rpcTimeout }
  private var phase = Phase.idle
  /// Number of tasks that wait, as far as known, including those received.
  private var waiting: Int
  /// Number of tasks received, and of their bytes.
  private(set) var (seen, bytes) = (0, 0)
  /// Those that are neither acknowledged nor returned, with the number of their consumer; 0 for `basic.get`.
  private(set) var open = TagWindow<Int>()
  /// The number of the present consumer, how many tasks it holds, and with how many it is full.
  private var (consumers, held, capacity) = (0, 0, 0)
  /// How often the last task was returned before; classic queues count nothing, and return each task to its place.
  private var returns = 0
  /// When the last task arrived, or the last question was asked; and how many were asked since.
  private var (lastEvent, questions) = (Instant.now, 0)
  /// Whether to wait for tasks that others have.
  private let isPatient: Bool

  init(queue: String, waiting: Int, isPatient: Bool = false, on connection: Connection) {
    (self.queue, self.waiting, self.isPatient, self.connection) = (queue, waiting, isPatient, connection)
  }

  var isAtEnd: Bool { phase == .done }
  /// Whether no consumer receives what is published to the queue.
  var isIdle: Bool { phase == .idle || isAtEnd }

  /// When to call `next(upTo:atMost:)` if no event arrives before.
  var nextDeadline: Instant {
    switch phase {
    // A large body arrives in many parts.
    case .receiving: seen >= waiting ? .past : max(lastEvent, connection.lastProgressAt) + Self.quietTime
    case .asking: max(lastEvent, connection.lastProgressAt) + rpcTimeout
    case .idle: .past
    case .beginning, .ending, .done: .never
    }
  }

  // MARK: Receiving

  /// The next task, which stays open until `remove(_:)`; nil while none has arrived.
  ///
  /// The scan ends when it has received `goal` tasks, and some more if their order needs it. One consumer receives `most`
  /// of them, if their order does not need more.
  ///
  /// - Throws: `unsupported` for a stream, and if the queue delivers only to another consumer; `timedOut`.
  mutating func next(upTo goal: Int, atMost most: Int = .max) throws(AMQPError) -> Delivery? {
    while true {
      if phase == .idle {
        guard let size = try nextPrefetch(upTo: goal) else {
          phase = .done
          return nil
        }
        try consume(seen < goal ? min(size, max(most, leastPrefetch)) : size)
      }
      if phase == .receiving, held >= capacity { try cancel(isLast: false) }
      switch (phase, try nextAnswer()) {
      case (_, .delivered(let task)):
        held += 1
        return received(task, by: consumers)
      case (.asking, .getResponse(let task)):
        phase = .receiving
        if let task { return received(task, by: 0) }
        // A look that has them returns them soon.
        if isPatient, open.isEmpty, questions < 5 { break }
        waiting = seen
        try cancel(isLast: true)
      case (.beginning, .consumeOK): phase = .receiving
      case (.ending(let isLast), .consumerCancelled):
        phase = isLast ? .done : .idle
        return nil
      case (_, .consumerCancelled):
        throw failure(.unavailable, "the queue was deleted or has moved to another node")
      case (_, nil) where !nextDeadline.hasPassed: return nil
      case (.receiving, nil): try lookForMore()
      case (_, nil): throw failure(.timedOut, "the broker did not answer in time")
      default: break
      }
    }
  }

  /// The consumer gets no more: the queue is empty behind it, or expected tasks are missing.
  private mutating func lookForMore() throws(AMQPError) {
    guard seen == 0 || seen < waiting else {
      if try countAgain() == seen { try cancel(isLast: true) }
      return
    }
    (lastEvent, questions) = (.now, questions + 1)
    // A slow broker has more for the consumer: a task that is got would overtake those.
    if seen > 0, questions < 10, try ready() > 0 { return }
    try connection.get(queue: queue)
    phase = .asking
  }

  private func nextAnswer() throws(AMQPError) -> Event? {
    do throws(AMQPError) { return try connection.nextAnswer(from: queue, within: .zero) } catch {
      // A stream refuses the consumer. The reason why it refuses a `basic.get` is clearer.
      if error.kind == .unsupported, phase == .beginning {
        _ = try connection.getTask(of: queue, within: rpcTimeout)
      }
      throw error
    }
  }

  private mutating func received(_ task: Delivery, by consumer: Int) -> Delivery {
    (seen, bytes, lastEvent, questions) = (seen + 1, bytes + task.message.body.count, .now, 0)
    open.append(consumer, tag: task.tag.number)
    let headers = task.message.properties.headers
    let count = max(
      headers?.count(forHeader: "x-delivery-count") ?? 0, headers?.count(forHeader: "x-acquired-count") ?? 0)
    returns = task.isRedelivered ? count : 0
    return task
  }

  /// Notes that a task is to be acknowledged.
  ///
  /// - Returns: false if it was returned.
  mutating func remove(_ task: Delivery) -> Bool {
    guard let consumer = open.remove(task.tag.number) else { return false }
    if consumer == consumers { held -= 1 }
    return true
  }

  /// Counts the waiting tasks again, including those received.
  mutating func countAgain() throws(AMQPError) -> Int {
    waiting = try seen + ready()
    return waiting
  }

  private func ready() throws(AMQPError) -> Int {
    Int(try status()?.readyCount ?? 0)
  }

  /// The queue's state; nil when there is no such queue.
  ///
  /// While a classic queue takes back very many tasks, it answers nothing. A look would take its node for dead.
  private func status() throws(AMQPError) -> Queue.Status? {
    do throws(AMQPError) { return try connection.status(ofQueue: queue, retryTimeout: rpcTimeout) } catch {
      guard error.kind == .unavailable else { throw error }
      return try connection.perform(.declarePassive(queue))
    }
  }

  private func failure(_ kind: AMQPError.Kind, _ reason: String) -> AMQPError {
    AMQPError(kind, "get tasks of queue '\(queue)'", reason)
  }

  // MARK: Consumers

  /// How many tasks the next consumer receives; nil when the scan ends.
  private mutating func nextPrefetch(upTo goal: Int) throws(AMQPError) -> Int? {
    // The broker may count none until it has requeued the tasks of a killed process.
    if seen == 0 { return goal > 0 ? prefetch(for: max(1, min(goal, waiting))) : nil }
    if seen < goal {
      let rest = try min(goal, seen < waiting ? waiting : countAgain()) - seen
      return rest > 0 ? prefetch(for: rest) : nil
    }
    // A quorum queue puts returned tasks behind others that were returned before: so all of those are received, too. Each look
    // at the same tasks returns one more than the one before.
    guard returns > 0, seen < waiting else { return nil }
    return prefetch(for: min(waiting - seen, max(returns + 1, seen - goal)))
  }

  /// The prefetch of a consumer if this number of tasks is wanted: the broker holds the bodies of all in memory.
  private func prefetch(for wanted: Int) -> Int {
    // The first one shows how large they are.
    guard seen > 0 else { return min(wanted, 10) }
    // More than the copies that a move has in flight: these must not fill it.
    let fitting = min(2000, (64 << 20) / max(1, bytes / seen))
    return min(wanted, max(1, fitting, leastPrefetch), Int(UInt16.max))
  }

  /// No more than 32 consumers may hold tasks, see `release(after:)`: so later ones hold as many as all before them.
  private var leastPrefetch: Int { consumers < Self.fewConsumers ? 0 : open.count }

  private mutating func consume(_ prefetch: Int) throws(AMQPError) {
    (consumers, held, capacity) = (consumers + 1, 0, prefetch)
    (phase, lastEvent) = (.beginning, .now)
    // Workers that are idle get new tasks before a look does. Streams have no priorities, and refuse it.
    try connection.consume(
      queue: queue, consumerTag: "#\(1000 + consumers) \(connection.options.name)",
      prefetch: UInt16(prefetch),
      manualAck: true, arguments: ["x-priority": .int64(-1)])
  }

  private mutating func cancel(isLast: Bool) throws(AMQPError) {
    phase = .ending(isLast: isLast)
    try connection.cancel(consumerTag: "#\(1000 + consumers) \(connection.options.name)")
  }

  // MARK: Returning

  /// Returns the tasks that are open to their places, when the scan is at its end.
  ///
  /// Up to RabbitMQ 4.2, a closed channel returns them to the front of the queue: those of up to 32 consumers in the order of
  /// the consumers' tags, then those of `basic.get`. `basic.nack` would put them behind all others, if the queue has no
  /// delivery limit. From 4.3 on a closed channel is a failed delivery, and `basic.nack` is none.
  ///
  /// Waits until the broker has acted on this, and on the `settlements` before.
  func release(after settlements: Int) throws(AMQPError) {
    let (expected, session) = (waiting - seen + open.count, connection.session)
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
      for tag in [open.slots.last { $0.element != nil }?.tag, another?.tag.number].compactMap(\.self) {
        connection.settle(.init(session: session, number: tag), as: .nackRequeue, multiple: true)
      }
    }
    let start = Instant.now
    var (most, end) = (0, start + Self.returnTime)
    // Consumers take them at once.
    while let status = try status(), status.readyCount < expected, !end.hasPassed,
      status.consumerCount == 0 || !(start + .milliseconds(100)).hasPassed
    {
      if status.readyCount > most { (most, end) = (Int(status.readyCount), .after(Self.returnTime)) }
      _ = try connection.nextEvent(within: .milliseconds(20))
    }
  }
}
