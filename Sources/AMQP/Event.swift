/// What the broker sends, as `Connection.nextEvent(within:)` reports it.
///
/// The end of the connection is an error, not an event.
package enum Event: Equatable, Sendable {
  /// The log-in is complete.
  case opened
  /// The answer to a question.
  indirect case queueResponse(QueueRequest, Result<Queue.Status, AMQPError>)

  // MARK: To publishers

  /// The broker confirms (`basic.ack`) or refuses (`basic.nack`) the message with this publish tag, or all up to it.
  /// A returned message is confirmed, too, after its return.
  case confirmed(tag: UInt64, multiple: Bool, accepted: Bool)
  /// A mandatory message that was not routed; its confirm follows.
  indirect case returned(Delivery, reason: String)
  /// The broker blocks this connection (`connection.blocked`), for the reason it gives.
  case blocked(reason: String)
  case unblocked

  // MARK: To consumers

  case delivered(Delivery)
  /// The reply to a `basic.get`; nil when no task waits.
  case getResponse(Delivery?)
  /// The reply to a `basic.consume`.
  case consumeOK
  /// The broker has read the settlements that were sent before `sendBarrier()`.
  case barrierReached
  /// The consumer has ended: the queue was deleted, or its leader moved (`basic.cancel`), or we asked for it
  /// (`basic.cancel-ok`).
  case consumerCancelled

  /// A message to this process, from the queue of `listen(on:)`.
  case listenerDelivered(Delivery)
  /// That queue is not consumed any more, for this reason if the broker gives one.
  case listenerClosed(AMQPError?)

  // MARK: To both

  /// The broker closed the channel: everything in flight on it is lost. The next use opens the channel again.
  indirect case channelClosed(AMQPError, isCausedByConsume: Bool)
}
