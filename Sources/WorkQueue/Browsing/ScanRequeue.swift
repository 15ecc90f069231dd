internal import AMQP

/// Returns the unacked tasks of a finished `QueueScan` to their original positions.
struct ScanRequeue {
  let queue: ScannedQueue
  /// For each channel that is set aside, the number of its unacked tasks, oldest channel first.
  let setAsideTaskCounts: [Int]
  /// The number of unacked tasks on the current channel.
  let unackedCount: Int
  let lastUnackedTag: UInt64?

  private var connection: Connection { queue.connection }
  private var rpcTimeout: Duration { connection.options.rpcTimeout }
  private var closesChannels: Bool {
    connection.brokerVersion?.countsEveryRequeue == true
  }

  /// Requeues the tasks, and waits until the broker has applied that, and the `ackCount` acks that were sent before.
  ///
  /// Up to RabbitMQ 4.2 the channel is closed, because `basic.nack` would put the tasks behind all other tasks of a
  /// queue without a delivery limit (`FailedTests`, "a look at some parked tasks keeps the order of all"). Closing the
  /// channel puts them at the front: first the tasks of up to 32 consumers in the order of the consumer tags, then the
  /// tasks from `basic.get`. From RabbitMQ 4.3 on `basic.nack` is used, because only a closed channel counts as a
  /// failed delivery there.
  ///
  /// - Returns: The number of tasks that have not come back, although the queue has no consumer.
  func perform(afterAckCount ackCount: Int, mayGetExtraTask: Bool) throws(AMQPError) -> Int {
    let session = connection.session
    if !setAsideTaskCounts.isEmpty { try connection.sendBarrier() }
    // The channel may take any time for the acks so far, as long as it keeps responding to the barriers among them.
    while connection.hasPendingBarrier {
      _ = try connection.nextEvent(gettingFrom: queue.name, within: rpcTimeout)
    }
    var results = try requeueSetAsideTasks()
    // The queue applies the acks before these requeues. After them, a `basic.get` would take a task out of its order.
    let hasQueueAppliedAcks = results.contains(.complete)
    var extraTask: Delivery?
    if ackCount > Connection.maxUnbufferedAcks, !hasQueueAppliedAcks, mayGetExtraTask {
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
    let taskCount = unackedCount + (extraTask == nil ? 0 : 1)
    let lastResult = try queue.requeue(taskCount: taskCount) { () throws(AMQPError) in
      guard !closesChannels else { return try connection.closeChannel() }
      for tag in [lastUnackedTag, extraTask?.tag.number].compactMap(\.self) {
        connection.settle(.init(session: session, number: tag), as: .nackRequeue, multiple: true)
      }
    }
    results.append(lastResult)
    return results.reduce(0) { sum, result in
      if case .missing(let count) = result { sum + count } else { sum }
    }
  }

  /// Requeues the tasks of the channels that are set aside, oldest channel first.
  ///
  /// A quorum queue orders these tasks by the arrival of their requeues, and channels overtake each other. So each
  /// channel waits until the ready count shows the tasks of the channel before it (`ManyTasksTests`).
  private func requeueSetAsideTasks() throws(AMQPError) -> [ScannedQueue.RequeueResult] {
    var results: [ScannedQueue.RequeueResult] = []
    var taskCounts = setAsideTaskCounts[...]
    var channelCount = 1
    while !taskCounts.isEmpty {
      let result = try queue.requeue(taskCount: taskCounts.prefix(channelCount).reduce(0, +)) {
        () throws(AMQPError) in
        for _ in 1...channelCount { try connection.requeueOldestSetAsideChannel(byClosing: closesChannels) }
      }
      results.append(result)
      taskCounts.removeFirst(channelCount)
      // If the queue drops tasks, the wait for each further channel would time out, too, so these go together.
      if case .missing = result { channelCount = taskCounts.count }
    }
    return results
  }
}
