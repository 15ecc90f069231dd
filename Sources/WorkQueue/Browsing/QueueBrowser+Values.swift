package import AMQP
internal import SystemSupport

extension QueueBrowser {
  /// The queue to browse, and which of its tasks to move where.
  package struct Options {
    /// How many tasks are visited beyond twice the initial ready count, if `maxVisitCount` allows that.
    private static let maxExtraVisitCount: Int = 1000
    private static let contentionPollInterval: Duration = .milliseconds(20)

    package var source: String
    /// Whether the source is a failed queue, whatever its name is.
    package var isFailedQueue: Bool
    /// The highest number of tasks to visit; without it, the browser visits the tasks that are ready at the start.
    package var maxVisitCount: Int?
    /// The queue to which the selected tasks are moved.
    package var target: String?
    /// Whether the selected tasks are acked without a copy; without this and a `target`, all tasks stay in the source.
    package var removesSelectedTasks: Bool = false
    package var filter: Filter = Filter()
    /// The command that transforms the body of each moved task; without it, bodies are moved unchanged.
    package var transformCommand: Command.Options?

    package init(from source: String, maxVisitCount: Int? = nil, isFailedQueue: Bool = false) {
      self.source = source
      self.maxVisitCount = maxVisitCount
      self.isFailedQueue = isFailedQueue
    }

    /// Returns how many tasks to visit in a queue that had `readyCount` ready tasks at the start.
    func visitCount(forReadyCount readyCount: Int) -> Int {
      // With a limit, the browser also visits tasks that arrive later, but not for ever while the queue is being
      // filled.
      if let maxVisitCount { return min(maxVisitCount, 2 * readyCount + Self.maxExtraVisitCount) }
      let count = filter.includesAll ? min(filter.maxCount ?? readyCount, readyCount) : readyCount
      // The broker may report a ready count of 0 although the queue has tasks.
      return max(1, count)
    }

    /// Whether the selected tasks leave the source.
    var takesTasks: Bool { target != nil || removesSelectedTasks }

    /// Whether so many tasks may leave the source that the cost of their acks matters.
    var mayTakeManyTasks: Bool {
      let idCount = filter.messageIDs.isEmpty ? Int.max : filter.messageIDs.count
      return takesTasks && min(idCount, filter.maxCount ?? .max) >= ScanChannels.manySingleAcks
    }

    /// How long to wait for another browser that holds the source's tasks.
    ///
    /// The timeout is short unless the source is a failed queue, because the consumers of other queues are workers.
    var contentionTimeout: Duration { isFailedQueue ? .seconds(5) : .milliseconds(300) }

    /// Returns the status of the source, after waiting up to `contentionTimeout` for other browsers to finish.
    ///
    /// - Throws: `notFound` if the queue does not exist.
    package func waitForSourceStatus(on connection: Connection) throws(AMQPError) -> Queue.Status {
      let deadline = Instant.after(contentionTimeout)
      while let status = try connection.status(ofQueue: source, retryTimeout: connection.options.rpcTimeout) {
        let isUncontended = status.consumerCount == 0 || (status.readyCount > 0 && !isFailedQueue)
        if isUncontended || deadline.hasPassed { return status }
        _ = try connection.nextEvent(within: Self.contentionPollInterval)
      }
      let operation = target == nil ? "get tasks of" : "move from"
      throw AMQPError(
        .notFound, operation: "\(operation) queue '\(source)'", detail: "there is no such queue")
    }

    /// The operation that an error names if a copy cannot be published.
    var operationDescription: String { "move to queue '\(target ?? source)'" }
  }

  /// Which tasks are moved, and whether they keep their attempts.
  package struct Filter: Equatable, Sendable {
    /// The highest number of tasks to move; without it, all selected tasks that are ready at the start are moved.
    package var maxCount: Int?
    /// The headers that a task must have, with their values.
    package var requiredHeaders: [FieldTable.Entry] = []
    /// The texts that a task must all contain, each in its body or in what its headers say about its last failure.
    package var requiredTexts: [String] = []
    /// The message IDs of which a task must have one, unless the set is empty.
    package var messageIDs: Set<String> = []
    /// The work queue from which a task must have been parked, if that matters.
    package var workQueue: String?
    /// Whether a task whose headers name no work queue counts as parked from `workQueue`.
    package var includesUnknownOrigin: Bool = true
    /// Whether a moved task keeps its count of attempts and its other failure headers.
    package var keepsAttempts: Bool = false

    package init() {}

    /// Whether the filter selects every task, up to `maxCount`.
    package var includesAll: Bool {
      requiredHeaders.isEmpty && requiredTexts.isEmpty && messageIDs.isEmpty && workQueue == nil
    }

    /// Returns whether the filter selects a task.
    ///
    /// Scalar headers are also compared as text, so that a header with the number 5 matches "5".
    package func includes(_ message: Message) -> Bool {
      if let workQueue {
        let isFromWorkQueue = message.workQueue.map { $0 == workQueue } ?? includesUnknownOrigin
        guard isFromWorkQueue else { return false }
      }
      guard messageIDs.isEmpty || message.properties.messageID.map(messageIDs.contains) == true else {
        return false
      }
      let hasHeaders: Bool = requiredHeaders.allSatisfy { required in
        guard let value = message.properties.headers?[required.name] else { return false }
        if value == required.value { return true }
        return value.scalarText != nil && value.scalarText == required.value.scalarText
      }
      return hasHeaders && containsRequiredTexts(message)
    }

    private func containsRequiredTexts(_ message: Message) -> Bool {
      guard !requiredTexts.isEmpty else { return true }
      let headers: FieldTable? = message.properties.headers
      // The reason and the error line that users see can differ from the headers, which may have colour codes.
      let failureTexts: [String?] = [
        LastFailure(headers: headers).reason, headers?[TaskHeaders.reason]?.scalarText,
        TaskHeaders.errorLine(in: headers), headers?[TaskHeaders.stderr]?.scalarText,
      ]
      let parts: [[UInt8]] = failureTexts.compactMap { $0?.octets } + [message.body]
      let missingTexts = requiredTexts.filter { text in !parts.contains { $0[...].contains(text: text) } }
      guard !missingTexts.isEmpty else { return true }
      // Without an escape, the strings of a JSON body are in the body as they are.
      guard message.body.contains(UInt8(ascii: "\\")), let json = try? JSONParser.parse(message.body) else {
        return false
      }
      return missingTexts.allSatisfy { Self.containsString(with: $0, in: json) }
    }

    /// Returns whether any string in a JSON value, including the names of members, contains a text.
    private static func containsString(with text: String, in value: JSONValue) -> Bool {
      switch value {
      case .text(let string): string.octets[...].contains(text: text)
      case .array(let elements): elements.contains { containsString(with: text, in: $0) }
      case .object(let members):
        members.contains { containsString(with: text, in: .array([.text($0.key), $0.value])) }
      default: false
      }
    }
  }

  /// Why a browser has stopped.
  package enum ExitReason: Equatable, Sendable {
    case complete
    /// The target did not accept the copy of a task.
    case publishFailed(AMQPError)
    /// A signal has stopped the browser, after it had acked or requeued every task.
    case stopped(signal: Int32)
    /// A second signal has stopped the browser, while copies may have been unconfirmed.
    case killed(signal: Int32)
  }

  /// What became of the tasks.
  package struct Summary: Equatable, Sendable {
    /// The number of ready tasks in the source at the start.
    package internal(set) var initialReadyCount: Int
    /// The number of the source's consumers at the start, whose tasks are not visited.
    package internal(set) var otherConsumerCount: Int = 0
    package internal(set) var visitedCount: Int = 0
    /// The number of tasks whose copies the target has confirmed, or that were removed.
    package internal(set) var movedCount: Int = 0
    /// The number of tasks whose copies are unconfirmed, and which could be in both queues if the process ended now.
    package internal(set) var unconfirmedCount: Int = 0
    /// The number of tasks that stay in the source because the transform command has failed.
    package internal(set) var transformFailureCount: Int = 0
    /// The number of tasks that `ReplacementPolicy` has had replaced by copies at the tail of the source.
    package internal(set) var replacedCount: Int = 0
    /// Whether the source has kept its order, because all tasks behind a replaced task were replaced, too.
    package internal(set) var keepsOrder: Bool = true
    /// Why tasks that should have been replaced were requeued instead, if that has happened.
    package internal(set) var replacementFailureReason: String?

    /// The number of visited tasks that stay in the source.
    package var keptCount: Int { visitedCount - movedCount - unconfirmedCount }
  }

  package enum Event: Equatable, Sendable {
    /// The target has confirmed another task, so that this number of the expected total is moved.
    case moved(Int, of: Int)
    /// The transform command has failed for the task with this body, which stays in the source.
    case transformFailed([UInt8], reason: String)
    /// The transform command has written to stderr.
    case output(OutputStream, ArraySlice<UInt8>)
    /// A signal has suspended the transform command, such as SIGTTIN or SIGTTOU when the command uses the terminal.
    case commandStopped(signal: Int32)
    /// A process of the transform command cannot be ended.
    case unstoppable(UnstoppableProcess)
    /// An event of the connection that publishes the copies.
    case outbox(OutboxEvent)
    /// A signal has arrived, and the browser waits for this number of unconfirmed copies.
    case stopping(unconfirmed: Int)
  }
}
