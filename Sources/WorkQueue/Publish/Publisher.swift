package import AMQP
internal import Glibc
internal import SystemSupport

/// Publishes the tasks of a source, and reports the result of each.
///
/// 1. A task is published when the broker has confirmed it; see `Outbox`.
/// 2. A broker that is unreachable, or accepts nothing, is tried again for `OutboxOptions.retryTimeout`.
/// 3. It reads its source only as fast as the broker confirms, and never waits for only one of the two.
/// 4. After a signal to stop it waits for the confirms in flight, for `confirmTimeout` at most.
package struct Publisher: ~Copyable {
  private let options: OutboxOptions
  private let report: (OutboxEvent) -> Void
  private var outbox: Outbox<PublishTask>
  /// Until when to wait for confirms after a signal to stop.
  private var shutdownDeadline: Instant?
  private var lastError: AMQPError?
  /// Why a queue has declined the last task that it did not take.
  private var lastNackReason: String?

  package init(_ options: OutboxOptions, report: @escaping (OutboxEvent) -> Void) {
    (self.options, self.report) = (options, report)
    outbox = Outbox(options, report: report)
  }

  /// Number of tasks waiting in these queues together; a missing queue has none.
  package mutating func fetchReadyCount(in family: QueueFamily) throws(AMQPError) -> Int {
    try withRetryingConnection { (connection) throws(AMQPError) in
      var probe = QueueStatusReader(families: [family])
      let readings = try probe.readQueues(on: &connection)
      if let error = readings.compactMap(\.error).first { throw error }
      return readings.reduce(0) { $0 + Int($1.status?.readyCount ?? 0) }
    }
  }

  /// Declares the queue in which workers say how the tasks end.
  package mutating func declareCompletionQueue(_ name: String) throws(AMQPError) {
    try withRetryingConnection { (connection) throws(AMQPError) in
      _ = try connection.setUp(.completionQueue(name))
    }
  }

  /// Asks a broker something before the first task is published.
  private mutating func withRetryingConnection<Answer>(
    _ body: (inout Connection) throws(AMQPError) -> Answer
  ) throws(AMQPError) -> Answer {
    assert(
      outbox.unconfirmedCount == 0, "a synchronous request would discard the confirms of tasks in flight")
    // Nothing is published yet that the first signal would have to wait for.
    Signals.interruptRequests(afterSignalCount: 1)
    defer { Signals.interruptRequests(afterSignalCount: 2) }
    while true {
      do throws(AMQPError) {
        var connection = try outbox.openConnection()
        let answer = try body(&connection)
        connection.close()
        outbox.dropConnection()
        return answer
      } catch {
        // No message says that this broker was good until now.
        guard Signals.stopSignal == nil, error.isTransient else { throw error }
        guard let delay = outbox.handleRequestFailure(error) else { throw error }
        report(.disconnected(error, unconfirmedCount: 0, retryDelay: delay))
        EventLoop.wait(for: [Interruption.connectDescriptor], until: outbox.nextConnectionAttempt)
      }
    }
  }

  /// Finds out whether the broker takes messages: during an alarm, it would read one when that is over, however often it was sent.
  package mutating func checkForResourceAlarm() throws(AMQPError) {
    let options = options
    try withRetryingConnection { (connection) throws(AMQPError) in
      // No queue has this name.
      _ = try connection.publish(Message(body: []), exchange: "", routingKey: "", confirms: true)
      while true {
        switch try connection.nextEvent(within: options.confirmTimeout) {
        // A refusal shows that it reads messages, too.
        case .confirmed, .channelClosed: return
        case .blocked(let reason):
          throw AMQPError(
            .unavailable, operation: options.operation, detail: "the broker blocks publishers: \(reason)")
        case nil:
          throw connection.timeoutError(operation: options.operation, reason: "the broker does not answer")
        default: break
        }
      }
    }
  }

  /// Publishes all that the source has, and reports the result of each task to it.
  ///
  /// - Throws: the error that ended it before the end of the source. The unconfirmed tasks were reported as failed.
  package mutating func publish(_ source: inout some TaskSource & ~Copyable) throws(AMQPError) {
    while !source.hasFinishedAllCalls {
      do throws(AMQPError) {
        if try runTurn(&source) { return }
      } catch {
        // Those that arrived before the end of the connection count.
        while let answer = outbox.replies.popFirst() { source.handleReply(answer) }
        _ = source.expireOverdueCalls { error }
        if source.hasFinishedAllCalls { return }
        let doubt = inDoubtSuffix(after: error)
        do throws(AMQPError) {
          // Perhaps only one queue is silent: the source finds that out when no other broker is left.
          guard source.retriesTransientFailures || error.kind != .timedOut || outbox.hasUntriedBroker
          else { throw error }
          try scheduleReconnect(after: error)
        } catch {
          let reason = AMQPError(error.kind, operation: error.operation, detail: error.detail + doubt)
          for task in outbox.shutDownNow() { source.handleAbandonedTask(task, error: reason) }
          assert(outbox.inDoubtCount == 0, "no task may stay in flight after the publisher has given up")
          throw error
        }
        source.handleDisconnect()
      }
    }
  }

  /// Publishes a task, and leaves a mark; not if there is one.
  package func publish(_ task: PublishTask, once mark: DeduplicationToken) throws(AMQPError)
    -> OncePublisher.Result
  {
    var publisher = OncePublisher(options, token: mark, report: report)
    return try publisher.publish(task)
  }

  /// How many of the tasks without a result the broker may have.
  private func inDoubtSuffix(after error: AMQPError) -> String {
    // The broker's answer on an open connection leaves none uncertain; without a channel it has read none over this one.
    let isUnread = error.reason == .channelLimit && lastError == nil
    let isAnswer = outbox.isOpen && (isUnread || !error.isTransient)
    let uncertain = options.receivesReplies || isAnswer ? 0 : outbox.inDoubtCount
    guard uncertain > 1 else { return uncertain == 0 ? "" : "; the task may have arrived" }
    return "; up to \(uncertain) of these may have arrived"
  }

  package mutating func close() { outbox.disconnect() }

  // MARK: The loop

  /// One turn of the loop: sends what may be sent, reads what has arrived, and waits for more.
  ///
  /// - Returns: whether everything is done.
  private mutating func runTurn(_ source: inout some TaskSource & ~Copyable) throws(AMQPError) -> Bool {
    try outbox.connectIfDue()
    outbox.awaitsReplies = source.awaitsReplies
    assert(options.receivesReplies || !outbox.awaitsReplies, "only a publisher of calls can await replies")
    let item = try fillOutbox(from: &source)
    while let (task, error) = try outbox.nextResult() {
      try handleResult(of: task, error: error, source: &source)
    }
    while let answer = outbox.replies.popFirst() { source.handleReply(answer) }
    let answersEnd = source.expireOverdueCalls { unconfirmedError }
    if source.hasFinishedAllCalls { return true }
    if case .end = item, outbox.isIdle, !options.receivesReplies { return true }
    if item == nil, outbox.hasRoom { return false }
    startStopTimeoutIfSignalled()
    let stopEnd = try checkShutdown()
    var loop = EventLoop()
    outbox.watch(on: &loop)
    if case .wouldBlock(let input) = item { loop.watch(input) }
    if stopEnd == .never { loop.watch(Interruption.connectDescriptor) }
    let nextAttempt = outbox.connection == nil ? outbox.nextConnectionAttempt : .never
    loop.wait(until: min(stopEnd, nextAttempt, outbox.nextDeadline, answersEnd))
    return false
  }

  /// Why the broker has not confirmed a task yet.
  private var unconfirmedError: AMQPError {
    guard let connection = outbox.connection, connection.isOpen else {
      return lastError ?? AMQPError(.unreachable, operation: "connect", detail: "no answer in time")
    }
    if let declined = lastNackReason, outbox.unconfirmedCount == 0 {
      return AMQPError(.unavailable, operation: options.operation, detail: declined)
    }
    return connection.timeoutError(
      operation: options.operation, reason: "the broker has not confirmed the task in time")
  }

  /// Sends tasks while there is room.
  ///
  /// - Returns: why no more was sent: the source's state, or nil when the window is full or nothing may be sent now.
  private mutating func fillOutbox(from source: inout some TaskSource & ~Copyable) throws(AMQPError)
    -> SourceItem?
  {
    try outbox.flush()
    while outbox.hasRoom {
      let item = source.next()
      guard case .task(let task) = item else { return item }
      outbox.add(task)
      try outbox.flush()
    }
    return nil
  }

  private mutating func handleResult(
    of task: PublishTask, error: AMQPError?, source: inout some TaskSource & ~Copyable
  ) throws(AMQPError) {
    if let error, error.kind.isQueueMisconfiguration, !options.allowsMultipleExchanges {
      // All tasks go to this queue.
      outbox.reinsert(task)
      throw error
    }
    guard let error, error.kind.isRecoverable, source.retriesTransientFailures else {
      return source.handleResult(of: task, error: error)
    }
    let retryDelay = outbox.scheduleRetry(of: task, after: error)
    guard retryDelay != nil else { return source.handleResult(of: task, error: error) }
    if lastNackReason == nil, options.retryTimeout != .zero {
      report(.nacked(reason: error.detail, timeout: options.retryTimeout ?? .zero))
    }
    lastNackReason = error.detail
  }

  // MARK: Errors and signals

  /// Drops the connection after an error, if there is a next attempt.
  ///
  /// - Throws: the error, if there is no next attempt.
  private mutating func scheduleReconnect(after error: AMQPError) throws(AMQPError) {
    guard Signals.stopSignal == nil else { throw error }
    let unconfirmed = outbox.inDoubtCount
    lastError = error
    guard error.kind.isRecoverable else { throw error }
    guard let delay = outbox.handleDisconnect(error) else { throw error }
    assert(outbox.unconfirmedCount == 0, "no task can be in flight without a connection")
    report(.disconnected(error, unconfirmedCount: unconfirmed, retryDelay: delay))
  }

  /// Starts the time limit for the outstanding confirms, the first time that a signal to stop is seen.
  private mutating func startStopTimeoutIfSignalled() {
    guard shutdownDeadline == nil, Signals.stopSignal != nil else { return }
    shutdownDeadline = .after(options.confirmTimeout)
  }

  /// When to check again whether stopping has taken too long; `never` before a signal.
  ///
  /// - Throws: `interrupted` when it has, after a second signal, or when nothing is in flight.
  private func checkShutdown() throws(AMQPError) -> Instant {
    guard let signal = Signals.stopSignal, let end = shutdownDeadline else { return .never }
    // Not for the next attempt of a queue that has refused its tasks.
    let maySend =
      options.receivesReplies || outbox.backingOffCount == 0 || outbox.pendingCount > outbox.backingOffCount
    let isWaiting = outbox.unconfirmedCount > 0 || (outbox.isOpen && maySend)
    guard !end.hasPassed, !Interruption.hasInterruptedRequests, isWaiting else {
      throw Self.interruptedError(signal: signal)
    }
    return min(end, .after(.milliseconds(100)))
  }

  /// Why tasks are not published after a signal to stop.
  package static func interruptedError(signal: Int32) -> AMQPError {
    AMQPError(
      .interrupted, operation: AMQPError.publishOperation, detail: "stopped by \(Signals.name(of: signal))")
  }
}
