package import AMQP
internal import SystemSupport

/// A worker's reply to a `ControlRequest`, which describes the worker and its tasks for one queue.
package struct ControlReply: Equatable, Sendable {
  private static let replyHeader: String = "x-workq-answer"
  /// The size of the task list in one message, in bytes, which is limited because headers must fit into one frame.
  private static let maxTaskListSize: Int = 65_536
  /// The highest count that is accepted from a reply, so that the sum of many counts cannot overflow.
  private static let maxCount: Int = 1 << 32
  /// The most retry delays that are accepted from a reply, which is more than doubling can lead to.
  private static let maxRetryDelayCount: Int = 64
  /// The most queues in each list of a reply, which must fit into a frame beside the task list.
  private static let maxOtherQueueCount: Int = 32

  package var host: String = ""
  package var pid: Int = 0
  /// A random number that tells workers apart, because processes in containers can have the same host name and PID.
  package var instanceID: Int = 0
  /// The work queue that the reply is about.
  package var queue: String = ""
  /// Whether the worker has an active subscription to the queue.
  package var isConsuming: Bool = false
  /// The number of the worker's cancelled subscriptions that have unsettled deliveries.
  ///
  /// A quorum queue counts these as consumers, and a classic queue does not (RabbitMQ 3.10 to 4.3; see
  /// `query_stat` in `rabbit_fifo`, and `CancelledConsumerTests`).
  var cancelledConsumerCount: Int = 0
  /// Whether the worker will run the queue's tasks when it has time, even if it is no consumer now.
  package var isServing: Bool = false
  /// The worker's other queues that are not paused.
  package var otherActiveQueues: [String] = []
  /// Whether `workq pause` has paused the queue in this worker.
  package var isPaused: Bool = false
  /// A lower bound for the number of completions that the worker has yet to report to `publish --wait`.
  ///
  /// This is the number of tasks that the worker holds, plus 1 if any completion is unconfirmed.
  package var pendingCompletionCount: Int = 0
  /// The number of tasks that the worker has received and not settled.
  package var unfinishedCount: Int = 0
  /// Another queue of the worker, if a task of that queue is running.
  package var busyQueue: String?
  /// Whether the worker uses `--retry-by broker`.
  package var retriesByBroker: Bool = false
  /// The delays of the worker's retries, from which the names of its retry queues follow.
  package var retryDelays: [Duration] = []
  /// The queue in which the worker parks tasks.
  package var failedQueue: String = ""
  /// The retry queues and the failed queue that the worker has published tasks of the queue to.
  package var usedRelatedQueues: [String] = []
  /// The exclusive queue on which the worker receives requests, and which ends with its connection.
  package var controlQueue: String?
  /// The number of running tasks, including orphaned tasks, whose connection was lost.
  package var runningCount: Int = 0
  /// The number of tasks that the worker has received, but not started.
  package var prefetchedCount: Int = 0
  /// The number of deliveries that the worker keeps for other workers, or that await a claim.
  ///
  /// These are in `pendingCompletionCount` and `unfinishedCount`, but not in `tasks`.
  package var keptCount: Int = 0
  package var tasks: [ControlTaskInfo] = []
  /// Whether `tasks` continues the task list of the worker's previous message.
  package var isContinuation: Bool = false

  package init() {}

  /// Decodes a reply, or returns nil if the message is not a whole reply, so that its sender counts as a silent consumer.
  package init?(_ message: Message) {
    guard let text = message.properties.headers?[Self.replyHeader]?.verbatimText,
      let values = try? JSONParser.parse(Array(text.utf8)), let host = values["host"]?.text,
      let pid = values["pid"]?.intValue, let queue = values["queue"]?.text,
      let failedQueue = values["failed_queue"]?.text
    else { return nil }
    self.host = host
    self.pid = pid
    instanceID = values["instance"]?.intValue ?? 0
    self.queue = queue
    pendingCompletionCount = Self.clampedCount(values["ends"])
    unfinishedCount = Self.clampedCount(values["unfinished"])
    if case .array(let list)? = values["retry_milliseconds"] {
      retryDelays = list.prefix(Self.maxRetryDelayCount).compactMap(\.intValue).map { .milliseconds($0) }
    }
    self.failedQueue = failedQueue
    if case .array(let list)? = values["used_queues"] { usedRelatedQueues = list.compactMap(\.text) }
    controlQueue = values["control_queue"]?.text
    busyQueue = values["busy_queue"]?.text
    retriesByBroker = values["retry_by_broker"] == .boolean(true)
    isContinuation = values["rest"] == .boolean(true)
    isConsuming = values["consuming"] == .boolean(true)
    isServing = values["serving"] == .boolean(true)
    if case .array(let list)? = values["other_queues"] { otherActiveQueues = list.compactMap(\.text) }
    isPaused = values["paused"] == .boolean(true)
    runningCount = Self.clampedCount(values["running"])
    cancelledConsumerCount = Self.clampedCount(values["cancelled_consumers"])
    prefetchedCount = Self.clampedCount(values["waiting"])
    keptCount = Self.clampedCount(values["kept"])
    if case .array(let list)? = values["tasks"] { tasks = list.compactMap { ControlTaskInfo(json: $0) } }
  }

  /// A text that identifies the worker's process.
  package var workerID: String { "\(host):\(pid):\(instanceID)" }

  /// The reply as JSON in a header, split into as many messages as the task list needs.
  package var messages: [Message] {
    var taskLists: [[JSONValue]] = [[]]
    var lastListSize = 0
    for task in tasks.map(\.json) {
      let sizeWithComma = task.encodedBytes.count + 1
      if lastListSize > 0, lastListSize + sizeWithComma > Self.maxTaskListSize {
        taskLists.append([])
        lastListSize = 0
      }
      taskLists[taskLists.count - 1].append(task)
      lastListSize += sizeWithComma
    }
    return taskLists.enumerated().map { index, tasks in message(tasks: tasks, isContinuation: index > 0) }
  }

  private func message(tasks: [JSONValue], isContinuation: Bool) -> Message {
    let value = JSONValue(omittingNil: [
      "host": host, "pid": pid, "instance": instanceID, "queue": queue, "consuming": isConsuming,
      "paused": isPaused, "ends": pendingCompletionCount, "running": runningCount, "waiting": prefetchedCount,
      "unfinished": unfinishedCount, "busy_queue": busyQueue, "retry_by_broker": retriesByBroker,
      "control_queue": controlQueue, "failed_queue": failedQueue, "serving": isServing,
      "cancelled_consumers": cancelledConsumerCount, "kept": keptCount,
      "other_queues": JSONValue.array(otherActiveQueues.prefix(Self.maxOtherQueueCount).map(\.json)),
      "used_queues": JSONValue.array(usedRelatedQueues.prefix(Self.maxOtherQueueCount).map(\.json)),
      "retry_milliseconds": JSONValue.array(retryDelays.map(\.milliseconds.json)), "rest": isContinuation,
      "tasks": JSONValue.array(tasks),
    ])
    var properties = Message.Properties(deliveryMode: .transient)
    properties.headers = [Self.replyHeader: .octets(value.encodedBytes)]
    return Message(body: [], properties: properties)
  }

  private static func clampedCount(_ value: JSONValue?) -> Int { max(0, min(value?.intValue ?? 0, maxCount)) }
}

/// The description of one task in a `ControlReply`.
package struct ControlTaskInfo: Equatable, Sendable {
  /// The state of a task, whose raw value is sent in the reply.
  package enum State: String, Sendable {
    /// The task was received, but has not started.
    case prefetched = "waiting"
    case running
    /// The task is running, but the connection that delivered it was lost, and no worker keeps its redelivery.
    case orphaned = "stale"
    /// The worker has begun to stop the task because of the cancel request to which it replies.
    case stopping
    /// The task was cancelled and parked.
    case parked
    /// The task was cancelled, and waits in a retry queue for room in its failed queue.
    case postponed
    /// The task succeeded before the cancellation took effect.
    case done
    /// The task was cancelled, but not parked, and the broker redelivers it.
    case redelivered
  }

  /// The number of bytes of a body that `bodyPrefix` has, and that `bodyExcerpt` has of each end.
  package static let maxBodyPartLength: Int = 200

  package var messageID: String?
  /// The PID of the task's command; nil if the task has no process.
  package var commandPID: Int?
  package var state: State = .running
  /// How long the task has been running or, if it has not started, how long it has been in the worker.
  package var elapsed: Duration = .zero
  package var attempt: Int = 1
  package var isRedelivered: Bool = false
  /// The progress that the task's command has reported last.
  package var progress: String?
  /// The path of the file that gets the command's output (`--output-dir`).
  package var outputFile: String?
  /// The worker that keeps the redelivery of this orphaned task.
  package var keeper: String?
  /// The beginning of the task's body, as text.
  package var bodyPrefix: String = ""
  /// The `BodyExcerpt` of a body that fills `bodyPrefix`.
  package var bodyExcerpt: String?

  /// Whether `bodyPrefix` is the body itself, which is not cut, and has neither a hidden password nor replaced bytes.
  package var hasWholeBody: Bool {
    bodyExcerpt == nil && bodyPrefix.utf8.count < Self.maxBodyPartLength && !bodyPrefix.contains(":xxx@")
      && !bodyPrefix.unicodeScalars.contains("\u{fffd}")
  }

  package init() {}

  fileprivate init?(json values: JSONValue) {
    guard let stateName = values["state"]?.text, let state = State(rawValue: stateName) else { return nil }
    self.state = state
    messageID = values["id"]?.text
    commandPID = values["pid"]?.intValue
    elapsed = .milliseconds(values["milliseconds"]?.intValue ?? 0)
    attempt = values["attempt"]?.intValue ?? 1
    isRedelivered = values["redelivered"] == .boolean(true)
    progress = values["progress"]?.text
    outputFile = values["output_file"]?.text
    keeper = values["keeper"]?.text
    bodyPrefix = values["body"]?.text ?? ""
    bodyExcerpt = values["excerpt"]?.text
  }

  fileprivate var json: JSONValue {
    JSONValue(omittingNil: [
      "id": messageID, "pid": commandPID, "state": state.rawValue, "milliseconds": elapsed.milliseconds,
      "attempt": attempt, "redelivered": isRedelivered, "progress": progress, "body": bodyPrefix,
      "excerpt": bodyExcerpt, "output_file": outputFile, "keeper": keeper,
    ])
  }
}
