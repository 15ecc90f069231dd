internal import AMQP
internal import SystemSupport

/// What `publish --once-per` takes for the same task, and the queues by which all machines know that it was published.
///
/// Who has the exclusive queue `lock` may publish. Then the mark, a message in a queue of its own, says for most of the
/// period that it was done. The names are the same in all versions of workq, and on all machines.
package struct DeduplicationToken: Equatable, Sendable {
  package static let minPeriod = Duration.seconds(10)
  /// The queue outlives its mark.
  package static let maxPeriod = DelayQueue.maxDelay - expiryMargin
  /// If a queue cannot be used, because its node is down, there are others, which are named by these numbers.
  package static let slots = 1...3
  private static let expiryMargin = Duration.seconds(3600)

  package let period: Duration
  private let queueNamePrefix: String

  /// With a key, the body does not count.
  package init(queue: String, period: Duration, key: [UInt8]?, body: [UInt8]) {
    let text = key.map { Array("key:".utf8) + $0 } ?? Array("body:".utf8) + body
    self.period = period
    queueNamePrefix = "\(queue).once.\(period.milliseconds)ms.\(text.digest)"
  }

  /// The queue that has the mark.
  ///
  /// It is classic, whatever the virtual host's default: only there does a declaration renew `x-expires`, and an
  /// exact count come with the answer.
  func tokenQueue(slot: Int) -> Queue {
    var queue = Queue(name: "\(queueNamePrefix).\(slot)")
    queue.arguments = [
      "x-queue-type": .text("classic"), "x-expires": .int64((period + Self.expiryMargin).milliseconds),
    ]
    return queue
  }

  /// The queue that only one connection can have.
  func lockQueue(slot: Int) -> Queue {
    var queue = Queue(name: "\(queueNamePrefix).\(slot).lock", arguments: ["x-queue-type": .text("classic")])
    (queue.isExclusive, queue.isDurable) = (true, false)
    return queue
  }

  /// The mark for a task that was published.
  ///
  /// It expires before the period is over, so that a task of a schedule with the same period is not skipped.
  func message(for task: Message) -> Message {
    var properties = Message.Properties(deliveryMode: .persistent)
    properties.expiration = "\((period * 9 / 10).milliseconds)"
    (properties.messageID, properties.timestamp) = (task.properties.messageID, task.properties.timestamp)
    return Message(body: [], properties: properties)
  }
}
