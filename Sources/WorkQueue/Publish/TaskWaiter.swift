package import AMQP
package import SystemSupport

/// Waits until workers have ended the tasks of a publish (`--wait`).
///
/// 1. Workers say how tasks end in a queue that is declared before the first task is published, and read after the last one. It
///    outlives lost connections, restarts and nodes; an end that comes twice counts once.
/// 2. When nothing is said for a while, it looks for the rest: tasks that are in no queue, and that no worker has, are lost. That
///    is never certain: a worker that stops during an alarm cannot say what it has done, and a broker that returns tasks to a
///    full queue shows them nowhere.
package final class TaskWaiter {
  package enum Event {
    case completed(Completion)
    /// The connection is lost; the next attempt is in `retry`.
    case disconnected(AMQPError, retryDelay: Duration)
    /// Tasks wait in this queue, and nobody takes them.
    case noWorker(queue: String)
    /// Some of the queue's consumers do not say how tasks end: other programs, or workers that nobody can ask or of earlier
    /// versions.
    case nonReportingConsumers(Int, queue: String)
    /// Why the rest of the tasks cannot be looked for.
    case lossCheckFailed(AMQPError)
    /// Time has passed.
    case tick
  }

  package typealias Report = (Event, AwaitedTasks) -> Void

  private static let tickInterval = Duration.milliseconds(500)

  package let workQueue: String
  /// The name of the queue for the ends.
  package let completionQueue: String
  package private(set) var tasks = AwaitedTasks()
  /// How many are lost.
  package private(set) var lostCount = 0
  /// Whether the tasks have passed through other queues, too.
  package var involvesOtherQueues: Bool {
    usesExchange || delayQueuesByWorkQueue.keys.contains { $0 != workQueue }
  }
  private var connector: ReconnectingConnection
  /// The queues of the tasks, each with those in which its tasks are delayed.
  private var delayQueuesByWorkQueue: [String: Set<String>] = [:]
  /// Whether tasks were published to an exchange, so that other queues may have them.
  private var usesExchange = false

  /// When to look for the rest, and whether the last look has found none.
  private var lossCheckBackoff = Backoff(from: .seconds(6), to: .seconds(60))
  private var (nextLossCheckAt, didLastCheckFindNoTasks) = (Instant.never, false)
  /// How many looks have found consumers of a queue that do not say how tasks end.
  private var nonReportingCheckCounts: [String: Int] = [:]
  /// Queues without a worker, each of which is reported once.
  private var queuesReportedWithoutWorker: Set<String> = []
  private var hasReportedLossCheckFailure = false

  /// For the tasks of a publish to `workQueue`; the documented permissions of workers allow such a name for the queue.
  package init(workQueue: String, brokers: BrokerList, options: Connection.Options) {
    self.workQueue = workQueue
    completionQueue = "\(workQueue).worker.\(String(UInt32.random(in: 0x1000_0000...(.max)), radix: 16))"
    connector = ReconnectingConnection(brokers: brokers, options: options, retryTimeout: nil)
  }

  /// A task is published.
  package func add(_ task: PublishTask) {
    tasks.add(task.number)
    if task.envelope.exchange.isEmpty {
      delayQueuesByWorkQueue[task.queue, default: []].insert(task.routingKey)
    } else {
      usesExchange = true
    }
  }

  /// Waits until all tasks have ended, a signal arrives or the time is over.
  ///
  /// - Throws: why the ends cannot be read any more.
  package func wait(until end: Instant, report: Report) throws(AMQPError) {
    Signals.interruptRequests(afterSignalCount: 1)
    while tasks.pendingCount > 0, Signals.stopSignal == nil, !end.hasPassed {
      do throws(AMQPError) {
        try connector.connectIfDue()
        while let event = try connector.nextEvent() { try handle(event, report: report) }
        if nextLossCheckAt.hasPassed { try checkForLostTasks(report: report) }
      } catch {
        guard error.isTransient else { throw error }
        (nextLossCheckAt, didLastCheckFindNoTasks) = (.never, false)
        report(.disconnected(error, retryDelay: connector.handleDisconnect(error) ?? .zero), tasks)
      }
      report(.tick, tasks)
      guard tasks.pendingCount > 0 else { break }
      var loop = EventLoop()
      loop.watch(connector.connection)
      loop.watch(Interruption.connectDescriptor)
      let nextAttempt = connector.connection == nil ? connector.nextAttemptAt : .never
      loop.wait(until: min(end, nextAttempt, .after(Self.tickInterval)))
    }
  }

  /// Deletes the queue: workers say nothing more then.
  package func deleteQueueAndClose(connectIfNeeded connects: Bool = false) {
    if connects { _ = try? connector.open() }
    // Without a connection, it expires.
    try? connector.connection?.send(.delete(completionQueue))
    connector.connection?.close(isInterruptible: false)
    connector.dropConnection()
  }

  private func handle(_ event: AMQP.Event, report: Report) throws(AMQPError) {
    switch event {
    case .opened, .consumerCancelled:
      try connector.connection?.consume(
        queue: completionQueue, consumerTag: "", prefetch: 1000, manualAck: true)
    case .consumeOK:
      connector.recordSuccess()
      nextLossCheckAt = .after(lossCheckBackoff.nextDelay())
    case .delivered(let notice):
      for end in Completion.all(in: notice.message) {
        if end.status == .forwarded {
          delayQueuesByWorkQueue[end.reason] = delayQueuesByWorkQueue[end.reason] ?? []
        } else if tasks.record(end) {
          report(.completed(end), tasks)
        }
      }
      connector.connection?.settle(notice.tag, as: .ack)
      (lossCheckBackoff, didLastCheckFindNoTasks) = (Backoff(from: .seconds(6), to: .seconds(60)), false)
      nextLossCheckAt = .after(lossCheckBackoff.nextDelay())
    case .channelClosed(let error, _): throw error
    default: break
    }
  }

  // MARK: Lost tasks

  /// Looks for the rest of the tasks; what is nowhere twice, and has no end meanwhile, is lost.
  private func checkForLostTasks(report: Report) throws(AMQPError) {
    guard let address = connector.connection?.address else { return }
    nextLossCheckAt = .after(lossCheckBackoff.nextDelay())
    let wasEmptyBefore = didLastCheckFindNoTasks
    do throws(AMQPError) {
      didLastCheckFindNoTasks = try checkAllQueuesAreIdle(at: address, report: report)
    } catch {
      didLastCheckFindNoTasks = false
      guard !error.isTransient, !hasReportedLossCheckFailure else { return }
      hasReportedLossCheckFailure = true
      return report(.lossCheckFailed(error), tasks)
    }
    while let event = try connector.nextEvent() { try handle(event, report: report) }
    guard didLastCheckFindNoTasks, wasEmptyBefore else { return }
    let reason = "no queue contains it, and no worker runs it; it may be done"
    for number in tasks.pendingNumbers {
      let end = Completion(taskNumber: number, status: .lost, reason: reason)
      _ = tasks.record(end)
      lostCount += 1
      report(.completed(end), tasks)
    }
  }

  /// Whether nothing waits in the queues of the tasks, and nothing runs.
  private func checkAllQueuesAreIdle(at address: Address, report: Report) throws(AMQPError) -> Bool {
    var link = try Connection.open(to: address, options: connector.options)
    defer { link.close() }
    var isEmpty = !usesExchange
    for queue in delayQueuesByWorkQueue.keys where link.blockedReason == nil {
      if try !checkQueueIsIdle(queue, on: &link, report: report) { isEmpty = false }
    }
    return isEmpty && link.blockedReason == nil
  }

  private func checkQueueIsIdle(_ queue: String, on link: inout Connection, report: Report) throws(AMQPError)
    -> Bool
  {
    // Workers come first: a task that fails meanwhile is in a queue then.
    var fleet = QueueWorkers(queue: queue)
    do throws(AMQPError) { fleet = try QueueWorkers.collect(forQueue: queue, on: &link)[0] } catch {
      guard error.kind == .notFound else { throw error }
    }
    // What is asked behind these requests has no answer during an alarm.
    guard link.blockedReason == nil else { return false }
    let silent = fleet.unresponsiveConsumerCount + fleet.replies.count { $0.pendingCompletionCount == nil }
    if silent > 0 {
      nonReportingCheckCounts[queue, default: 0] += 1
      // Only at the second look: a worker that connects needs a moment.
      if nonReportingCheckCounts[queue] == 2 { report(.nonReportingConsumers(silent, queue: queue), tasks) }
    }
    guard
      try !mayContainTasks(
        QueueFamily(workQueue: queue, relatedNames: delayQueuesByWorkQueue[queue] ?? []), on: &link)
    else {
      if fleet.consumerCount == 0, queuesReportedWithoutWorker.insert(queue).inserted {
        report(.noWorker(queue: queue), tasks)
      }
      return false
    }
    let isRunning = fleet.replies.contains {
      $0.runningCount + $0.prefetchedCount + ($0.pendingCompletionCount ?? 0) > 0
    }
    guard fleet.unresponsiveConsumerCount == 0, !isRunning else { return false }
    // It may delay a retry itself (`work --retry-by broker`), which nobody sees.
    if BrokerVersion(serverVersion: link.serverVersion)?.supportsDelayedRetry == true,
      try link.detectType(ofQueue: queue) == "quorum"
    {
      return false
    }
    // Not before: the broker logs each of these that is missing.
    let listed = try QueueRegistry.read(at: link.address, options: link.options)[queue] ?? []
    let retries = QueueFamily(
      workQueue: queue, retryDelays: RetryPolicy().possibleDelays, registeredNames: listed, now: 0)
    return try !mayContainTasks(retries.filtered(byRoles: .retry, .delay), on: &link)
  }

  private func mayContainTasks(_ family: QueueFamily, on link: inout Connection) throws(AMQPError) -> Bool {
    var probe = QueueStatusReader(families: [family])
    return try probe.readQueues(on: &link).contains {
      $0.error != nil || $0.status.map { $0.readyCount > 0 } == true
    }
  }
}
