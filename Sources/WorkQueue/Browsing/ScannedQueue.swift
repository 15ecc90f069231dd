internal import AMQP
internal import SystemSupport

/// Counts the tasks of the queue of a `QueueScan` by passive declares, although the scan keeps that queue busy.
struct ScannedQueue {
  /// What the ready count shows about a requeue.
  enum RequeueResult: Equatable {
    case complete
    /// Tasks are not ready, but consumers may have them, or their delay may be over.
    case unknown
    /// Tasks are not ready although the queue has no consumer.
    case missing(count: Int)
  }

  /// How long to wait for the ready count to rise further after a requeue.
  private static let requeueTimeout: Duration = .seconds(5)
  /// How long to wait for a requeue beside other consumers, which may take the requeued tasks at once.
  private static let timeoutWithConsumers: Duration = .milliseconds(100)
  /// How long to wait for a requeue beside consumers that were not there before, and may be the scan's own.
  private static let timeoutWithNewConsumers: Duration = .seconds(1)
  /// By how much each requeued task extends the timeouts with consumers.
  private static let timeoutPerTask: Duration = .microseconds(400)

  let name: String
  /// Whether the queue had consumers before the scan began.
  let hasOtherConsumers: Bool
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

  /// Waits briefly until the queue counts no consumer, so that a script's next command does not take the scan for a worker.
  ///
  /// A quorum queue counts a cancelled consumer until its last acks are on the disk (`MoveFaultTests`). An error only ends
  /// the wait, because the scan's work is complete.
  func waitUntilOwnConsumersAreGone() {
    guard !hasOtherConsumers else { return }
    let deadline = Instant.after(Self.timeoutWithNewConsumers)
    var backoff = Backoff(from: .milliseconds(2), to: .milliseconds(20))
    while let status = try? connection.status(ofQueue: name, retryTimeout: Self.timeoutWithNewConsumers),
      status.consumerCount > 0, !deadline.hasPassed
    {
      EventLoop.wait(for: [], until: .after(backoff.nextDelay(jitter: 1)))
    }
  }

  /// Calls `send`, which requeues `taskCount` tasks, and waits until the queue has them.
  func requeue(taskCount: Int, by send: () throws(AMQPError) -> Void) throws(AMQPError) -> RequeueResult {
    let readyCount = taskCount > 0 ? try fetchStatus()?.readyCount : nil
    try send()
    return try waitForRequeue(of: taskCount, besideReadyCount: Int(readyCount ?? 0))
  }

  /// Polls the queue until its ready count has risen from `otherCount` by `taskCount`, or has stopped rising.
  ///
  /// - Throws: `notFound` if the queue is gone.
  func waitForRequeue(of taskCount: Int, besideReadyCount otherCount: Int) throws(AMQPError) -> RequeueResult
  {
    let baseTimeout = hasOtherConsumers ? Self.timeoutWithConsumers : Self.timeoutWithNewConsumers
    let deadlineWithConsumers = Instant.after(baseTimeout + Self.timeoutPerTask * taskCount)
    var deadline = Instant.after(Self.requeueTimeout)
    var backoff = Backoff(from: .milliseconds(2), to: .milliseconds(20))
    var returnedCount = 0
    while let status = try fetchStatus() {
      let isRising = Int(status.readyCount) - otherCount > returnedCount
      if isRising {
        returnedCount = Int(status.readyCount) - otherCount
        deadline = .after(Self.requeueTimeout)
      }
      if returnedCount >= taskCount { return .complete }
      // Beside workers, the count never shows all tasks.
      if hasOtherConsumers, !isRising, 2 * returnedCount >= taskCount { return .complete }
      if hasOtherConsumers || status.consumerCount > 0 {
        if min(deadline, deadlineWithConsumers).hasPassed { return .unknown }
      } else if DelayQueue.isDelayQueueName(name) {
        // A quorum queue counts the scan's cancelled consumers until it has their tasks, so the other tasks were due.
        return .unknown
      } else if deadline.hasPassed {
        return .missing(count: taskCount - returnedCount)
      }
      _ = try connection.nextEvent(within: backoff.nextDelay(jitter: 1))
    }
    let detail = "it was deleted during the reading, with all its tasks"
    throw AMQPError(.notFound, operation: "read queue '\(name)'", detail: detail, reason: .vanishedQueue)
  }
}
