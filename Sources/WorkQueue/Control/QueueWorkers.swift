package import AMQP
internal import SystemSupport

/// The workers of one queue, as `workq ps`, `cancel` and `pause` know them from their replies to control requests.
package struct QueueWorkers: Sendable {
  /// What is known of a queue's type, which decides whether the broker counts `ControlReply.cancelledConsumerCount`.
  package enum TypeDetection: Equatable, Sendable {
    case unchecked
    case detected(QueueType)
    /// The user may not read the queue, or the broker's error text is cut off by a long name.
    case undetectable
  }

  /// Whether any worker was listening for a request.
  private enum Routing {
    case routed
    case unroutable
  }

  /// How long to wait for a further reply, which includes the time that a worker needs to open a connection for it.
  static let defaultReplyTimeout: Duration = .seconds(1)
  /// How long to wait for a further reply if the queue has more than `manyConsumersThreshold` consumers.
  private static let manyConsumersReplyTimeout: Duration = .seconds(3)
  private static let manyConsumersThreshold: Int = 200
  /// How long to wait for a further reply after all of the queue's consumers have replied.
  private static let lateReplyTimeout: Duration = .milliseconds(100)
  /// How long to wait for a further reply from the workers of all queues, whose number is unknown.
  static let allQueuesReplyTimeout: Duration = .milliseconds(300)
  /// How long to wait for a further reply from the workers of all queues, while none has the task that is sought.
  private static let soughtTaskReplyTimeout: Duration = .seconds(3)
  /// The number of network round trips that are added to a reply timeout.
  private static let roundTripsPerReply: Int = 6
  private static let maxCollectDuration: Duration = .seconds(10)
  /// The number of queues from which all workers are asked, because the routing keys of a request must fit into a frame.
  private static let maxRoutingKeyCount: Int = 100

  package let queue: String
  /// The latest reply of each worker.
  package private(set) var replies: [ControlReply] = []
  /// The number of the queue's consumers according to the broker, if it is known.
  package private(set) var consumerCount: Int?
  package private(set) var queueType: TypeDetection = .unchecked
  /// Whether the connection was lost, so that no reply can arrive until the next connection is open.
  var isDisconnected: Bool = false
  /// When each worker has replied last, by `ControlReply.workerID`.
  private var lastReplyTimes: [String: Instant] = [:]
  /// When `recordRequest()` was called last.
  private(set) var lastRequestTime: Instant = .past
  /// When the request before the last request was sent.
  private var previousRequestTime: Instant = .past

  package init(queue: String) { self.queue = queue }

  /// The number of the queue's consumers that have not replied.
  package var unresponsiveConsumerCount: Int {
    max(0, (consumerCount ?? 0) - replies.count { $0.isConsuming } - cancelledConsumerCount)
  }
  /// How many of the broker's `consumerCount` are cancelled consumers of the workers that have replied.
  var cancelledConsumerCount: Int {
    switch queueType {
    case .detected(.quorum): replies.reduce(0) { $0 + $1.cancelledConsumerCount }
    case .unchecked, .detected: 0
    // This may hide another program's consumer, but only while `pause` waits for a running task anyway.
    case .undetectable: replies.reduce(0) { $0 + min($1.cancelledConsumerCount, $1.runningCount) }
    }
  }
  /// The number of running tasks in all workers that have replied.
  package var runningCount: Int { replies.runningCount }
  /// The number of consumers, plus the workers that are no consumers only because they have no time at the moment.
  package var servingCount: Int {
    unresponsiveConsumerCount + replies.count { $0.isConsuming || $0.isServing }
  }
  /// Whether the queue has consumers, and all of them have replied.
  private var haveAllConsumersReplied: Bool { (consumerCount ?? 0) > 0 && unresponsiveConsumerCount == 0 }

  /// Forgets the workers whose replies do not satisfy `predicate`, and the number of consumers.
  package mutating func keepReplies(where predicate: (ControlReply) -> Bool) {
    replies.removeAll { !predicate($0) }
    consumerCount = nil
  }

  /// Returns the host and PID in a pauser's ID, without the random suffix that tells processes with equal names apart.
  package static func displayName(ofPauser pauserID: String) -> String {
    String(pauserID.prefix { $0 != " " })
  }

  /// Finds out the queue's type, if that decides whether all consumers have replied.
  ///
  /// The broker logs an error for the question, and closes the channel on which further replies would arrive.
  mutating func detectTypeIfNeeded(on connection: Connection) throws(AMQPError) {
    guard queueType == .unchecked, unresponsiveConsumerCount > 0, connection.blockedReason == nil else {
      return
    }
    guard replies.contains(where: { $0.cancelledConsumerCount > 0 }) else { return }
    do throws(AMQPError) {
      queueType = try connection.detectType(ofQueue: queue).map(TypeDetection.detected) ?? .undetectable
    } catch  where error.kind.isQueueMisconfiguration {
      queueType = .undetectable
    }
  }

  // MARK: Requests and replies

  /// Publishes a request to all workers that listen to any of the routing keys; the replies arrive as events.
  ///
  /// The request is a single message, because a broker with an alarm accepts only one message from each connection. A
  /// broker may refuse a message with more than `ControlRequest.maxPortableKeyCount` keys.
  static func send(
    _ request: ControlRequest, routingKeys: [String], on connection: Connection
  ) throws(AMQPError) {
    try connection.consumeDirectReplies()
    let message: Message = request.message(alsoRoutedBy: routingKeys.dropFirst())
    _ = try connection.publish(
      message, exchange: ControlRequest.exchange, routingKey: routingKeys[0], confirms: false)
    connection.flush()
  }

  /// Records the time of a repeated request, for `removeSilentWorkers(timeout:busyTimeout:)`.
  mutating func recordRequest() {
    previousRequestTime = lastRequestTime
    lastRequestTime = .now
  }

  /// Forgets the workers that have not replied to the last two requests, nor for `timeout`, because they have exited.
  ///
  /// A worker with running tasks gets `busyTimeout` instead, because it may only have lost its connection.
  mutating func removeSilentWorkers(timeout: Duration, busyTimeout: Duration) {
    replies.removeAll { reply in
      guard let lastReplyTime = lastReplyTimes[reply.workerID] else { return true }
      let allowedSilence = reply.runningCount > 0 ? busyTimeout : timeout
      return lastReplyTime < previousRequestTime && (lastReplyTime + allowedSilence).hasPassed
    }
  }

  /// Returns how long a worker may take to reply.
  func replyTimeout(on connection: Connection) -> Duration {
    Self.replyTimeout(consumerCount: consumerCount ?? 0, on: connection)
  }

  /// Returns how long one of `consumerCount` workers may take to reply; `usualTimeout` applies to a few near workers.
  static func replyTimeout(
    consumerCount: Int, usualTimeout: Duration = defaultReplyTimeout, on connection: Connection
  ) -> Duration {
    let timeout = consumerCount > manyConsumersThreshold ? manyConsumersReplyTimeout : usualTimeout
    return timeout + connection.roundTripTime * roundTripsPerReply
  }

  /// Handles an event of the connection.
  ///
  /// - Returns: The worker's reply, joined with its earlier parts, if the event has delivered a reply.
  /// - Throws: The error with which the broker has closed the channel, or has refused a passive declare of the queue.
  mutating func handle(_ event: Event) throws(AMQPError) -> ControlReply? {
    switch event {
    case .delivered(let delivery):
      guard let reply = ControlReply(delivery.message) else { return nil }
      if reply.isContinuation, let index = replies.firstIndex(where: { $0.workerID == reply.workerID }) {
        replies[index].tasks += reply.tasks
        return replies[index]
      }
      replies.removeAll { $0.workerID == reply.workerID }
      lastReplyTimes[reply.workerID] = .now
      replies.append(reply)
      return reply
    case .opened:
      // The time without a connection does not count as silence of the workers.
      if isDisconnected { for reply in replies { lastReplyTimes[reply.workerID] = .now } }
      isDisconnected = false
    case .queueResponse(.declare(let queue, isPassive: true), let response) where queue.name == self.queue:
      try updateConsumerCount(from: response)
    case .channelClosed(let error, _):
      throw error.with(operation: "ask the workers of '\(queue)'")
    default: break
    }
    return nil
  }

  private mutating func updateConsumerCount(from response: QueueResponse) throws(AMQPError) {
    switch response {
    case .success(let status):
      consumerCount = Int(status.consumerCount)
    case .failure(let error):
      // Only a queue that was counted before may be deleted, or be without a leader for a while.
      guard consumerCount != nil, error.kind == .notFound || error.isTransient else { throw error }
      if error.kind == .notFound { consumerCount = 0 }
    }
  }

  // MARK: Listing

  /// Asks workers for their tasks whose message IDs begin with `idPrefix`, and returns the replies by queue.
  ///
  /// If `queue` is nil, the workers of all queues are asked. The consumers of these queues are not counted, because an
  /// alarm or a missing permission would prevent the passive declares. A caller that repeats the question passes the
  /// `queueType` of the last result, which spares the broker's log.
  ///
  /// - Throws: `notFound` if the queue does not exist, `accessRefused` if the user may not publish the request, or
  ///   `unavailable` if an alarm makes the broker block the request.
  package static func collect(
    forQueue queue: String?, idPrefix: String = "", queueType: TypeDetection = .unchecked,
    on connection: inout Connection
  ) throws(AMQPError) -> [QueueWorkers] {
    try reconnectIfBlocked(&connection)
    var workersByQueue: [String: QueueWorkers] = [:]
    if let queue {
      guard let status = try connection.status(ofQueue: queue) else {
        throw AMQPError(
          .notFound, operation: "ask the workers of '\(queue)'", detail: "there is no such queue")
      }
      workersByQueue[queue, default: QueueWorkers(queue: queue)].consumerCount = Int(status.consumerCount)
      workersByQueue[queue]?.queueType = queueType
    }
    let request = ControlRequest(.list, argument: idPrefix)
    try send(request, routingKeys: [ControlRequest.routingKey(forQueue: queue)], on: connection)

    let seeksTask = queue == nil && !idPrefix.isEmpty && idPrefix != ControlRequest.unusedIDPrefix
    let fullTimeout = replyTimeout(
      consumerCount: workersByQueue.values.first?.consumerCount ?? 0,
      usualTimeout: seeksTask ? soughtTaskReplyTimeout : defaultReplyTimeout, on: connection)
    let shortTimeout =
      queue == nil ? allQueuesReplyTimeout + connection.roundTripTime * roundTripsPerReply : lateReplyTimeout
    let operation = queue.map { "ask the workers of '\($0)'" } ?? "ask all workers"
    let routing = try receiveReplies(
      into: &workersByQueue, onlyOf: queue, within: maxCollectDuration, firstTimeout: fullTimeout,
      operation: operation, on: connection
    ) { workersByQueue in
      // A consumer that has not replied may be a slow worker or another program, so it gets the full timeout.
      let isComplete =
        seeksTask
        ? workersByQueue.values.contains { $0.replies.contains { !$0.tasks.isEmpty } }
        : queue == nil || workersByQueue.values.allSatisfy(\.haveAllConsumersReplied)
      return isComplete ? shortTimeout : fullTimeout
    }

    if routing == .routed, let reason = connection.blockedReason,
      workersByQueue.values.allSatisfy({ $0.replies.isEmpty && $0.unresponsiveConsumerCount > 0 })
    {
      throw AMQPError(
        .unavailable, operation: operation,
        detail: "the broker blocks publishers (\(reason)), so workers get no requests")
    }
    if let queue { try workersByQueue[queue]?.detectTypeIfNeeded(on: connection) }
    return workersByQueue.values.sorted { $0.queue < $1.queue }
  }

  /// Asks workers for their state, without their tasks; see `collect(forQueue:idPrefix:queueType:on:)`.
  package static func collectStates(
    forQueue queue: String?, on connection: inout Connection
  ) throws(AMQPError) -> [QueueWorkers] {
    try collect(forQueue: queue, idPrefix: ControlRequest.unusedIDPrefix, on: &connection)
  }

  /// Asks the workers of all these work queues with one request, and returns their replies by queue after a second at most.
  ///
  /// - Returns: The replies, or nil during an alarm, in which a worker may be unable to reply.
  /// - Throws: `accessRefused` if the user may not publish the request.
  package static func collectStates(
    consumerCountsByQueue consumerCounts: [String: Int], on connection: Connection
  ) throws(AMQPError) -> [String: [ControlReply]]? {
    guard !consumerCounts.isEmpty else { return [:] }
    let asked: [String?] = consumerCounts.count < maxRoutingKeyCount ? consumerCounts.keys.sorted() : [nil]
    assert(asked.count <= ControlRequest.maxPortableKeyCount, "every broker accepts the request")
    let request = ControlRequest(.list, argument: ControlRequest.unusedIDPrefix)
    try send(request, routingKeys: asked.map(ControlRequest.routingKey), on: connection)
    let fullTimeout = replyTimeout(consumerCount: 0, on: connection)
    let shortTimeout = replyTimeout(consumerCount: 0, usualTimeout: allQueuesReplyTimeout, on: connection)
    var workersByQueue: [String: QueueWorkers] = [:]
    let routing = try receiveReplies(
      into: &workersByQueue, onlyOf: nil, within: fullTimeout, firstTimeout: fullTimeout,
      operation: "ask the workers", on: connection
    ) { workersByQueue in
      // A worker that is paused, or busy with another queue, is no consumer, and may reply after all consumers.
      let haveConsumersReplied = consumerCounts.allSatisfy {
        $0.value <= (workersByQueue[$0.key]?.replies.consumerCount ?? 0)
      }
      return haveConsumersReplied ? shortTimeout : fullTimeout
    }
    return routing == .routed && connection.blockedReason != nil ? nil : workersByQueue.mapValues(\.replies)
  }

  /// Receives the replies to a request, for as long as each follows the last within the time that `nextTimeout` returns.
  private static func receiveReplies(
    into workersByQueue: inout [String: QueueWorkers], onlyOf queue: String?, within duration: Duration,
    firstTimeout: Duration, operation: String, on connection: Connection,
    nextTimeout: ([String: QueueWorkers]) -> Duration
  ) throws(AMQPError) -> Routing {
    let deadline = Instant.after(duration)
    var nextReplyDeadline = Instant.after(firstTimeout)
    while let event = try connection.nextEvent(within: min(nextReplyDeadline, deadline).remaining ?? .zero) {
      if case .returned = event { return .unroutable }
      if case .channelClosed(let error, _) = event {
        throw error.with(operation: operation)
      }
      // A late reply to an earlier request on this connection may be about another queue.
      guard let name = queueName(inReply: event) ?? queue, queue == nil || name == queue else { continue }
      let reply = try workersByQueue[name, default: QueueWorkers(queue: name)].handle(event)
      if reply != nil { nextReplyDeadline = .after(nextTimeout(workersByQueue)) }
    }
    return .routed
  }

  /// Returns the queue that a reply names, if the event has delivered such a reply.
  private static func queueName(inReply event: Event) -> String? {
    guard case .delivered(let delivery) = event else { return nil }
    return ControlReply(delivery.message)?.queue
  }

  // MARK: Cancelling

  /// Cancels the tasks with a message ID, and waits until their commands have exited.
  ///
  /// - Returns: The replies that say what became of the tasks, and whether every worker with such a task has replied.
  package mutating func cancelTask(
    id: String, on connection: inout Connection, within timeout: Duration
  ) throws(AMQPError) -> (replies: [ControlReply], isComplete: Bool) {
    var awaitedWorkers = Set(replies.filter { $0.tasks.contains { $0.messageID == id } }.map(\.workerID))
    var finalReplies: [ControlReply] = []
    try Self.reconnectIfBlocked(&connection)
    let request = ControlRequest(.cancel, argument: id)
    try Self.send(request, routingKeys: [ControlRequest.routingKey(forQueue: queue)], on: connection)
    let deadline = Instant.after(timeout)
    while !awaitedWorkers.isEmpty, let event = try connection.nextEvent(within: deadline.remaining ?? .zero) {
      // The broker returns the request if no worker is listening.
      if case .returned = event { break }
      guard let reply = try handle(event) else { continue }
      // A worker that is stopping a task replies again when the task is settled.
      if reply.tasks.contains(where: { $0.state == .stopping }) { continue }
      // If an awaited worker replies without the task, the task had finished before the request arrived.
      let wasAwaited = awaitedWorkers.remove(reply.workerID) != nil
      if wasAwaited || !reply.tasks.isEmpty { finalReplies.append(reply) }
    }
    return (finalReplies, awaitedWorkers.isEmpty)
  }

  /// Replaces a blocked connection, because a broker with an alarm reads nothing after a connection's first publish.
  static func reconnectIfBlocked(_ connection: inout Connection) throws(AMQPError) {
    guard connection.blockedReason != nil else { return }
    connection = try connection.openAnother()
  }
}

extension [ControlReply] {
  /// The number of the workers' consumers, including the cancelled ones that a quorum queue still counts.
  var consumerCount: Int { reduce(0) { $0 + ($1.isConsuming ? 1 : 0) + $1.cancelledConsumerCount } }

  /// The number of running tasks, which is at least the number of kept deliveries, whose claimants may be unable to reply.
  var runningCount: Int {
    Swift.max(reduce(0) { $0 + $1.runningCount }, reduce(0) { $0 + $1.keptCount })
  }
}
