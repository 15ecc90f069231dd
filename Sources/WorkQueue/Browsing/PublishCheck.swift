internal import AMQP

/// Finds out whether a `QueueBrowser` can publish copies, before the browser receives any task.
///
/// The delivery count of a task is only visible in a delivery, after which the task must be replaced or requeued once
/// more. So the check is needed if the broker counts every requeue, as RabbitMQ does up to 4.2 (`PeekTests`, "looks of a
/// user who may only read lose no task").
struct PublishCheck {
  /// Whether the check has begun, and has no result yet.
  private(set) var isPending: Bool = false

  /// Adds two messages with an empty routing key to the outbox, which are unroutable because no queue has an empty name.
  ///
  /// During an alarm, the broker still processes the first message, and its confirm can arrive before
  /// `connection.blocked`. The broker reads the second message only when the alarm is over (`DeliveryLimitTests`).
  mutating func begin(in outbox: inout Outbox<BrowserPublish>) {
    isPending = true
    for _ in 1...2 {
      outbox.add(BrowserPublish(.testPublish, original: nil, message: Message(body: []), to: ""))
    }
  }

  /// Ends the check when the broker has confirmed both messages; an alarm is an error, except with `waitsForAlarm`.
  mutating func advance(with outbox: borrowing Outbox<BrowserPublish>, waitsForAlarm: Bool) throws(AMQPError)
  {
    guard isPending else { return }
    if !waitsForAlarm, let reason = outbox.connector.connection?.blockedReason {
      throw AMQPError(
        .unavailable, operation: AMQPError.publishOperation, detail: "the broker blocks publishers: \(reason)"
      )
    }
    if outbox.pendingCount == 0 { isPending = false }
  }

  /// Ends a check that has failed, and throws unless the queue is known to have no delivery limit because of its type.
  mutating func giveUp(after error: AMQPError, queue: String, on connection: Connection) throws(AMQPError) {
    isPending = false
    let type = try connection.detectType(ofQueue: queue)
    // The type of a quorum queue with a long name cannot be detected.
    guard type == nil || type == .quorum else { return }
    let missing = error.kind == .accessRefused ? "permission to publish" : "publishing"
    let operation = "read quorum queue '\(queue)' without \(missing) copies of its "
    throw error.with(operation: operation + "tasks, because its delivery limit counts each reading")
  }
}
