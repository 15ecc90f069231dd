package import AMQP
internal import SystemSupport

/// The workers of a queue, as `ps`, `cancel` and `pause` see them: by their answers to a request.
package struct QueueWorkers: Sendable {
  /// For how long nothing must come after the last answer: workers open a connection for it.
  private static let (defaultReplyTimeout, manyConsumersReplyTimeout) = (
    Duration.seconds(1), Duration.seconds(3)
  )
  /// The same when as many consumers have answered as there are.
  private static let lateReplyTimeout = Duration.milliseconds(100)
  /// The same for the workers of all queues, whose number is not known.
  private static let allQueuesReplyTimeout = Duration.milliseconds(300)
  private static let maxCollectDuration = Duration.seconds(10)
  /// From this number of consumers on, answers take longer.
  private static let manyConsumersThreshold = 200

  package let queue: String
  /// The last answer of each worker.
  package private(set) var replies: [ControlReply] = []
  /// Number of the queue's consumers; nil before it is known.
  package private(set) var consumerCount: Int?
  /// Whether the last request came back: no worker listens.
  private var wasRequestUnroutable = false
  /// Whether the connection was lost: until the next one, nobody can answer.
  var isDisconnected = false
  /// When each worker has answered last.
  private var lastReplyTimes: [String: Instant] = [:]
  /// When the last two requests were sent.
  var requestTimes = (last: Instant.past, before: Instant.past)

  package init(queue: String) { self.queue = queue }

  /// Number of consumers that do not answer.
  package var unresponsiveConsumerCount: Int {
    max(0, (consumerCount ?? 0) - replies.count { $0.isConsuming })
  }
  /// Number of running tasks.
  package var runningCount: Int { replies.reduce(0) { $0 + $1.runningCount } }

  /// Forgets all other workers.
  package mutating func keepReplies(where isMeant: (ControlReply) -> Bool) {
    replies.removeAll { !isMeant($0) }
    consumerCount = nil
  }

  /// Sends a request to all workers with these routing keys; their answers arrive as events.
  ///
  /// It is one message, because a broker with an alarm takes no more over a connection.
  static func send(_ request: ControlRequest, routingKeys keys: [String], on link: Connection)
    throws(AMQPError)
  {
    try link.consumeDirectReplies()
    var message = request.message
    if keys.count > 1 {
      message.properties.headers?["CC"] = .array(keys.dropFirst().map { .text($0) })
    }
    _ = try link.publish(message, exchange: ControlRequest.exchange, routingKey: keys[0], confirms: false)
    link.flush()
  }

  /// Forgets workers that have not answered for this time, nor the last two requests: they have ended.
  ///
  /// One that has running tasks may only have lost its connection, and has `longTime`.
  mutating func removeSilentWorkers(timeout time: Duration, busyTimeout longTime: Duration) {
    replies.removeAll { answer in
      guard let last = lastReplyTimes[answer.workerID] else { return true }
      return last < requestTimes.before && (last + (answer.runningCount > 0 ? longTime : time)).hasPassed
    }
  }

  /// How long an answer may take.
  func replyTimeout(on link: Connection) -> Duration {
    (consumerCount ?? 0 > Self.manyConsumersThreshold
      ? Self.manyConsumersReplyTimeout : Self.defaultReplyTimeout) + link.roundTripTime * 6
  }

  /// Takes an event of the connection.
  ///
  /// - Returns: the answer, if it is one.
  /// - Throws: why the broker takes no request.
  mutating func handle(_ event: Event) throws(AMQPError) -> ControlReply? {
    switch event {
    case .delivered(let delivery):
      guard let answer = ControlReply(delivery.message) else { return nil }
      if answer.isContinuation, let index = replies.firstIndex(where: { $0.workerID == answer.workerID }) {
        replies[index].tasks += answer.tasks
        return replies[index]
      }
      replies.removeAll { $0.workerID == answer.workerID }
      lastReplyTimes[answer.workerID] = .now
      replies.append(answer)
      return answer
    case .opened:
      if isDisconnected { for answer in replies { lastReplyTimes[answer.workerID] = .now } }
      isDisconnected = false
    case .returned: wasRequestUnroutable = true
    case .queueResponse(.declare(let queue, isPassive: true), let status) where queue.name == self.queue:
      // A queue that was there can be deleted, or have no leader for a while.
      guard consumerCount != nil, case .failure(let error) = status,
        error.kind == .notFound || error.isTransient
      else {
        consumerCount = Int(try status.get().consumerCount)
        break
      }
      if error.kind == .notFound { consumerCount = 0 }
    case .channelClosed(let error, _):
      throw AMQPError(error.kind, operation: "ask the workers of '\(queue)'", detail: error.detail)
    default: break
    }
    return nil
  }

  /// The workers of a queue with their tasks whose ids begin so; without a queue those of all, one fleet for each.
  ///
  /// - Throws: `notFound` without the queue; `unavailable` when the broker has an alarm and takes no request.
  package static func collect(
    forQueue queue: String?, idPrefix ids: String = "", on link: inout Connection
  ) throws(AMQPError) -> [QueueWorkers] {
    try reconnectIfBlocked(&link)
    var fleets: [String: QueueWorkers] = [:]
    if let queue {
      guard let status = try link.status(ofQueue: queue) else {
        throw AMQPError(
          .notFound, operation: "ask the workers of '\(queue)'", detail: "there is no such queue")
      }
      fleets[queue, default: QueueWorkers(queue: queue)].consumerCount = Int(status.consumerCount)
    }
    try send(
      ControlRequest(.list, argument: ids), routingKeys: [ControlRequest.routingKey(forQueue: queue)],
      on: link)
    let quiet = (fleets.values.first ?? QueueWorkers(queue: "")).replyTimeout(on: link)
    let short = queue == nil ? allQueuesReplyTimeout + link.roundTripTime * 6 : lateReplyTimeout
    let end = Instant.after(maxCollectDuration)
    var (next, isUnheard) = (Instant.after(quiet), false)
    while !isUnheard, let event = try link.nextEvent(within: min(next, end).remaining ?? .zero) {
      if case .returned = event { isUnheard = true }
      var source = queue
      if queue == nil, case .delivered(let answer) = event { source = ControlReply(answer.message)?.queue }
      guard let name = source else { continue }
      // Those of other queues are not counted: an alarm or a missing permission would prevent that.
      guard try fleets[name, default: QueueWorkers(queue: name)].handle(event) != nil else { continue }
      // Consumers that have not answered may be slow, or others.
      let isComplete =
        queue == nil
        || fleets.values.allSatisfy { $0.consumerCount ?? 0 > 0 && $0.unresponsiveConsumerCount == 0 }
      next = .after(isComplete ? short : quiet)
    }
    if !isUnheard, let reason = link.blockedReason,
      fleets.values.allSatisfy({ $0.replies.isEmpty && $0.unresponsiveConsumerCount > 0 })
    {
      throw AMQPError(
        .unavailable, operation: queue.map { "ask the workers of '\($0)'" } ?? "ask all workers",
        detail: "the broker blocks publishers (\(reason)), so workers get no requests")
    }
    return fleets.values.sorted { $0.queue < $1.queue }
  }

  /// What to call a process that pauses workers: another one can have the same host name and number.
  package static func displayName(ofPauser process: String) -> String { String(process.prefix { $0 != " " }) }

  /// Cancels the tasks with this id, and waits until their commands have ended.
  ///
  /// - Returns: the answers about their ends, and whether all have come in time.
  package mutating func cancelTask(
    id: String, on link: inout Connection, within limit: Duration
  ) throws(AMQPError) -> (ends: [ControlReply], isComplete: Bool) {
    var awaited = Set(replies.filter { $0.tasks.contains { $0.messageID == id } }.map(\.workerID))
    var ends: [ControlReply] = []
    try Self.reconnectIfBlocked(&link)
    wasRequestUnroutable = false
    try Self.send(
      ControlRequest(.cancel, argument: id), routingKeys: [ControlRequest.routingKey(forQueue: queue)],
      on: link)
    let end = Instant.after(limit)
    while !awaited.isEmpty, !wasRequestUnroutable,
      let event = try link.nextEvent(within: end.remaining ?? .zero)
    {
      guard let answer = try handle(event), answer.tasks.allSatisfy({ $0.state != .stopping }) else {
        continue
      }
      // Without the task, it had ended before the request came.
      if awaited.remove(answer.workerID) != nil || !answer.tasks.isEmpty { ends.append(answer) }
    }
    return (ends, awaited.isEmpty)
  }

  /// While there is an alarm, a broker takes one request over each connection, and reads nothing after it.
  private static func reconnectIfBlocked(_ link: inout Connection) throws(AMQPError) {
    if link.blockedReason != nil { link = try Connection.open(to: link.address, options: link.options) }
  }
}
