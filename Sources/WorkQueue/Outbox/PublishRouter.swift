internal import AMQP

/// Decides which queues a message needs, and whether they are known to exist.
///
/// The router does no I/O and changes nothing. Most messages need no queue to be set up: they are published as
/// mandatory, and their queue is looked for only after a `basic.return`.
struct PublishRouter {
  /// The routing key for a message, and whether the message can be sent with it.
  struct Route {
    /// The name of the last required queue that was found, or the message's current routing key if none was found.
    let routingKey: String
    let state: RouteState
  }

  /// What is known about the queues that a message needs.
  enum RouteState: Equatable {
    /// All of the queues exist.
    case ready
    /// The message goes to a queue with a retry or delay name that is not known to have workq's properties.
    case foreign
    /// The message goes to a foreign queue that shows no sign of dead-lettering to the work queue of its name.
    case unrelated
    /// This queue must be set up first.
    case unknown(QueueSetup.Target)
    /// One of the queues cannot be used.
    case failed(AMQPError)
  }

  /// How often a message is sent again after a `basic.return`.
  static var maxReturnCount: Int { 3 }

  let missingQueuePolicy: OutboxOptions.MissingQueuePolicy
  let newQueueType: QueueType?

  /// Looks up the queues that a message needs, in order, up to the first queue that is not known to exist.
  func route(of publish: PendingPublish, in knownQueues: KnownQueues) -> Route {
    var routingKey = publish.routingKey
    var isForeign = false
    var targets = requiredQueues(of: publish)[...]
    while let target = targets.popFirst() {
      switch knownQueues.cachedResult(for: target) {
      case .success(let name): routingKey = name
      case .failure(let error): return Route(routingKey: routingKey, state: .failed(error))
      case nil: return Route(routingKey: routingKey, state: .unknown(target))
      }
      // After a return, the queue is known to be missing, even if the user may not inspect it.
      guard case .owner(let queue) = target, publish.returnCount == 0 else { continue }
      isForeign = routingKey == publish.queue
      // A saved retry or delayed task needs its work queue, and a queue with a delay, whoever has declared that.
      guard isForeign, !publish.envelope.hasSavedState else { continue }
      targets = [.ifPermitted(.deadLetterTarget(of: queue, type: newQueueType), fallback: queue.workQueue)]
    }
    if isForeign, !publish.envelope.hasSavedState {
      return Route(routingKey: publish.queue, state: routingKey == publish.queue ? .unrelated : .foreign)
    }
    return Route(routingKey: routingKey, state: isForeign && routingKey == publish.queue ? .foreign : .ready)
  }

  /// Returns the queues that must be set up before a message is sent; the message is published to the last of them.
  func requiredQueues(of publish: PendingPublish) -> [QueueSetup.Target] {
    let owner = publish.owningWorkQueue
    // With `--no-declare`, a retry, delay or failed queue that the user has named is treated like any other queue.
    guard let requiredQueue = publish.requiredQueue, owner == nil || missingQueuePolicy == .create else {
      return publish.destinationState.backoff.isQueueMissing ? [workQueue(of: publish)] : []
    }
    if let owner {
      let ownerCheck: [QueueSetup.Target] = publish.envelope.namedDelayQueue.map { [.owner(of: $0)] } ?? []
      // Publishing to an existing queue needs no permission for that queue, so a refusal counts only after a return.
      return ownerCheck + [
        .ifPermitted(.queue(owner, type: newQueueType), fallback: owner),
        publish.returnCount == 0 ? .ifPermitted(requiredQueue, fallback: publish.queue) : requiredQueue,
      ]
    }
    return publish.envelope.delay == nil ? [requiredQueue] : [workQueue(of: publish), requiredQueue]
  }

  /// Returns whether a returned message is sent again after its queues have been set up.
  func mayResendAfterReturn(_ publish: PendingPublish) -> Bool {
    let envelope = publish.envelope
    // For an empty name, the broker would create a queue with a generated name.
    let namesQueue = envelope.exchange.isEmpty && !envelope.routingKey.isEmpty
    guard namesQueue, publish.returnCount < Self.maxReturnCount else { return false }
    return publish.requiredQueue != nil || publish.alwaysCreatesQueue || missingQueuePolicy != .fail
  }

  /// Returns the target for the queue that the envelope's routing key names.
  private func workQueue(of publish: PendingPublish) -> QueueSetup.Target {
    guard publish.alwaysCreatesQueue || missingQueuePolicy == .create else { return .existing(publish.queue) }
    // A message without a required queue gets here only after a `basic.return`.
    return .queue(publish.queue, type: newQueueType, isKnownMissing: publish.requiredQueue == nil)
  }
}
