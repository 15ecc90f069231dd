internal import AMQP
internal import SystemSupport

/// Publishes messages and reports the broker's reply to each; `publish`, the worker's copies and `move` use it.
///
/// 1. It never blocks. After an error, its owner calls `handleDisconnect(_:)`.
/// 2. Every message is mandatory and confirmed. Missing queues are created. An existing queue is used as it is,
///    whatever its properties, and needs no question. A new queue gets no message before it is on disk: see `NewQueueGuard`.
/// 3. After a lost connection it sends all unconfirmed messages again, in the order of adding. If the broker closes
///    the channel because of one of several messages, they are sent again singly, to find out which.
/// 4. What the broker says about one queue is the reply to the message for it. Its owner ends that message, or keeps it;
///    the messages for other queues pass: see `DestinationState`.
/// 5. After a message that the broker declines, the next one is sent on a new channel: RabbitMQ 3.10 declines everything on
///    one whose first message met a quorum queue without a leader, even after a leader is elected. Only calls keep their
///    channel: it brings the answers.
/// 6. Without confirms, a message counts as confirmed when the broker has read it.
struct Outbox<Item: PendingPublish>: ~Copyable {
  /// A message, and why no queue has it; nil when one has.
  typealias PublishResult = (parcel: Item, error: AMQPError?)

  /// The kernel buffers megabytes itself; more would only use memory.
  private static var maxUnsentBytes: Int { 1 << 20 }
  static var maxReturnCount: Int { 3 }

  let options: OutboxOptions
  let report: (OutboxEvent) -> Void
  var connector: ReconnectingConnection
  /// Whether a broker has answered: before that, none has read a message.
  private var hasReachedBroker = false

  var backlog = Backlog<Item>()
  var results = Fifo<PublishResult>()
  /// Those to messages, with `OutboxOptions.receivesReplies`.
  var replies = Fifo<Message>()
  /// Whether others are still to come: with the channel, they would be lost.
  var awaitsReplies = false

  /// Whether the broker has confirmed a message since it was last asked for a queue.
  var hasConfirmSinceQueueSetup = false
  /// Whether it has declined one on this channel.
  var hasNackOnChannel = false
  /// When to send more, if no event arrives before.
  var nextFlushAt = Instant.never
  /// How long the queues may decline at least, while none has accepted a message.
  private var leaderElectionTimeout: Duration

  init(_ options: OutboxOptions, report: @escaping (OutboxEvent) -> Void) {
    (self.options, self.report, leaderElectionTimeout) = (options, report, options.leaderElectionTimeout)
    connector = ReconnectingConnection(
      brokers: options.brokers, options: options.connectionOptions, pipelinesLogin: true,
      retryTimeout: options.retryTimeout)
    connector.knownQueues.report = { report(.queueSetup($0)) }
  }

  // MARK: State

  /// Number of messages that have no reply, or one that `next()` has not returned yet.
  var pendingCount: Int { backlog.count + results.count }
  /// Number of messages that wait for the next attempt of their queue.
  var backingOffCount: Int {
    backlog.unsent.count { !$0.destinationState.backoff.retries.nextAttemptAt.hasPassed }
  }
  var unconfirmedCount: Int { backlog.window.count }
  /// Number of messages that were sent and are unsettled: the broker may have them.
  var inDoubtCount: Int { hasReachedBroker ? backlog.inDoubtCount : 0 }
  var isIdle: Bool { pendingCount == 0 && connector.connection?.hasUnsentBytes != true }
  var hasRoom: Bool { backlog.hasRoom && maySend }
  var maySend: Bool {
    // The owner decides first about those that were refused.
    results.isEmpty && !backlog.window.hasIsolatedInFlight && connector.canPublish && !isRepublishingBlocked
      && (connector.connection?.unsentByteCount ?? 0) < Self.maxUnsentBytes
  }
  /// Whether the broker blocks copies: one that is sent arrives after the alarm, when its task may have run meanwhile.
  private var isRepublishingBlocked: Bool {
    options.isRepublishing && connector.connection?.blockedReason != nil
  }

  var nextDeadline: Instant {
    guard results.isEmpty else { return .past }
    let nextService = min(
      connector.connection?.nextDeadline ?? .never, connector.newQueues?.nextDeadline ?? .never)
    return min(nextFlushAt, min(nextService, confirmDeadline))
  }

  /// Adds the outbox's connections to the descriptors that an event loop waits for.
  func watch(on loop: inout EventLoop) {
    loop.watch(connector.connection)
    loop.watch(connector.newQueues?.connection)
  }

  private var confirmTimeout: Duration {
    max(options.confirmTimeout, connector.connection?.blockedReason == nil ? .zero : options.blockedTimeout)
  }

  /// When the broker must have confirmed the oldest message in flight, or read what was sent.
  private var confirmDeadline: Instant {
    guard connector.isOpen, !isRepublishingBlocked, let progress = connector.connection?.lastProgressAt,
      let oldest = backlog.window.oldestAwaited?.sentAt
        ?? (connector.connection?.hasUnsentBytes == true ? progress : nil)
    else { return .never }
    return max(oldest, progress) + confirmTimeout
  }

  // MARK: Sending

  /// Adds a message; it is sent by `flush()`.
  mutating func add(_ item: Item) {
    backlog.add(item)
    nextFlushAt = .past
  }

  // MARK: Replies

  /// The next message that has its reply.
  ///
  /// - Throws: the error that ends the connection; `timedOut` when the broker has confirmed nothing in time.
  @inline(never)  // otherwise each owner's loop would contain a copy
  mutating func nextResult() throws(AMQPError) -> PublishResult? {
    while true {
      if let next = results.popFirst() {
        nextFlushAt = .past  // the owner may have more to send
        return next
      }
      do throws(AMQPError) {
        if !options.usesConfirms, unconfirmedCount > 0 { try connector.connection?.sendPublishBarrier() }
        // Answers that the broker does not give while it blocks us are not late.
        if let connection = connector.connection, connection.blockedReason != nil {
          options.isRepublishing ? connection.keepAlive() : connection.resetResponseDeadline()
        }
        guard let event = try connector.connection?.nextEvent(within: .zero) else { break }
        nextFlushAt = .past
        try handle(event)
      } catch {
        // A pipelined log-in has the first messages with it: the broker has read none if it refuses that.
        if !connector.serverVersion.isEmpty, error.kind == .noBroker { hasReachedBroker = true }
        // The answers to come are lost with the connection: the owner sends their messages again.
        if awaitsReplies, connector.isOpen, error.isTransient { throw error }
        try connector.recover(from: error)
        backlog.requeueUnconfirmed()
      }
    }
    if connector.newQueues?.advance() == true { nextFlushAt = .past }
    let reason = "the broker has not confirmed the task in time"
    guard confirmDeadline.hasPassed,
      let error = connector.connection?.timeoutError(operation: options.operation, reason: reason)
    else {
      return nil
    }
    guard let silent = backlog.abandonUnresponsiveDestination() else { throw error }
    assert(!silent.isEmpty, "an unresponsive queue must have at least the message whose confirm is late")
    let doubtful = AMQPError(
      error.kind, operation: error.operation, detail: error.detail + "; the task may have arrived")
    for parcel in silent { results.append((parcel, parcel.sentAt == .never ? error : doubtful)) }
    nextFlushAt = .past
    return results.popFirst()
  }

  private mutating func handle(_ event: Event) throws(AMQPError) {
    switch event {
    case .opened:
      hasReachedBroker = true
      if let address = connector.connection?.address {
        report(.connected(serverVersion: connector.serverVersion, address: address))
      }
      connector.sendPendingRequest()
    case .queueResponse(_, let answer): connector.handleQueueResponse(answer)
    case .confirmed(let tag, let multiple, let accepted):
      hasConfirmSinceQueueSetup = true
      hasNackOnChannel = hasNackOnChannel || !accepted
      while let result = backlog.window.takeConfirmed(tag: tag, multiple: multiple, accepted: accepted) {
        handleResult(result)
      }
    case .returned(let message, let reason): backlog.window.recordReturn(message, reason: reason)
    case .delivered(let answer): replies.append(answer.message)
    case .channelClosed(let error, _): try handleChannelClose(error)
    case .blocked(let reason): report(.blocked(reason: reason, timeout: confirmTimeout))
    case .unblocked:
      backlog.window.resetSendTimes()
      report(.unblocked)
    case .getResponse, .consumerCancelled, .consumeOK, .listenerDelivered, .listenerClosed, .barrierReached:
      break
    }
  }

  private mutating func handleResult(_ result: PublishResult) {
    let parcel = result.parcel
    guard let error = result.error else {
      leaderElectionTimeout = .zero
      parcel.destinationState.resetBackoff()
      connector.recordSuccess()
      return results.append(result)
    }
    parcel.sentAt = .never
    switch error.kind {
    case .unroutable where mayCreateQueue(of: parcel):
      parcel.returnCount += 1
      assert(parcel.returnCount <= Self.maxReturnCount, "a returned message is sent again only a few times")
      parcel.destinationState.backoff.isQueueMissing = true
      for target in requiredQueues(of: parcel) { connector.knownQueues.forget(target) }
      return backlog.reinsert(parcel)
    case .invalidMessage, .tooLarge: connector.recordSuccess()
    default: break
    }
    results.append(result)
  }

  /// Handles a channel closed because of one message in flight: finds out which one.
  private mutating func handleChannelClose(_ error: AMQPError) throws(AMQPError) {
    let isOfOne =
      [.preconditionFailed, .tooLarge].contains(error.kind)
      || [.notFound, .accessRefused].contains(error.kind) && options.allowsMultipleExchanges
    let suspects = backlog.window.channelCloseCandidates
    guard isOfOne, let parcel = suspects.first else { throw error }
    guard suspects.count == 1 else {
      for parcel in suspects {
        parcel.requiresIsolation = true
        // Others do not wait for a silent queue: they would be suspects again.
        parcel.destinationState.resetBackoff()
      }
      return backlog.requeueUnconfirmed()
    }
    // All queues are behind the default exchange.
    if error.kind == .accessRefused, parcel.envelope.exchange.isEmpty { throw error }
    backlog.requeueUnconfirmed()
    let removed = backlog.removeUnsent { $0 === parcel }
    assert(removed.count == 1, "the message that closed the channel must have been in the backlog once")
    let kind = error.kind == .preconditionFailed ? .invalidMessage : error.kind
    handleResult((parcel, AMQPError(kind, operation: error.operation, detail: error.detail)))
  }

  // MARK: Connections

  /// The current connection, even if its log-in is not complete.
  var connection: Connection? { connector.connection }
  /// Whether there is a connection whose log-in is complete.
  var isOpen: Bool { connector.isOpen }
  /// Whether the broker has sent `connection.blocked`, and has not unblocked the connection since.
  var isBlocked: Bool { connector.connection?.blockedReason != nil }
  /// The earliest time of the next attempt to connect.
  var nextConnectionAttempt: Instant { connector.nextAttemptAt }
  /// Whether there is another broker that has not failed since the last success.
  var hasUntriedBroker: Bool { connector.hasUntriedBroker(failoverCount: 0) }

  /// Starts to connect without blocking, if there is no connection and the next attempt is due.
  mutating func connectIfDue() throws(AMQPError) { try connector.connectIfDue() }

  /// Returns an open connection for synchronous requests, and blocks until a broker has accepted it.
  ///
  /// If this method or a request fails, call `handleRequestFailure(_:)`.
  mutating func openConnection() throws(AMQPError) -> Connection { try connector.open() }

  /// Drops the connection after `openConnection()` or a request on that connection has failed.
  ///
  /// Unlike `handleDisconnect(_:)`, this method does not count an idle connection as a success, so the back-off continues.
  /// It also leaves the unconfirmed messages as they are.
  ///
  /// - Returns: The time until the next attempt, or nil if the time for retries is over.
  mutating func handleRequestFailure(_ error: AMQPError) -> Duration? { connector.handleDisconnect(error) }

  /// Sets how long to reconnect after a failure, in place of `OutboxOptions.retryTimeout`.
  ///
  /// Nil means no limit.
  mutating func setReconnectTimeout(_ timeout: Duration?) { connector.retryTimeout = timeout }

  /// Forgets the connection without sending `connection.close`.
  mutating func dropConnection() {
    assert(unconfirmedCount == 0, "the confirms of messages in flight would be lost with the connection")
    connector.dropConnection()
  }

  /// Closes the connection; nothing may be unconfirmed on it.
  mutating func disconnect() {
    connector.connection?.close()
    connector.dropConnection()
  }

  /// Drops the connection after an error; unconfirmed messages are sent again over the next one.
  ///
  /// - Returns: the time until the next attempt; nil when there is none.
  mutating func handleDisconnect(_ error: AMQPError) -> Duration? {
    // It was good until now.
    if pendingCount == 0, connector.isOpen { connector.recordSuccess() }
    let silence = error.kind == .timedOut ? confirmTimeout : .zero
    // An alarm concerns all nodes of a cluster: each would get everything, and read it when the alarm is over.
    let isBlocked =
      error.kind == .timedOut && unconfirmedCount > 0 && connector.connection?.blockedReason != nil
    let isOver = isBlocked && options.retryTimeout.map { silence >= $0 } == true
    backlog.requeueUnconfirmed()
    nextFlushAt = .past
    let delay = connector.handleDisconnect(error, unresponsiveFor: silence)
    return isOver ? nil : delay
  }

  // MARK: Messages that wait

  /// Tries a message again that was refused, when its queue may take it.
  ///
  /// - Returns: the time until then; nil when `retryTimeout` is over.
  mutating func scheduleRetry(of parcel: Item, after error: AMQPError) -> Duration? {
    let retryFor = options.retryTimeout.map { max($0, leaderElectionTimeout) }
    let silence = error.kind == .timedOut ? options.confirmTimeout : .zero
    guard let delay = parcel.destinationState.scheduleRetry(timeout: retryFor, unresponsiveFor: silence)
    else { return nil }
    parcel.returnCount = 0
    reinsert(parcel)
    return delay
  }

  /// Lets a message wait for its queue.
  mutating func reinsert(_ parcel: Item) {
    backlog.reinsert(parcel)
    nextFlushAt = .past
  }

  /// Drops the connection, and removes all unsettled messages, in their order.
  mutating func shutDownNow() -> [Item] {
    connector.dropConnection()
    backlog.requeueUnconfirmed()
    return backlog.removeUnsent { _ in true }
  }
}
