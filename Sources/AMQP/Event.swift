/// What the broker sends, as `Connection.nextEvent(within:)` reports it.
///
/// The end of the connection is an error, not an event.
package enum Event: Equatable, Sendable {
  /// The log-in is complete.
  case opened
  /// The response to a queue request.
  indirect case queueResponse(QueueRequest, QueueResponse)

  // MARK: To publishers

  /// The broker has acked (`basic.ack`) or nacked (`basic.nack`) the publish with this tag, or all publishes up to it.
  ///
  /// A returned message is acked, too, after its `basic.return`.
  case confirmed(tag: UInt64, multiple: Bool, accepted: Bool)
  /// The broker has returned a mandatory message that it could not route (`basic.return`); its confirm follows.
  indirect case returned(Delivery, reason: String)
  /// The broker blocks this connection (`connection.blocked`), for the reason it gives.
  case blocked(reason: String)
  case unblocked

  // MARK: To consumers

  /// A `basic.deliver` on the task channel: a task, or another consumed message such as a direct reply to a publisher.
  case delivered(Delivery)
  /// The response to a `basic.get`, which is nil if the queue has no ready task.
  case getResponse(Delivery?)
  /// The response to a `basic.consume`.
  case consumeOK
  /// The broker has read the acks, nacks and rejects that were sent before `sendBarrier()`.
  case barrierReached
  /// The consumer has ended.
  ///
  /// Either the broker has sent `basic.cancel` because the queue was deleted or its leader has moved, or it has
  /// confirmed workq's own `basic.cancel` with `basic.cancel-ok`.
  case consumerCancelled

  /// A message to this process, from the queue of `listen(on:)`.
  case listenerDelivered(Delivery)
  /// The queue of `listen(on:)` is no longer consumed; the error is the broker's reason, if it has given one.
  case listenerClosed(AMQPError?)

  // MARK: To both

  /// The broker has closed the task channel, and everything that was in flight on it is lost.
  ///
  /// The next use of the connection opens a new task channel.
  indirect case channelClosed(AMQPError, isCausedByConsume: Bool)

  /// Whether the broker has refused a publish or a request to this user.
  var showsMissingPermission: Bool {
    switch self {
    case .channelClosed(let error, _), .queueResponse(_, .failure(let error)): error.kind == .accessRefused
    default: false
    }
  }
}
