package import AMQP
internal import Glibc
internal import SystemSupport

/// Visits the ready tasks of a queue, however many there are, and leaves each task in its position, moves it or removes it.
///
/// 1. A moved task is acked only after the broker has confirmed its copy in the target. Whatever stops the browser, no
///    task is lost. At worst, a task whose copy was in flight is in both queues.
/// 2. `ScanRequeue` returns all other tasks at the end, in their order. Their next consumer sees them as redelivered.
/// 3. A task that a requeue could bring to a delivery limit is replaced by a copy at the tail of the queue, as
///    `ReplacementPolicy` decides. Such copies are published while the scan has no consumer, which would receive them.
/// 4. Where copies may be needed, no task is received before a `PublishCheck` has ended.
/// 5. With a transform command, each task is received only when it is its turn; see `BodyTransformer`.
/// 6. If a parked task is moved back to its work queue, a `publish --wait` that waits for the task learns of it.
/// 7. The first signal stops the browser when the copies in flight are confirmed. The second signal stops it at once.
/// 8. A task of a delay queue is shown and moved without its `expiration`; see `NewDelayQueues`.
/// 9. The browser first waits for the `ReadingLock`, and looks for `ReadingHazards`. It visits only as many tasks as were
///    ready then.
package final class QueueBrowser {
  private enum Progress {
    /// The browser has to wait for an event or a deadline.
    case waiting
    /// All copies are confirmed, and the tasks that stay in the source are requeued.
    case finished
  }

  /// The limit for unconfirmed replacements, because their tasks are in the queue twice if the process is killed.
  private static let maxUnconfirmedReplacements: Int = 100
  /// The prefetch of a move, and so the most tasks that are unacked while a whole queue is moved.
  ///
  /// CloudAMQP closes a connection with 1,000 unacked tasks, which leaves those with copies in both queues.
  private static let movePrefetch: Int = 500
  /// The limit for a move's unconfirmed copies, which is lower because the scan cancels a consumer that is full.
  private static let maxUnconfirmedMoves: Int = movePrefetch - 1
  /// How long a browser that has finished waits for the confirms of its completions.
  private static let completionTimeout: Duration = .seconds(2)
  /// The results with which a shell reports that it cannot execute a command (126), or cannot find it (127).
  private static let unrunnableCommandResults: [RunResult] = [.exited(126), .exited(127)]
  /// How long a new connection is tried while the broker still counts the channels of the closed one.
  private static let channelLimitTimeout: Duration = .seconds(5)
  private static let channelLimitRetryDelay: Duration = .milliseconds(100)

  /// The delivery counts at which users are warned of the default limit; a higher count shows that a policy has lifted it.
  private static let countsNearDefaultLimit: ClosedRange<Int> = 10...20

  private let options: Options
  private let hazards: ReadingHazards
  private var lock: ReadingLock = .notHeld
  private let version: BrokerVersion?
  private let isSourceDelayQueue: Bool
  private let report: (Event) -> Void
  private var outbox: Outbox<BrowserPublish>
  private let completions: CompletionOutbox
  private var scan: QueueScan
  /// The acks of the tasks that are removed, or whose copies are confirmed.
  private var pendingAcks: AckBuffer = AckBuffer()
  package private(set) var summary: Summary
  /// Why the browser visits no more tasks, if something has stopped it early.
  private var exitReason: ExitReason?
  /// The policy for replacements, which is absent if the source is a delay queue or if publishing has failed.
  private var replacementPolicy: ReplacementPolicy?
  /// The copies of tasks that stay in the source, which are published when the scan has no consumer.
  private var unsentReplacements: Fifo<BrowserPublish> = Fifo()
  private var publishCheck: PublishCheck = PublishCheck()
  private let transformer: BodyTransformer?

  /// The connection to the source, which the browser replaces if it exceeds the user's limit on channels.
  package var sourceConnection: Connection { scan.connection }

  /// Waits for the browser's turn at the source; `report` is called for each event.
  ///
  /// After an error of the browser, close `connection`, which releases the tasks and the lock.
  ///
  /// - Throws: `notFound` if the queue does not exist, or `unsafeToRead`.
  package init(
    _ options: Options, on connection: inout Connection, report: @escaping (Event) -> Void
  ) throws(AMQPError) {
    // The wait for the lock counts, or readers in a row would each wait anew for the same consumer.
    let contentionDeadline = Instant.after(options.contentionTimeout)
    // A transform command may take any time, and may read the queue itself.
    if options.transformCommand == nil {
      lock = try .acquire(for: options.source, on: &connection) { report(.waitingForLock) }
    }
    let status = try options.waitForSourceStatus(on: connection, by: contentionDeadline)
    hazards = try ReadingHazards(of: options.source, status: status, on: connection)
    if let detail = hazards.refusalDetail, !options.takesEveryVisitedTask {
      throw AMQPError(.unsafeToRead, operation: "read queue '\(options.source)'", detail: detail)
    }
    // The tasks of the last reader are back, and the next reader need not wait for tasks that will all be gone.
    if options.takesEveryVisitedTask, options.filter.maxCount == nil { try lock.release(on: connection) }
    let version = connection.brokerVersion
    let readyCount = Int(status.readyCount)
    self.options = options
    self.report = report
    self.version = version
    isSourceDelayQueue = DelayQueue.isDelayQueueName(options.source)
    summary = Summary(
      initialReadyCount: readyCount, otherConsumerCount: Int(status.consumerCount),
      hasLockTimedOut: lock == .timedOut)
    scan = QueueScan(
      queue: options.source, readyCount: readyCount, hasOtherConsumers: status.consumerCount > 0,
      waitsForOtherConsumers: options.transformCommand != nil,
      maxUsualPrefetch: options.takesTasks ? Self.movePrefetch : QueueScan.defaultMaxUsualPrefetch,
      mayAckManyTasks: options.mayTakeManyTasks, usesBasicGet: hazards.isDeletedAfterConsumer, on: connection)
    // Copies are published to the node of the source connection, because that node is known to respond.
    var outboxOptions = OutboxOptions(
      brokers: BrokerList([connection.address]), connectionOptions: connection.options)
    outboxOptions.operation = options.operationDescription
    outbox = Outbox(outboxOptions) { report(.outbox($0)) }
    completions = CompletionOutbox(outboxOptions)
    transformer = options.transformCommand.map {
      BodyTransformer($0, workQueue: options.target ?? options.source, report: report)
    }
    // Tasks in a delay queue are not replaced, because a copy would wait for the whole delay again. A task that
    // reaches the delivery limit there is only dead-lettered to its work queue early.
    guard !isSourceDelayQueue else { return }
    let receivesWholeQueue =
      (!options.takesTasks || options.filter.maxCount == nil)
      && options.visitCount(forReadyCount: readyCount) >= readyCount
    replacementPolicy = ReplacementPolicy(
      serverVersion: version, readyCount: readyCount, receivesWholeQueue: receivesWholeQueue,
      deliveryLimit: hazards.deliveryLimit)
  }

  /// Visits the tasks in their order, and leaves all of them in the source.
  ///
  /// After a signal, this function requeues the tasks and returns, and the caller should end the process. If the
  /// process died while it held the tasks, the broker would count a failed delivery for each task.
  ///
  /// - Throws: An error of `init(_:on:report:)` or `run(visit:)`.
  package static func browse(
    _ options: Options, on connection: inout Connection, report: @escaping (Event) -> Void,
    visit: (Delivery) -> Void
  ) throws(AMQPError) -> (summary: Summary, exitReason: ExitReason) {
    let deadline = Instant.after(options.contentionTimeout)
    while true {
      let browser = try QueueBrowser(options, on: &connection, report: report)
      let exitReason: ExitReason
      do throws(AMQPError) {
        exitReason = try browser.run(visit: visit)
      } catch {
        let mayHoldTasks = browser.scan.hasBegun && browser.summary.initialReadyCount > 0
        if error.isTransient, mayHoldTasks {
          report(.lookInterrupted(plannedCount: browser.plannedVisitCount))
        }
        throw error
      }
      // Another browser may have taken all tasks since the passive declare.
      let hasMissedAllTasks = browser.summary.visitedCount == 0 && browser.summary.initialReadyCount > 0
      if !hasMissedAllTasks || deadline.hasPassed || exitReason != .complete {
        return (browser.summary, exitReason)
      }
    }
  }

  /// Starts to catch the signals that stop a browser.
  ///
  /// A failure is thrown as an `AMQPError`, because callers handle it like a failure of the connection, and try the
  /// next broker after a shortage of descriptors.
  private static func catchSignals() throws(AMQPError) -> Signals {
    do throws(SignalSetupError) {
      return try Signals(stopSignals: [SIGINT, SIGTERM, SIGHUP], interruptRequestsAfter: 2)
    } catch {
      throw AMQPError(errno: error.cause.code, kind: .systemCall, operation: SignalSetupError.operation)
    }
  }

  /// Visits the tasks in their order, until all are visited or a signal stops the browser.
  ///
  /// - Throws: The error that ended a connection; `unsupported` if the queue is a stream or delivers only to another
  ///   consumer; `timedOut`; or the reason why copies cannot be published, if the queue could drop a task without them.
  package func run(visit: (Delivery) -> Void = { _ in }) throws(AMQPError) -> ExitReason {
    let signals = try Self.catchSignals()
    return try run(signals: signals, visit: visit) { true }
  }

  /// Visits the tasks as `run(visit:)` does, for a caller that catches the signals itself.
  ///
  /// `mayContinue` is asked in each turn, and may send queue requests on `sourceConnection`. If it returns false, the browser
  /// visits no more tasks, and ends as `complete`.
  package func run(
    signals: borrowing Signals, visit: (Delivery) -> Void = { _ in },
    mayContinue: () throws(AMQPError) -> Bool
  ) throws(AMQPError) -> ExitReason {
    if replacementPolicy?.serverVersion?.countsEveryRequeue == true { publishCheck.begin(in: &outbox) }
    let deadline = sourceConnection.options.deadline
    var loop = EventLoop()
    do throws(AMQPError) {
      while true {
        if exitReason == nil, try !mayContinue() { exitReason = .complete }
        let progress = try advance(readyDescriptors: loop.readyDescriptors, visit: visit)
        if progress == .finished { return exitReason ?? .complete }
        guard !deadline.hasPassed else {
          throw sourceConnection.timeoutError(operation: "get tasks of queue '\(options.source)'")
        }
        loop.removeAll()
        if mayReadSource { loop.watch(sourceConnection.descriptor) }
        loop.watch(outbox.connector.connection)
        loop.watch(completions.connection)
        loop.watch(signals.descriptor)
        loop.watch(signals.childDescriptor)
        transformer?.watch(on: &loop)
        loop.wait(until: min(nextDeadline, deadline))
        signals.takeChildEvent()
        for signal in signals.readSignals() {
          if case .stopped = exitReason { return .killed(signal: signal) }
          if publishCheck.isPending { return .stopped(signal: signal) }
          exitReason = .stopped(signal: signal)
          transformer?.interrupt()
          report(.stopping(unconfirmed: summary.unconfirmedCount))
        }
      }
    } catch {
      guard error.kind == .interrupted, let signal = signals.readSignals().last else { throw error }
      return .killed(signal: signal)
    }
  }

  /// When to call `advance(readyDescriptors:visit:)` if no event arrives before.
  private var nextDeadline: Instant {
    if mayPublishReplacement, !unsentReplacements.isEmpty { return .past }
    return min(
      outbox.nextDeadline, sourceConnection.nextDeadline, transformer?.nextDeadline ?? .never,
      completions.nextDeadline, mayReadSource ? scan.nextDeadline : .never)
  }

  /// Does all work that is possible without waiting, and requeues the remaining tasks when no work is left.
  private func advance(
    readyDescriptors: DescriptorSet, visit: (Delivery) -> Void
  ) throws(AMQPError) -> Progress {
    if let (task, result) = transformer?.pollResult(readyDescriptors: readyDescriptors) {
      try handleTransformedTask(task, result: result)
    }
    try serviceOutbox()
    completions.readConfirms()
    completions.send()
    try sendAcks()
    while mayReadSource, let task = try receiveNext() {
      try handleDelivery(isSourceDelayQueue ? task.withoutExpiration : task, visit: visit)
    }
    // The broker delivers further tasks only for the acks of the removed ones.
    if !pendingAcks.isEmpty { try sendAcks() }
    if !mayReadSource { sourceConnection.keepAlive() }
    guard scan.isFinished, hasNoPendingWork else { return .waiting }
    do throws(AMQPError) {
      summary.missingCount = try scan.requeue.perform(
        afterAckCount: pendingAcks.flushedMethodCount, mayGetExtraTask: hazards.deliveryLimit != 0)
    } catch {
      // A queue that ends after all its tasks were taken has lost nothing.
      let hasTakenAllTasks = options.takesTasks && summary.movedCount >= summary.initialReadyCount
      guard error.reason == .vanishedQueue, hasTakenAllTasks else { throw error }
    }
    try lock.release(on: sourceConnection)
    // The broker logs the probe of a queue with a limit, so the probe is made only if its answer matters.
    if summary.mayEndDelayEarly, let queue = DelayQueue(name: options.source) {
      summary.mayEndDelayEarly = try queue.checkLimitsReadings(on: sourceConnection)
    }
    outbox.disconnect()
    completions.finish(within: Self.completionTimeout)
    if exitReason == nil, summary.movedCount > 0 { scan.scannedQueue.waitUntilOwnConsumersAreGone() }
    return .finished
  }

  // MARK: The source

  private var isMove: Bool { options.target != nil }
  private var plannedVisitCount: Int { options.visitCount(forReadyCount: summary.initialReadyCount) }

  private var shouldVisitMore: Bool {
    guard exitReason == nil, summary.visitedCount < plannedVisitCount else { return false }
    let selectedCount = summary.movedCount + summary.unconfirmedCount + summary.transformFailureCount
    return selectedCount < (options.filter.maxCount ?? .max)
  }

  /// The number of tasks that the scan should receive, which it may exceed in order to keep the order of the queue.
  private var targetReceiveCount: Int {
    if replacementPolicy?.replacesAllRemaining == true, exitReason == nil { return summary.initialReadyCount }
    return shouldVisitMore ? plannedVisitCount : summary.visitedCount
  }

  /// Whether all copies are confirmed, and no transform command is running.
  private var hasNoPendingWork: Bool {
    unsentReplacements.isEmpty && outbox.pendingCount == 0 && transformer?.isBusy != true
  }

  /// Whether to read from the source connection; not reading it holds back further deliveries.
  private var mayReadSource: Bool {
    guard !publishCheck.isPending, !scan.isFinished, transformer?.isBusy != true else { return false }
    // The next consumer starts only when all copies are confirmed.
    if scan.isIdle { return hasNoPendingWork }
    guard isMove, shouldVisitMore else { return true }
    return outbox.hasRoom && summary.unconfirmedCount < Self.maxUnconfirmedMoves
  }

  private func sendAcks() throws(AMQPError) {
    pendingAcks.flush(to: sourceConnection, oldestUnsettledTag: scan.unacked.first?.tag)
    try scan.didSendAcks()
  }

  /// Returns the next task of the scan, if one has arrived.
  private func receiveNext() throws(AMQPError) -> Delivery? {
    do throws(AMQPError) {
      return try scan.receiveNext(upTo: targetReceiveCount, maxPrefetch: transformer?.maxPrefetch ?? .max)
    } catch {
      guard scan.isOpeningFurtherChannel, error.reason == .channelLimit else { throw error }
      try restartOnOneChannel()
      return nil
    }
  }

  /// Begins again with the tasks that are left, after the broker has closed the connection at the user's `max-channels`.
  private func restartOnOneChannel() throws(AMQPError) {
    assert(
      hasNoPendingWork && pendingAcks.isEmpty, "a task with a copy but without an ack would be moved twice")
    let deadline = Instant.after(Self.channelLimitTimeout)
    while true {
      do throws(AMQPError) {
        var connection = try sourceConnection.openAnother()
        if case .held = lock {
          lock = try .acquire(for: options.source, on: &connection) { report(.waitingForLock) }
        }
        scan = try scan.restarted(on: connection, removedCount: summary.movedCount)
        break
      } catch {
        guard error.reason == .channelLimit, !deadline.hasPassed else { throw error }
        EventLoop.wait(for: [], until: .after(Self.channelLimitRetryDelay))
      }
    }
    pendingAcks = AckBuffer()
    replacementPolicy?.isSecondReading = true
    summary.visitedCount = summary.movedCount
    summary.transformFailureCount = 0
    summary.otherWorkQueueCount = 0
  }

  private func handleDelivery(_ task: Delivery, visit: (Delivery) -> Void) throws(AMQPError) {
    // RabbitMQ 3.10 to 4.3 reports a ready count of 0 for a quorum queue whose leader does not respond in time
    // (`rabbit_quorum_queue:stat`; `MoveTests`, "moves all tasks when the broker first reports an empty queue").
    if summary.initialReadyCount == 0 { summary.initialReadyCount = try scan.refreshExpectedCount() }
    guard shouldVisitMore else {
      keep(task)
      return
    }
    summary.visitedCount += 1
    if options.filter.isFromOtherWorkQueue(task.message) { summary.otherWorkQueueCount += 1 }
    visit(task)
    guard options.takesTasks, options.filter.includes(task.message) else {
      transformer?.recordSkippedTask()
      keep(task)
      return
    }
    if case .transfer = options.purpose, task.message.isDeletionProbe {
      // A killed run has left this message behind, and a copy would begin its short lifetime again.
      ack(task)
    } else if let transformer {
      transformer.start(task)
    } else if isMove {
      try move(task, as: task.message)
    } else {
      ack(task)
      summary.movedCount += 1
    }
  }

  private func ack(_ task: Delivery) {
    let wasUnacked = scan.removeUnacked(task)
    if wasUnacked { pendingAcks.add(task.tag, as: .ack, isResult: true) }
  }

  /// Publishes a copy of `message` to the target; `task` is acked when that copy is confirmed.
  private func move(_ task: Delivery, as message: Message) throws(AMQPError) {
    guard let target = options.target else { preconditionFailure("only a move has a target") }
    summary.unconfirmedCount += 1
    var copy: Message =
      if case .move(_, let keepsAttempts, _) = options.purpose {
        message.copyForMove(keepingAttempts: keepsAttempts && !isRetryOfPostponedTask(task))
      } else {
        task.copyForTransfer(from: options.source)
      }
    copy.removeDeliveryTime(ifObeyedBy: version)
    outbox.add(BrowserPublish(.move, original: task, message: copy, to: target))
    try outbox.flush()
  }

  /// Returns whether a task that waits to be parked is moved back to run, so that it must start afresh like a parked task.
  private func isRetryOfPostponedTask(_ task: Delivery) -> Bool {
    task.postponementCount > 0 && DelayQueue(name: options.source)?.workQueue == options.target
  }

  /// Leaves a task in the source, either to be requeued at the end or to be replaced by a copy.
  private func keep(_ task: Delivery) {
    if isSourceDelayQueue, Self.countsNearDefaultLimit.contains(task.history.deliveryCount) {
      summary.mayEndDelayEarly = true
    }
    // A task behind the tasks that were ready at the start may itself be a copy, and is replaced only to save it.
    guard scan.receivedCount <= summary.initialReadyCount || replacementPolicy?.isAtLimit(task) == true else {
      return
    }
    let shouldReplace = replacementPolicy?.decideWhetherToReplace(task) ?? false
    if shouldReplace { enqueueReplacement(for: task, purpose: .replacement) }
  }

  private func enqueueReplacement(for task: Delivery, purpose: BrowserPublish.Purpose) {
    let copy = task.copy(forTailOf: options.source)
    unsentReplacements.append(BrowserPublish(purpose, original: task, message: copy, to: options.source))
  }

  /// Moves a task with the body that the transform command has printed, or keeps the task if the command has failed.
  private func handleTransformedTask(_ task: Delivery, result: Result<[UInt8], RunResult>) throws(AMQPError) {
    switch result {
    case .success(let body): try move(task, as: Message(body: body, properties: task.message.properties))
    case .failure where exitReason != nil: keep(task)
    case .failure(let runResult):
      summary.transformFailureCount += 1
      report(.transformFailed(task.message.body, reason: runResult.description))
      // A command that the shell cannot run would fail for all other tasks, too.
      if Self.unrunnableCommandResults.contains(runResult) { exitReason = .complete }
      if replacementPolicy != nil {
        enqueueReplacement(for: task, purpose: .transformFailed)
      } else {
        keep(task)
      }
    }
  }

  // MARK: Copies

  private var mayPublishReplacement: Bool {
    scan.isIdle && outbox.pendingCount < Self.maxUnconfirmedReplacements
  }

  /// Publishes copies and handles their confirms.
  ///
  /// An error ends a move. Any other browser continues without replacements, if that is safe.
  private func serviceOutbox() throws(AMQPError) {
    do throws(AMQPError) {
      if isMove { try outbox.connector.connect() }
      while mayPublishReplacement, let copy = unsentReplacements.popFirst() { outbox.add(copy) }
      try outbox.flush()
      while let (publish, error) = try outbox.nextResult() { try handlePublishResult(publish, error: error) }
      try publishCheck.advance(with: outbox, waitsForAlarm: isMove)
    } catch {
      guard !isMove else { throw error }
      try giveUpReplacements(after: error)
    }
  }

  /// Continues to browse without publishing, unless the test publish has failed for a queue that may be a quorum queue.
  private func giveUpReplacements(after error: AMQPError) throws(AMQPError) {
    if publishCheck.isPending {
      try publishCheck.giveUp(after: error, queue: options.source, on: sourceConnection)
    } else {
      summary.replacementFailureReason = error.detail
    }
    replacementPolicy = nil
    unsentReplacements = Fifo()
    _ = outbox.shutDownNow()
  }

  /// Handles the confirm of a publish, or the error with which the publish has failed.
  private func handlePublishResult(_ publish: BrowserPublish, error: AMQPError?) throws(AMQPError) {
    guard let original = publish.original else {
      // The test publish is meant to be unroutable.
      if let error, error.kind != .unroutable { throw error }
      return
    }
    if publish.purpose == .move { summary.unconfirmedCount -= 1 }
    assert(summary.unconfirmedCount >= 0, "the count of unconfirmed copies is negative")
    if let error {
      handleFailedCopy(of: original, purpose: publish.purpose, error: error)
      return
    }
    ack(original)
    switch publish.purpose {
    case .replacement:
      summary.replacedCount += 1
      summary.keepsOrder = replacementPolicy?.replacesAllRemaining == true && exitReason == nil
    case .move:
      summary.movedCount += 1
      reportRetryToWaiter(of: original.message)
      let expectedTotal = min(options.filter.maxCount ?? .max, summary.initialReadyCount)
      report(.moved(summary.movedCount, of: expectedTotal))
    case .testPublish, .transformFailed:
      break
    }
  }

  /// Tells `publish --wait` to wait for a moved task again, if the task was parked and is back in its work queue.
  private func reportRetryToWaiter(of task: Message) {
    let headers = task.properties.headers
    let wasReportedAsParked: Bool =
      headers?[TaskHeaders.isParked] != nil || headers?[TaskHeaders.postponements] != nil
    guard let (number, queue) = Completion.waiter(in: headers), wasReportedAsParked,
      task.workQueue == options.target
    else { return }
    completions.add([Completion(taskNumber: number, status: .retried)], to: queue)
  }

  /// Leaves a task in the source because its copy has failed, and stops a move.
  private func handleFailedCopy(of original: Delivery, purpose: BrowserPublish.Purpose, error: AMQPError) {
    let isQueueMissing = error.kind == .unroutable
    let reason = isQueueMissing ? "there is no such queue any more" : error.detail
    guard purpose == .move else {
      summary.replacementFailureReason = reason
      return
    }
    if exitReason == nil {
      let kind = isQueueMissing ? .notFound : error.kind
      exitReason = .publishFailed(AMQPError(kind, operation: options.operationDescription, detail: reason))
    }
    keep(original)
  }
}
