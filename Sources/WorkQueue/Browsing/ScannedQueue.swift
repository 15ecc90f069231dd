internal import AMQP
internal import SystemSupport

/// Counts the tasks of the queue of a `QueueScan` by passive declares, although the scan keeps that queue busy.
struct ScannedQueue {
  /// How long to wait for the ready count to rise further after a requeue.
  private static let requeueTimeout: Duration = .seconds(5)
  private static let requeuePollInterval: Duration = .milliseconds(20)

  let name: String
  let connection: Connection

  /// Declares the queue passively, and returns nil if it does not exist.
  func fetchStatus() throws(AMQPError) -> Queue.Status? {
    do throws(AMQPError) {
      return try connection.status(ofQueue: name, retryTimeout: connection.options.rpcTimeout)
    } catch {
      guard error.kind == .unavailable, error.reason != .channelLimit else { throw error }
      // A classic queue responds to nothing while it requeues very many tasks, which `status(ofQueue:retryTimeout:)`
      // takes for a dead node. So the queue gets the full RPC timeout (`QueueScanTests`).
      return try connection.perform(.declarePassive(name))
    }
  }

  /// Polls the queue until it has the expected number of ready tasks, or until that number stops rising.
  ///
  /// Consumers take requeued tasks at once, so from `deadlineWithConsumers` on, the wait also ends if there is a consumer.
  ///
  /// - Returns: The last ready count.
  @discardableResult
  func waitForRequeue(
    untilReadyCount expectedCount: Int, deadlineWithConsumers: Instant = .never
  ) throws(AMQPError) -> Int {
    var deadline = Instant.after(Self.requeueTimeout)
    var highestReadyCount = 0
    while let status = try fetchStatus() {
      let readyCount = Int(status.readyCount)
      if readyCount > highestReadyCount {
        highestReadyCount = readyCount
        deadline = .after(Self.requeueTimeout)
      }
      let isConsumed = status.consumerCount > 0 && deadlineWithConsumers.hasPassed
      if readyCount >= expectedCount || deadline.hasPassed || isConsumed { return readyCount }
      _ = try connection.nextEvent(within: Self.requeuePollInterval)
    }
    return 0
  }
}
