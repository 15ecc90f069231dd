package import AMQP
internal import SystemSupport

/// Finds out whether a quorum queue that seems empty is so, because RabbitMQ can delete such a queue only unconditionally.
///
/// 1. A queue without a leader reports no tasks and no consumers. So the probe consumes the queue, and believes only a
///    count that includes its own consumer. A quorum queue also counts each former consumer that still holds a task.
/// 2. From RabbitMQ 4.3 on, a policy can make a queue delay requeued tasks, which no count includes. So the probe publishes
///    a message, requeues it, and publishes a second one. A queue that delays nothing delivers the first one first.
///
/// The second test needs an empty queue, because a reject can drop a real task at a delivery limit, and a further message
/// can push one out of a full queue. The probe's messages expire, and workers drop them (`DelayedRetryRecreateTests`).
package struct DeletionProbe {
  /// A reason why the queue must not be deleted.
  package enum Obstacle: Error {
    /// The queue has a task, or another consumer.
    case inUse
    /// The queue has not returned a requeued message at once, so it may hide tasks.
    case delaysRequeues
  }

  private static let messageLifetime: Duration = .seconds(5)
  private static let consumerTag: String = "workq declare --recreate"

  private let queue: String
  /// A connection of the probe's own, because an alarm blocks a connection that publishes.
  private let connection: Connection
  /// The id that tells this probe's messages from those of a run that was killed.
  private let messageID: String = String(UInt64.random(in: 0...UInt64.max), radix: 16)
  private var operation: String { "test queue '\(queue)'" }

  /// Tests a queue, whose `declaration` has the arguments that `QueueLifetimeProbe` has learnt.
  ///
  /// - Throws: An `Obstacle` unless the queue is empty and unused, or an `AMQPError`.
  package static func checkIsEmpty(_ declaration: Queue, near other: Connection) throws {
    let probe = DeletionProbe(queue: declaration.name, connection: try other.openAnother())
    defer { probe.connection.close() }
    let canDelay: Bool = other.brokerVersion?.supportsDelayedRetry == true
    try probe.run(testing: canDelay ? testableRequeues(in: declaration) : [])
  }

  /// Returns the kinds of requeue that a policy can delay, except those that make the queue discard the message anyway.
  private static func testableRequeues(in declaration: Queue) -> [Delivery.Disposition] {
    let arguments: FieldTable = declaration.arguments
    // The lower delay counts; see `UnfinishedConversion.temporaryDeclaration(for:)`.
    if arguments["x-delayed-retry-min"]?.integer == 0 { return [] }
    if let timeToLive = arguments["x-message-ttl"]?.integer, timeToLive < messageLifetime.milliseconds {
      return []
    }
    return arguments["x-delivery-limit"]?.integer == 0 ? [.nackRequeue] : [.rejectRequeue, .nackRequeue]
  }

  private func run(testing requeues: [Delivery.Disposition]) throws {
    if !requeues.isEmpty {
      // The broker would accept a blocked message when the alarm ends, long after this process.
      try connection.sendAlarmProbe()
      try wait { if case .confirmed = $0 { true } else { false } }
      try connection.closeChannel()
    }
    // The priority keeps the messages from a worker that starts just now.
    try connection.consume(
      queue: queue, consumerTag: Self.consumerTag, prefetch: 2, manualAck: true,
      arguments: ["x-priority": .int64(Int64(Int32.max))])
    try wait { $0 == .consumeOK }
    try checkCounts()
    for requeue in requeues { try checkReturnsAtOnce(after: requeue) }
    try connection.cancel(consumerTag: Self.consumerTag)
    try wait { $0 == .consumerCancelled }
  }

  private func checkCounts() throws {
    let status: Queue.Status? = try connection.status(
      ofQueue: queue, retryTimeout: connection.options.rpcTimeout)
    guard let status, status.consumerCount > 0 else { throw unavailable("the broker cannot count its tasks") }
    guard status.readyCount == 0, status.consumerCount == 1 else { throw Obstacle.inUse }
  }

  private func checkReturnsAtOnce(after requeue: Delivery.Disposition) throws {
    let earliestExpiry: Instant = .after(Self.messageLifetime)
    try publishMessage()
    let message: Delivery = try receiveMessage()
    let latestExpiry: Instant = .after(Self.messageLifetime)
    connection.settle(message.tag, as: requeue)
    try publishMessage()
    let next: Delivery = try receiveMessage()
    connection.settle(next.tag, as: .ack)
    let mayHaveExpired: Bool = earliestExpiry.hasPassed
    // A delayed message is awaited until it has expired, so that no other consumer gets it.
    let deadline: Instant = next.isRedelivered ? .after(connection.options.rpcTimeout) : latestExpiry
    if let last = try receiveMessage(by: deadline) { connection.settle(last.tag, as: .ack) }
    if next.isRedelivered { return }
    if mayHaveExpired { throw unavailable("the broker is too slow") }
    throw Obstacle.delaysRequeues
  }

  // MARK: Messages and events

  private func publishMessage() throws {
    var message: Message = .deletionProbe
    message.properties.messageID = messageID
    message.properties.expiration = "\(Self.messageLifetime.milliseconds)"
    _ = try connection.publish(message, routingKey: queue)
  }

  private func receiveMessage() throws -> Delivery {
    guard let message = try receiveMessage(by: .after(connection.options.rpcTimeout)) else {
      throw connection.timeoutError(operation: operation)
    }
    return message
  }

  private func receiveMessage(by deadline: Instant) throws -> Delivery? {
    while let event = try nextEvent(by: deadline) {
      if case .delivered(let message) = event { return message }
    }
    return nil
  }

  private func wait(for isAwaited: (Event) -> Bool) throws {
    let deadline: Instant = .after(connection.options.rpcTimeout)
    while let event = try nextEvent(by: deadline) {
      if isAwaited(event) { return }
    }
    throw connection.timeoutError(operation: operation)
  }

  /// Returns the next event that is no obstacle, and no message of an earlier probe.
  private func nextEvent(by deadline: Instant) throws -> Event? {
    let event: Event? = try connection.nextEvent(gettingFrom: queue, within: deadline.remaining ?? .zero)
    switch event {
    case .delivered(let delivery) where !delivery.message.isDeletionProbe:
      // The end of the connection requeues the task.
      throw Obstacle.inUse
    case .delivered(let delivery) where delivery.message.properties.messageID != messageID:
      connection.settle(delivery.tag, as: .ack)
      return try nextEvent(by: deadline)
    case .confirmed(_, _, accepted: false):
      // Only hidden tasks can fill a queue that has no ready task.
      throw Obstacle.delaysRequeues
    case .blocked(let reason):
      throw unavailable("the broker blocks publishers: \(reason)")
    default:
      return event
    }
  }

  private func unavailable(_ detail: String) -> AMQPError {
    AMQPError(.unavailable, operation: operation, detail: detail)
  }
}
