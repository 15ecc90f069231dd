internal import AMQP
internal import SystemSupport

/// Returns the unacked tasks of a finished `QueueScan` to their original positions.
struct ScanRequeue {
  /// How long to wait for a requeue if the queue has other consumers, which take the requeued tasks at once.
  static let timeoutWithConsumers: Duration = .milliseconds(100)

  let queue: ScannedQueue
  /// For each channel that is set aside, the number of its unacked tasks, oldest channel first.
  let setAsideTaskCounts: [Int]
  /// The number of unacked tasks on the current channel.
  let unackedCount: Int
  let lastUnackedTag: UInt64?
  let hasOtherConsumers: Bool
  /// The number of tasks that the scan has not received.
  let unreadCount: Int

  private var connection: Connection { queue.connection }
  private var rpcTimeout: Duration { connection.options.rpcTimeout }
  private var closesChannels: Bool {
    BrokerVersion(serverVersion: connection.serverVersion)?.countsEveryRequeue == true
  }

  /// Requeues the tasks, and waits until the broker has applied that, and the `ackCount` acks that were sent before.
  ///
  /// Up to RabbitMQ 4.2 the channel is closed, because `basic.nack` would put the tasks behind all other tasks of a
  /// queue without a delivery limit (`FailedTests`, "a look at some parked tasks keeps the order of all"). Closing the
  /// channel puts them at the front: first the tasks of up to 32 consumers in the order of the consumer tags, then the
  /// tasks from `basic.get`. From RabbitMQ 4.3 on `basic.nack` is used, because only a closed channel counts as a
  /// failed delivery there.
  func perform(afterAckCount ackCount: Int) throws(AMQPError) {
    let heldCount = setAsideTaskCounts.reduce(unackedCount, +)
    let expectedReadyCount = unreadCount + heldCount
    let session = connection.session
    if !setAsideTaskCounts.isEmpty { try connection.sendBarrier() }
    try waitForPendingBarriers()
    // The queue applies the acks before these requeues. After them, a `basic.get` would take a task out of its order.
    let hasQueueAppliedAcks = try requeueSetAsideTasks(keepsOrder: !hasOtherConsumers)
    var extraTask: Delivery?
    if ackCount > Connection.maxUnbufferedAcks, !hasQueueAppliedAcks {
      // The broker would lose buffered acks together with the channel. It responds to `basic.get` behind these acks.
      do throws(AMQPError) {
        extraTask = try connection.getTask(of: queue.name, within: rpcTimeout)
      } catch  where error.kind == .unsupported {
        // The queue has a single active consumer, and the broker has closed the channel.
      }
    }
    // The passive declares below use other channels, and can overtake the acks. If the process then ended by a signal,
    // the broker would drop the unprocessed acks, and their tasks would be in the queue beside their copies (story
    // `stopped-peek`).
    if ackCount > 0 { try connection.waitForBarrier(by: .after(rpcTimeout)) }
    if closesChannels {
      try connection.closeChannel()
    } else {
      for tag in [lastUnackedTag, extraTask?.tag.number].compactMap(\.self) {
        connection.settle(.init(session: session, number: tag), as: .nackRequeue, multiple: true)
      }
    }
    try queue.waitForRequeue(
      untilReadyCount: expectedReadyCount, deadlineWithConsumers: .after(Self.timeoutWithConsumers))
  }

  /// Waits until the channel has processed the acks so far, for as long as it keeps responding to the barriers among them.
  private func waitForPendingBarriers() throws(AMQPError) {
    while connection.hasPendingBarrier {
      _ = try connection.nextEvent(gettingFrom: queue.name, within: rpcTimeout)
    }
  }

  /// Requeues the tasks of the channels that are set aside, oldest channel first.
  ///
  /// A quorum queue orders these tasks by the arrival of their requeues, and channels overtake each other. So with
  /// `keepsOrder`, each channel waits until the ready count shows the tasks of the channel before it.
  ///
  /// - Returns: Whether there were such channels, and the ready count has shown the tasks of all of them.
  private func requeueSetAsideTasks(keepsOrder: Bool)
    throws(AMQPError) -> Bool
  {
    guard !setAsideTaskCounts.isEmpty else { return false }
    var lastReadyCount = keepsOrder ? try queue.fetchStatus().map { Int($0.readyCount) } : nil
    for taskCount in setAsideTaskCounts {
      try connection.requeueOldestSetAsideChannel(byClosing: closesChannels)
      guard let expectedCount = lastReadyCount.map({ $0 + taskCount }) else { continue }
      let readyCount = try queue.waitForRequeue(untilReadyCount: expectedCount)
      // If tasks expire, or a worker has started, each further wait would time out, too.
      lastReadyCount = readyCount >= expectedCount ? readyCount : nil
    }
    return lastReadyCount != nil
  }
}
