internal import AMQP

/// Which tasks that stay are replaced by copies at the end of their queue, before a delivery limit drops them.
///
/// Up to RabbitMQ 4.2, each return brings a task of a quorum queue nearer to the limit, which AMQP does not show. In a small
/// queue, where copies cost little, a task is replaced when it was returned once.
struct ReplacementPolicy {
  /// Number of returns from which on a task of another queue is replaced: few queues have a lower limit.
  private static let deliveryCountThreshold = 3
  private static let smallQueueLimits = (tasks: 1000, bytes: 16 << 20)

  let serverVersion: BrokerVersion?
  let readyCount: Int
  /// Whether all waiting tasks are received in any case.
  let receivesWholeQueue: Bool
  /// Whether one was replaced, and all behind it follow to keep their order; in a small queue they are received for that.
  private(set) var replacesAllRemaining = false

  /// Whether a task that stays is replaced.
  mutating func decideWhetherToReplace(_ task: Delivery) -> Bool {
    let history = task.history
    let isSmall =
      readyCount <= Self.smallQueueLimits.tasks
      && readyCount * task.message.body.count <= Self.smallQueueLimits.bytes
    guard !replacesAllRemaining, history.mustBeReplaced(on: serverVersion) else {
      return replacesAllRemaining
    }
    let isNearLimit =
      history.deliveryCount >= Self.deliveryCountThreshold
      || history.recordedStarts >= DeliveryHistory.maxRecordedStarts
    replacesAllRemaining = isSmall || receivesWholeQueue && isNearLimit
    return isSmall || isNearLimit
  }
}

/// A copy of a task for another queue, or for the end of its own.
final class BrowserPublish: PendingPublish {
  enum Purpose {
    /// It only shows whether copies can be published.
    case testPublish
    case move
    /// The task stays, and was returned often.
    case replacement
    /// The task stays, because the command that corrects it has failed.
    case transformFailed
  }

  let purpose: Purpose
  let original: Delivery?

  init(_ purpose: Purpose, original: Delivery?, message copy: Message, to queue: String) {
    (self.purpose, self.original) = (purpose, original)
    super.init(Envelope(copy, routingKey: queue))
  }
}
