package import AMQP
internal import SystemSupport

/// Keeps the tasks of retry and delay queues from falling due while their work queue is replaced.
///
/// A queue does not dead-letter an unacked task. So the hold receives the tasks at the head of each queue, up to one that
/// is not due soon; the tasks behind that one arrived later, and have the same delay. A task whose time has passed
/// meanwhile falls due when it is requeued, unless a policy delays requeues, as it would after any other reading.
package struct DueTaskHold {
  private static let signalPollInterval: Duration = .milliseconds(100)

  /// The hold's own connection, on which a quorum work queue must be deleted.
  ///
  /// Its requests share the channel of the tasks. So if this process is killed, the broker finishes a deletion before it
  /// releases the tasks, which would otherwise enter the dying queue.
  package private(set) var connection: Connection

  /// Holds the tasks of `queues`; after a stop signal, the hold is incomplete.
  ///
  /// - Throws: `unavailable` if another command keeps reading one of the queues.
  package init(
    queues: [QueueFamily.Member], near other: Connection, isDueSoon: (Message, QueueFamily.Member) -> Bool,
    reportWait: (String) -> Void
  ) throws(AMQPError) {
    connection = try other.openAnother()
    // A reader would return its tasks at any moment. All locks come first, because a refusal can replace the connection.
    for queue in queues {
      let lock = try ReadingLock.acquire(for: queue.name, on: &connection) { reportWait(queue.name) }
      guard lock != .timedOut else {
        throw AMQPError(
          .unavailable, operation: "hold back the tasks of queue '\(queue.name)'",
          detail: "another command is reading it")
      }
    }
    for queue in queues where Signals.stopSignal == nil {
      try holdTasks(of: queue.name) { isDueSoon($0, queue) }
      other.keepAlive()
    }
    guard Signals.stopSignal == nil else { return }
    // The barrier opens the channel if no queue had a task, and awaits the last responses otherwise.
    try connection.waitForBarrier(by: .after(connection.options.rpcTimeout))
    try connection.setAsideTaskChannelForRequests()
  }

  /// Throws if the broker has ended the hold, as it does when heartbeats or a limit close its channel.
  package func checkIsIntact(for workQueue: String) throws(AMQPError) {
    try connection.perform(.declarePassive(workQueue))
  }

  /// Requeues the tasks in their order, as `ScanRequeue` does, and releases the readers' locks.
  package func release() throws(AMQPError) {
    defer { connection.close() }
    // Up to RabbitMQ 4.2, the end of the channel keeps the order. Later, it would count as a failed delivery.
    guard connection.brokerVersion?.countsEveryRequeue == false else { return }
    try connection.requeueOldestSetAsideChannel(byClosing: false)
  }

  private func holdTasks(of queue: String, isDueSoon: (Message) -> Bool) throws(AMQPError) {
    let status: Queue.Status? = try connection.status(
      ofQueue: queue, retryTimeout: connection.options.rpcTimeout)
    guard let status, status.readyCount > 0 else { return }
    var targetCount: Int = Int(status.readyCount)
    var scan = QueueScan(queue: queue, readyCount: targetCount, on: connection)
    while !scan.isFinished {
      guard Signals.stopSignal == nil else { return }
      // The prefetch doubles, so that a queue whose first task is due tomorrow is hardly read.
      if let task = try scan.receiveNext(upTo: targetCount, maxPrefetch: max(1, scan.receivedCount)) {
        if !isDueSoon(task.message) { targetCount = min(targetCount, scan.receivedCount) }
      } else if !scan.isFinished {
        var loop = EventLoop()
        loop.watch(connection)
        loop.wait(until: min(scan.nextDeadline, .after(Self.signalPollInterval)))
      }
    }
  }
}
