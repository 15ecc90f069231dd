internal import Glibc

/// A task that a `TaskSource` has supplied for publishing.
package final class PublishTask: PendingPublish {
  /// The number by which the source knows the task.
  package let number: Int
  /// The input record from which the task was made, or no bytes if the source does not need the record again.
  package let inputRecord: [UInt8]
  /// Whether the source no longer needs a result, so that the task is neither sent nor sent again.
  package var isCancelled: Bool = false
  override var isAwaited: Bool { !isCancelled }
  override var owningWorkQueue: String? {
    guard requiredQueue != nil, envelope.delay == nil else { return nil }
    return envelope.parkedFrom ?? envelope.namedDelayQueue?.workQueue
  }

  /// Makes a task from an envelope, without the headers that a broker has added to its message.
  ///
  /// RabbitMQ would take an old `x-death` header for a dead-letter cycle, and drop the task. See
  /// `rabbit_dead_letter:detect_cycles/3` in RabbitMQ 3.10.
  package init(number: Int, envelope: Envelope, inputRecord: [UInt8] = []) {
    self.number = number
    self.inputRecord = inputRecord
    var envelope = envelope
    if envelope.message.properties.headers != nil { envelope.message.removeBrokerHeaders() }
    super.init(envelope, requiredQueue: Self.requiredQueue(for: envelope))
  }

  private static func requiredQueue(for envelope: borrowing Envelope) -> QueueSetup.Target? {
    var week: ISOWeek { ISOWeek(secondsSince1970: time(nil)) }
    if let delay = envelope.delay { return .delayQueue(.delay(of: envelope.routingKey, by: delay, in: week)) }
    if envelope.parkedFrom != nil { return .failedQueue(envelope.routingKey) }
    guard let queue = envelope.namedDelayQueue else { return nil }
    return .delayQueue(queue.successor(in: week))
  }
}
