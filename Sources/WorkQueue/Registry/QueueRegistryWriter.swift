package import AMQP
package import SystemSupport

/// Keeps the records that this process adds to the `QueueRegistry`, until the broker has confirmed them.
///
/// 1. The writer works in the background, and no task waits for it. Its owner calls `poll()` in each turn of its loop,
///    or only `finish(by:)` at the end. Each attempt to write is a `RegistryUpdate` with a connection of its own.
/// 2. A failed attempt is repeated, because `workq wait` could otherwise miss the tasks in an unlisted retry queue.
///    Only if the broker refuses the registry for good are the records dropped.
/// 3. A worker registers all its queues again after a reconnect, because the broker may have been replaced.
package final class QueueRegistryWriter {
  /// How long a worker consumes a queue before it registers the queue, so that short runs open no further connection.
  private static let delayOfConsumedQueues: Duration = .seconds(1)
  /// How long `finish(by:)` waits for a broker that is busy, or whose stream has no majority.
  private static let finishTimeout: Duration = .seconds(5)
  /// How long `finish(by:)` waits after a stop signal, which a service manager follows with KILL.
  private static let finishTimeoutAfterSignal: Duration = .seconds(2)
  /// How long `finish(by:)` waits while the registry is being created, for which RabbitMQ starts its stream coordinator.
  private static let creationTimeout: Duration = .seconds(10)
  /// How often `finish(by:)` checks whether a signal has ended its wait.
  private static let signalPollInterval: Duration = .milliseconds(100)
  /// How long new records are ignored after a refusal.
  private static let delayAfterRefusal: Duration = .seconds(60)
  /// The delays after other failures, which grow long because the stream may be broken for good.
  private static var initialBackoff: Backoff { Backoff(from: .milliseconds(500), to: .seconds(600)) }

  private let options: Connection.Options
  /// The broker of the next attempt.
  package var brokerAddress: Address?
  /// The failed queue of all consumed queues, if the worker has `--failed-queue`.
  var failedQueue: String?
  /// Gets the error of each attempt that has failed and is repeated.
  var reportFailure: (AMQPError) -> Void = { _ in }
  /// The related queues that were registered since the last refusal, whether or not they are written yet.
  private var relatedQueueRecords: Set<RegistryRecord> = []
  /// The records for the next attempt.
  private var pendingRecords: [RegistryRecord] = []
  /// The work queues that the next attempt registers unless they are listed or temporary.
  private var pendingConsumedQueues: [String] = []
  private var update: RegistryUpdate?
  /// When the next attempt begins, once the running attempt has ended; `never` if nothing is pending.
  private var nextAttemptTime: Instant = .never
  private var backoff: Backoff = QueueRegistryWriter.initialBackoff
  private var ignoresRecordsUntil: Instant = .past
  /// Whether an attempt since the last success has found that this or another process may be creating the registry.
  private var mayAwaitCreation: Bool = false

  package init(_ options: Connection.Options, at brokerAddress: Address? = nil) {
    self.options = options
    self.brokerAddress = brokerAddress
  }

  var connection: Connection? { update?.connection }
  /// When to call `poll()` if no event arrives before.
  var nextDeadline: Instant { update?.nextDeadline ?? nextAttemptTime }

  // MARK: Registering

  /// Registers a work queue or failed queue that this process has just created, and that is not temporary.
  package func registerCreatedQueue(_ name: String) {
    if Self.needsOwnRecord(name) { return enqueue(.workQueue(name)) }
    if let owner = RelatedQueueNames.workQueue(ofFailedQueue: name), Self.needsOwnRecord(owner) {
      enqueue(.createdFailedQueue(workQueue: owner))
    }
  }

  /// Registers a queue for `publish --delay`, without looking whether it is listed already.
  package func registerDelayQueue(_ queue: DelayQueue) {
    assert(queue.purpose == .delay, "a retry queue is a related queue")
    enqueue(.delayQueue(queue))
  }

  /// Registers the queue of a worker that has found it on a new connection, or has found it after it was missing.
  ///
  /// The records from before may be gone in both cases, so the related queues are registered again, too.
  func registerConsumedQueue(_ workQueue: String) {
    guard acceptsRecords else { return }
    pendingRecords += relatedQueueRecords.filter { $0.workQueue == workQueue && !pendingRecords.contains($0) }
    if Self.needsOwnRecord(workQueue), !pendingConsumedQueues.contains(workQueue) {
      pendingConsumedQueues.append(workQueue)
    }
    guard hasPendingWork else { return }
    backoff = Self.initialBackoff
    nextAttemptTime = min(nextAttemptTime, .after(Self.delayOfConsumedQueues))
  }

  /// Registers a retry queue or failed queue of a work queue, unless this writer has done that before.
  package func registerRelatedQueue(_ name: String, of workQueue: String) {
    guard acceptsRecords else { return }
    let record = RegistryRecord.relatedQueue(name, workQueue: workQueue)
    if relatedQueueRecords.insert(record).inserted { enqueue(record) }
  }

  /// Removes a work queue and its related queues from the registry.
  package func unregister(_ workQueue: String) { enqueue(.removal(workQueue: workQueue)) }

  /// Returns whether a queue is registered even without failures.
  ///
  /// Readers always look at the default queue, so RabbitMQ's tutorial needs no registry. The other names are those of
  /// queues that workq uses itself.
  private static func needsOwnRecord(_ queue: String) -> Bool {
    queue != QueueFamily.defaultWorkQueue && queue != QueueRegistry.streamName
      && RelatedQueueNames.workQueue(of: queue) == queue && LegacyRegistryQueue(name: queue) == nil
  }

  private var acceptsRecords: Bool { options.usesStreams && ignoresRecordsUntil.hasPassed }
  private var hasPendingWork: Bool { !pendingRecords.isEmpty || !pendingConsumedQueues.isEmpty }

  private func enqueue(_ record: RegistryRecord) {
    guard acceptsRecords, !pendingRecords.contains(record) else { return }
    pendingRecords.append(record)
    nextAttemptTime = .past
  }

  // MARK: Writing

  /// Begins the next attempt if it is due, and handles all events that have arrived, without waiting.
  func poll() {
    guard update != nil || nextAttemptTime != .never else { return }
    do throws(AMQPError) {
      if update == nil, nextAttemptTime.hasPassed { try beginAttempt() }
      try update?.advance()
      if update?.isFinished == true {
        endAttempt()
        backoff = Self.initialBackoff
        mayAwaitCreation = false
      }
    } catch {
      handleFailure(error)
    }
  }

  private func beginAttempt() throws(AMQPError) {
    assert(hasPendingWork, "an attempt is scheduled only if there is something to write")
    guard let brokerAddress else { preconditionFailure("the broker is known before a queue is registered") }
    var options = options
    options.name += " list"
    update = try RegistryUpdate(
      records: pendingRecords, consumedQueues: pendingConsumedQueues, failedQueue: failedQueue,
      at: brokerAddress, options: options)
    pendingRecords = []
    pendingConsumedQueues = []
    nextAttemptTime = .never
  }

  /// Drops the connection of the running attempt, and keeps what the attempt has not written for the next attempt.
  private func endAttempt() {
    guard let endedUpdate = update.take() else { return }
    // The broker routes to a new stream before the stream has a writer, and a publish in that moment fails.
    if endedUpdate.isRegistryMissing || endedUpdate.isAwaitingConfirm { mayAwaitCreation = true }
    pendingRecords = endedUpdate.records + pendingRecords.filter { !endedUpdate.records.contains($0) }
    pendingConsumedQueues += endedUpdate.consumedQueues.filter { !pendingConsumedQueues.contains($0) }
  }

  /// Schedules the next attempt, unless the broker has refused the registry.
  private func handleFailure(_ error: AMQPError) {
    options.logVerbose("cannot add to the list of queues: \(error.fullDescription)")
    let isRefusal = update?.isRefusal(error) == true
    endAttempt()
    if isRefusal {
      relatedQueueRecords = []
      pendingRecords = []
      pendingConsumedQueues = []
      ignoresRecordsUntil = .after(Self.delayAfterRefusal)
    }
    nextAttemptTime = hasPendingWork ? .after(backoff.nextDelay()) : .never
    if hasPendingWork { reportFailure(error) }
  }

  private var currentFinishTimeout: Duration {
    guard Signals.stopSignal == nil else { return Self.finishTimeoutAfterSignal }
    let isCreating = mayAwaitCreation || update?.isRegistryMissing == true
    return isCreating ? Self.creationTimeout : Self.finishTimeout
  }

  /// Waits a short time, and not past `deadline`, until all records are written; then gives up the rest.
  ///
  /// Consumed queues alone are not worth a wait, because the next worker registers them.
  ///
  /// - Returns: Whether no record was given up, now or because of a recent refusal.
  @discardableResult
  package func finish(by deadline: Instant = .never) -> Bool {
    guard update != nil || hasPendingWork else { return ignoresRecordsUntil.hasPassed }
    let startTime = Instant.now
    pendingConsumedQueues = []
    backoff = Self.initialBackoff
    nextAttemptTime = pendingRecords.isEmpty ? .never : .past
    // A blocked connection is not waited for, because an alarm can last for days.
    while !pendingRecords.isEmpty || update?.isWorthWaitingFor == true, connection?.blockedReason == nil {
      let endTime = min(deadline, startTime + currentFinishTimeout)
      guard !endTime.hasPassed, !Interruption.hasInterruptedRequests else { break }
      guard update != nil || nextAttemptTime < endTime else { break }
      var loop = EventLoop()
      loop.watch(connection)
      loop.wait(until: min(nextDeadline, endTime, .after(Self.signalPollInterval)))
      poll()
    }
    let hasWrittenAll =
      pendingRecords.isEmpty && update?.records.isEmpty != false && ignoresRecordsUntil.hasPassed
    connection?.close(within: .zero)
    update = nil
    pendingRecords = []
    pendingConsumedQueues = []
    nextAttemptTime = .never
    return hasWrittenAll
  }
}
