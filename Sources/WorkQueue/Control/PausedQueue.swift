internal import AMQP
internal import SystemSupport

/// One of the queues that `workq pause` holds, and what is known of its consumers.
struct PausedQueue {
  /// A worker that has answered before, and does not for this time, has ended.
  private static let silentWorkerTimeout = Duration.seconds(5)
  /// The same for one with running tasks: two heartbeats, and the longest pause between attempts to connect.
  private static let silentBusyWorkerTimeout = Duration.seconds(90)
  /// How long a consumer may take to answer: a worker listens when it has consumed for a second.
  private static let firstReplyTimeout = Duration.seconds(8)

  enum Readiness {
    /// No task runs any more, and none can start.
    case ready
    case busy
    /// This number of consumers do not answer, and take tasks.
    case unresponsiveConsumers(Int)
  }

  /// Whether those who start or connect again meanwhile find a request of this process.
  private enum MarkerState {
    /// Their queue has to be declared and bound first.
    case missing
    /// The next request goes to their queue, too.
    case bound
    case published
    /// The broker permits none.
    case refused
  }

  var workers: QueueWorkers
  /// The queue for those who start or connect again meanwhile.
  private let markerQueue: Queue
  private var markerState = MarkerState.missing
  /// The questions whose answers are due.
  private var pendingRequests: [QueueRequest] = []
  /// The queue's consumers before the first request, and when that was sent.
  private var firstRequest: (consumers: Int, time: Instant)?
  /// Since when consumers do not answer: a worker that has just started needs a moment.
  private var unresponsiveSince: Instant?

  init(_ name: String) {
    (workers, markerQueue) = (QueueWorkers(queue: name), PauseMarkerQueue.declaration(for: name))
  }

  var hasRequestedPause: Bool { firstRequest != nil }
  var hasFirstReplyTimeoutPassed: Bool {
    firstRequest.map { ($0.time + Self.firstReplyTimeout).hasPassed } == true
  }
  var hasCurrentStatus: Bool { pendingRequests.isEmpty && workers.consumerCount != nil }

  /// Asks for the state of both queues.
  mutating func requestStatus(on connection: Connection) throws(AMQPError) {
    pendingRequests =
      markerState == .refused
      ? [.declarePassive(workers.queue)] : [.declare(markerQueue), .declarePassive(workers.queue)]
    for question in pendingRequests { try connection.send(question) }
  }

  /// Takes an event of the connection; answers of earlier versions do not say which queue they are about.
  ///
  /// - Returns: why those who start meanwhile cannot be held, once.
  mutating func handle(
    _ event: AMQP.Event, isOnlyQueue isOnly: Bool, on connection: Connection?
  ) throws(AMQPError) -> AMQPError? {
    if case .queueResponse(let question, let answer) = event {
      pendingRequests.removeAll { $0 == question }
      if [.declare(markerQueue), markerBindRequest].contains(question) {
        return try handleMarkerResponse(to: question, response: answer, on: connection)
      }
    }
    if case .delivered(let delivery) = event, let answer = ControlReply(delivery.message),
      answer.queue != workers.queue, answer.queue != nil || !isOnly
    {
      return nil
    }
    _ = try workers.handle(event)
    return nil
  }

  /// Whether the command may start, as far as this queue is concerned.
  mutating func updateReadiness(
    on connection: Connection, ignoringUnresponsiveConsumers ignoresStrangers: Bool
  ) -> Readiness {
    guard let first = firstRequest else { return .busy }
    workers.removeSilentWorkers(timeout: Self.silentWorkerTimeout, busyTimeout: Self.silentBusyWorkerTimeout)
    let strangers = workers.unresponsiveConsumerCount
    let hasAnswered = (first.time + workers.replyTimeout(on: connection)).hasPassed
    // Nobody is missing who has consumed before, or was paused by another process.
    let hasAll =
      hasFirstReplyTimeoutPassed || workers.replies.count + strangers >= first.consumers && hasAnswered
    // Paused workers end their consumers within a moment.
    if workers.runningCount == 0, hasAll, markerState != .bound,
      workers.consumerCount ?? 0 <= (ignoresStrangers ? strangers : 0)
    {
      return .ready
    }
    unresponsiveSince = strangers > 0 ? unresponsiveSince ?? .now : nil
    guard let since = unresponsiveSince, !ignoresStrangers, (since + Self.firstReplyTimeout).hasPassed else {
      return .busy
    }
    return .unresponsiveConsumers(strangers)
  }

  /// Notes that the next request is sent.
  ///
  /// - Returns: its routing keys, for the workers and those who start meanwhile.
  mutating func prepareRequestRoutingKeys() -> [String] {
    firstRequest = firstRequest ?? (workers.consumerCount ?? 0, .now)
    workers.requestTimes = (.now, workers.requestTimes.last)
    let key = ControlRequest.routingKey(forQueue: workers.queue)
    guard markerState == .bound else { return [key] }
    markerState = .published
    return [key, markerQueue.name]
  }

  // MARK: Those who start meanwhile

  private var markerBindRequest: QueueRequest {
    .bind(markerQueue.name, exchange: ControlRequest.exchange, routingKey: markerQueue.name)
  }

  /// Takes an answer about the queue that holds them; its message can have been lost with the broker.
  private mutating func handleMarkerResponse(
    to question: QueueRequest, response answer: Result<Queue.Status, AMQPError>, on connection: Connection?
  ) throws(AMQPError) -> AMQPError? {
    switch answer {
    case .success where question == markerBindRequest: markerState = .bound
    case .success(let status):
      guard markerState != .published || status.readyCount == 0 else { return nil }
      pendingRequests.append(markerBindRequest)
      try connection?.send(markerBindRequest)
    // A worker that starts can have deleted it since.
    case .failure(let error)
    where question == markerBindRequest && error.kind == .notFound || error.kind == .timedOut:
      break
    case .failure(let error):
      markerState = .refused
      return error
    }
    return nil
  }

  /// Removes the message, and the queue if no other process pauses it.
  func removeMarker(on connection: Connection) throws(AMQPError) {
    guard markerState == .published else { return }
    do throws(AMQPError) {
      if let message = try connection.getTask(of: markerQueue.name, within: .seconds(1)) {
        connection.settle(message.tag, as: .ack)
      }
      try connection.perform(.delete(markerQueue.name, ifEmpty: true))
    } catch {
      // Others hold it, or it has expired.
      guard [.preconditionFailed, .notFound].contains(error.kind) else { throw error }
    }
  }
}
