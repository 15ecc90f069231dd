internal import AMQP

/// A message that a `QueueBrowser` publishes, usually the copy of a task for another queue or for the task's own queue.
final class BrowserPublish: PendingPublish {
  enum Purpose {
    /// An unroutable message, which only shows whether the broker accepts publishes.
    case testPublish
    /// The copy of a task for the target queue.
    case move
    /// The copy of a task that stays in its queue, but should not be requeued again; see `ReplacementPolicy`.
    case replacement
    /// The copy of a task that stays in its queue because the transform command has failed.
    case transformFailed
  }

  let purpose: Purpose
  /// The task to ack when the copy is confirmed; a test publish has none.
  let original: Delivery?

  init(_ purpose: Purpose, original: Delivery?, message: Message, to queue: String) {
    self.purpose = purpose
    self.original = original
    super.init(Envelope(message, routingKey: queue))
  }
}
