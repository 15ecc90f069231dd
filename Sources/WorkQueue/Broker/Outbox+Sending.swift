internal import AMQP
internal import SystemSupport

/// How an outbox sends its messages, and what it does about their queues.
extension Outbox {
  /// Without confirms: after how many messages the broker is asked whether it has read them.
  private static var publishesPerBarrier: Int { 250 }

  /// Sends added messages, and messages to be sent again, as far as allowed; starts to connect if necessary.
  ///
  /// - Throws: the error that ends the connection.
  @inline(never)
  mutating func flush() throws(AMQPError) {
    nextFlushAt = .never
    var (index, closed) = (0, DestinationState?.none)
    sending: while index < backlog.unsent.count {
      let parcel = backlog.unsent[index]
      switch closed != nil && parcel.destinationState === closed ? .destinationMustWait : try trySend(parcel)
      {
      case .handled: backlog.unsent.remove(at: index)
      case .destinationMustWait: (index, closed) = (index + 1, parcel.destinationState)
      case .allMustWait: break sending
      }
    }
  }

  private enum SendResult { case handled, destinationMustWait, allMustWait }

  /// Sends a message, or finds out about its queue; decides who must wait if neither is possible now.
  private mutating func trySend(_ parcel: Item) throws(AMQPError) -> SendResult {
    guard parcel.isAwaited else { return .handled }
    let lane = parcel.destinationState
    let opening = lane.nextSendTime
    guard opening.hasPassed else {
      nextFlushAt = min(nextFlushAt, opening)
      return .destinationMustWait
    }
    guard connector.connection != nil || connector.nextAttemptAt.hasPassed else {
      nextFlushAt = connector.nextAttemptAt
      return .allMustWait
    }
    try connector.connect()
    guard maySend else { return .allMustWait }
    if parcel.requiredQueue != nil || lane.isBackingOff {
      let route = route(of: parcel)
      parcel.routingKey = route.routingKey
      switch route.state {
      case .ready: break
      case .unknown(let target):
        guard mayRequestQueue else { return .destinationMustWait }
        startQueueSetup(target, for: parcel)
        return try trySend(parcel)
      case .failed(let error) where shouldReconnect(for: lane, after: error):
        // What is in flight would be sent again; a silent queue need not hold this up.
        guard backlog.window.isEmptyExceptUnresponsive else { return .allMustWait }
        lane.backoff.failoverCount += 1
        throw error
      case .failed(let error):
        results.append((parcel, error))
        return .handled
      }
    }
    // A delayed task needs both its delay queue and its work queue.
    if connector.isUnflushed(parcel.routingKey) || connector.isUnflushed(parcel.queue) {
      return .destinationMustWait
    }
    guard backlog.window.canSend(parcel, whileAwaitingReplies: awaitsReplies) else { return .allMustWait }
    if needsNewChannel {
      if unconfirmedCount == 0 {
        try replaceChannel()
      } else if mustWaitForNewChannel(lane) {
        return .allMustWait
      }
    }
    publish(parcel)
    return .handled
  }

  private mutating func publish(_ parcel: Item) {
    assert(results.isEmpty, "the owner must see all results before another message is sent")
    assert(
      !backlog.window.hasIsolatedInFlight, "no message may be sent while an isolated message is in flight")
    // Only whether it exists is of interest.
    if case .existing = parcel.requiredQueue { return results.append((parcel, nil)) }
    guard let connection = connector.connection else { return }
    do throws(AMQPError) {
      if options.receivesReplies { try connection.consumeDirectReplies() }
      let tag = try connection.publish(
        parcel.envelope.message, exchange: parcel.envelope.exchange, routingKey: parcel.routingKey,
        confirms: options.usesConfirms, leavesHeadroom: options.leavesHeadroom)
      backlog.window.recordSend(of: parcel, tag: tag)
      if !options.usesConfirms, unconfirmedCount.isMultiple(of: Self.publishesPerBarrier) {
        try connection.sendPublishBarrier()
      }
    } catch {
      // The headers or the routing key are too large: nothing was sent.
      results.append((parcel, error))
    }
  }

  // MARK: Queues

  /// Whether the channel should be replaced, because the broker has nacked a message on it.
  private var needsNewChannel: Bool {
    // A question may have the connection's other channel.
    hasNackOnChannel && !options.receivesReplies && connector.connection?.hasFreeChannel == true
  }

  /// Returns whether a lane must wait for the new channel, because this broker may nack everything on the old one.
  private func mustWaitForNewChannel(_ lane: DestinationState) -> Bool {
    // A silent queue need not hold this up.
    lane.isBackingOff && !backlog.window.isEmptyExceptUnresponsive
      && BrokerVersion(serverVersion: connector.serverVersion)?.keepsNackingAfterLeaderLoss == true
  }

  /// Closes the channel, so that the next message is sent on a new one.
  private mutating func replaceChannel() throws(AMQPError) {
    assert(unconfirmedCount == 0, "the confirms of messages in flight would be lost with the channel")
    hasNackOnChannel = false
    try connector.connection?.closeChannel()
  }

  /// Whether another connection is tried because of a queue: another broker may reach it, and this one may be dead.
  private func shouldReconnect(for lane: DestinationState, after refusal: AMQPError) -> Bool {
    guard refusal.isTransient, !options.isRepublishing else { return false }
    return connector.hasUntriedBroker(failoverCount: lane.backoff.failoverCount)
      || refusal.kind == .timedOut && unconfirmedCount == 0 && !hasConfirmSinceQueueSetup
  }

  /// What is known about the queues that a message needs.
  private enum RouteState {
    /// All of the queues exist.
    case ready
    /// The broker must be asked for this queue first.
    case unknown(QueueSetup.Target)
    /// One of the queues cannot be used.
    case failed(AMQPError)
  }

  /// Looks up the queues that a message needs, in order, up to the first one that is not known to exist.
  ///
  /// The routing key is the name of the last queue that was found, or the message's current key if none was.
  private func route(of parcel: Item) -> (routingKey: String, state: RouteState) {
    var routingKey = parcel.routingKey
    for target in requiredQueues(of: parcel) {
      switch connector.knownQueues.cachedResult(for: target) {
      case .success(let name): routingKey = name
      case .failure(let error): return (routingKey, .failed(error))
      case nil: return (routingKey, .unknown(target))
      }
    }
    return (routingKey, .ready)
  }

  /// Whether a queue request may be sent now.
  ///
  /// If another request is pending, its response causes another flush.
  private var mayRequestQueue: Bool { connector.isOpen && connector.knownQueues.pendingRequest == nil }

  /// Asks the broker for a queue that a message needs.
  private mutating func startQueueSetup(_ target: QueueSetup.Target, for parcel: Item) {
    if parcel.returnCount > 0, case .queue(let name, _, _) = target { report(.declaring(queue: name)) }
    hasConfirmSinceQueueSetup = false
    connector.startQueueSetup(target)
  }

  /// The queues that must be found before a message is sent.
  func requiredQueues(of parcel: Item) -> [QueueSetup.Target] {
    guard parcel.requiredQueue != nil || parcel.destinationState.backoff.isQueueMissing else { return [] }
    var queue: QueueSetup.Target {
      parcel.alwaysCreatesQueue || options.missingQueuePolicy == .create
        ? .queue(parcel.queue, type: options.newQueueType, isKnownMissing: parcel.requiredQueue == nil)
        : .existing(parcel.queue)
    }
    guard let needed = parcel.requiredQueue else { return [queue] }
    return parcel.envelope.delay == nil ? [needed] : [queue, needed]
  }

  func mayCreateQueue(of parcel: Item) -> Bool {
    let envelope = parcel.envelope
    // For an empty name, the broker would create a queue with a generated name.
    return envelope.exchange.isEmpty && !envelope.routingKey.isEmpty
      && parcel.returnCount < Self.maxReturnCount
      && (parcel.requiredQueue != nil || parcel.alwaysCreatesQueue || options.missingQueuePolicy != .fail)
  }
}
