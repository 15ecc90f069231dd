internal import AMQP
internal import Glibc
internal import SystemSupport

/// Where the output of a command goes when its task has ended.
package struct OutputRouting: Equatable, Sendable {
  /// Whether it is sent to the queue that the task names (`reply_to`).
  package var sendsReplies = false
  /// The queue for which it becomes a task after a success; nil means none.
  package var nextQueue: String?

  package init() {}

  /// Whether callers wait for this worker, or for those behind it.
  var servesCallers: Bool { sendsReplies || nextQueue != nil }

  /// Whether anybody gets the output of this task's command.
  func needsOutput(of delivery: Delivery) -> Bool {
    nextQueue != nil || sendsReplies && delivery.replyTo != nil
  }

  /// Where something is published before a task is settled for good: its answer, and the task that its output becomes.
  func destinations(for result: AttemptResult) -> [TaskPublish.Destination] {
    let isPassedOn = nextQueue != nil && result.decision == .ack
    let isAnswered =
      sendsReplies && result.task.delivery.replyTo != nil && result.runResult != .callerGone
      && [.ack, .park, .drop].contains(result.decision)
    return (isAnswered ? [.replyQueue] : []) + (isPassedOn ? [.nextQueue] : [])
  }
}

/// The output of a batch, which is one task for the next queue: the first of the batch's tasks publishes it, and the others wait
/// for that.
final class BatchOutput {
  /// The publish of the output.
  ///
  /// The reference is weak, so that a retained result does not keep a task's body in memory.
  weak var publish: TaskPublish?
  var isPublished = false
  /// The number of tasks that share the output.
  let taskCount: Int

  init(taskCount: Int) {
    assert(taskCount > 0, "a batch has a task")
    self.taskCount = taskCount
  }
}

extension Delivery {
  /// The queue for the answer; nil when none is wanted.
  var replyTo: String? { message.properties.replyTo.flatMap { $0.isEmpty ? nil : $0 } }

  /// How long the task's caller still waits, or did when it was delivered; nil when it is no call.
  var callTimeout: Duration? {
    let properties = message.properties
    guard let replyTo, DirectReply.isToken(replyTo) else { return nil }
    if let left = properties.headers?.count(forHeader: TaskHeaders.callTimeout), left > 0 {
      return .milliseconds(left)
    }
    return properties.expiration.flatMap { Int64($0) }.map { .milliseconds($0) }
  }
}

extension HeldTask {
  /// How long the task's caller still waits after another delay; nil when the task is no call.
  func remainingCallTime(after delay: Duration, from now: Instant) -> Duration? {
    delivery.callTimeout.map { max(.zero, $0 - (now - deliveryTime) - delay) }
  }

  /// Whether who waits for its end waits for that of its output in the next queue; a batch has one output for many tasks.
  var forwardsWaiterHeader: Bool { result?.batchOutput == nil }

  /// The output of its command as an answer, or as a task of the next queue.
  ///
  /// Repeated ones have the same message id.
  func outputMessage(
    for destination: TaskPublish.Destination, queue: String, options answers: OutputRouting, at now: Instant
  ) -> Message {
    let task = delivery.message.properties
    var properties = Message.Properties(deliveryMode: .persistent)
    properties.correlationID = task.correlationID ?? task.messageID
    properties.messageID = task.messageID.map { MessageIDGenerator.derivedID(from: $0, for: queue) }
    properties.timestamp = UInt64(time(nil))
    var headers = FieldTable()
    if destination == .replyQueue {
      if DirectReply.isToken(queue) { properties.deliveryMode = .transient }
      result?.runResult.record(in: &headers)
      if let result, result.decision != .ack {
        headers[TaskHeaders.reason] = .text(result.reportedReason ?? result.runResult.description)
        headers[TaskHeaders.stderr] = TaskHeaders.fieldValue(forOutput: result.stderr)
      }
    } else {
      if task.deliveryMode == .transient { properties.deliveryMode = .transient }
      // Without an answer from here, the last queue's worker gives it, as long as the caller waits.
      if !answers.sendsReplies {
        properties.replyTo = delivery.replyTo
        properties.expiration = remainingCallTime(after: .zero, from: now).map {
          "\(max(1, $0.milliseconds))"
        }
      }
      headers = task.headers ?? headers
      headers.entries.removeAll {
        TaskHeaders.isBrokerHeader($0.name) || TaskHeaders.isRoutingHeader($0.name)
          || $0.name.hasPrefix("x-workq-") && !(forwardsWaiterHeader && $0.name == TaskHeaders.waiter)
      }
    }
    properties.headers = headers.entries.isEmpty ? nil : headers
    // A caller gets what is said of its own task.
    let isOthers = destination == .replyQueue && result?.batchOutput != nil
    return Message(body: isOthers ? [] : result?.output ?? [], properties: properties)
  }
}
