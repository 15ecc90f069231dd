internal import AMQP
internal import SystemSupport

/// What `QueuePrioritizer`, `ExitMonitor` and `Drain` know about the consumer of a queue.
///
/// `Consumer` implements this over a connection, and unit tests implement it without one.
protocol MonitoredConsumer: AnyObject {
  var queue: TaskQueue { get }
  /// Whether the queue was found on the current connection.
  var isConnected: Bool { get }
  /// Whether the queue was found on any connection so far.
  var wasConnected: Bool { get }
  /// Whether the worker has just created the queue, and does not consume it until the broker has written it to disk.
  var awaitsDefinitionFlush: Bool { get }
  /// Whether the queue has orphaned tasks whose redeliveries may still come to this worker.
  var awaitsRedeliveries: Bool { get }

  /// Whether `basic.consume-ok` has arrived, and `basic.cancel` was not sent.
  var isSubscribed: Bool { get }
  /// Whether there is no subscription, not even one that is starting or ending, so that no delivery is on its way.
  var isUnsubscribed: Bool { get }
  /// The number of deliveries to the current subscription.
  var receivedCount: Int { get }
  /// Whether the current subscription has received as many deliveries as its prefetch.
  var hasFilledPrefetch: Bool { get }
  /// When the last subscription began or the last delivery arrived, whichever is later.
  var lastActivityTime: Instant { get }

  /// The response to the last passive declare, less the deliveries since; nil before the first, and after a failed one.
  var status: Queue.Status? { get }
  /// Whether a passive declare or the `basic.get` of `verifyEmptyStatus()` awaits its response.
  var isStatusPending: Bool { get }
  /// Sends a passive declare to update `status`, unless one is pending.
  func requestStatus()
  /// Sends `basic.get`, to which even a busy queue responds truthfully; a task that it fetches is a delivery like any other.
  func verifyEmptyStatus()
}

extension MonitoredConsumer {
  /// The number of ready tasks in the queue, or zero if that is unknown.
  var readyCount: Int { Int(status?.readyCount ?? 0) }
}
