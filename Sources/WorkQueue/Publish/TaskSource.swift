package import AMQP
internal import Glibc
package import SystemSupport

/// Where a publisher's tasks come from, and where their results are reported.
package protocol TaskSource: ~Copyable {
  /// The next task, if there is one without waiting.
  mutating func next() -> SourceItem
  /// The broker has replied to a task: `error` is why no queue has it, and nil when one has.
  mutating func handleResult(of task: PublishTask, error: AMQPError?)
  /// Whether a task that its queue refuses for now is tried again; otherwise the source keeps it.
  var retriesTransientFailures: Bool { get }
  /// The run has ended before the reply to a task.
  mutating func handleAbandonedTask(_ task: PublishTask, error: AMQPError)

  // MARK: Calls

  mutating func handleReply(_ answer: Message)
  /// The answers to all published tasks are lost with the connection: they are to be published again.
  mutating func handleDisconnect()
  /// When the first answer is too late, or `past` after it has ended the calls whose answers are. `obstacle` is why a task
  /// is unconfirmed.
  mutating func expireOverdueCalls(_ obstacle: () -> AMQPError) -> Instant
  /// Whether answers to published tasks are still to come.
  var awaitsReplies: Bool { get }
  /// Whether every call has ended, and no other follows.
  var hasFinishedAllCalls: Bool { get }
}

extension TaskSource where Self: ~Copyable {
  package var retriesTransientFailures: Bool { true }
  package mutating func handleAbandonedTask(_ task: PublishTask, error: AMQPError) {}

  // For tasks without answers.
  package mutating func handleReply(_ answer: Message) {}
  package mutating func handleDisconnect() {}
  package mutating func expireOverdueCalls(_ obstacle: () -> AMQPError) -> Instant { .never }
  package var awaitsReplies: Bool { false }
  package var hasFinishedAllCalls: Bool { false }
}

/// A task to be published; a class, because it is passed on many times.
package final class PublishTask: PendingPublish {
  /// The source's own number for it.
  package let number: Int
  /// What it was made of, if that is still needed.
  package let inputRecord: [UInt8]
  /// Whether nobody waits for its answer any more: then it is not sent, nor sent again.
  package var isCancelled = false
  override var isAwaited: Bool { !isCancelled }

  /// Without headers that a broker has added: it would take an old `x-death` for a cycle, and drop the task.
  package init(number: Int, envelope: Envelope, inputRecord: [UInt8] = []) {
    (self.number, self.inputRecord) = (number, inputRecord)
    var envelope = envelope
    if envelope.message.properties.headers != nil { envelope.message.removeBrokerHeaders() }
    let needs: QueueSetup.Target? = envelope.delay.map { delay in
      let week = ISOWeek(secondsSince1970: time(nil))
      return .delayQueue(.delay(of: envelope.routingKey, by: delay, in: week))
    }
    super.init(envelope, requiredQueue: needs)
  }
}

package enum SourceItem {
  case task(PublishTask)
  /// None yet: this descriptor becomes readable when there may be one.
  ///
  /// The descriptor is nil if the source waits for the results of earlier tasks, not for input.
  case wouldBlock(descriptor: Int32?)
  case end

  /// The source has no task until the broker responds or a deadline passes, and no descriptor to watch.
  static var waitForBroker: SourceItem { .wouldBlock(descriptor: nil) }
}
