package import AMQP
internal import SystemSupport

extension QueueBrowser {
  /// The queue, and which of its tasks to move where.
  package struct Options {
    package var source: String
    /// Whether the source is a failed queue, whatever its name is.
    package var isFailedQueue: Bool
    /// Maximum number of tasks to visit; nil means those that wait at the start.
    package var maxVisitCount: Int?
    /// Where to move the tasks; nil means that all stay.
    package var target: String?
    package var filter = Filter()
    /// The command that corrects the body of each task that is moved; nil when they are moved as they are.
    package var transformCommand: Command.Options?

    package init(from source: String, maxVisitCount: Int? = nil, isFailedQueue: Bool = false) {
      (self.source, self.maxVisitCount, self.isFailedQueue) = (source, maxVisitCount, isFailedQueue)
    }

    /// How many tasks to visit, of which this number waited at the start.
    ///
    /// A look also goes on when more are there, but not for ever if the queue is being filled.
    func visitCount(forReadyCount waiting: Int) -> Int {
      if let limit = maxVisitCount { return min(limit, 2 * waiting + 1000) }
      // The broker may report none although some wait.
      return max(1, filter.includesAll ? min(filter.maxCount ?? waiting, waiting) : waiting)
    }

    /// How long to wait for others who look at the tasks; other queues than failed ones have workers.
    var contentionTimeout: Duration { isFailedQueue ? .seconds(5) : .milliseconds(300) }

    /// The state of the source, if possible while nobody else looks at it.
    ///
    /// - Throws: `notFound` when there is no such queue.
    package func waitForSourceStatus(on source: Connection) throws(AMQPError) -> Queue.Status {
      let end = Instant.after(contentionTimeout)
      while let status = try source.status(ofQueue: self.source, retryTimeout: source.options.rpcTimeout) {
        let isFree = status.consumerCount == 0 || status.readyCount > 0 && !isFailedQueue
        if isFree || end.hasPassed { return status }
        _ = try source.nextEvent(within: .milliseconds(20))
      }
      let operation = target == nil ? "get tasks of" : "move from"
      throw AMQPError(
        .notFound, operation: "\(operation) queue '\(self.source)'", detail: "there is no such queue")
    }

    /// For errors.
    var operationDescription: String { "move to queue '\(target ?? source)'" }
  }

  /// Which tasks are moved, and how.
  package struct Filter: Equatable, Sendable {
    /// Maximum number of tasks; nil means all that wait at the start.
    package var maxCount: Int?
    /// Headers that a task must have, with their values.
    package var requiredHeaders: [FieldTable.Entry] = []
    /// Message IDs; empty means any.
    package var messageIDs: Set<String> = []
    /// The work queue that it was parked from; nil means any.
    package var workQueue: String?
    /// Whether a task that does not say where it was parked from belongs to that, too.
    package var includesUnknownOrigin = true
    /// Whether a task keeps its count of attempts.
    package var keepsAttempts = false

    package init() {}

    /// Whether every task is.
    var includesAll: Bool { requiredHeaders.isEmpty && messageIDs.isEmpty && workQueue == nil }

    /// Whether a task is selected; a header with 5 matches "5".
    package func includes(_ message: Message) -> Bool {
      if let workQueue, message.workQueue != workQueue, message.workQueue != nil || !includesUnknownOrigin {
        return false
      }
      guard messageIDs.isEmpty || message.properties.messageID.map(messageIDs.contains) == true else {
        return false
      }
      return requiredHeaders.allSatisfy { wanted in
        guard let found = message.properties.headers?[wanted.name] else { return false }
        return found == wanted.value || found.scalarText != nil && found.scalarText == wanted.value.scalarText
      }
    }
  }

  /// Why a walk ended.
  package enum ExitReason: Equatable, Sendable {
    case complete
    /// The target did not accept a task.
    case publishFailed(AMQPError)
    /// Stopped by a signal, with everything settled or requeued.
    case stopped(signal: Int32)
    /// Stopped by a second signal, with copies unconfirmed.
    case killed(signal: Int32)
  }

  /// What became of the tasks.
  package struct Summary: Equatable, Sendable {
    /// Number of tasks that waited at the start.
    package internal(set) var initialReadyCount: Int
    package internal(set) var visitedCount = 0
    /// Tasks that are in the target only.
    package internal(set) var movedCount = 0
    /// Tasks whose copies are unconfirmed: if the walk ended now, they might be in both queues.
    package internal(set) var unconfirmedCount = 0
    /// Tasks that stay because the command that corrects them has failed.
    package internal(set) var transformFailureCount = 0
    /// Visited tasks that stay in the source.
    package var keptCount: Int { visitedCount - movedCount - unconfirmedCount }
    /// Tasks that stay, and were replaced by copies at the queue's end.
    package internal(set) var replacedCount = 0
    /// Whether the tasks behind them were replaced, too.
    package internal(set) var keepsOrder = true
    /// Why others of them were not replaced; nil when there are none.
    package internal(set) var replacementFailureReason: String?
  }

  package enum Event: Equatable, Sendable {
    case moved(Int, of: Int)
    /// The command has failed for the task with this body, which stays.
    case transformFailed([UInt8], reason: String)
    /// What the command has written to stderr.
    case output(OutputStream, ArraySlice<UInt8>)
    /// A signal has stopped the command: SIGTTIN or SIGTTOU when it wants the terminal.
    case commandStopped(signal: Int32)
    /// The group of this command has a process of another user, which nobody here may stop.
    case unstoppable(pid: Int32)
    /// An event of the connection to the target.
    case outbox(OutboxEvent)
    /// A signal arrived; this number of copies is unconfirmed.
    case stopping(unconfirmed: Int)
  }
}

extension Message {
  /// The message as it is published to another queue.
  ///
  /// Without `keepsAttempts`, it has no headers of earlier attempts. The user ID is removed, because the broker
  /// accepts only the ID of the user who publishes.
  package func copyForMove(keepingAttempts keepsAttempts: Bool) -> Message {
    var copy = self
    copy.properties.userID = nil
    copy.properties.headers?.entries.removeAll { entry in
      TaskHeaders.isBrokerHeader(entry.name) || TaskHeaders.isRoutingHeader(entry.name)
        || entry.name == TaskHeaders.isParked
        || !keepsAttempts && TaskHeaders.isFailureHeader(entry.name)
    }
    // Only the broker's headers say where a task was published first that another program has rejected.
    var headers = copy.properties.headers ?? FieldTable()
    if let first = DeathRecord.all(in: properties.headers).last, !DelayQueue.isDelayQueueName(first.queue),
      (first.exchange, first.routingKey) != ("", first.queue), headers[TaskHeaders.exchange] == nil
    {
      headers[TaskHeaders.exchange] = .text(first.exchange)
      headers[TaskHeaders.routingKey] = .text(first.routingKey)
      copy.properties.headers = headers
    }
    if copy.properties.headers?.entries.isEmpty == true { copy.properties.headers = nil }
    return copy
  }
}
