import SystemSupport

@testable import AMQP
@testable import WorkQueue

/// A connected consumer whose subscription and responses the test sets.
final class FakeConsumer: MonitoredConsumer {
  let queue: TaskQueue
  var isConnected = true
  var wasConnected = true
  var awaitsDefinitionFlush = false
  var awaitsRedeliveries = false
  var isSubscribed = false
  var receivedCount = 0
  var hasFilledPrefetch = false
  var lastActivityTime = Instant.past
  private(set) var status: Queue.Status?
  private(set) var isDeclarePending = false
  var isGetPending = false

  init(_ queue: TaskQueue) { self.queue = queue }

  var isUnsubscribed: Bool { !isSubscribed }
  var isStatusPending: Bool { isDeclarePending || isGetPending }

  func requestStatus() { isDeclarePending = true }

  func verifyEmptyStatus() { isGetPending = true }

  /// Responds to the pending passive declare.
  func respond(ready: UInt32, consumers: UInt32 = 1) {
    precondition(isDeclarePending, "no passive declare is pending")
    isDeclarePending = false
    status = Queue.Status(name: queue.name, readyCount: ready, consumerCount: consumers)
  }
}
