import SystemSupport

@testable import AMQP
@testable import WorkQueue

/// A connected consumer whose subscription and responses the test sets.
final class FakeConsumer: MonitoredConsumer {
  let queue: TaskQueue
  var isConnected = true
  var wasConnected = true
  var awaitsDefinitionFlush = false
  var awaitsStale = false
  var isOn = false
  var taken = 0
  var isFull = false
  var lastTask = Instant.past
  private(set) var status: Queue.Status?
  private(set) var isLookedAt = false

  init(_ queue: TaskQueue) { self.queue = queue }

  var isOff: Bool { !isOn }

  func look() { isLookedAt = true }

  /// Responds to the pending passive declare.
  func respond(ready: UInt32, consumers: UInt32 = 1) {
    precondition(isLookedAt, "no passive declare is pending")
    isLookedAt = false
    status = Queue.Status(name: queue.name, readyCount: ready, consumerCount: consumers)
  }
}
