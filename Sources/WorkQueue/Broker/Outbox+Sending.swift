internal import AMQP
internal import SystemSupport

/// How an outbox sends its messages, and what it does about their queues.
extension Outbox {
  /// Without confirms: after how many messages the broker is asked whether it has read them.
  private static var confirmInterval: Int { 250 }

  /// Sends added messages, and messages to be sent again, as far as allowed; starts to connect if necessary.
  ///
  /// - Throws: the error that ends the connection.
  @inline(never)
  mutating func flush() throws(AMQPError) {
    nextFlush = .never
    var (index, closed) = (0, Lane?.none)
    sending: while index < backlog.waiting.count {
      let parcel = backlog.waiting[index]
      switch closed != nil && parcel.lane === closed ? .laneWaits : try send(parcel) {
      case .isDone: backlog.waiting.remove(at: index)
      case .laneWaits: (index, closed) = (index + 1, parcel.lane)
      case .allWait: break sending
      }
    }
  }

  private enum Step { case isDone, laneWaits, allWait }

  /// Sends a message, or finds out about its queue; decides who must wait if neither is possible now.
  private mutating func send(_ parcel: Item) throws(AMQPError) -> Step {
    guard parcel.isWanted else { return .isDone }
    let lane = parcel.lane
    let opening = lane.opening
    guard opening.hasPassed else {
      nextFlush = min(nextFlush, opening)
      return .laneWaits
    }
    guard connector.connection != nil || connector.nextAttemptAt.hasPassed else {
      nextFlush = connector.nextAttemptAt
      return .allWait
    }
    try connector.connect()
    guard maySend else { return .allWait }
    if parcel.needs != nil || lane.isOnTrial {
      let route = route(of: parcel)
      parcel.routingKey = route.routingKey
      switch route.state {
      case .ready: break
      case .unknown(let target):
        guard mayRequestQueue else { return .laneWaits }
        find(target, for: parcel)
        return try send(parcel)
      case .failed(let error) where mayRenew(lane, after: error):
        // What is in flight would be sent again; a silent queue need not hold this up.
        guard backlog.window.isClear else { return .allWait }
        lane.trial.brokersLeft += 1
        throw error
      case .failed(let error):
        settled.append((parcel, error))
        return .isDone
      }
    }
    // A delayed task needs both its delay queue and its work queue.
    if connector.isUnflushed(parcel.routingKey) || connector.isUnflushed(parcel.queue) { return .laneWaits }
    guard backlog.window.takes(parcel, besideAnswers: awaitsAnswers) else { return .allWait }
    if needsNewChannel {
      if unconfirmed == 0 {
        try renewChannel()
      } else if mustWaitForNewChannel(lane) {
        return .allWait
      }
    }
    publish(parcel)
    return .isDone
  }

  private mutating func publish(_ parcel: Item) {
    assert(settled.isEmpty, "the owner must see all results before another message is sent")
    assert(!backlog.window.isAlone, "no message may be sent while an isolated message is in flight")
    // Only whether it exists is of interest.
    if case .existing = parcel.needs { return settled.append((parcel, nil)) }
    guard let connection = connector.connection else { return }
    do throws(AMQPError) {
      if options.receivesAnswers { try connection.receiveAnswers() }
      let tag = try connection.publish(
        parcel.envelope.message, exchange: parcel.envelope.exchange, routingKey: parcel.routingKey,
        confirms: options.confirms, leavesHeadroom: options.leavesHeadroom)
      backlog.window.sent(parcel, tag: tag)
      if !options.confirms, unconfirmed.isMultiple(of: Self.confirmInterval) {
        try connection.requestConfirm()
      }
    } catch {
      // The headers or the routing key are too large: nothing was sent.
      settled.append((parcel, error))
    }
  }

  // MARK: Queues

  /// Whether the channel should be replaced, because the broker has nacked a message on it.
  private var needsNewChannel: Bool {
    // A question may have the connection's other channel.
    hasDeclined && !options.receivesAnswers && connector.connection?.hasFreeChannel == true
  }

  /// Returns whether a lane must wait for the new channel, because this broker may nack everything on the old one.
  private func mustWaitForNewChannel(_ lane: Lane) -> Bool {
    // A silent queue need not hold this up.
    lane.isOnTrial && !backlog.window.isClear
      && BrokerVersion(serverVersion: connector.serverVersion)?.keepsNackingAfterLeaderLoss == true
  }

  /// Closes the channel, so that the next message is sent on a new one.
  private mutating func renewChannel() throws(AMQPError) {
    assert(unconfirmed == 0, "the confirms of messages in flight would be lost with the channel")
    hasDeclined = false
    try connector.connection?.closeChannel()
  }

  /// Whether another connection is tried because of a queue: another broker may reach it, and this one may be dead.
  private func mayRenew(_ lane: Lane, after refusal: AMQPError) -> Bool {
    guard refusal.isTransient, !options.areCopies else { return false }
    return connector.hasUntriedBroker(failoverCount: lane.trial.brokersLeft)
      || refusal.kind == .timedOut && unconfirmed == 0 && !hasConfirmed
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
    for target in targets(of: parcel) {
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
  private mutating func find(_ target: QueueSetup.Target, for parcel: Item) {
    if parcel.returns > 0, case .queue(let name, _, _) = target { report(.declaring(queue: name)) }
    hasConfirmed = false
    connector.startQueueSetup(target)
  }

  /// The queues that must be found before a message is sent.
  func targets(of parcel: Item) -> [QueueSetup.Target] {
    guard parcel.needs != nil || parcel.lane.trial.isMissing else { return [] }
    var queue: QueueSetup.Target {
      parcel.createsQueue || options.missingQueue == .create
        ? .queue(parcel.queue, type: options.newQueueType, isKnownMissing: parcel.needs == nil)
        : .existing(parcel.queue)
    }
    guard let needed = parcel.needs else { return [queue] }
    return parcel.envelope.delay == nil ? [needed] : [queue, needed]
  }

  func mayCreateQueue(of parcel: Item) -> Bool {
    let envelope = parcel.envelope
    // For an empty name, the broker would create a queue with a generated name.
    return envelope.exchange.isEmpty && !envelope.routingKey.isEmpty && parcel.returns < Self.mostReturns
      && (parcel.needs != nil || parcel.createsQueue || options.missingQueue != .report)
  }
}
