package import AMQP

/// Something that the user should learn while messages are published.
package enum OutboxEvent: Equatable, Sendable {
  case connected(serverVersion: String, address: Address)
  /// The broker has returned a message because its queue is missing, so the queue is declared.
  case declaring(queue: String)
  case queueSetup(QueueSetupEvent)
  /// The queue for a task's `--delay` was missing, and has been created.
  case createdDelayQueue(DelayQueue)
  /// The broker has sent `connection.blocked`, and the publisher waits for at most `timeout`.
  case blocked(reason: String, timeout: Duration)
  case unblocked
  /// The broker has refused a message by closing the channel before it had confirmed this many earlier messages.
  ///
  /// The earlier messages are sent again, although their queues may have them already.
  case sentTwice(count: Int)
  /// For the first time, a task was nacked or has failed with another recoverable error, such as a confirm timeout.
  ///
  /// Such tasks are retried for `timeout` after the last confirm.
  case nacked(reason: String, timeout: Duration)
  /// The connection has failed, and the next attempt follows after `retryDelay`.
  ///
  /// A delay of zero means that another broker is tried at once.
  case disconnected(AMQPError, unconfirmedCount: Int, retryDelay: Duration)
}
