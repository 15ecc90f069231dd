internal import AMQP
internal import SystemSupport

/// The delay queues that may be so new that RabbitMQ still ignores their `x-message-ttl`.
///
/// Up to RabbitMQ 4.0, a second client can find a quorum queue, and publish to it, before the declare of the first client
/// has configured it (`rabbit_quorum_queue:start_cluster`; `DelayQueueRaceTests`). That message never expires. Only the
/// head of a queue expires, so the message also blocks all later messages for good.
///
/// The cure is to give a message its delay as the property `expiration`, which the broker removes when it dead-letters
/// the message. But a program that moves the message by hand keeps the property, and the task could then expire in its
/// work queue. So only the messages of the first few seconds get the property.
///
/// This is a class that is created on demand, like the cache of `KnownQueues`.
final class NewDelayQueues {
  /// For how long a queue counts as new.
  private static let period: Duration = .seconds(5)

  /// Until when each queue counts as new, by name.
  ///
  /// An entry outlives its time and the connection, so that a reconnect does not make an old queue new again.
  private var deadlines: [String: Instant] = [:]

  /// Records the response to a declare of a delay queue, passive or not.
  func recordDeclare(of queue: DelayQueue, response: QueueResponse, at now: Instant) {
    switch response {
    case .failure(let error):
      // The queue is missing, so this client or another one is about to create it.
      if error.kind == .notFound { deadlines[queue.name] = now + Self.period }
    case .success(let status):
      guard deadlines[queue.name] == nil else { return }
      // Workers often fail together, so a third worker can find the task of a second one in a queue that is still new.
      // Publishers do not allow for that: most live for less than `period`, so every delayed task would get the property.
      let mayBeNew = status.readyCount == 0 || queue.purpose == .retry
      deadlines[queue.name] = mayBeNew ? now + Self.period : .past
    }
  }

  /// Forgets a queue that has been deleted, because the next queue of that name is a new one.
  func forget(_ name: String) { deadlines[name] = nil }

  /// Returns the `expiration` for a message to this queue, or nil if the queue is no new delay queue.
  func expiration(forQueue name: String, at now: Instant) -> String? {
    guard let deadline = deadlines[name], now < deadline, let queue = DelayQueue(name: name) else {
      return nil
    }
    return "\(queue.delayMilliseconds)"
  }
}
