internal import AMQP

/// The write path of an outbox, which decides for each unsent message whether it may be published now.
extension Outbox {
  private enum SendResult {
    /// The message leaves the unsent messages, because it was sent, has a result, or is no longer awaited.
    case handled
    /// Messages for other destinations may pass the message.
    case destinationMustWait
    case allMustWait
  }

  /// The number of messages after which an outbox without confirms sends a barrier, to learn that they were read.
  private static var publishesPerBarrier: Int { 250 }

  /// Sends as many unsent messages as flow control allows, and starts to connect if necessary.
  ///
  /// - Throws: The error that ends the connection.
  @inline(never)
  mutating func flush() throws(AMQPError) {
    nextFlushAt = .never
    var index = 0
    // A destination whose back-off ends during this loop still waits, or a later message would pass an earlier one.
    flushNumber += 1
    while index < backlog.unsent.count {
      let publish = backlog.unsent[index]
      if publish.destinationState.lastSkippedFlush == flushNumber {
        index += 1
        continue
      }
      switch try trySend(publish) {
      case .handled:
        backlog.unsent.remove(at: index)
      case .destinationMustWait:
        publish.destinationState.lastSkippedFlush = flushNumber
        index += 1
      case .allMustWait:
        return
      }
    }
  }

  /// Sends a message or starts the setup of its queue, or else decides which messages must wait.
  private mutating func trySend(_ publish: Item) throws(AMQPError) -> SendResult {
    guard publish.isAwaited else { return .handled }
    let destination = publish.destinationState
    let sendTime = destination.nextSendTime
    guard sendTime.hasPassed else {
      nextFlushAt = min(nextFlushAt, sendTime)
      return .destinationMustWait
    }
    guard connector.connection != nil || connector.nextAttemptAt.hasPassed else {
      nextFlushAt = connector.nextAttemptAt
      return .allMustWait
    }
    try connector.connect()
    guard maySend else { return .allMustWait }
    // During a pipelined log-in, the broker may not have reported its version yet.
    if publish.envelope.hasSavedDeliveryTime, !connector.isOpen { return .allMustWait }

    if publish.requiredQueue != nil || destination.isBackingOff {
      let route = router.route(of: publish, in: connector.knownQueues)
      publish.routingKey = route.routingKey
      publish.isForForeignQueue = route.state == .foreign || route.state == .unrelated
      publish.isForUnrelatedQueue = route.state == .unrelated
      switch route.state {
      case .ready, .foreign, .unrelated:
        break
      case .unknown(let target):
        guard mayRequestQueue else { return .destinationMustWait }
        startQueueSetup(target, for: publish)
        // The setup may have failed without a request, for example because the queue's name is too long.
        return try trySend(publish)
      case .failed(let error) where shouldReconnect(for: destination, after: error):
        // Wait for the confirms first, because the messages in flight would be sent again on the new connection.
        guard backlog.window.isEmptyExceptUnresponsive else { return .allMustWait }
        destination.recordFailover()
        throw error
      case .failed(let error):
        results.append((publish, error))
        return .handled
      }
    }

    // A delayed task needs both its delay queue and its work queue to be on disk.
    if connector.isUnflushed(publish.routingKey)
      || connector.isUnflushed(publish.owningWorkQueue ?? publish.queue)
    {
      return .destinationMustWait
    }
    guard backlog.window.canSend(publish, whileAwaitingReplies: awaitsReplies) else { return .allMustWait }
    if needsNewChannel {
      if unconfirmedCount == 0 {
        try replaceChannel()
      } else if mustWaitForNewChannel(destination) {
        return .allMustWait
      }
    }
    // Only a message that changes is copied, because a copy adds 4 % to the instructions of a publish.
    let expiration = missingExpiration(of: publish)
    if expiration != nil || publish.envelope.hasSavedUserID || publish.envelope.hasSavedDeliveryTime {
      var message = publish.envelope.message
      if let expiration { message.properties.expiration = expiration }
      if refusedUserIDs.contains(message.properties.userID) { message.properties.userID = nil }
      if publish.envelope.hasSavedDeliveryTime {
        message.removeDeliveryTime(ifObeyedBy: connector.brokerVersion)
      }
      send(publish, as: message)
    } else {
      send(publish, as: publish.envelope.message)
    }
    return .handled
  }

  /// Returns the `expiration` that a message needs for a new delay queue, unless the user has given it one.
  private func missingExpiration(of publish: Item) -> String? {
    guard let newDelayQueues, publish.envelope.message.properties.expiration == nil else { return nil }
    // The name alone proves nothing, and a queue that does not dead-letter would drop the expired task.
    guard case .delayQueue = publish.requiredQueue, !publish.isForForeignQueue else { return nil }
    return newDelayQueues.expiration(forQueue: publish.routingKey, at: .now)
  }

  /// Writes the `basic.publish` of a message, and adds the message to the confirm window.
  private mutating func send(_ publish: Item, as message: borrowing Message) {
    assert(results.isEmpty, "the owner must see all results before another message is sent")
    assert(
      !backlog.window.hasIsolatedInFlight, "no message may be sent while an isolated message is in flight")
    if case .existing = publish.requiredQueue {
      // The owner only wants to know whether the queue exists, which the setup has just shown.
      results.append((publish, nil))
      return
    }
    guard let connection = connector.connection else { return }
    do throws(AMQPError) {
      if options.receivesReplies { try connection.consumeDirectReplies() }
      let tag = try connection.publish(
        message, exchange: publish.envelope.exchange, routingKey: publish.routingKey,
        confirms: options.usesConfirms, leavesHeadroom: options.leavesHeadroom)
      backlog.window.recordSend(of: publish, tag: tag)
      if !options.usesConfirms, unconfirmedCount.isMultiple(of: Self.publishesPerBarrier) {
        try connection.sendPublishBarrier()
      }
    } catch {
      // The headers or the routing key are too large, so nothing was sent.
      results.append((publish, error))
    }
  }

  // MARK: Replacing the channel

  /// Whether the channel should be replaced, because the broker has nacked a message on it.
  private var needsNewChannel: Bool {
    // There may be no channel to spare, because a queue request can occupy the connection's other channel.
    hasNackOnChannel && !options.receivesReplies && connector.connection?.hasFreeChannel == true
  }

  /// Returns whether a destination must wait for the new channel, because this broker may nack everything on the old
  /// one.
  private func mustWaitForNewChannel(_ destination: DestinationState) -> Bool {
    guard destination.isBackingOff, !backlog.window.isEmptyExceptUnresponsive else { return false }
    return connector.brokerVersion?.keepsNackingAfterLeaderLoss == true
  }

  /// Closes the channel, so that the next message is sent on a new channel.
  private mutating func replaceChannel() throws(AMQPError) {
    assert(unconfirmedCount == 0, "the confirms of messages in flight would be lost with the channel")
    hasNackOnChannel = false
    try connector.connection?.closeChannel()
  }

  // MARK: Setting up queues

  /// Whether a queue request may be sent now.
  ///
  /// If another request is pending, its response causes another flush.
  private var mayRequestQueue: Bool { connector.isOpen && connector.knownQueues.pendingRequest == nil }

  private mutating func startQueueSetup(_ target: QueueSetup.Target, for publish: Item) {
    if publish.returnCount > 0, case .queue(let name, _, _) = target { report(.declaring(queue: name)) }
    hasConfirmSinceQueueSetup = false
    connector.startQueueSetup(target)
  }

  /// Returns whether the failed setup of a queue is a reason to make a new connection.
  ///
  /// Another broker may be able to reach the queue. After a timeout without any confirm, the current connection may
  /// also be dead.
  private func shouldReconnect(for destination: DestinationState, after error: AMQPError) -> Bool {
    guard error.isTransient, !options.isRepublishing else { return false }
    if connector.hasUntriedBroker(failoverCount: destination.backoff.failoverCount) { return true }
    return error.kind == .timedOut && unconfirmedCount == 0 && !hasConfirmSinceQueueSetup
  }
}
