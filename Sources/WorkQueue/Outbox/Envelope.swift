package import AMQP

/// A message and its destination.
package struct Envelope: Equatable, Sendable {
  /// The estimated size of everything but the body, in bytes.
  private static var estimatedOverhead: Int { 256 }

  package var message: Message
  /// The name of the exchange.
  ///
  /// The default exchange, whose name is empty, routes a message to the queue that the routing key names.
  package var exchange: String
  package var routingKey: String
  /// How long the message waits in a delay queue before it reaches its work queue.
  package var delay: Duration?
  /// For a saved parked task, the work queue whose failed queue the routing key names; the spool does not store this.
  package var parkedFrom: String?
  /// Whether `peek --all` has saved the task with its state; the spool does not store this.
  package var hasSavedState: Bool = false
  /// Whether the user ID is that of a saved task, and is dropped if the broker refuses it; the spool does not store this.
  package var hasSavedUserID: Bool = false
  /// Whether the delivery time is that of a saved task, and is dropped if the broker obeys it; the spool does not store this.
  package var hasSavedDeliveryTime: Bool = false

  package init(_ message: Message, exchange: String = "", routingKey: String, delay: Duration? = nil) {
    self.message = message
    self.exchange = exchange
    self.routingKey = routingKey
    self.delay = delay
  }

  /// The retry or delay queue that the routing key names.
  package var namedDelayQueue: DelayQueue? {
    guard exchange.isEmpty, let queue = DelayQueue(name: routingKey), !queue.workQueue.isEmpty else {
      return nil
    }
    return queue
  }

  /// A value that identifies the destination.
  ///
  /// Delayed tasks count as a destination of their own, because they are published to delay queues.
  package var destinationKey: [String] { [exchange, routingKey] + (delay == nil ? [] : ["delayed"]) }

  /// The approximate size of the envelope in memory, in bytes.
  var estimatedByteCount: Int { message.body.count + Self.estimatedOverhead }
}
