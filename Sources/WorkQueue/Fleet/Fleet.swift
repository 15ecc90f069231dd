package import AMQP
internal import SystemSupport

/// The workers of a queue, as `ps`, `cancel` and `pause` see them: by their answers to a request.
package struct Fleet: Sendable {
  /// For how long nothing must come after the last answer: workers open a connection for it.
  private static let (quietTime, longQuietTime) = (Duration.seconds(1), Duration.seconds(3))
  /// The same when as many consumers have answered as there are.
  private static let shortQuietTime = Duration.milliseconds(100)
  /// The same for the workers of all queues, whose number is not known.
  private static let allQuietTime = Duration.milliseconds(300)
  private static let longestTime = Duration.seconds(10)
  /// From this number of consumers on, answers take longer.
  private static let manyConsumers = 200

  package let queue: String
  /// The last answer of each worker.
  package private(set) var answers: [FleetAnswer] = []
  /// Number of the queue's consumers; nil before it is known.
  package private(set) var consumers: Int?
  /// Whether the last request came back: no worker listens.
  private var isUnheard = false
  /// Whether the connection was lost: until the next one, nobody can answer.
  var wasCut = false
  /// When each worker has answered last.
  private var times: [String: Instant] = [:]
  /// When the last two requests were sent.
  var asked = (last: Instant.past, before: Instant.past)

  package init(of queue: String) { self.queue = queue }

  /// Number of consumers that do not answer.
  package var strangers: Int { max(0, (consumers ?? 0) - answers.count { $0.isConsuming }) }
  /// Number of running tasks.
  package var running: Int { answers.reduce(0) { $0 + $1.running } }

  /// Forgets all other workers.
  package mutating func keep(_ isMeant: (FleetAnswer) -> Bool) {
    answers.removeAll { !isMeant($0) }
    consumers = nil
  }

  /// Sends a request to all workers with these routing keys; their answers arrive as events.
  ///
  /// It is one message, because a broker with an alarm takes no more over a connection.
  static func send(_ request: FleetRequest, to keys: [String], on link: Connection) throws(AMQPError) {
    try link.consumeDirectReplies()
    var message = request.message
    if keys.count > 1 {
      message.properties.headers?["CC"] = .array(keys.dropFirst().map { .text($0) })
    }
    _ = try link.publish(message, exchange: FleetRequest.exchange, routingKey: keys[0], confirms: false)
    link.flush()
  }

  /// Forgets workers that have not answered for this time, nor the last two requests: they have ended.
  ///
  /// One that has running tasks may only have lost its connection, and has `longTime`.
  mutating func forget(after time: Duration, ifBusy longTime: Duration) {
    answers.removeAll { answer in
      guard let last = times[answer.process] else { return true }
      return last < asked.before && (last + (answer.running > 0 ? longTime : time)).hasPassed
    }
  }

  /// How long an answer may take.
  func answerTime(on link: Connection) -> Duration {
    (consumers ?? 0 > Self.manyConsumers ? Self.longQuietTime : Self.quietTime) + link.roundTripTime * 6
  }

  /// Takes an event of the connection.
  ///
  /// - Returns: the answer, if it is one.
  /// - Throws: why the broker takes no request.
  mutating func take(_ event: Event) throws(AMQPError) -> FleetAnswer? {
    switch event {
    case .delivered(let delivery):
      guard let answer = FleetAnswer(delivery.message) else { return nil }
      if answer.isRest, let index = answers.firstIndex(where: { $0.process == answer.process }) {
        answers[index].tasks += answer.tasks
        return answers[index]
      }
      answers.removeAll { $0.process == answer.process }
      times[answer.process] = .now
      answers.append(answer)
      return answer
    case .opened:
      if wasCut { for answer in answers { times[answer.process] = .now } }
      wasCut = false
    case .returned: isUnheard = true
    case .queueResponse(.declare(let queue, isPassive: true), let status) where queue.name == self.queue:
      // A queue that was there can be deleted, or have no leader for a while.
      guard consumers != nil, case .failure(let error) = status, error.kind == .notFound || error.isTransient
      else {
        consumers = Int(try status.get().consumerCount)
        break
      }
      if error.kind == .notFound { consumers = 0 }
    case .channelClosed(let error, _):
      throw AMQPError(error.kind, "ask the workers of '\(queue)'", error.detail)
    default: break
    }
    return nil
  }

  /// The workers of a queue with their tasks whose ids begin so; without a queue those of all, one fleet for each.
  ///
  /// - Throws: `notFound` without the queue; `unavailable` when the broker has an alarm and takes no request.
  package static func collect(
    of queue: String?, ids: String = "", on link: inout Connection
  ) throws(AMQPError) -> [Fleet] {
    try renew(&link)
    var fleets: [String: Fleet] = [:]
    if let queue {
      guard let status = try link.status(ofQueue: queue) else {
        throw AMQPError(.notFound, "ask the workers of '\(queue)'", "there is no such queue")
      }
      fleets[queue, default: Fleet(of: queue)].consumers = Int(status.consumerCount)
    }
    try send(FleetRequest(.list, ids), to: [FleetRequest.routingKey(of: queue)], on: link)
    let quiet = (fleets.values.first ?? Fleet(of: "")).answerTime(on: link)
    let short = queue == nil ? allQuietTime + link.roundTripTime * 6 : shortQuietTime
    let end = Instant.after(longestTime)
    var (next, isUnheard) = (Instant.after(quiet), false)
    while !isUnheard, let event = try link.nextEvent(within: min(next, end).remaining ?? .zero) {
      if case .returned = event { isUnheard = true }
      var source = queue
      if queue == nil, case .delivered(let answer) = event { source = FleetAnswer(answer.message)?.queue }
      guard let name = source else { continue }
      // Those of other queues are not counted: an alarm or a missing permission would prevent that.
      guard try fleets[name, default: Fleet(of: name)].take(event) != nil else { continue }
      // Consumers that have not answered may be slow, or others.
      let isComplete = queue == nil || fleets.values.allSatisfy { $0.consumers ?? 0 > 0 && $0.strangers == 0 }
      next = .after(isComplete ? short : quiet)
    }
    if !isUnheard, let reason = link.blockedReason,
      fleets.values.allSatisfy({ $0.answers.isEmpty && $0.strangers > 0 })
    {
      throw AMQPError(
        .unavailable, queue.map { "ask the workers of '\($0)'" } ?? "ask all workers",
        "the broker blocks publishers (\(reason)), so workers get no requests")
    }
    return fleets.values.sorted { $0.queue < $1.queue }
  }

  /// What to call a process that pauses workers: another one can have the same host name and number.
  package static func name(ofPauser process: String) -> String { String(process.prefix { $0 != " " }) }

  /// Cancels the tasks with this id, and waits until their commands have ended.
  ///
  /// - Returns: the answers about their ends, and whether all have come in time.
  package mutating func cancel(
    _ id: String, on link: inout Connection, within limit: Duration
  ) throws(AMQPError) -> (ends: [FleetAnswer], isComplete: Bool) {
    var awaited = Set(answers.filter { $0.tasks.contains { $0.id == id } }.map(\.process))
    var ends: [FleetAnswer] = []
    try Self.renew(&link)
    isUnheard = false
    try Self.send(FleetRequest(.cancel, id), to: [FleetRequest.routingKey(of: queue)], on: link)
    let end = Instant.after(limit)
    while !awaited.isEmpty, !isUnheard, let event = try link.nextEvent(within: end.remaining ?? .zero) {
      guard let answer = try take(event), answer.tasks.allSatisfy({ $0.state != .stopping }) else { continue }
      // Without the task, it had ended before the request came.
      if awaited.remove(answer.process) != nil || !answer.tasks.isEmpty { ends.append(answer) }
    }
    return (ends, awaited.isEmpty)
  }

  /// While there is an alarm, a broker takes one request over each connection, and reads nothing after it.
  private static func renew(_ link: inout Connection) throws(AMQPError) {
    if link.blockedReason != nil { link = try Connection.open(to: link.address, options: link.options) }
  }
}
