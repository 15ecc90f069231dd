internal import AMQP

/// The consumer of one queue, on a connection of its own.
///
/// It knows of no other queue: a worker of several has as many of these.
///
/// 1. `beginOrEnd(wanted:)` compares what is wanted with what is, in each turn.
/// 2. A session ends with the connection, with its channel, and when the broker ends the consumer, because the queue was deleted or
///    has moved. In each case the broker delivers its tasks again.
/// 3. What it learns is in its properties. Only tasks, requests and the ends of sessions are events.
final class Consumer: WorkerPart {
  enum Event {
    case delivered(Delivery)
    /// A message of `ps`, `cancel` or `pause`.
    case requested(Delivery)
    case sessionEnded
    /// The queue is gone, and its tasks with it.
    case deleted
  }

  enum State { case off, starting, on, ending }

  /// What starts again with each session.
  struct Session {
    var state = State.off
    /// Whether the queue was there when it was last looked for.
    var isFound = false
    /// How many tasks the consumer may hold, 0 for no limit, and how many it has got.
    var (prefetch, taken) = (UInt16(0), 0)
    /// Since when half of what it may hold only waits for copies.
    var blockedSince: Deadline?
    /// Until when stale tasks may come back: afterwards, another worker has them; `never` before the queue was looked for.
    var returnEnd = Deadline.never
  }

  /// What starts again with each connection.
  struct Link {
    /// When the queue was found.
    var since: Deadline?
    /// The queue's state in the last answer; nil when there was no such queue.
    var status: Queue.Status?
    var isLookedAt = false
    /// The connection's `readCount` when an ack or nack was last sent; nil before the first.
    var readCountAtLastAck: Int?
    /// Whether the queue accepts a consumer that requests a timeout, as far as is known.
    var takesTimeouts = true
    /// Whether it was reported that the queue is consumed, and that it is not for now.
    var (isReported, isInterrupted) = (false, false)
  }

  /// How long the broker may take to deliver stale tasks again once there is a connection, and once it is consumed.
  static let (searchTime, returnTime) = (Duration.seconds(2), Duration.milliseconds(500))
  /// How long the broker may take to act on the last settlements, and after which time that is reported.
  private static let (closeTimeout, quickClose) = (Duration.seconds(30), Duration.seconds(1))

  let queue: TaskQueue
  let context: WorkerContext
  var uplink: Uplink
  var listener: Listener
  var session = Session() { didSet { queue.isConsumed = isOn } }
  var link = Link()

  /// How many tasks the next consumer may hold; nil for none.
  var wanted: UInt16?
  /// How many it may deliver, as `Selection` says; nil for none.
  var grant: UInt16?
  /// Number of consumers so far, each of which has a new tag: the broker may keep an old one.
  var begun = 0
  var tag: String { begun == 1 ? options.consumer : "\(options.consumer)-\(begun)" }
  /// When a consumer last began, or got a task, and when its state was last asked for.
  private(set) var lastTask = Deadline.now
  var lastLook = Deadline.now

  /// Whether the queue was ever found, and consumed.
  private(set) var (wasConnected, hasConsumed) = (false, false)
  /// Whether the broker does not permit to consume it: the first consumer shows that.
  private(set) var isRefused = false
  /// Whether it was reported that the queue is missing.
  var isMissing = false
  /// Why the last attempt failed: after the first connection, the same reason is reported once in an hour.
  private(set) var lastError: AMQPError?
  private var nextReport = Deadline.now

  init(_ queue: TaskQueue, _ context: WorkerContext) {
    (self.queue, self.context) = (queue, context)
    // The first connection fails at once, unless a time is given.
    uplink = Uplink(context.brokers, context.connection, retryFor: context.options.reconnectsFor ?? .zero)
    uplink.queues.report = { context.report(.waitingQueue($0)) }
    listener = Listener(context, queue.name)
  }

  // MARK: State

  var connection: Connection? { uplink.connection }
  var address: Address? { isConnected ? connection?.address : nil }
  /// Whether the queue was found on this connection.
  var isConnected: Bool { link.since != nil }
  var isOn: Bool { session.state == .on }
  /// Whether there is no consumer, and no task is on the way to one.
  var isOff: Bool { session.state == .off }
  var taken: Int { session.taken }
  /// Whether it has got all tasks that it may hold.
  var isFull: Bool { session.prefetch > 0 && taken >= session.prefetch }
  var status: Queue.Status? { link.status }
  /// Number of tasks that wait in the queue, as far as is known.
  var waiting: Int { Int(status?.waiting ?? 0) }
  var isLookedAt: Bool { link.isLookedAt }
  /// Whether stale tasks may come back: they come before others, and even to a worker that stops.
  var awaitsStale: Bool { queue.stale > 0 && !clock.hasReached(session.returnEnd) }
  var hasTimeouts: Bool { BrokerVersion(broker: uplink.broker)?.hasTimeoutsOfConsumers == true }

  // MARK: Connections

  /// When to ask for the next event at the latest.
  func nextService(mayConnect: Bool) -> Deadline {
    let next = connection?.nextService ?? (mayConnect ? uplink.nextAttempt : .never)
    return min(next, uplink.newQueues?.nextDeadline ?? .never)
  }

  /// The next event.
  ///
  /// - Throws: why the connection is lost, or why no broker lets us consume.
  func next(mayConnect: Bool) throws(AMQPError) -> Event? {
    if mayConnect, connection == nil, uplink.nextAttempt <= clock.now { try uplink.connect() }
    while true {
      do throws(AMQPError) {
        guard let event = try connection?.nextEvent(within: .zero) else { return nil }
        if let event = try handle(event) { return event }
      } catch {
        guard !isConnected, !uplink.isOpen || error.kind.isRecoverable else { throw error }
        forget()
        try uplink.tryNext(after: error)
      }
    }
  }

  /// Handles a lost connection, or a failed attempt to connect.
  ///
  /// - Returns: whether there is no further attempt.
  func lose(_ error: AMQPError) -> Bool {
    let (isLost, results) = (link.isReported, queue.news.results)
    if results > 0 || mayHaveLostAcks(to: error) { queue.hasUnreportedResults = true }
    // A broker may end each connection after it has let us consume.
    let wasGood = link.since.map { $0 + .seconds(1) <= clock.now } == true
    if wasGood { uplink.succeeded() }
    // With --no-reconnect, other brokers count only until one has let us consume.
    let hasFailedOver = isConnected && context.isWaiting
    let next = uplink.lose(error)
    var delay = hasFailedOver ? uplink.scheduleRetry() : next
    // A running task can only be settled by a new delivery.
    if delay == nil, options.acknowledges, uplink.retryFor != .zero, held.running > 0 {
      delay = uplink.scheduleRetry(isLimited: false)
    }
    // An idle worker would get our tasks.
    if delay != nil, isLost, wasGood {
      uplink.retryAtOnce()
      delay = .zero
    }
    drop(error)
    let retry = context.stop.isUnderway ? nil : delay
    if isLost {
      report(.lost(error, running: held.count(.running, of: queue), results: results, retry: retry))
    } else if delay != nil, !hasConsumed && error.isTransient || error != lastError || nextReport <= clock.now
    {
      report(.unreachable(error, retry: retry))
      nextReport = clock.now + .seconds(3600)
    }
    lastError = error
    return delay == nil
  }

  /// Whether the broker has been silent since the last acks were sent, up to the error that ends the connection.
  ///
  /// AMQP has no reply to an ack, so an idle broker is silent, too. For a service, which is often stopped during an outage,
  /// silence therefore counts only if the broker owed a reply or a heartbeat. The exit code of a bounded run vouches for its
  /// tasks, so there any doubt counts.
  private func mayHaveLostAcks(to error: AMQPError) -> Bool {
    guard let connection, queue.news.toldResults, link.readCountAtLastAck == connection.readCount else {
      return false
    }
    if options.bounds.isBounded { return true }
    return isLookedAt || error.kind == .timedOut || connection.hasMissedHeartbeats
  }

  /// Closes the socket only; the broker redelivers unacknowledged tasks.
  func drop(_ error: AMQPError? = nil) {
    uplink.drop()
    listener.disconnected(error)
    forget()
  }

  private func forget() {
    discardReadyCountIfConsuming()
    (session, link) = (Session(), Link())
    queue.pauses.connectionLost()
  }

  /// Closes the connection when the broker has acted on all settlements, after `closeTimeout`, or at a second signal.
  ///
  /// - Returns: whether it has; otherwise, it may redeliver tasks that are done.
  func close() -> Bool {
    defer { uplink.drop() }
    guard let connection else { return true }
    // With a small prefetch, the broker acts on earlier acknowledgements before it delivers more.
    let prefetch = session.prefetch == 0 ? .max : Int(session.prefetch)
    var isSettled = min(queue.news.total, prefetch) <= Connection.fewSettlements
    func end(by deadline: Deadline) -> Bool {
      if !isSettled { isSettled = connection.settle(queue: queue.name, by: deadline) }
      guard isSettled else { return false }
      // The reply to the close also waits for those about queues, which a dead node owes for half a minute.
      guard isLookedAt || uplink.queues.question != nil else {
        return connection.close(within: deadline.remaining ?? .zero)
      }
      guard connection.hasReadSettlements(by: deadline) else { return false }
      connection.close()
      return true
    }
    // The next signal ends the wait, whether or not one has begun the shutdown.
    Signals.endRequests(after: 1)
    if end(by: .after(Self.quickClose)) || !queue.news.toldResults { return true }
    report(.closing(timeout: Self.closeTimeout))
    return end(by: .after(Self.closeTimeout))
  }

  /// The queue was found.
  func connected() {
    queue.hasUnreportedResults = false
    guard !isConnected else { return }
    takeCopies()
    if hasTimeouts { context.timeLimit.limit = ConsumerTimeout.longest }
    (link.since, wasConnected) = (clock.now, true)
    if context.isSelective { uplink.retryFor = options.reconnectsFor }
    queue.pauses.connected()
    listener.connected()
    clock.noteChange()
  }

  /// Copies and answers go to this broker from now on.
  func takeCopies() {
    (context.broker, context.version) = (connection?.exactAddress, BrokerVersion(broker: uplink.broker))
  }

  /// Reports the connection when it is used.
  func reportConnection() {
    guard !link.isReported, let address = connection?.address else { return }
    let broker = uplink.broker
    if !context.isWaiting {
      report(.waiting(broker: broker, address: address))
      options.warnings(for: broker).forEach(report)
    } else if hasConsumed {
      report(.reconnected(broker: broker, address: address))
    }
    (link.isReported, context.isWaiting) = (true, true)
    uplink.retryFor = options.reconnectsFor
  }

  // MARK: Events

  private func handle(_ event: AMQP.Event) throws(AMQPError) -> Event? {
    switch event {
    case .delivered(let delivery):
      (session.taken, lastTask) = (taken + 1, clock.now)
      if let waiting = status?.waiting, waiting > 0 { link.status?.waiting = waiting - 1 }
      if queue.lastSeenReadyCount > 0 { queue.lastSeenReadyCount -= 1 }
      return .delivered(delivery)
    case .requested(let request): return .requested(request)
    case .listenerEnded(let error): listener.ended(error)
    case .answered(let question, let answer): return try answered(question, answer)
    case .consuming: began()
    case .cancelled:
      guard isOn else {
        (session.state, session.taken) = (.off, 0)
        break
      }
      link.isInterrupted = true
      report(.cancelled(queue: queue.name))
      // A new queue of the same name would take the end of a task for that of one of its own.
      try connection?.closeChannel()
      return sessionEnded()
    case .channelClosed(let error, refusesConsume: true):
      let end = sessionEnded()
      if link.takesTimeouts, hasTimeouts, ConsumerTimeout.isRefused(by: error) {
        link.takesTimeouts = false
      } else if error.kind != .notFound {
        let isStream = error.kind == .unsupported
        isRefused = !hasConsumed && !error.isTransient
        throw AMQPError(
          error.kind, "consume from queue '\(queue.name)'",
          isStream ? "it is a stream, which keeps tasks that are done" : error.detail)
      }
      return end
    case .channelClosed(let error, _):
      let timeout = context.timeLimit.learn(from: error)
      report(.channelClosed(error, running: held.count(.running, of: queue), timeout: timeout))
      link.isInterrupted = true
      return sessionEnded()
    case .opened, .got, .settlementsRead, .confirmed, .returned, .blocked, .unblocked: break
    }
    return nil
  }

  /// Discards the count of ready tasks when a subscription ends without our `basic.cancel`.
  ///
  /// A subscribed worker sends no passive declares, so its count may be hours old, and other workers may have run the tasks.
  private func discardReadyCountIfConsuming() {
    if isOn { queue.lastSeenReadyCount = 0 }
  }

  private func sessionEnded() -> Event {
    discardReadyCountIfConsuming()
    session = Session()
    return .sessionEnded
  }

  private func began() {
    uplink.succeeded()
    if link.isInterrupted { report(.resumed(queue: queue.name)) }
    reportConnection()
    (session.state, lastTask) = (.on, clock.now)
    (hasConsumed, isRefused, link.isInterrupted, isMissing, lastError) = (true, false, false, false, nil)
    session.returnEnd = min(session.returnEnd, clock.now + Self.returnTime)
  }

  /// No stale task comes back any more.
  func staleAreElsewhere() { session.returnEnd = .past }
}
