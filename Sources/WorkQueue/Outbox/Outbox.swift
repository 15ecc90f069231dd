internal import AMQP
internal import SystemSupport

/// Publishes messages, and reports for each message whether a queue has accepted it.
///
/// `publish`, `move` and the worker use an outbox. Its owner adds messages, calls `flush()` to send them, and collects
/// their results with `nextResult()`.
///
/// 1. Sending and collecting results never block; only connecting by `openConnection()` and closing do. After an error,
///    its owner calls `handleDisconnect(_:)`.
/// 2. Every message is mandatory, and confirmed if `usesConfirms` is set. Missing queues are handled as
///    `missingQueuePolicy` says. An existing queue is used whatever its properties are, and needs no `queue.declare`. A
///    new queue gets no message before it is on disk (`NewQueueGuard`).
/// 3. After a lost connection, all unconfirmed messages are sent again in the order in which they were added. If the
///    broker closes the channel because of one of several messages, these are sent again singly to find that message.
/// 4. An error of one queue becomes the result of the message for that queue. The owner gives that message up or
///    schedules a retry, and the messages for other queues pass it (`DestinationState`).
/// 5. After a nack, the next message is sent on a new channel. RabbitMQ up to 3.12.4 nacks everything on a channel whose
///    first message has found a quorum queue without a leader, even after a leader is elected (`ClusterTests`). Only RPC
///    requests keep their channel, because their replies arrive on it.
/// 6. Without confirms, a message counts as confirmed when the broker has read it.
///
/// `Backlog` keeps the messages without a result, and `ConfirmWindow` finds the message of a confirm or a return.
/// `PublishRouter` knows which queues a message needs, and `QueueSetup` declares a missing one.
struct Outbox<Item: PendingPublish>: ~Copyable {
  /// A message, and the reason why no queue has accepted it; the error is nil if a queue has.
  typealias PublishResult = (publish: Item, error: AMQPError?)

  /// The limit of the connection's write buffer.
  ///
  /// The kernel buffers megabytes itself, so a larger buffer would only use memory.
  private static var maxUnsentBytes: Int { 1 << 20 }

  /// How long `disconnectIfIdle(timer:)` keeps an unused connection, which is longer than the default delay of a retry.
  private static var idleTimeout: Duration { .seconds(12) }

  let options: OutboxOptions
  let report: (OutboxEvent) -> Void
  var connector: ReconnectingConnection
  /// Whether any broker may have read a message, which is impossible before a broker has responded.
  private var hasReachedBroker: Bool = false

  /// The delay queues whose messages need an `expiration`, or nil until a delay queue is set up on such a broker.
  private(set) var newDelayQueues: NewDelayQueues?
  /// The user IDs of saved tasks that the broker has refused.
  private(set) var refusedUserIDs: [String?] = []

  var backlog: Backlog<Item> = Backlog()
  /// The results that `nextResult()` has not returned yet.
  var results: Fifo<PublishResult> = Fifo()
  /// The RPC replies that have arrived, if `OutboxOptions.receivesReplies` is set.
  var replies: Fifo<Message> = Fifo()
  /// Whether the owner awaits more RPC replies, which would be lost with the channel.
  var awaitsReplies: Bool = false

  /// Whether the broker has confirmed a message since the last queue setup began.
  var hasConfirmSinceQueueSetup: Bool = false
  /// Whether the broker has nacked a message on the current channel.
  var hasNackOnChannel: Bool = false
  /// When `flush()` must be called again, unless an event arrives before.
  var nextFlushAt: Instant = .never
  /// The number of the current or last call of `flush()`, counted from 1.
  var flushNumber: Int = 0
  /// The value of `OutboxOptions.leaderElectionTimeout` until a queue has accepted a message, and then zero.
  private var leaderElectionTimeout: Duration
  /// The value of `OutboxOptions.startTimeout` until a queue has accepted a message, and then nil.
  private var startTimeout: Duration?
  /// Since when `disconnectIfIdle(timer:)` has found no message; `never` if one was added since.
  private var idleSince: Instant = .never

  init(_ options: OutboxOptions, report: @escaping (OutboxEvent) -> Void) {
    self.options = options
    self.report = report
    leaderElectionTimeout = options.leaderElectionTimeout
    startTimeout = options.startTimeout
    connector = ReconnectingConnection(
      brokers: options.brokers, options: options.connectionOptions, pipelinesLogin: true,
      retryTimeout: options.retryTimeout)
    connector.retryTimeout = retryTimeout
    connector.knownQueues.report = { report(.queueSetup($0)) }
    connector.knownQueues.didCreateDelayQueue = { report(.createdDelayQueue($0)) }
  }

  // MARK: State

  /// The number of messages that have no result, or a result that `nextResult()` has not returned yet.
  var pendingCount: Int { backlog.count + results.count }
  /// The number of messages that wait for the back-off delay of their destination.
  var backingOffCount: Int {
    backlog.unsent.count { !$0.destinationState.backoff.retries.nextAttemptAt.hasPassed }
  }
  /// The number of messages in flight on the current channel.
  var unconfirmedCount: Int { backlog.window.count }
  /// The number of messages without a result that a broker may have, because they were sent.
  var inDoubtCount: Int { hasReachedBroker ? backlog.inDoubtCount : 0 }
  var isIdle: Bool { pendingCount == 0 && connector.connection?.hasUnsentBytes != true }
  /// Whether the owner should add another message.
  var hasRoom: Bool { backlog.hasRoom && maySend }

  /// Whether any message may be sent now.
  ///
  /// Nothing is sent while results are waiting, because the owner must first decide about the messages that have
  /// failed.
  var maySend: Bool {
    results.isEmpty && !backlog.window.hasIsolatedInFlight && connector.canPublish && !isRepublishingBlocked
      && (connector.connection?.unsentByteCount ?? 0) < Self.maxUnsentBytes
  }

  /// Whether a worker's messages are held back because the broker blocks publishers.
  ///
  /// A copy that is sent during an alarm arrives after the alarm, by when its task may have run again.
  private var isRepublishingBlocked: Bool { options.isRepublishing && isBlocked }

  var router: PublishRouter {
    PublishRouter(missingQueuePolicy: options.missingQueuePolicy, newQueueType: options.newQueueType)
  }

  /// The latest time for the next calls of `flush()` and `nextResult()`.
  var nextDeadline: Instant {
    guard results.isEmpty else { return .past }
    let connectionDeadline = connector.connection?.nextDeadline ?? .never
    let definitionFlushDeadline = connector.newQueues?.nextDeadline ?? .never
    return min(min(nextFlushAt, confirmDeadline), min(connectionDeadline, definitionFlushDeadline))
  }

  /// Adds the outbox's connections to the descriptors that an event loop waits for.
  func watch(on loop: inout EventLoop) {
    loop.watch(connector.connection)
    loop.watch(connector.newQueues?.connection)
  }

  private var confirmTimeout: Duration {
    isBlocked ? limitedAtStart(max(options.confirmTimeout, options.blockedTimeout)) : options.confirmTimeout
  }

  /// How long a broker that is unreachable or accepts no message is retried now, or nil for no limit.
  var retryTimeout: Duration? { options.retryTimeout.map { limitedAtStart($0) } }

  private func limitedAtStart(_ timeout: Duration) -> Duration { min(timeout, startTimeout ?? timeout) }

  /// When the broker must have confirmed the oldest awaited message, or else have read more of the unsent bytes.
  private var confirmDeadline: Instant {
    guard connector.isOpen, !isRepublishingBlocked, let connection = connector.connection else {
      return .never
    }
    if let oldest = backlog.window.oldestAwaited {
      return max(oldest.sentAt, connection.lastProgressAt) + confirmTimeout
    }
    return connection.hasUnsentBytes ? connection.lastProgressAt + confirmTimeout : .never
  }

  // MARK: Adding and removing messages

  /// Adds a message, which the next `flush()` sends.
  mutating func add(_ publish: Item) {
    backlog.add(publish)
    idleSince = .never
    nextFlushAt = .past
  }

  /// Puts a failed message back, to be sent again after the back-off delay of its destination.
  ///
  /// - Returns: The time until the next attempt, or nil if the retry timeout is over and the message was not put back.
  mutating func scheduleRetry(of publish: Item, after error: AMQPError) -> Duration? {
    let timeout = retryTimeout.map { max($0, leaderElectionTimeout) }
    let silence = error.kind == .timedOut ? options.confirmTimeout : .zero
    let delay = publish.destinationState.scheduleRetry(timeout: timeout, unresponsiveFor: silence)
    guard let delay else { return nil }
    publish.returnCount = 0
    reinsert(publish)
    return delay
  }

  /// Puts a message that has had a result back among the unsent messages, in its original order.
  mutating func reinsert(_ publish: Item) {
    backlog.reinsert(publish)
    nextFlushAt = .past
  }

  /// Drops the connection, and removes and returns all messages without a result, in their order.
  mutating func shutDownNow() -> [Item] {
    connector.dropConnection()
    backlog.requeueUnconfirmed()
    return backlog.removeUnsent { _ in true }
  }

  // MARK: Results

  /// Reads the broker's events without blocking, and returns the next message that has a result.
  ///
  /// - Throws: The error that ends the connection, which is of the kind `timedOut` if the broker has confirmed nothing
  ///   in time.
  @inline(never)  // Otherwise the loop of each owner would contain a copy of this method.
  mutating func nextResult() throws(AMQPError) -> PublishResult? {
    while true {
      if let result = results.popFirst() {
        // Nothing was sent while this result was waiting.
        nextFlushAt = .past
        return result
      }
      do throws(AMQPError) {
        if !options.usesConfirms, unconfirmedCount > 0 { try connector.connection?.sendPublishBarrier() }
        postponeTimeoutsWhileBlocked()
        guard let event = try connector.connection?.nextEvent(within: .zero) else { break }
        nextFlushAt = .past
        try handle(event)
      } catch {
        try recover(from: error)
      }
    }
    let hasFlushedQueue = connector.newQueues?.advance() == true
    if hasFlushedQueue { nextFlushAt = .past }
    guard confirmDeadline.hasPassed, let connection = connector.connection else { return nil }
    try handleConfirmTimeout(on: connection)
    return results.popFirst()
  }

  /// Keeps requests from timing out while the broker does not read them because it blocks publishers.
  private func postponeTimeoutsWhileBlocked() {
    guard let connection = connector.connection, connection.blockedReason != nil else { return }
    if options.isRepublishing {
      connection.keepAlive()
    } else {
      connection.resetResponseDeadline()
    }
  }

  /// Continues on a new connection after a failed log-in or queue request, and throws any other error.
  private mutating func recover(from error: AMQPError) throws(AMQPError) {
    // A pipelined log-in carries the first messages. A broker that refuses the log-in has read none of them, but a
    // broker that has sent `connection.start` and then fails without a refusal may have.
    if !connector.serverVersion.isEmpty, error.kind == .noBroker { hasReachedBroker = true }
    // Outstanding RPC replies are lost with the connection. The owner must see the error, to send their requests again.
    if awaitsReplies, connector.isOpen, error.isTransient { throw error }
    try connector.recover(from: error)
    backlog.requeueUnconfirmed()
  }

  /// Fails all messages for the destination whose confirm is overdue, or throws if the whole broker is unresponsive.
  private mutating func handleConfirmTimeout(on connection: Connection) throws(AMQPError) {
    let error = connection.timeoutError(
      operation: options.operation, reason: "the broker has not confirmed the task in time")
    guard let destination = backlog.unresponsiveDestination else { throw error }
    let abandoned = backlog.abandon(destination)
    assert(!abandoned.isEmpty, "an unresponsive queue must have at least the message whose confirm is late")
    let inDoubtError = error.with(detail: error.detail + "; the task may have arrived")
    for publish in abandoned { results.append((publish, publish.wasSent ? inDoubtError : error)) }
    nextFlushAt = .past
  }

  private mutating func handle(_ event: Event) throws(AMQPError) {
    switch event {
    case .opened:
      hasReachedBroker = true
      if let address = connector.connection?.address {
        report(.connected(serverVersion: connector.serverVersion, address: address))
      }
      connector.sendPendingRequest()
    case .queueResponse(let request, let response):
      recordIfDelayQueue(request, response: response)
      connector.handleQueueResponse(response)
    case .confirmed(let tag, let multiple, let accepted):
      hasConfirmSinceQueueSetup = true
      if !accepted { hasNackOnChannel = true }
      while let result = backlog.window.takeConfirmed(tag: tag, multiple: multiple, accepted: accepted) {
        handleResult(result)
      }
    case .returned(let message, let reason):
      backlog.window.recordReturn(message, reason: reason)
    case .delivered(let reply):
      replies.append(reply.message)
    case .channelClosed(let error, _):
      try handleChannelClose(error)
    case .blocked(let reason):
      report(.blocked(reason: reason, timeout: confirmTimeout))
    case .unblocked:
      backlog.window.resetSendTimes()
      report(.unblocked)
    case .getResponse, .consumerCancelled, .consumeOK, .listenerDelivered, .listenerClosed, .barrierReached:
      break
    }
  }

  /// Tells `newDelayQueues` about the declare of a delay queue, if the broker's version needs that.
  private mutating func recordIfDelayQueue(_ request: QueueRequest, response: QueueResponse) {
    guard case .declare(let queue, _) = request, let delayQueue = DelayQueue(name: queue.name),
      connector.brokerVersion?.appliesQueueTTLLate == true
    else { return }
    if newDelayQueues == nil { newDelayQueues = NewDelayQueues() }
    newDelayQueues?.recordDeclare(of: delayQueue, response: response, at: .now)
  }

  /// Keeps a result for the owner, unless the message was returned and can be sent again after a queue setup.
  private mutating func handleResult(_ result: PublishResult) {
    let publish = result.publish
    guard let error = result.error else {
      leaderElectionTimeout = .zero
      if startTimeout != nil {
        startTimeout = nil
        connector.retryTimeout = retryTimeout
      }
      publish.destinationState.resetBackoff()
      connector.recordSuccess()
      results.append(result)
      return
    }
    publish.sentAt = .never
    switch error.kind {
    case .unroutable where router.mayResendAfterReturn(publish):
      publish.returnCount += 1
      assert(
        publish.returnCount <= PublishRouter.maxReturnCount,
        "a returned message is sent again only a few times")
      publish.destinationState.recordMissingQueue()
      newDelayQueues?.forget(publish.routingKey)
      for target in router.requiredQueues(of: publish) { connector.knownQueues.forget(target) }
      backlog.reinsert(publish)
    default:
      // Such an error is about the message alone, so the broker counts as working.
      if error.kind == .invalidMessage || error.kind == .tooLarge { connector.recordSuccess() }
      results.append(result)
    }
  }

  /// Finds the message that has caused a `channel.close`, or throws if the error is not about a single message.
  private mutating func handleChannelClose(_ error: AMQPError) throws(AMQPError) {
    let isCausedByOneMessage =
      switch error.kind {
      case .preconditionFailed, .tooLarge: true
      case .notFound, .accessRefused: options.allowsMultipleExchanges
      default: false
      }
    let candidates = backlog.window.channelCloseCandidates
    guard isCausedByOneMessage, let publish = candidates.first else { throw error }
    guard candidates.count == 1 else {
      for candidate in candidates {
        candidate.requiresIsolation = true
        // An isolated message does not wait for an unresponsive destination, so without this reset there could be
        // several candidates again.
        candidate.destinationState.resetBackoff()
      }
      backlog.requeueAfterRefusalOfUnknownMessage()
      return
    }
    // A missing permission for the default exchange affects the messages for every queue.
    if error.kind == .accessRefused, publish.envelope.exchange.isEmpty { throw error }
    let duplicateCount = backlog.requeueAfterRefusal(of: publish)
    if duplicateCount > 0 { report(.sentTwice(count: duplicateCount)) }
    if publish.envelope.hasSavedUserID, error.reason == .foreignUserID {
      // The message is sent again without its user ID.
      return refusedUserIDs.append(publish.envelope.message.properties.userID)
    }
    let removed = backlog.removeUnsent { $0 === publish }
    assert(removed.count == 1, "the message that closed the channel must have been in the backlog once")
    let kind = error.kind == .preconditionFailed ? .invalidMessage : error.kind
    handleResult((publish, AMQPError(kind, operation: error.operation, detail: error.detail)))
  }

  // MARK: Connections

  /// The current connection, even if its log-in is not complete.
  var connection: Connection? { connector.connection }
  /// Whether there is a connection whose log-in is complete.
  var isOpen: Bool { connector.isOpen }
  /// Whether the broker has sent `connection.blocked`, and has not unblocked the connection since.
  var isBlocked: Bool { connector.connection?.blockedReason != nil }

  /// Returns an open connection for synchronous requests, and blocks until a broker has accepted it.
  ///
  /// If this method or a request fails, call `handleRequestFailure(_:)`.
  mutating func openConnection() throws(AMQPError) -> Connection { try connector.open() }

  /// Drops the connection after `openConnection()` or a request on that connection has failed.
  ///
  /// Unlike `handleDisconnect(_:)`, this method does not count an idle connection as a success, so the back-off
  /// continues. It also leaves the unconfirmed messages as they are.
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

  /// Sends `connection.close` and forgets the connection, on which no confirm may be awaited any more.
  mutating func disconnect() {
    connector.connection?.close()
    connector.dropConnection()
  }

  /// Closes a connection that has not been needed for a while, because hosted brokers allow only a few connections.
  ///
  /// A blocked connection is kept, because the broker would not read its `connection.close`.
  mutating func disconnectIfIdle(timer: LoopTimer) {
    guard pendingCount == 0, isOpen, !isBlocked else { return }
    idleSince = min(idleSince, timer.turnTime)
    guard timer.isDueOrSchedule(idleSince + Self.idleTimeout) else { return }
    connector.recordSuccess()
    disconnect()
  }

  /// Drops the connection after an error, and keeps the unconfirmed messages for the next connection.
  ///
  /// - Returns: The time until the next attempt, or nil if the time for retries is over.
  mutating func handleDisconnect(_ error: AMQPError) -> Duration? {
    // An idle connection has worked until now, so its loss begins a new outage with a fresh back-off.
    if pendingCount == 0, connector.isOpen { connector.recordSuccess() }
    let silence = error.kind == .timedOut ? confirmTimeout : .zero
    // An alarm affects all nodes of a cluster. After a fail-over, each node would get all messages, and would read them
    // when the alarm ends. So no other broker is tried if an alarm has used up the time for retries.
    let hasTimedOutInAlarm = error.kind == .timedOut && unconfirmedCount > 0 && isBlocked
    let hasUsedUpRetryTimeout = retryTimeout.map { silence >= $0 } ?? false
    backlog.requeueUnconfirmed()
    nextFlushAt = .past
    let delay = connector.handleDisconnect(error, unresponsiveFor: silence)
    return hasTimedOutInAlarm && hasUsedUpRetryTimeout ? nil : delay
  }
}
