internal import AMQP
internal import SystemSupport

/// One of the queues that `workq pause` holds, and what is known of its consumers.
struct PausedQueue {
  /// A worker that has answered before, and does not for this time, has ended.
  private static let longestSilence = Duration.seconds(5)
  /// The same for one with running tasks: two heartbeats, and the longest pause between attempts to connect.
  private static let longestSilenceOfBusy = Duration.seconds(90)
  /// How long a consumer may take to answer: a worker listens when it has consumed for a second.
  private static let answerTime = Duration.seconds(8)

  enum Readiness {
    /// No task runs any more, and none can start.
    case ready
    case busy
    /// This number of consumers do not answer, and take tasks.
    case strangers(Int)
  }

  /// Whether those who start or connect again meanwhile find a request of this process.
  private enum Hold {
    /// Their queue has to be declared and bound first.
    case missing
    /// The next request goes to their queue, too.
    case bound
    case placed
    /// The broker permits none.
    case refused
  }

  var fleet: Fleet
  /// The queue for those who start or connect again meanwhile.
  private let holder: Queue
  private var hold = Hold.missing
  /// The questions whose answers are due.
  private var pendingRequests: [QueueRequest] = []
  /// The queue's consumers before the first request, and when that was sent.
  private var first: (consumers: Int, time: Instant)?
  /// Since when consumers do not answer: a worker that has just started needs a moment.
  private var strangersSince: Instant?

  init(_ name: String) { (fleet, holder) = (Fleet(of: name), PauseQueue.queue(for: name)) }

  var wasAsked: Bool { first != nil }
  var isLate: Bool { first.map { ($0.time + Self.answerTime).hasPassed } == true }
  var isSeen: Bool { pendingRequests.isEmpty && fleet.consumers != nil }

  /// Asks for the state of both queues.
  mutating func requestStatus(on connection: Connection) throws(AMQPError) {
    pendingRequests =
      hold == .refused ? [.declarePassive(fleet.queue)] : [.declare(holder), .declarePassive(fleet.queue)]
    for question in pendingRequests { try connection.send(question) }
  }

  /// Takes an event of the connection; answers of earlier versions do not say which queue they are about.
  ///
  /// - Returns: why those who start meanwhile cannot be held, once.
  mutating func take(
    _ event: AMQP.Event, isOnly: Bool, on connection: Connection?
  ) throws(AMQPError) -> AMQPError? {
    if case .queueResponse(let question, let answer) = event {
      pendingRequests.removeAll { $0 == question }
      if [.declare(holder), binding].contains(question) {
        return try handleMarkerResponse(to: question, response: answer, on: connection)
      }
    }
    if case .delivered(let delivery) = event, let answer = FleetAnswer(delivery.message),
      answer.queue != fleet.queue, answer.queue != nil || !isOnly
    {
      return nil
    }
    _ = try fleet.take(event)
    return nil
  }

  /// Whether the command may start, as far as this queue is concerned.
  mutating func check(on connection: Connection, ignoresStrangers: Bool) -> Readiness {
    guard let first else { return .busy }
    fleet.forget(after: Self.longestSilence, ifBusy: Self.longestSilenceOfBusy)
    let strangers = fleet.strangers
    let hasAnswered = (first.time + fleet.answerTime(on: connection)).hasPassed
    // Nobody is missing who has consumed before, or was paused by another process.
    let hasAll = isLate || fleet.answers.count + strangers >= first.consumers && hasAnswered
    // Paused workers end their consumers within a moment.
    if fleet.running == 0, hasAll, hold != .bound, fleet.consumers ?? 0 <= (ignoresStrangers ? strangers : 0)
    {
      return .ready
    }
    strangersSince = strangers > 0 ? strangersSince ?? .now : nil
    guard let since = strangersSince, !ignoresStrangers, (since + Self.answerTime).hasPassed else {
      return .busy
    }
    return .strangers(strangers)
  }

  /// Notes that the next request is sent.
  ///
  /// - Returns: its routing keys, for the workers and those who start meanwhile.
  mutating func keysOfRequest() -> [String] {
    first = first ?? (fleet.consumers ?? 0, .now)
    fleet.asked = (.now, fleet.asked.last)
    let key = FleetRequest.routingKey(of: fleet.queue)
    guard hold == .bound else { return [key] }
    hold = .placed
    return [key, holder.name]
  }

  // MARK: Those who start meanwhile

  private var binding: QueueRequest {
    .bind(holder.name, exchange: FleetRequest.exchange, routingKey: holder.name)
  }

  /// Takes an answer about the queue that holds them; its message can have been lost with the broker.
  private mutating func handleMarkerResponse(
    to question: QueueRequest, response answer: Result<Queue.Status, AMQPError>, on connection: Connection?
  ) throws(AMQPError) -> AMQPError? {
    switch answer {
    case .success where question == binding: hold = .bound
    case .success(let status):
      guard hold != .placed || status.readyCount == 0 else { return nil }
      pendingRequests.append(binding)
      try connection?.send(binding)
    // A worker that starts can have deleted it since.
    case .failure(let error) where question == binding && error.kind == .notFound || error.kind == .timedOut:
      break
    case .failure(let error):
      hold = .refused
      return error
    }
    return nil
  }

  /// Removes the message, and the queue if no other process pauses it.
  func letGo(on connection: Connection) throws(AMQPError) {
    guard hold == .placed else { return }
    do throws(AMQPError) {
      if let message = try connection.getTask(of: holder.name, within: .seconds(1)) {
        connection.settle(message.tag, as: .ack)
      }
      try connection.perform(.delete(holder.name, ifEmpty: true))
    } catch {
      // Others hold it, or it has expired.
      guard [.preconditionFailed, .notFound].contains(error.kind) else { throw error }
    }
  }
}
