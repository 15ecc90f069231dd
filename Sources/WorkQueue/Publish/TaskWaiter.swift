package import AMQP
package import SystemSupport

/// Waits until workers have completed the tasks of `publish --wait`.
///
/// 1. Workers publish completions to a queue that is declared before the first task is published, and consumed after
///    the last task. The queue survives lost connections, restarts and failed nodes. A duplicate completion counts
///    once.
/// 2. When no completion arrives for a while, the waiter searches for the pending tasks. A task that is in no queue and
///    that no worker holds is reported as lost. That is never certain: a worker that stops during an alarm cannot
///    publish its completions, and no count includes the tasks that the broker is still dead-lettering to a full queue.
package final class TaskWaiter {
  package enum Event {
    case completed(Completion)
    /// The connection was lost, and the next attempt follows after `retryDelay`.
    case disconnected(AMQPError, retryDelay: Duration)
    /// Tasks are waiting for this queue, which has no consumer.
    case noWorker(queue: String)
    /// This number of the queue's consumers are not known to publish completions.
    ///
    /// They are other programs, workers that get no control requests, or workers of earlier versions.
    case nonReportingConsumers(Int, queue: String)
    /// The search for lost tasks has failed with a permanent error.
    case lossCheckFailed(AMQPError)
    /// A turn of the loop has passed; the loop waits for at most half a second.
    case tick
  }

  package typealias Report = (Event, AwaitedTasks) -> Void

  private static let tickInterval: Duration = .milliseconds(500)
  private static let completionPrefetch: UInt16 = 1000
  /// The delays between the loss checks, from the last completion on.
  private static let initialLossCheckBackoff: Backoff = Backoff(from: .seconds(6), to: .seconds(60))
  /// The number of loss checks that must find consumers without completions before these are reported.
  ///
  /// One check is not enough, because a worker that has just connected needs a moment to reply to control requests.
  private static let checksBeforeReportingConsumers: Int = 2

  package let workQueue: String
  /// The name of the queue to which workers publish the completions.
  package let completionQueue: String
  package private(set) var tasks: AwaitedTasks = AwaitedTasks()
  /// The number of tasks that were reported as lost.
  package private(set) var lostCount: Int = 0
  private var connector: ReconnectingConnection
  /// The work queues of the tasks, each with the queues to which its tasks were published, such as delay queues.
  private var publishedQueuesByWorkQueue: [String: Set<String>] = [:]
  /// Whether tasks were published to a named exchange, so that unknown queues may have them.
  private var usesExchange: Bool = false

  private var lossCheckBackoff: Backoff = TaskWaiter.initialLossCheckBackoff
  private var nextLossCheckAt: Instant = .never
  /// Whether the last loss check has found no task, and no completion has arrived since.
  private var didLastCheckFindNoTasks: Bool = false
  /// For each queue, the number of loss checks that have found consumers that publish no completions.
  private var nonReportingCheckCounts: [String: Int] = [:]
  private var queuesReportedWithoutWorker: Set<String> = []
  private var hasReportedLossCheckFailure: Bool = false

  /// Makes a waiter for the tasks that are published to `workQueue`.
  ///
  /// The name of the completion queue follows a pattern that the documented permissions of workers cover.
  package init(workQueue: String, brokers: BrokerList, options: Connection.Options) {
    let eightHexDigits = String(UInt32.random(in: 0x1000_0000...(.max)), radix: 16)
    self.workQueue = workQueue
    completionQueue = "\(workQueue).worker.\(eightHexDigits)"
    connector = ReconnectingConnection(brokers: brokers, options: options, retryTimeout: nil)
  }

  /// Whether the tasks may have passed through other work queues than `workQueue`.
  package var involvesOtherQueues: Bool {
    usesExchange || publishedQueuesByWorkQueue.keys.contains { $0 != workQueue }
  }

  /// Adds a task that has been published.
  package func add(_ task: PublishTask) {
    tasks.add(task.number)
    if task.envelope.exchange.isEmpty {
      publishedQueuesByWorkQueue[task.queue, default: []].insert(task.routingKey)
    } else {
      usesExchange = true
    }
  }

  /// Blocks until every task has a completion, a signal arrives, or the deadline passes.
  ///
  /// - Throws: A permanent error because of which the completions cannot be consumed.
  package func wait(until deadline: Instant, report: Report) throws(AMQPError) {
    Signals.interruptRequests(afterSignalCount: 1)
    while tasks.pendingCount > 0, Signals.stopSignal == nil, !deadline.hasPassed {
      do throws(AMQPError) {
        try connector.connectIfDue()
        try pollBroker(report: report)
        if nextLossCheckAt.hasPassed { try checkForLostTasks(report: report) }
      } catch {
        guard error.isTransient else { throw error }
        nextLossCheckAt = .never
        didLastCheckFindNoTasks = false
        let retryDelay = connector.handleDisconnect(error)
        report(.disconnected(error, retryDelay: retryDelay ?? .zero), tasks)
      }
      report(.tick, tasks)
      guard tasks.pendingCount > 0 else { break }
      var loop = EventLoop()
      loop.watch(connector.connection)
      loop.watch(Interruption.connectDescriptor)
      let nextAttempt = connector.connection == nil ? connector.nextAttemptAt : .never
      loop.wait(until: min(deadline, nextAttempt, .after(Self.tickInterval)))
    }
  }

  /// Deletes the completion queue, which drops all later completions, and closes the connection.
  package func deleteQueueAndClose(connectIfNeeded: Bool = false) {
    if connectIfNeeded { _ = try? connector.open() }
    // Without a connection, the queue stays until it expires.
    try? connector.connection?.send(.delete(completionQueue))
    connector.connection?.close(isInterruptible: false)
    connector.dropConnection()
  }

  // MARK: Completions

  /// Handles the events that have arrived, without blocking.
  private func pollBroker(report: Report) throws(AMQPError) {
    while let event = try connector.nextEvent() { try handle(event, report: report) }
  }

  private func handle(_ event: AMQP.Event, report: Report) throws(AMQPError) {
    switch event {
    case .opened, .consumerCancelled:
      try connector.connection?.consume(
        queue: completionQueue, consumerTag: "", prefetch: Self.completionPrefetch, manualAck: true)
    case .consumeOK:
      connector.recordSuccess()
      scheduleLossCheck()
    case .delivered(let delivery):
      for completion in Completion.all(in: delivery.message) { record(completion, report: report) }
      connector.connection?.settle(delivery.tag, as: .ack)
      lossCheckBackoff = Self.initialLossCheckBackoff
      didLastCheckFindNoTasks = false
      scheduleLossCheck()
    case .channelClosed(let error, _):
      throw error
    default:
      break
    }
  }

  private func record(_ completion: Completion, report: Report) {
    guard completion.status != .forwarded else {
      // The task continues in the queue that the reason names, so the loss checks must include that queue.
      let nextQueue = completion.reason
      if publishedQueuesByWorkQueue[nextQueue] == nil { publishedQueuesByWorkQueue[nextQueue] = [] }
      return
    }
    let isNew = tasks.record(completion)
    if isNew { report(.completed(completion), tasks) }
  }

  // MARK: Lost tasks

  private func scheduleLossCheck() { nextLossCheckAt = .after(lossCheckBackoff.nextDelay()) }

  /// Searches for the pending tasks, and reports them as lost if two checks in a row find none, with no completion
  /// between.
  private func checkForLostTasks(report: Report) throws(AMQPError) {
    guard let address = connector.connection?.address else { return }
    scheduleLossCheck()
    let didPreviousCheckFindNoTasks = didLastCheckFindNoTasks
    do throws(AMQPError) {
      didLastCheckFindNoTasks = try checkAllQueuesAreIdle(at: address, report: report)
    } catch {
      didLastCheckFindNoTasks = false
      if !error.isTransient, !hasReportedLossCheckFailure {
        hasReportedLossCheckFailure = true
        report(.lossCheckFailed(error), tasks)
      }
      return
    }
    // A completion that has arrived during the check resets `didLastCheckFindNoTasks`.
    try pollBroker(report: report)
    guard didLastCheckFindNoTasks, didPreviousCheckFindNoTasks else { return }
    let reason = "no queue contains it, and no worker runs it; it may be done"
    for number in tasks.pendingNumbers {
      let completion = Completion(taskNumber: number, status: .lost, reason: reason)
      tasks.record(completion)
      lostCount += 1
      report(.completed(completion), tasks)
    }
  }

  /// Checks each work queue of the tasks on a separate connection, and returns whether all are known to be idle.
  private func checkAllQueuesAreIdle(at address: Address, report: Report) throws(AMQPError) -> Bool {
    var connection = try Connection.open(to: address, options: connector.options)
    defer { connection.close() }
    var areAllIdle = !usesExchange
    for queue in publishedQueuesByWorkQueue.keys where connection.blockedReason == nil {
      let isIdle = try checkQueueIsIdle(queue, on: &connection, report: report)
      if !isIdle { areAllIdle = false }
    }
    return areAllIdle && connection.blockedReason == nil
  }

  /// Returns whether no worker holds a task of a work queue, and no task waits in it or in its delay queues.
  ///
  /// The check also reports a queue without consumers, and consumers that publish no completions.
  private func checkQueueIsIdle(
    _ queue: String, on connection: inout Connection, report: Report
  ) throws(AMQPError) -> Bool {
    // The workers are asked before the queues are counted, so that a task that fails in between is found in a queue.
    var workers = QueueWorkers(queue: queue)
    do throws(AMQPError) {
      workers = try QueueWorkers.collect(forQueue: queue, on: &connection)[0]
    } catch {
      guard error.kind == .notFound else { throw error }
    }
    // During an alarm, the broker responds to nothing that follows the control request on this connection.
    guard connection.blockedReason == nil else { return false }
    reportNonReportingConsumers(among: workers, of: queue, report: report)

    let publishedQueues = QueueFamily(workQueue: queue, relatedNames: publishedQueuesByWorkQueue[queue] ?? [])
    let hasWaitingTasks = try checkForReadyTasks(in: publishedQueues, on: &connection)
    if hasWaitingTasks {
      if workers.consumerCount == 0, !queuesReportedWithoutWorker.contains(queue) {
        queuesReportedWithoutWorker.insert(queue)
        report(.noWorker(queue: queue), tasks)
      }
      return false
    }
    let hasBusyWorker = workers.replies.contains {
      $0.runningCount + $0.prefetchedCount + ($0.pendingCompletionCount ?? 0) > 0
    }
    guard workers.unresponsiveConsumerCount == 0, !hasBusyWorker else { return false }

    // From RabbitMQ 4.3 on, a quorum queue may be delaying a retry itself (`work --retry-by broker`), and no count
    // includes such a task.
    if BrokerVersion(serverVersion: connection.serverVersion)?.supportsDelayedRetry == true {
      let queueType = try connection.detectType(ofQueue: queue)
      if queueType == "quorum" { return false }
    }

    // The retry queues are checked last, because the broker logs an error for each passive declare of a missing queue.
    let registeredNames = try QueueRegistry.read(at: connection.address, options: connection.options)[queue]
    let family = QueueFamily(
      workQueue: queue, retryDelays: RetryPolicy().possibleDelays, registeredNames: registeredNames ?? [],
      now: 0)
    return try !checkForReadyTasks(in: family.filtered(byRoles: .retry, .delay), on: &connection)
  }

  /// Counts a check that has found consumers that publish no completions, and reports these consumers once.
  private func reportNonReportingConsumers(among workers: QueueWorkers, of queue: String, report: Report) {
    let oldWorkerCount = workers.replies.count { $0.pendingCompletionCount == nil }
    let count = workers.unresponsiveConsumerCount + oldWorkerCount
    guard count > 0 else { return }
    nonReportingCheckCounts[queue, default: 0] += 1
    if nonReportingCheckCounts[queue] == Self.checksBeforeReportingConsumers {
      report(.nonReportingConsumers(count, queue: queue), tasks)
    }
  }

  /// Declares the queues passively, and returns whether one of them has ready tasks or cannot be counted.
  private func checkForReadyTasks(
    in family: QueueFamily, on connection: inout Connection
  ) throws(AMQPError) -> Bool {
    var reader = QueueStatusReader(families: [family])
    let readings = try reader.readQueues(on: &connection)
    return readings.contains { $0.error != nil || ($0.status?.readyCount ?? 0) > 0 }
  }
}
