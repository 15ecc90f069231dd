internal import AMQP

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
    guard uplink.connection != nil || uplink.nextAttempt.hasPassed else {
      nextFlush = uplink.nextAttempt
      return .allWait
    }
    try uplink.connect()
    guard maySend else { return .allWait }
    if parcel.needs != nil || lane.isOnTrial, let (target, refusal) = obstacle(to: parcel) {
      guard let refusal else { return find(target, for: parcel) ? try send(parcel) : .laneWaits }
      if mayRenew(lane, after: refusal) {
        // What is in flight would be sent again; a silent queue need not hold this up.
        guard backlog.window.isClear else { return .allWait }
        lane.trial.brokersLeft += 1
        throw refusal
      }
      settled.append((parcel, refusal))
      return .isDone
    }
    // A delayed task needs both its delay queue and its work queue.
    if uplink.isUnflushed(parcel.routingKey) || uplink.isUnflushed(parcel.queue) { return .laneWaits }
    guard backlog.window.takes(parcel, besideAnswers: awaitsAnswers), try renewChannel(for: lane) else {
      return .allWait
    }
    publish(parcel)
    return .isDone
  }

  private mutating func publish(_ parcel: Item) {
    // Only whether it exists is of interest.
    if case .existing = parcel.needs { return settled.append((parcel, nil)) }
    guard let connection = uplink.connection else { return }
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

  /// Changes the channel after a message that was declined, if nothing else is in flight.
  ///
  /// - Returns: whether to send the next one now; no on a broker that may decline it on this channel whatever happens.
  private mutating func renewChannel(for lane: Lane) throws(AMQPError) -> Bool {
    // A question may have the connection's other channel.
    guard hasDeclined, !options.receivesAnswers, uplink.connection?.hasFreeChannel == true else {
      return true
    }
    guard unconfirmed == 0 else {
      // A silent queue need not hold this up.
      return !lane.isOnTrial || backlog.window.isClear
        || BrokerVersion(broker: uplink.broker)?.refusesForEver != true
    }
    hasDeclined = false
    try uplink.connection?.closeChannel()
    return true
  }

  /// Whether another connection is tried because of a queue: another broker may reach it, and this one may be dead.
  private func mayRenew(_ lane: Lane, after refusal: AMQPError) -> Bool {
    guard refusal.isTransient, !options.areCopies else { return false }
    return uplink.hasNextBroker(after: lane.trial.brokersLeft)
      || refusal.kind == .timedOut && unconfirmed == 0 && !hasConfirmed
  }

  /// The first queue that a message needs and that is not known to be there, and why not if that is known.
  private func obstacle(to parcel: Item) -> (target: QueueSetup.Target, refusal: AMQPError?)? {
    for target in targets(of: parcel) {
      switch uplink.queues.answer(for: target) {
      case .success(let name): parcel.routingKey = name
      case .failure(let error): return (target, error)
      case nil: return (target, nil)
      }
    }
    return nil
  }

  /// Asks for a queue, if no other question is open; otherwise, its answer lets this one follow.
  ///
  /// - Returns: whether it has asked.
  private mutating func find(_ target: QueueSetup.Target, for parcel: Item) -> Bool {
    guard uplink.isOpen, uplink.queues.question == nil else { return false }
    if parcel.returns > 0, case .queue(let name, _, _) = target { report(.declaring(queue: name)) }
    hasConfirmed = false
    uplink.find(target)
    return true
  }

  /// The queues that must be found before a message is sent.
  func targets(of parcel: Item) -> [QueueSetup.Target] {
    guard parcel.needs != nil || parcel.lane.trial.isMissing else { return [] }
    var queue: QueueSetup.Target {
      parcel.createsQueue || options.missingQueue == .create
        ? .queue(parcel.queue, type: options.newQueueType, isMissing: parcel.needs == nil)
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
