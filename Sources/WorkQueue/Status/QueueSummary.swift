package import AMQP
internal import SystemSupport

/// The tasks of one work queue in all places, as `status --summary` shows them; a count is nil if it is unknown.
package struct QueueSummary: Equatable {
  /// The number of queues from which all workers are asked, because the routing keys of a request must fit into a frame.
  private static let maxRoutingKeyCount: Int = 100

  /// The reading of the work queue.
  package let reading: QueueReading
  /// The tasks that are ready in the work queue, or prefetched by a worker that has replied.
  package let waitingCount: Int?
  package let runningCount: Int?
  package let retryCount: Int?
  package let delayedCount: Int?
  package let parkedCount: Int?

  /// Combines the readings of a family with the `replies` of its workers, which are nil if these could not be asked.
  ///
  /// Without `knowsRegistry`, finding no retry queue or no delay queue does not show that there is none.
  package init(readings: FamilyReading, replies: [ControlReply]?, knowsRegistry: Bool) {
    func readyCount(of role: QueueFamily.Role) -> Int? {
      let chosen = readings.related.filter { $0.member.role == role }
      guard chosen.allSatisfy({ $0.status != nil }) else { return nil }
      guard knowsRegistry || role == .failed || !chosen.isEmpty else { return nil }
      return chosen.reduce(0) { $0 + Int($1.status?.readyCount ?? 0) }
    }
    reading = readings.work
    let workload = Workload(readings: readings, repliesByQueue: [reading.member.name: replies ?? []])
    waitingCount = reading.status == nil ? nil : workload.waitingCount
    let haveAllReplied = reading.error == nil && workload.silentConsumerCounts[workload.workQueue] == nil
    runningCount = haveAllReplied ? replies?.runningCount : nil
    retryCount = workload.hasBrokerRetries ? nil : readyCount(of: .retry)
    delayedCount = readyCount(of: .delay)
    parkedCount = readyCount(of: .failed)
  }

  /// Asks the workers of all these work queues with one request, and returns their replies by queue after a second at most.
  ///
  /// - Returns: The replies, or nil during an alarm, in which a worker may be unable to reply.
  /// - Throws: `accessRefused` if the user may not publish the request.
  package static func askWorkers(of workQueues: [QueueReading], on connection: Connection) throws(AMQPError)
    -> [String: [ControlReply]]?
  {
    guard !workQueues.isEmpty else { return [:] }
    let asked: [String?] = workQueues.count < maxRoutingKeyCount ? workQueues.map(\.member.name) : [nil]
    let request = ControlRequest(.list, argument: ControlRequest.unusedIDPrefix)
    try QueueWorkers.send(request, routingKeys: asked.map(ControlRequest.routingKey), on: connection)
    let lastDeadline = Instant.after(QueueWorkers.replyTimeout(consumerCount: 0, on: connection))
    let lateReplyTimeout = QueueWorkers.replyTimeout(
      consumerCount: 0, usualTimeout: QueueWorkers.allQueuesReplyTimeout, on: connection)
    var deadline = lastDeadline
    var repliesByQueue: [String: [ControlReply]] = [:]
    while let event = try connection.nextEvent(within: deadline.remaining ?? .zero) {
      switch event {
      case .returned: return [:]
      case .blocked: return nil
      case .channelClosed(let error, _): throw error
      case .delivered(let delivery):
        guard let reply = ControlReply(delivery.message), let queue = reply.queue else { continue }
        repliesByQueue[queue, default: []].append(reply)
        // A worker that is paused, or busy with another queue, is no consumer, and may reply after all consumers.
        let haveConsumersReplied = workQueues.allSatisfy {
          Workload(readings: FamilyReading(work: $0), repliesByQueue: repliesByQueue).silentConsumerCounts
            .isEmpty
        }
        if haveConsumersReplied { deadline = min(lastDeadline, .after(lateReplyTimeout)) }
      default: break
      }
    }
    return repliesByQueue
  }
}
