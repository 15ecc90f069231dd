internal import AMQP
internal import SystemSupport

/// What `workq pause` knows about one of the queues that it pauses: the consumers and the `PauseMarkerQueue`.
struct PausedQueue {
  /// Whether the command of `workq pause` may start, as far as this queue is concerned.
  enum Readiness {
    /// No task is running, and no task can start.
    case ready
    /// A task is still running or could start.
    case busy
    /// This number of consumers do not reply to pause requests, and keep taking tasks.
    case unresponsiveConsumers(Int)
  }

  /// How far this process is with putting its pause request into the marker queue.
  private enum MarkerState {
    /// The marker queue must be declared and bound first.
    case missing
    /// The marker queue is bound, and the next pause request is routed to it, too.
    case bound
    case published
    /// The broker has refused to declare or bind the marker queue.
    case refused
  }

  private struct FirstRequest {
    /// The number of consumers that the queue had before the request.
    let consumerCount: Int
    let sendTime: Instant
  }

  /// The time after which an idle worker that has stopped replying is taken to have exited.
  private static let silentWorkerTimeout: Duration = .seconds(5)
  /// The time after which a worker with running tasks that has stopped replying is taken to have exited.
  ///
  /// This is two heartbeat intervals plus the longest delay between a worker's attempts to reconnect.
  private static let silentBusyWorkerTimeout: Duration = .seconds(90)
  /// How long a consumer may take for its first reply, given that a worker listens only after consuming for a second.
  private static let firstReplyTimeout: Duration = .seconds(8)
  /// How long each request of `removeMarker(on:)` may take.
  private static let markerRemovalTimeout: Duration = .seconds(1)

  var workers: QueueWorkers
  private let markerQueue: Queue
  private var markerState: MarkerState = .missing
  /// The queue requests to which the broker has not responded yet.
  private(set) var pendingRequests: [QueueRequest] = []
  private var firstRequest: FirstRequest?
  /// The IDs of the workers that have replied while they were still consumers.
  private var repliedConsumers: Set<String> = []
  /// The number of cancelled consumers in the first reply of each worker, by the worker's ID.
  private var firstCancelledCounts: [String: Int] = [:]
  /// Since when some consumers have not replied, which is normal for a moment if a worker has just started.
  private var unresponsiveSince: Instant?

  init(_ name: String) {
    workers = QueueWorkers(queue: name)
    markerQueue = PauseMarkerQueue.declaration(for: name)
  }

  var hasRequestedPause: Bool { firstRequest != nil }
  var hasFirstReplyTimeoutPassed: Bool {
    guard let firstRequest else { return false }
    return (firstRequest.sendTime + Self.firstReplyTimeout).hasPassed
  }
  /// The number of consumers from before the first request that are gone, and have never replied.
  ///
  /// Such a consumer has exited, or it is a worker that has paused, cannot reply, and may still be running tasks.
  var vanishedConsumerCount: Int {
    max(0, firstActiveConsumerCount - repliedConsumers.count - workers.unresponsiveConsumerCount)
  }
  /// The number of consumers from before the first request, without those that are known to have been cancelled by then.
  private var firstActiveConsumerCount: Int {
    let cancelledCount =
      workers.queueType == .detected(.quorum) ? firstCancelledCounts.values.reduce(0, +) : 0
    return (firstRequest?.consumerCount ?? 0) - cancelledCount
  }
  /// Whether all responses to `requestStatus(on:)` have arrived, and the number of consumers is known.
  var hasCurrentStatus: Bool { pendingRequests.isEmpty && workers.consumerCount != nil }

  /// Declares the marker queue, which keeps it from expiring, and declares the work queue passively.
  mutating func requestStatus(on connection: Connection) throws(AMQPError) {
    pendingRequests = markerState == .refused ? [] : [.declare(markerQueue)]
    pendingRequests.append(.declarePassive(workers.queue))
    for request in pendingRequests { try connection.send(request) }
  }

  /// Handles an event of the connection, unless the event is about another queue.
  ///
  /// - Returns: The error with which the broker has refused the marker queue, which is returned only once.
  mutating func handle(_ event: AMQP.Event, on connection: Connection?) throws(AMQPError) -> AMQPError? {
    if case .queueResponse(let request, let response) = event {
      pendingRequests.removeAll { $0 == request }
      if [.declare(markerQueue), markerBindRequest].contains(request) {
        return try handleMarkerResponse(to: request, response: response, on: connection)
      }
    }
    if case .delivered(let delivery) = event, ControlReply(delivery.message)?.queue != workers.queue {
      return nil
    }
    guard let reply = try workers.handle(event) else { return nil }
    if reply.isConsuming { repliedConsumers.insert(reply.workerID) }
    if firstCancelledCounts[reply.workerID] == nil {
      firstCancelledCounts[reply.workerID] = reply.cancelledConsumerCount
    }
    return nil
  }

  /// Forgets the workers that have exited, times the consumers that do not reply, and returns the resulting readiness.
  mutating func updateReadiness(on connection: Connection, ignoringUnresponsiveConsumers: Bool) -> Readiness {
    guard let firstRequest else { return .busy }
    workers.removeSilentWorkers(timeout: Self.silentWorkerTimeout, busyTimeout: Self.silentBusyWorkerTimeout)
    let unresponsiveCount = workers.unresponsiveConsumerCount

    // Every consumer from before the first request must be accounted for. The reply timeout must also have passed,
    // because a worker that another process has paused is not a consumer, but may still be running tasks.
    let hasReplyTimeoutPassed = (firstRequest.sendTime + workers.replyTimeout(on: connection)).hasPassed
    let areConsumersAccountedFor = workers.replies.count + unresponsiveCount >= firstActiveConsumerCount
    let areAllWorkersKnown = hasFirstReplyTimeoutPassed || (areConsumersAccountedFor && hasReplyTimeoutPassed)
    // Paused workers cancel their consumers within a moment.
    var toleratedConsumerCount = ignoringUnresponsiveConsumers ? unresponsiveCount : 0
    // The replies are older than the count, so a consumer that was unresponsive may only seem to be a cancelled one.
    if ignoringUnresponsiveConsumers || unresponsiveSince == nil {
      toleratedConsumerCount += workers.cancelledConsumerCount
    }
    let areConsumersGone = (workers.consumerCount ?? 0) <= toleratedConsumerCount
    if workers.runningCount == 0, areAllWorkersKnown, markerState != .bound, areConsumersGone {
      return .ready
    }

    guard unresponsiveCount > 0 else {
      unresponsiveSince = nil
      return .busy
    }
    let since = unresponsiveSince ?? .now
    unresponsiveSince = since
    guard !ignoringUnresponsiveConsumers, (since + Self.firstReplyTimeout).hasPassed else { return .busy }
    return .unresponsiveConsumers(unresponsiveCount)
  }

  /// The routing keys of the next pause request: the key of the workers and, if necessary, the key of the marker queue.
  var requestRoutingKeys: [String] {
    let workersKey = ControlRequest.routingKey(forQueue: workers.queue)
    return markerState == .bound ? [workersKey, markerQueue.name] : [workersKey]
  }

  /// Records that a pause request is being published with `requestRoutingKeys`.
  mutating func recordRequest() {
    if firstRequest == nil {
      firstRequest = FirstRequest(consumerCount: workers.consumerCount ?? 0, sendTime: .now)
    }
    workers.recordRequest()
    if markerState == .bound { markerState = .published }
  }

  // MARK: The marker queue

  private var markerBindRequest: QueueRequest {
    .bind(markerQueue.name, exchange: ControlRequest.exchange, routingKey: markerQueue.name)
  }

  /// Handles the response to a `queue.declare` or `queue.bind` of the marker queue.
  ///
  /// - Returns: The error, if the broker has refused the request for good.
  private mutating func handleMarkerResponse(
    to request: QueueRequest, response: QueueResponse, on connection: Connection?
  ) throws(AMQPError) -> AMQPError? {
    switch response {
    case .success where request == markerBindRequest:
      markerState = .bound
    case .success(let status):
      // A request that was published can be lost in a failure of the broker, and must then be published again.
      let hasOwnRequest = markerState == .published && status.readyCount > 0
      guard !hasOwnRequest else { return nil }
      pendingRequests.append(markerBindRequest)
      try connection?.send(markerBindRequest)
    case .failure(let error):
      // A worker that starts deletes the marker queue while it is empty, which can happen between declare and bind.
      let wasDeletedBeforeBind = request == markerBindRequest && error.kind == .notFound
      if wasDeletedBeforeBind || error.kind == .timedOut { return nil }
      markerState = .refused
      return error
    }
    return nil
  }

  /// Removes one request from the marker queue, and deletes that queue unless another process has a request in it.
  func removeMarker(on connection: Connection) throws(AMQPError) {
    guard markerState == .published else { return }
    do throws(AMQPError) {
      if let request = try connection.getTask(of: markerQueue.name, within: Self.markerRemovalTimeout) {
        connection.settle(request.tag, as: .ack)
      }
      try connection.perform(.delete(markerQueue.name, ifEmpty: true), by: .after(Self.markerRemovalTimeout))
    } catch {
      // PRECONDITION_FAILED means that another process still pauses the queue, and NOT_FOUND that the marker expired.
      guard [.preconditionFailed, .notFound].contains(error.kind) else { throw error }
    }
  }
}
