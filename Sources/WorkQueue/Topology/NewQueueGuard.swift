package import AMQP
internal import SystemSupport

/// Tracks the queues that this process has created, until they would survive a crash of the broker.
///
/// The broker confirms messages in a queue whose definition is not on disk yet, so such a confirm promises nothing. The
/// guard's owner therefore neither publishes to a queue nor consumes it while `isUnflushed(_:)` is true. Other queues
/// are not affected. One `DefinitionFlush` runs at a time, and covers all queues that were created before it began.
package final class NewQueueGuard {
  /// The longest time for which RabbitMQ buffers a definition, which is two seconds, plus a margin.
  static let maxBufferTime: Duration = .milliseconds(2500)

  /// The queues for the next flush, with the connection details and the deadline of the newest queue.
  private struct Batch {
    let queues: Set<String>
    let workQueue: String
    let address: Address
    let options: Connection.Options
    let deadline: Instant
  }

  private var nextBatch: Batch?
  private var flush: DefinitionFlush?
  /// The queues that `flush` covers.
  private var flushingQueues: Set<String> = []

  package init() {}

  /// The connection of the running flush, for the owner's event loop.
  var connection: Connection? { flush?.connection }

  /// The latest time for the next call of `advance()`.
  var nextDeadline: Instant {
    if let flush { return flush.nextDeadline }
    return nextBatch == nil ? .never : .past
  }

  /// Returns whether the definition of a queue may still be only in the broker's memory.
  func isUnflushed(_ queue: String) -> Bool {
    flushingQueues.contains(queue) || nextBatch?.queues.contains(queue) == true
  }

  /// Adds a queue that has just been created over `connection`.
  ///
  /// The next `advance()` starts its flush.
  package func add(_ queue: String, createdOn connection: Connection) {
    // Other brokers have no quorum queues to flush with, and nothing is known about their buffers.
    guard connection.brokerVersion != nil else { return }
    let queues = (nextBatch.take()?.queues ?? []).union([queue])
    nextBatch = Batch(
      queues: queues, workQueue: RelatedQueueNames.workQueue(of: queue), address: connection.pinnedAddress,
      options: connection.options, deadline: .after(Self.maxBufferTime))
  }

  /// Continues the running flush and starts the next one, without blocking.
  ///
  /// - Returns: Whether a flush has finished, so that its queues can be used.
  @discardableResult
  func advance() -> Bool {
    flush?.advance()
    let hasFinished = flush?.isFinished == true
    if hasFinished {
      flush = nil
      flushingQueues = []
    }
    if flush == nil, let batch = nextBatch.take() {
      flushingQueues = batch.queues
      flush = DefinitionFlush(
        at: batch.address, options: batch.options, workQueue: batch.workQueue, deadline: batch.deadline)
    }
    assert(flushingQueues.isEmpty == (flush == nil), "a flush runs exactly while it covers a queue")
    return hasFinished
  }

  /// Blocks until all queues are on disk, which takes `maxBufferTime` at most.
  package func waitUntilFlushed() {
    advance()
    while let flush {
      var loop = EventLoop()
      loop.watch(flush.connection)
      loop.wait(until: flush.nextDeadline)
      advance()
    }
  }
}
