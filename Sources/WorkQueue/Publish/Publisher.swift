package import AMQP
internal import Glibc
package import SystemSupport

/// Publishes the tasks of a source, and reports the result of each task to that source.
///
/// 1. A task is published when the broker has confirmed it; see `Outbox`.
/// 2. A broker that is unreachable, or accepts nothing, is retried for `OutboxOptions.retryTimeout`.
/// 3. The publisher reads its source only as fast as the broker confirms. It waits for the source and the broker
///    together, so that neither can keep it from serving the other.
/// 4. After a signal to stop, the publisher waits for the outstanding confirms for at most
///    `OutboxOptions.confirmTimeout`.
package struct Publisher: ~Copyable {
  private enum TurnResult {
    case finished
    case needsAnotherTurn
  }

  /// The reason why `fillOutbox(from:)` has stopped taking tasks.
  private enum FillResult {
    /// The confirm window is full, or nothing may be sent now.
    case outboxFull
    case sourceWouldBlock(descriptor: Int32?)
    case sourceEnded
  }

  /// How often a publisher that is shutting down checks whether it must give up.
  private static var shutdownPollInterval: Duration { .milliseconds(100) }

  private let options: OutboxOptions
  private let report: (OutboxEvent) -> Void
  private var outbox: Outbox<PublishTask>
  /// Gets the work queues and delay queues that the publisher creates, and the retry and failed queues that it uses.
  private let registryWriter: QueueRegistryWriter
  /// Until when to wait for confirms, or nil before a signal to stop.
  private var shutdownDeadline: Instant?
  /// The error that has ended the last connection or the last attempt to connect.
  private var lastError: AMQPError?
  /// The reason why a queue has last refused a task that is retried.
  private var lastNackReason: String?

  /// The waiter of `--wait`, which reads its completions in each turn of the publisher's loop.
  package var waiter: TaskWaiter?

  package init(_ options: OutboxOptions, report: @escaping (OutboxEvent) -> Void) {
    self.options = options
    let registryWriter = QueueRegistryWriter(options.connectionOptions)
    self.registryWriter = registryWriter
    self.report = { event in
      switch event {
      case .connected(_, let address): registryWriter.brokerAddress = address
      case .queueSetup(.created(let queue, _)): registryWriter.registerCreatedQueue(queue)
      case .createdDelayQueue(let queue): registryWriter.registerDelayQueue(queue)
      default: break
      }
      report(event)
    }
    outbox = Outbox(options, report: self.report)
  }

  /// Closes the connection, and waits until the registry has the created queues, but not past `deadline`.
  package mutating func close(by deadline: Instant = .never) {
    outbox.disconnect()
    registryWriter.finish(by: deadline)
  }

  /// Gives the registry a moment to get the created queues; call this before ending the process without `close(by:)`.
  package func finishRegistration() { registryWriter.finish(by: .after(.seconds(1))) }

  // MARK: Requests without a task

  /// Returns the sum of the ready counts of the queues, where a missing queue counts as empty.
  package mutating func fetchReadyCount(in family: QueueFamily) throws(AMQPError) -> Int {
    try withRetryingConnection { (connection) throws(AMQPError) in
      var reader = QueueStatusReader(families: [family])
      let readings = try reader.readQueues(on: &connection)
      if let error = readings.compactMap(\.error).first { throw error }
      return readings.reduce(0) { $0 + Int($1.status?.readyCount ?? 0) }
    }
  }

  /// Returns the status of a queue, or nil if the publisher has no connection; after an error, only `close(by:)` may follow.
  package func fetchStatusIfConnected(ofQueue name: String, by deadline: Instant) throws(AMQPError)
    -> Queue.Status?
  {
    guard let connection = outbox.connection, connection.isOpen else { return nil }
    return try connection.perform(.declarePassive(name), by: deadline)
  }

  /// Creates a work queue that is missing, as its first task would; a user who may not do that is no error.
  package mutating func createQueueIfMissing(_ name: String) throws(AMQPError) {
    // Such a name belongs to a queue that dead-letters its tasks, and that no worker consumes.
    guard DelayQueue(name: name) == nil, DelayQueue(legacyName: name) == nil else { return }
    let target: QueueSetup.Target = .ifPermitted(.queue(name, type: options.newQueueType), fallback: name)
    let report = report
    outbox.dropConnection()
    try withRetryingConnection { (connection) throws(AMQPError) in
      report(.connected(serverVersion: connection.serverVersion, address: connection.address))
      if let event = try Connection.setUp(target, on: &connection).event { report(.queueSetup(event)) }
    }
  }

  /// Publishes an unroutable message, and throws unless the broker continues to read after it.
  ///
  /// A task is no substitute for this check. During an alarm, the broker keeps each copy of a task that is sent to it,
  /// and reads them all when the alarm ends (`OwnBrokerPublishTests`).
  package mutating func checkForResourceAlarm() throws(AMQPError) {
    let options = options
    try withRetryingConnection { (connection) throws(AMQPError) in
      try connection.sendAlarmProbe()
      while true {
        switch try connection.nextEvent(within: options.confirmTimeout) {
        case .confirmed, .channelClosed:
          return
        case .blocked(let reason):
          throw AMQPError(
            .unavailable, operation: options.operation, detail: "the broker blocks publishers: \(reason)")
        case nil:
          throw connection.timeoutError(operation: options.operation, reason: "the broker does not answer")
        default:
          break
        }
      }
    }
  }

  /// Makes synchronous requests on a connection that is closed afterwards, and retries them after transient errors.
  private mutating func withRetryingConnection<Value>(
    _ body: (inout Connection) throws(AMQPError) -> Value
  ) throws(AMQPError) -> Value {
    assert(
      outbox.unconfirmedCount == 0, "a synchronous request would discard the confirms of tasks in flight")
    // The first signal may interrupt the requests, because no confirm is outstanding that it would have to wait for.
    Signals.interruptRequests(afterSignalCount: 1)
    defer { Signals.interruptRequests(afterSignalCount: 2) }
    var queueStartRetry = QueueStartRetry()
    while true {
      do throws(AMQPError) {
        var connection = try outbox.openConnection()
        let value = try body(&connection)
        connection.close()
        outbox.dropConnection()
        return value
      } catch {
        guard Signals.stopSignal == nil, error.isTransient else { throw error }
        // The log-in must not count as a success. Otherwise a request that is always refused would be retried for ever.
        if let delay = outbox.handleRequestFailure(error) {
          report(.disconnected(error, unconfirmedCount: 0, retryDelay: delay))
        } else {
          guard options.retryTimeout == .zero, let delay = queueStartRetry.nextDelay(after: error) else {
            throw error
          }
          outbox.connector.retry(after: delay)
        }
        EventLoop.wait(for: [Interruption.connectDescriptor], until: outbox.connector.nextAttemptAt)
      }
    }
  }

  // MARK: Publishing

  /// Publishes all tasks of the source, and reports the result of each task to the source.
  ///
  /// - Throws: The error with which the publisher has given up before the end of the source. The source has received
  ///   the tasks without a result as abandoned.
  package mutating func publish(_ source: inout some TaskSource & ~Copyable) throws(AMQPError) {
    while !source.hasFinishedAllCalls {
      do throws(AMQPError) {
        if try runTurn(&source) == .finished { return }
      } catch {
        // The replies that arrived before the connection ended still count.
        deliverReplies(to: &source)
        _ = source.expireOverdueCalls { error }
        if source.hasFinishedAllCalls { return }
        try reconnectOrGiveUp(after: error, source: &source)
      }
    }
  }

  /// Publishes a task and then its token, unless the token exists.
  package func publish(
    _ task: PublishTask, once token: DeduplicationToken
  ) throws(AMQPError) -> OncePublisher.PublishResult {
    var publisher = OncePublisher(options, token: token, report: report)
    return try publisher.publish(task)
  }

  /// Runs one turn of the loop, which sends what may be sent, reads what has arrived, and waits for more.
  private mutating func runTurn(_ source: inout some TaskSource & ~Copyable) throws(AMQPError) -> TurnResult {
    try outbox.connector.connectIfDue()
    outbox.awaitsReplies = source.awaitsReplies
    assert(options.receivesReplies || !outbox.awaitsReplies, "only a publisher of calls can await replies")
    let fillResult = try fillOutbox(from: &source)
    while let (task, error) = try outbox.nextResult() {
      try handleResult(of: task, error: error, source: &source)
    }
    deliverReplies(to: &source)
    waiter?.readCompletions()
    registryWriter.poll()
    let nextCallDeadline = source.expireOverdueCalls { unconfirmedError }
    if source.hasFinishedAllCalls { return .finished }
    if case .sourceEnded = fillResult, outbox.isIdle, !options.receivesReplies { return .finished }
    if case .outboxFull = fillResult, outbox.hasRoom { return .needsAnotherTurn }

    let nextShutdownCheck = try advanceShutdown()
    var loop = EventLoop()
    outbox.watch(on: &loop)
    waiter?.watch(on: &loop)
    loop.watch(registryWriter.connection)
    if case .sourceWouldBlock(let descriptor) = fillResult { loop.watch(descriptor) }
    if nextShutdownCheck == .never { loop.watch(Interruption.connectDescriptor) }
    let nextAttempt = outbox.connection == nil ? outbox.connector.nextAttemptAt : .never
    let brokerDeadline = min(
      nextAttempt, outbox.nextDeadline, waiter?.nextReadTime ?? .never, registryWriter.nextDeadline)
    loop.wait(until: min(nextShutdownCheck, nextCallDeadline, brokerDeadline))
    return .needsAnotherTurn
  }

  /// Takes tasks from the source and sends them, as long as the outbox has room.
  private mutating func fillOutbox(
    from source: inout some TaskSource & ~Copyable
  ) throws(AMQPError) -> FillResult {
    try outbox.flush()
    while outbox.hasRoom {
      switch source.next() {
      case .task(let task):
        outbox.add(task)
        try outbox.flush()
      case .wouldBlock(let descriptor):
        return .sourceWouldBlock(descriptor: descriptor)
      case .end:
        return .sourceEnded
      }
    }
    return .outboxFull
  }

  private mutating func deliverReplies(to source: inout some TaskSource & ~Copyable) {
    while let reply = outbox.replies.popFirst() { source.handleReply(reply) }
  }

  /// Passes the result of a task to the source, unless the task is retried or the error affects all tasks.
  private mutating func handleResult(
    of task: PublishTask, error: AMQPError?, source: inout some TaskSource & ~Copyable
  ) throws(AMQPError) {
    if let error, error.kind.isQueueMisconfiguration, !options.allowsMultipleExchanges {
      // All tasks go to this queue, so the error is treated like an error of the connection.
      outbox.reinsert(task)
      throw error
    }
    if error == nil, options.missingQueuePolicy == .create, let workQueue = task.owningWorkQueue,
      !task.isForUnrelatedQueue, task.envelope.namedDelayQueue?.purpose != .delay
    {
      registryWriter.registerRelatedQueue(task.routingKey, of: workQueue)
    }
    guard let error, isWorthRetrying(error), source.retriesTransientFailures,
      outbox.scheduleRetry(of: task, after: error) != nil
    else {
      source.handleResult(of: task, error: error)
      return
    }
    if lastNackReason == nil, outbox.retryTimeout != .zero {
      report(.nacked(reason: error.detail, timeout: outbox.retryTimeout ?? .zero))
    }
    lastNackReason = error.detail
  }

  // MARK: Errors

  private func isWorthRetrying(_ error: AMQPError) -> Bool {
    if !options.retriesDeniedPermissions, case .permissionDenied = error.reason { return false }
    return error.kind.isRecoverable
  }

  /// The most likely reason why the broker has not confirmed a task yet.
  private var unconfirmedError: AMQPError {
    guard let connection = outbox.connection, connection.isOpen else {
      return lastError ?? AMQPError(.unreachable, operation: "connect", detail: "no answer in time")
    }
    if let lastNackReason, outbox.unconfirmedCount == 0 {
      return AMQPError(.unavailable, operation: options.operation, detail: lastNackReason)
    }
    return connection.timeoutError(
      operation: options.operation, reason: "the broker has not confirmed the task in time")
  }

  /// Schedules a new connection after an error, or else abandons all tasks without a result and throws the error.
  private mutating func reconnectOrGiveUp(
    after error: AMQPError, source: inout some TaskSource & ~Copyable
  ) throws(AMQPError) {
    let suffix = inDoubtSuffix(after: error)
    // A timeout may be the fault of a single queue. A source that handles transient failures itself gets the error once
    // no other broker is left, so that it can find that out.
    let isLastBroker = !outbox.connector.hasUntriedBroker(failoverCount: 0)
    let leavesTimeoutToSource = !source.retriesTransientFailures && error.kind == .timedOut && isLastBroker
    let mayReconnect = !leavesTimeoutToSource && Signals.stopSignal == nil
    let inDoubtCount = outbox.inDoubtCount
    if mayReconnect { lastError = error }
    guard mayReconnect, isWorthRetrying(error), let delay = outbox.handleDisconnect(error) else {
      let taskError = error.with(detail: error.detail + suffix)
      for task in outbox.shutDownNow() { source.handleAbandonedTask(task, error: taskError) }
      assert(outbox.inDoubtCount == 0, "no task may stay in flight after the publisher has given up")
      throw error
    }
    assert(outbox.unconfirmedCount == 0, "no task can be in flight without a connection")
    report(.disconnected(error, unconfirmedCount: inDoubtCount, retryDelay: delay))
    source.handleDisconnect()
  }

  /// Returns the end of an error message that says how many tasks without a result the broker may have.
  private func inDoubtSuffix(after error: AMQPError) -> String {
    // A broker that refuses to open the channel has read no task from this connection, and there was no earlier
    // connection.
    let hasReadNothing = error.reason == .channelLimit && lastError == nil
    // A permanent error on an open connection is the broker's own response, which leaves no task in doubt.
    let isConclusive = outbox.isOpen && (hasReadNothing || !error.isTransient)
    let inDoubtCount = options.receivesReplies || isConclusive ? 0 : outbox.inDoubtCount
    switch inDoubtCount {
    case 0: return ""
    case 1: return "; the task may have arrived"
    default: return "; up to \(inDoubtCount) of these may have arrived"
    }
  }

  // MARK: Signals

  /// Checks whether a publisher that is shutting down may keep waiting.
  ///
  /// The time limit for the outstanding confirms starts the first time that a signal to stop is seen.
  ///
  /// - Returns: The time of the next check, which is `never` before a signal.
  /// - Throws: An error of the kind `interrupted` after the deadline, after a second signal, or if there is nothing to
  ///   wait for.
  private mutating func advanceShutdown() throws(AMQPError) -> Instant {
    guard let signal = Signals.stopSignal else { return .never }
    let deadline = shutdownDeadline ?? .after(options.confirmTimeout)
    shutdownDeadline = deadline
    // A shutdown does not wait for the back-off delay of a queue that has refused its tasks.
    let mayMakeProgress =
      options.receivesReplies || outbox.backingOffCount == 0 || outbox.pendingCount > outbox.backingOffCount
    let isWorthWaiting = outbox.unconfirmedCount > 0 || (outbox.isOpen && mayMakeProgress)
    guard !deadline.hasPassed, !Interruption.hasInterruptedRequests, isWorthWaiting else {
      throw Self.interruptedError(signal: signal)
    }
    return min(deadline, .after(Self.shutdownPollInterval))
  }

  /// Returns the error of the tasks that are not published because of a signal to stop.
  package static func interruptedError(signal: Int32) -> AMQPError {
    AMQPError(
      .interrupted, operation: AMQPError.publishOperation, detail: "stopped by \(Signals.name(of: signal))")
  }
}
