internal import AMQP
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
