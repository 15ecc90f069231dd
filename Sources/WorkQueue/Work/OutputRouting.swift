internal import AMQP
internal import Glibc
internal import SystemSupport

/// Where the output of a command is published when its task has ended.
package struct OutputRouting: Equatable, Sendable {
  /// Whether the output is sent to the queue that the task names in `reply_to` (`--reply`).
  package var sendsReplies: Bool = false
  /// The queue in which the output of a successful command becomes a task (`--then`).
  package var nextQueue: String?

  package init() {}

  /// Whether a task may be a call, whose caller waits for a reply from this worker or from a worker of a later queue.
  var servesCallers: Bool { sendsReplies || nextQueue != nil }

  /// Returns whether the command's stdout must be collected for a task.
  func needsOutput(of delivery: Delivery) -> Bool {
    nextQueue != nil || (sendsReplies && delivery.replyTo != nil)
  }

  /// Returns where the output of an attempt is published, in the order of the publishes.
  ///
  /// A caller gets a reply only about the last attempt, whether that has succeeded or failed.
  func destinations(for result: AttemptResult) -> [TaskPublish.Destination] {
    var destinations: [TaskPublish.Destination] = []
    let hasCaller = sendsReplies && result.task.delivery.replyTo != nil && result.runResult != .callerGone
    if hasCaller, result.decision.isFinal { destinations.append(.replyQueue) }
    if nextQueue != nil, result.decision == .ack { destinations.append(.nextQueue) }
    return destinations
  }
}

/// The state of a batch's output, which becomes a single task in the next queue.
///
/// The first of the batch's tasks publishes the output, and the other tasks wait for the same confirm.
final class BatchOutput {
  /// The publish of the output.
  ///
  /// The reference is weak, so that a retained result does not keep a task's body in memory.
  weak var publish: TaskPublish?
  var isPublished: Bool = false
  /// The number of tasks that share the output.
  let taskCount: Int

  init(taskCount: Int) {
    assert(taskCount > 0, "a batch has a task")
    self.taskCount = taskCount
  }
}

extension Delivery {
  /// The queue to which a reply goes; nil if `reply_to` is missing or empty.
  var replyTo: String? { message.properties.replyTo.flatMap { $0.isEmpty ? nil : $0 } }

  /// How long the caller was still going to wait when the task was delivered; nil unless the task is a call with a
  /// timeout.
  ///
  /// A call is a task whose `reply_to` is a token of RabbitMQ's direct reply-to.
  var callTimeout: Duration? {
    guard let replyTo, DirectReply.isToken(replyTo) else { return nil }
    let properties = message.properties
    if let milliseconds = properties.headers?.count(forHeader: TaskHeaders.callTimeout), milliseconds > 0 {
      return .milliseconds(milliseconds)
    }
    return properties.expiration.flatMap { Int64($0) }.map { .milliseconds($0) }
  }
}

extension HeldTask {
  /// Whether the header `TaskHeaders.waiter` is forwarded to the task that `--then` publishes.
  ///
  /// If so, `publish --wait` waits for that follow-up task. This is false when a batch shares one output, because one
  /// message cannot carry the waiters of several tasks.
  var forwardsWaiterHeader: Bool { result?.batchOutput == nil }

  /// Returns how long the caller will still wait when `delay` has passed; nil unless the task is a call with a timeout.
  func remainingCallTime(after delay: Duration, from now: Instant) -> Duration? {
    delivery.callTimeout.map { max(.zero, $0 - (now - deliveryTime) - delay) }
  }

  /// Returns the reply to the task: its command's output, with headers that say how the attempt has ended.
  func reply(to queue: String) -> Message {
    var properties = outputProperties(for: queue)
    if DirectReply.isToken(queue) { properties.deliveryMode = .transient }
    var headers = FieldTable()
    result?.runResult.record(in: &headers)
    if let result, result.decision != .ack {
      headers[TaskHeaders.reason] = .text(result.failureReason)
      headers[TaskHeaders.stderr] = TaskHeaders.fieldValue(forOutput: result.stderr)
    }
    properties.headers = headers.entries.isEmpty ? nil : headers
    // The output of a whole batch is about other callers' tasks, too, so no caller gets it.
    let body = result?.batchOutput == nil ? result?.output : nil
    return Message(body: body ?? [], properties: properties)
  }

  /// Returns the task that the command's output becomes in the next queue, with the user's headers of this task.
  ///
  /// With `forwardsCall`, this worker sends no reply, and leaves that to a worker of a later queue.
  func followUpTask(in queue: String, forwardsCall: Bool, at now: Instant) -> Message {
    var properties = outputProperties(for: queue)
    if message.properties.deliveryMode == .transient { properties.deliveryMode = .transient }
    if forwardsCall {
      properties.replyTo = delivery.replyTo
      // The follow-up task expires when the caller stops waiting.
      properties.expiration = remainingCallTime(after: .zero, from: now).map { "\(max(1, $0.milliseconds))" }
    }
    var headers = message.properties.headers ?? FieldTable()
    headers.entries.removeAll { !forwardsHeader(named: $0.name) }
    properties.headers = headers.entries.isEmpty ? nil : headers
    return Message(body: result?.output ?? [], properties: properties)
  }

  private func forwardsHeader(named name: String) -> Bool {
    if name == TaskHeaders.waiter { return forwardsWaiterHeader }
    return !name.hasPrefix(TaskHeaders.prefix) && !TaskHeaders.isBrokerHeader(name)
      && !TaskHeaders.isRoutingHeader(name)
  }

  /// Returns the properties that a reply and a follow-up task have in common.
  ///
  /// The message id is derived from the task's, so that a receiver can recognise the output of a task that has run
  /// twice.
  private func outputProperties(for queue: String) -> Message.Properties {
    var properties = Message.Properties(deliveryMode: .persistent)
    properties.correlationID = message.properties.correlationID ?? messageID
    properties.messageID = messageID.map { MessageIDGenerator.derivedID(from: $0, for: queue) }
    properties.timestamp = UInt64(time(nil))
    return properties
  }
}
