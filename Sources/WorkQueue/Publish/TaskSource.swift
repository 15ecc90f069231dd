package import AMQP
package import SystemSupport

/// Supplies a `Publisher` with tasks, and receives their results.
package protocol TaskSource: ~Copyable {
  /// Returns the next task, if one is available without waiting.
  mutating func next() -> SourceItem
  /// Receives the result of a task; `error` is the reason why no queue has the task, and nil if a queue has it.
  mutating func handleResult(of task: PublishTask, error: AMQPError?)
  /// Whether the publisher retries a task that its queue refuses for now; otherwise the source gets that error at once.
  var retriesTransientFailures: Bool { get }
  /// Receives a task that had no result yet when the publisher gave up.
  mutating func handleAbandonedTask(_ task: PublishTask, error: AMQPError)

  // MARK: Calls

  /// Receives an RPC reply.
  mutating func handleReply(_ reply: Message)
  /// Notifies the source that all outstanding replies are lost with the connection, so that it supplies their tasks
  /// again.
  mutating func handleDisconnect()
  /// Ends the calls whose timeout has passed.
  ///
  /// - Parameter unconfirmedReason: Returns the reason why the broker has not confirmed a task.
  /// - Returns: The time of the next timeout, or `.past` if a call has ended.
  mutating func expireOverdueCalls(_ unconfirmedReason: () -> AMQPError) -> Instant
  /// Whether replies to published tasks are outstanding.
  var awaitsReplies: Bool { get }
  /// Whether every call has ended, and no other call follows.
  var hasFinishedAllCalls: Bool { get }
}

extension TaskSource where Self: ~Copyable {
  package var retriesTransientFailures: Bool { true }
  package mutating func handleAbandonedTask(_ task: PublishTask, error: AMQPError) {}

  // The following defaults are for a source whose tasks get no replies.
  package mutating func handleReply(_ reply: Message) {}
  package mutating func handleDisconnect() {}
  package mutating func expireOverdueCalls(_ unconfirmedReason: () -> AMQPError) -> Instant { .never }
  package var awaitsReplies: Bool { false }
  package var hasFinishedAllCalls: Bool { false }
}

/// The result of asking a `TaskSource` for its next task.
package enum SourceItem {
  case task(PublishTask)
  /// No task is available yet, and the descriptor becomes readable when there may be one.
  ///
  /// The descriptor is nil if the source waits for the results of earlier tasks, not for input.
  case wouldBlock(descriptor: Int32?)
  case end

  /// The source has no task until the broker responds or a deadline passes, and no descriptor to watch.
  static var waitForBroker: SourceItem { .wouldBlock(descriptor: nil) }
}
