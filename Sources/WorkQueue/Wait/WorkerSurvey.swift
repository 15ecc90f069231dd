internal import AMQP
internal import SystemSupport

/// Asks the workers of several queues for their state, again and again, without waiting for their replies.
///
/// The replies collect in the socket until `takeReplies()` reads them, and a late reply counts for the next request.
/// The survey has a connection of its own, because an alarm blocks a connection that has published a request.
struct WorkerSurvey {
  private(set) var connection: Connection
  private(set) var askedQueues: [String] = []
  /// Why the broker refuses the requests for good, usually a missing permission; no more requests are sent then.
  private(set) var refusal: AMQPError?

  /// Why the broker blocks publishers, if it has blocked the last request.
  ///
  /// The broker has still routed the first message of that request, but routes only one reply of each worker.
  var alarmReason: String? { connection.blockedReason }
  /// Whether an alarm may have held up a part of the request, or the replies of workers with several of the queues.
  var mayLackReplies: Bool { alarmReason != nil && askedQueues.count > 1 }

  /// Sends a request to the workers of the queues, which have `consumerCount` consumers in all.
  ///
  /// - Returns: When the replies should have arrived, which is after `usualTimeout` for a few workers nearby.
  mutating func ask(
    workersOf queues: [String], consumerCount: Int, usualTimeout: Duration
  ) throws(AMQPError) -> Instant {
    assert(!queues.isEmpty, "a request needs a routing key")
    askedQueues = queues
    if refusal == nil {
      try QueueWorkers.reconnectIfBlocked(&connection)
      do throws(AMQPError) {
        let request = ControlRequest(.list, argument: ControlRequest.unusedIDPrefix)
        // During an alarm, the broker reads only the first of these messages, which `mayLackReplies` covers.
        for start in stride(from: 0, to: queues.count, by: ControlRequest.maxPortableKeyCount) {
          let askedPart: ArraySlice<String> = queues[start...].prefix(ControlRequest.maxPortableKeyCount)
          try QueueWorkers.send(
            request, routingKeys: askedPart.map(ControlRequest.routingKey), on: connection)
        }
      } catch {
        try recordRefusal(error)
      }
    }
    return .after(
      QueueWorkers.replyTimeout(consumerCount: consumerCount, usualTimeout: usualTimeout, on: connection))
  }

  /// Returns the latest reply of each worker since the last call, by the name of its queue, without blocking.
  mutating func takeReplies() throws(AMQPError) -> [String: [ControlReply]] {
    var repliesByWorker: [String: [String: ControlReply]] = [:]
    while let event = try connection.nextEvent(within: .zero) {
      switch event {
      case .delivered(let delivery):
        guard let reply = ControlReply(delivery.message) else { continue }
        repliesByWorker[reply.queue, default: [:]][reply.workerID] = reply
      case .channelClosed(let error, _):
        try recordRefusal(error)
      default:
        break
      }
    }
    return repliesByWorker.mapValues { $0.values.sorted { $0.workerID < $1.workerID } }
  }

  /// Remembers a permanent error of a request, and throws a transient one.
  private mutating func recordRefusal(_ error: AMQPError) throws(AMQPError) {
    guard !error.isTransient else { throw error }
    refusal = error.with(operation: "ask the workers")
  }
}
