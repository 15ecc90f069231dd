internal import AMQP
internal import SystemSupport

/// The identity of a task for `publish --once-per`, and the queues through which all machines learn that it was
/// published.
///
/// Only the connection that owns the exclusive lock queue may publish the task. It then publishes the token, a message
/// in a queue of its own, which shows for most of the period that the task was published. The names of both queues must
/// be the same on all machines and in all versions of workq.
package struct DeduplicationToken: Equatable, Sendable {
  package static let minPeriod: Duration = .seconds(10)
  /// The longest period for which RabbitMQ accepts the `x-expires` of the token's queue.
  package static let maxPeriod: Duration = DelayQueue.maxDelay - expiryMargin
  /// The numbers of the alternative pairs of queues.
  ///
  /// The next pair is used if a queue is unavailable, for example because its node is down.
  package static let pairNumbers: ClosedRange<Int> = 1...3
  /// By how much the `x-expires` of the token's queue exceeds the period, so that the queue outlives the token.
  private static let expiryMargin: Duration = .seconds(3600)

  package let period: Duration
  private let names: RelatedQueueNames
  /// The digest of the key or the body.
  private let digest: String

  /// Makes the token for a task, which is identified by `key` if there is one, and otherwise by `body`.
  package init(queue: String, period: Duration, key: [UInt8]?, body: [UInt8]) {
    let identity = key.map { Array("key:".utf8) + $0 } ?? Array("body:".utf8) + body
    self.period = period
    names = RelatedQueueNames(of: queue)
    digest = identity.digestOrExit()
  }

  /// Returns the declaration of the queue that holds the token.
  ///
  /// The queue is classic whatever the virtual host's default is, because only for a classic queue does `queue.declare`
  /// renew `x-expires` and respond with an exact count.
  func tokenQueue(pair: Int) -> Queue {
    var queue = Queue(
      name: names.tokenQueue(periodMilliseconds: period.milliseconds, digest: digest, pair: pair),
      type: .classic)
    queue.arguments["x-expires"] = .int64((period + Self.expiryMargin).milliseconds)
    return queue
  }

  /// Returns the declaration of the exclusive queue that serves as the lock, because only one connection can own it.
  func lockQueue(pair: Int) -> Queue {
    .exclusive(named: names.lockQueue(periodMilliseconds: period.milliseconds, digest: digest, pair: pair))
  }

  /// Returns the token's message for a task that was published.
  ///
  /// The message expires after nine tenths of the period, so that a task that is scheduled once per period is not
  /// skipped.
  func message(for task: Message) -> Message {
    let timeToLive = period * 9 / 10
    var properties = Message.Properties(deliveryMode: .persistent)
    properties.expiration = "\(timeToLive.milliseconds)"
    properties.messageID = task.properties.messageID
    properties.timestamp = task.properties.timestamp
    return Message(body: [], properties: properties)
  }
}
