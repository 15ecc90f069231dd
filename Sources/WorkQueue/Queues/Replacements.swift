internal import AMQP

/// Which tasks that stay are replaced by copies at the end of their queue, before a delivery limit drops them.
///
/// Up to RabbitMQ 4.2, each return brings a task of a quorum queue nearer to the limit, which AMQP does not show. In a small
/// queue, where copies cost little, a task is replaced when it was returned once.
struct Replacements {
  /// Number of returns from which on a task of another queue is replaced: few queues have a lower limit.
  private static let mostReturns = 3
  private static let small = (tasks: 1000, bytes: 16 << 20)

  let version: BrokerVersion?
  let waiting: Int
  /// Whether all waiting tasks are received in any case.
  let isWhole: Bool
  /// Whether one was replaced, and all behind it follow to keep their order; in a small queue they are received for that.
  private(set) var needsAll = false

  /// Whether a task that stays is replaced.
  mutating func replaces(_ task: Delivery) -> Bool {
    let history = task.history
    let isSmall = waiting <= Self.small.tasks && waiting * task.message.body.count <= Self.small.bytes
    guard !needsAll, history.mustBeReplaced(on: version) else { return needsAll }
    let isNearLimit =
      history.deliveryCount >= Self.mostReturns || history.recordedStarts >= DeliveryHistory.maxRecordedStarts
    needsAll = isSmall || isWhole && isNearLimit
    return isSmall || isNearLimit
  }
}

/// A copy of a task for another queue, or for the end of its own.
final class MovedTask: PendingPublish {
  enum Purpose {
    /// It only shows whether copies can be published.
    case probe
    case move
    /// The task stays, and was returned often.
    case replacement
    /// The task stays, because the command that corrects it has failed.
    case uncorrected
  }

  let purpose: Purpose
  let original: Delivery?

  init(_ purpose: Purpose, of original: Delivery?, _ copy: Message, to queue: String) {
    (self.purpose, self.original) = (purpose, original)
    super.init(Envelope(copy, routingKey: queue))
  }
}
