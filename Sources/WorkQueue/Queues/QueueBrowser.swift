package import AMQP
internal import Glibc
internal import SystemSupport

/// Goes through the tasks that wait in a queue, however many: each is visited, and stays at its place or is moved.
///
/// 1. A moved task is acknowledged after the broker has confirmed its copy in the target. Whatever ends the walk, no task
///    is lost; at worst, a task whose copy was in flight is in both queues.
/// 2. The others are returned at the end, in their order: see `QueueScan`. Their next consumer sees them as redelivered.
/// 3. Copies at the queue's end replace tasks that a return may bring to a delivery limit: see `ReplacementPolicy`. They are
///    published while the scan has no consumer, which would receive them.
/// 4. Only who receives a task sees how often it was returned, and must return it once more. So where returns count, a message
///    shows before whether copies can be published.
/// 5. With a command that corrects tasks, each is taken when it is its turn: see `BodyTransformer`.
/// 6. The first signal stops the walk when the broker has confirmed the copies in flight, the second immediately.
package final class QueueBrowser {
  /// Maximum number of unconfirmed copies of tasks that stay: if the process is killed, these are in the queue twice.
  private static let maxUnconfirmedReplacements = 100

  private let sourceConnection: Connection
  private let options: Options
  private let report: (Event) -> Void
  private var outbox: Outbox<BrowserPublish>
  private var scan: QueueScan
  /// The tasks that are to be acknowledged.
  private var pendingAcks = AckBuffer()
  package private(set) var summary: Summary
  /// Why no more tasks are visited; nil while they are.
  private var exitReason: ExitReason?
  /// Nil when no task is replaced.
  private var replacementPolicy: ReplacementPolicy?
  /// Copies of tasks that stay, to be published when the scan has no consumer.
  private var unsentReplacements = Fifo<BrowserPublish>()
  /// Whether nothing may be received yet, because it is not known whether copies can be published.
  private var isAwaitingTestPublish = false
  private let transformer: BodyTransformer?

  /// `waiting` is the number of tasks in the source; `report` is called for each event of the walk.
  package init(
    _ options: Options, on source: Connection, readyCount waiting: Int,
    report: @escaping (Event) -> Void = { _ in }
  ) {
    (self.sourceConnection, self.options, self.report) = (source, options, report)
    summary = Summary(initialReadyCount: waiting)
    scan = QueueScan(
      queue: options.source, readyCount: waiting, waitsForOtherConsumers: options.transformCommand != nil,
      on: source)
    // At the source's own node, which is known to answer.
    var copies = OutboxOptions(brokers: BrokerList([source.address]), connectionOptions: source.options)
    copies.operation = options.operationDescription
    outbox = Outbox(copies) { report(.outbox($0)) }
    transformer = options.transformCommand.map {
      BodyTransformer($0, workQueue: options.target ?? options.source, report: report)
    }
    // In a waiting queue, a copy would wait again; at the limit, the task only leaves it early.
    guard !DelayQueue.isDelayQueueName(options.source) else { return }
    replacementPolicy = ReplacementPolicy(
      serverVersion: BrokerVersion(serverVersion: source.serverVersion), readyCount: waiting,
      receivesWholeQueue: options.filter.maxCount == nil
        && options.visitCount(forReadyCount: waiting) >= waiting)
  }

  /// Visits the tasks in their order; all stay in the source.
  ///
  /// After a signal it ends the process when they are requeued: if a process dies with tasks, the broker counts a failed
  /// delivery for each of them.
  ///
  /// - Throws: `notFound` when there is no such queue; what `run(visit:)` throws.
  package static func browse(
    _ options: Options, on source: Connection, visit: (Delivery) -> Void
  ) throws(AMQPError) -> Summary {
    let end = Instant.after(options.contentionTimeout)
    while true {
      let status = try options.waitForSourceStatus(on: source)
      let walk = QueueBrowser(options, on: source, readyCount: Int(status.readyCount))
      switch try walk.run(visit: visit) {
      case .stopped(let signal), .killed(let signal): Signals.die(by: signal)
      case .complete, .publishFailed: break
      }
      // Another look can have taken all since then.
      guard walk.summary.visitedCount == 0, status.readyCount > 0, !end.hasPassed else { return walk.summary }
    }
  }

  /// Starts to catch the signals that stop a walk.
  ///
  /// A failure is an `AMQPError` here, because callers handle it like a failure of the connection: after a shortage, they
  /// try the next broker.
  private static func catchSignals() throws(AMQPError) -> Signals {
    do throws(SignalSetupError) {
      return try Signals(stopSignals: [SIGINT, SIGTERM, SIGHUP], interruptRequestsAfter: 2)
    } catch {
      throw AMQPError(errno: error.cause.code, kind: .systemCall, operation: SignalSetupError.operation)
    }
  }

  /// Visits the tasks in their order until it has all, or a signal stops it.
  ///
  /// - Throws: the error that ended a connection; `unsupported` for a stream, and if the queue delivers only to another
  ///   consumer; `timedOut`; why no copies can be published, if the queue may drop a task without them.
  package func run(visit: (Delivery) -> Void = { _ in }) throws(AMQPError) -> ExitReason {
    let signals = try Self.catchSignals()
    isAwaitingTestPublish = replacementPolicy?.serverVersion?.countsEveryRequeue == true
    if isAwaitingTestPublish { enqueueTestPublish() }
    var loop = EventLoop()
    do throws(AMQPError) {
      while try !advance(ready: loop.readyDescriptors, visit: visit) {
        loop.removeAll()
        if mayReadSource { loop.watch(sourceConnection.descriptor) }
        loop.watch(outbox.connector.connection)
        loop.watch(signals.descriptor)
        loop.watch(signals.childDescriptor)
        transformer?.watch(on: &loop)
        loop.wait(until: nextDeadline)
        signals.clearChildEvents()
        for signal in signals.readSignals() {
          if case .stopped = exitReason { return .killed(signal: signal) }
          if isAwaitingTestPublish { return .stopped(signal: signal) }
          exitReason = .stopped(signal: signal)
          transformer?.interrupt()
          report(.stopping(unconfirmed: summary.unconfirmedCount))
        }
      }
      return exitReason ?? .complete
    } catch {
      guard error.kind == .interrupted, let signal = signals.readSignals().last else { throw error }
      return .killed(signal: signal)
    }
  }

  /// When to act if no event arrives before.
  private var nextDeadline: Instant {
    if mayPublishReplacement, !unsentReplacements.isEmpty { return .past }
    let others = min(
      outbox.nextDeadline, min(sourceConnection.nextDeadline, transformer?.nextDeadline ?? .never))
    return min(others, mayReadSource ? scan.nextDeadline : .never)
  }

  /// Does what can be done without waiting.
  ///
  /// - Returns: whether that was all, and the tasks that stay are returned.
  private func advance(ready: DescriptorSet, visit: (Delivery) -> Void) throws(AMQPError) -> Bool {
    if let (task, result) = transformer?.pollResult(ready: ready) {
      try handleTransformedTask(task, result: result)
    }
    try serviceOutbox()
    pendingAcks.flush(to: sourceConnection, oldestUnsettledTag: scan.unacked.first?.tag)
    while mayReadSource,
      let task = try scan.receiveNext(upTo: targetReceiveCount, maxPrefetch: transformer?.maxPrefetch ?? .max)
    {
      try handleDelivery(task, visit: visit)
    }
    if !mayReadSource { sourceConnection.keepAlive() }
    guard scan.isFinished, hasNoPendingWork else { return false }
    try scan.requeueUnacked(afterAckCount: pendingAcks.flushedMethodCount)
    outbox.disconnect()
    return true
  }

  // MARK: The source

  private var shouldVisitMore: Bool {
    exitReason == nil && summary.visitedCount < options.visitCount(forReadyCount: summary.initialReadyCount)
      && summary.movedCount + summary.unconfirmedCount + summary.transformFailureCount < options.filter
        .maxCount ?? .max
  }

  /// How many tasks the scan receives, at least.
  private var targetReceiveCount: Int {
    if replacementPolicy?.replacesAllRemaining == true, exitReason == nil { return summary.initialReadyCount }
    return shouldVisitMore
      ? options.visitCount(forReadyCount: summary.initialReadyCount) : summary.visitedCount
  }

  /// Whether all copies are confirmed.
  private var hasNoPendingWork: Bool {
    unsentReplacements.isEmpty && outbox.pendingCount == 0 && transformer?.isBusy != true
  }

  /// Whether to read the source; the broker delivers no more while it is not read.
  private var mayReadSource: Bool {
    guard !isAwaitingTestPublish, !scan.isFinished, transformer?.isBusy != true else { return false }
    return scan.isIdle ? hasNoPendingWork : options.target == nil || outbox.hasRoom || !shouldVisitMore
  }

  private func handleDelivery(_ task: Delivery, visit: (Delivery) -> Void) throws(AMQPError) {
    // RabbitMQ reports 0 for a quorum queue whenever its leader does not answer.
    if summary.initialReadyCount == 0 { summary.initialReadyCount = try scan.refreshExpectedCount() }
    guard shouldVisitMore else { return keep(task) }
    summary.visitedCount += 1
    visit(task)
    guard options.target != nil, options.filter.includes(task.message) else {
      transformer?.recordSkippedTask()
      return keep(task)
    }
    if let corrector = transformer { corrector.start(task) } else { try move(task, as: task.message) }
  }

  private func move(_ task: Delivery, as message: Message) throws(AMQPError) {
    summary.unconfirmedCount += 1
    let copy = message.copyForMove(keepingAttempts: options.filter.keepsAttempts)
    outbox.add(BrowserPublish(.move, original: task, message: copy, to: options.target ?? options.source))
    try outbox.flush()
  }

  /// Lets a task stay; what arrives after the tasks that waited at the start can be a copy.
  private func keep(_ task: Delivery) {
    if scan.receivedCount <= summary.initialReadyCount,
      replacementPolicy?.decideWhetherToReplace(task) == true
    {
      enqueueReplacement(for: task, purpose: .replacement)
    }
  }

  private func enqueueReplacement(for task: Delivery, purpose: BrowserPublish.Purpose) {
    unsentReplacements.append(
      BrowserPublish(
        purpose, original: task, message: task.copy(forTailOf: options.source), to: options.source))
  }

  /// The command has ended: moves its task with the new body, or lets it stay.
  private func handleTransformedTask(_ task: Delivery, result body: Swift.Result<[UInt8], RunResult>)
    throws(AMQPError)
  {
    switch body {
    case .success(let body): try move(task, as: Message(body: body, properties: task.message.properties))
    case .failure where exitReason != nil: keep(task)
    case .failure(let outcome):
      summary.transformFailureCount += 1
      report(.transformFailed(task.message.body, reason: outcome.description))
      // A shell did not find the command, or cannot run it: so it is for all tasks.
      if [.exited(126), .exited(127)].contains(outcome) { exitReason = .complete }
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

  /// No queue has this name.
  private func enqueueTestPublish() {
    outbox.add(BrowserPublish(.testPublish, original: nil, message: Message(body: []), to: ""))
  }

  /// Sends the copies, and reads the replies; a look goes on if it cannot publish.
  private func serviceOutbox() throws(AMQPError) {
    do throws(AMQPError) {
      if options.target != nil { try outbox.connector.connect() }
      while mayPublishReplacement, let copy = unsentReplacements.popFirst() { outbox.add(copy) }
      try outbox.flush()
      while let (task, error) = try outbox.nextResult() { try handlePublishResult(task, error: error) }
      // A broker that blocks publishers says so before it answers the first message.
      if isAwaitingTestPublish, let reason = outbox.connector.connection?.blockedReason {
        guard options.target == nil else {
          // It answers a second one when the alarm is over: a move waits for that as long as a publisher does.
          if outbox.pendingCount == 0 { enqueueTestPublish() }
          return
        }
        throw AMQPError(
          .unavailable, operation: AMQPError.publishOperation,
          detail: "the broker blocks publishers: \(reason)")
      }
      if outbox.pendingCount == 0 { isAwaitingTestPublish = false }
    } catch {
      guard options.target == nil else { throw error }
      // A quorum queue with a long name does not say its type.
      if isAwaitingTestPublish,
        try [nil, "quorum"].contains(sourceConnection.detectType(ofQueue: options.source))
      {
        let operation = "read quorum queue '\(options.source)' without permission to publish copies of its "
        throw AMQPError(
          error.kind, operation: operation + "tasks, because its delivery limit counts each reading",
          detail: error.detail)
      }
      if !isAwaitingTestPublish { summary.replacementFailureReason = error.detail }
      (isAwaitingTestPublish, replacementPolicy, unsentReplacements) = (false, nil, Fifo())
      _ = outbox.shutDownNow()
    }
  }

  /// The broker has confirmed a copy, or refuses it.
  private func handlePublishResult(_ task: BrowserPublish, error: AMQPError?) throws(AMQPError) {
    guard let original = task.original else {
      // No queue has the name of a probe.
      if let error, error.kind != .unroutable { throw error }
      return
    }
    if task.purpose == .move { summary.unconfirmedCount -= 1 }
    if let error {
      let isMissing = error.kind == .unroutable
      let reason = isMissing ? "there is no such queue any more" : error.detail
      guard task.purpose == .move else {
        summary.replacementFailureReason = reason
        return
      }
      exitReason =
        exitReason
        ?? .publishFailed(
          AMQPError(
            isMissing ? .notFound : error.kind, operation: options.operationDescription, detail: reason))
      return keep(original)
    }
    if scan.removeUnacked(original) { pendingAcks.add(original.tag, as: .ack, isResult: true) }
    if task.purpose == .replacement {
      summary.replacedCount += 1
      summary.keepsOrder = replacementPolicy?.replacesAllRemaining == true
    } else if task.purpose == .move {
      summary.movedCount += 1
      report(
        .moved(
          summary.movedCount,
          of: min(options.filter.maxCount ?? summary.initialReadyCount, summary.initialReadyCount)))
    }
  }
}
