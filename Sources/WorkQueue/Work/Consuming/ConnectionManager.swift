internal import AMQP
internal import SystemSupport

/// The connection on which one queue is consumed: its reconnects, the queue's setup and status, and its close.
///
/// `Consumer` owns it, and keeps the subscription that runs over it. The small members that the loop calls in every turn
/// are inlined, because the calls would show in the benchmark's count of instructions.
final class ConnectionManager {
  /// What follows a lost connection or a failed attempt to connect.
  struct Disconnect {
    let error: AMQPError
    /// The time until the next attempt; nil if there is none.
    let retryDelay: Duration?
    /// Whether the broker may not have read the acks of finished tasks.
    let mayHaveLostResults: Bool
    /// Whether the worker tries again without a report, because another client may just be creating the queue.
    let awaitsQueueStart: Bool
    /// Whether the user was told about the connection, and so must be told about its loss.
    fileprivate let wasAnnounced: Bool
    /// The number of finished tasks whose acks were still buffered.
    fileprivate let unsentResultCount: Int
  }

  /// A connection that has lasted this long counts as a success, which resets the back-off.
  ///
  /// A broker may accept each connection and end it right after `basic.consume`.
  private static let minStableDuration: Duration = .seconds(1)
  /// How long an unreachable broker with the same error goes unreported.
  private static let repeatedErrorInterval: Duration = .seconds(3600)
  /// How long the broker may take to process the last acks before the worker reports that it is waiting.
  private static let quietCloseTimeout: Duration = .seconds(1)
  private static let closeTimeout: Duration = .seconds(30)
  /// The longest time between two attempts while tasks are claimed, because their redeliveries wait only for a `ClaimWait`.
  private static let maxRetryDelayWithClaims: Duration = .seconds(1)

  private let queue: TaskQueue
  private let environment: WorkerEnvironment
  private let tasks: TaskTable
  private let shutdown: Shutdown
  private let sourceBroker: SourceBroker
  private let registryWriter: QueueRegistryWriter
  private let ackSender: AckSender
  private var connector: ReconnectingConnection
  /// The retries of the first `basic.consume`, whose time begins with the first setup of the queue.
  private var queueStartRetry: QueueStartRetry?

  /// When the queue was found on the current connection; nil before.
  private var connectedSince: Instant?
  /// Whether the user was told about the current connection.
  private var isAnnounced: Bool = false
  /// The response to the last passive declare, less the deliveries since; nil before the first, and after a failed one.
  private(set) var status: Queue.Status?
  private(set) var isStatusPending: Bool = false

  /// Whether the queue was found on any connection so far.
  private(set) var wasConnected: Bool = false
  /// Whether the broker has accepted a `basic.consume` on any connection so far.
  private(set) var hasConsumed: Bool = false
  /// Why the last connection ended or the last attempt failed; nil while the queue is consumed.
  private(set) var lastError: AMQPError?
  private var nextErrorReportTime: Instant = .past
  private(set) var lastStatusRequestTime: Instant

  init(
    queue: TaskQueue, environment: WorkerEnvironment, tasks: TaskTable, shutdown: Shutdown,
    sourceBroker: SourceBroker, registryWriter: QueueRegistryWriter, ackSender: AckSender
  ) {
    self.queue = queue
    self.environment = environment
    self.tasks = tasks
    self.shutdown = shutdown
    self.sourceBroker = sourceBroker
    self.registryWriter = registryWriter
    self.ackSender = ackSender
    lastStatusRequestTime = environment.timer.currentTime()
    // The first connection is tried only once, unless the options give a time for reconnecting.
    let retryTimeout = environment.options.reconnectTimeout ?? .zero
    // The connector refreshes the brokers itself, and a `DefinitionFlush` must not wait for a file on a stalled mount.
    var options = environment.connectionOptions
    options.refreshLogin = { $0 }
    connector = ReconnectingConnection(
      brokers: environment.brokers, options: options, retryTimeout: retryTimeout)
    connector.knownQueues.report = { [report = environment.report] event in
      if case .created(let name, _) = event {
        registryWriter.registerCreatedQueue(name)
        // Whoever has deleted the queue may have removed the names of its related queues from the registry, too.
        registryWriter.registerConsumedQueue(name)
      }
      report(.queueSetup(event))
    }
  }

  /// The AMQP connection, even before the log-in is complete.
  var connection: Connection? { connector.connection }
  /// The AMQP connection once the log-in is complete.
  @inline(__always) var openConnection: Connection? { connector.isOpen ? connection : nil }
  /// Whether the queue was found on the current connection.
  var isConnected: Bool { connectedSince != nil }
  /// Whether the queue was found on any connection so far, and has not refused the first `basic.consume` since.
  var hasReachedQueue: Bool { hasConsumed || (wasConnected && lastError?.mayBeCausedByStartingQueue != true) }
  /// How the worker keeps the consumer timeout of the current connection's broker from taking its tasks.
  var timeoutRemedy: ConsumerTimeout.Remedy? {
    environment.options.timeoutRemedy(on: connector.brokerVersion)
  }

  // MARK: Connecting

  /// The earliest time of the next attempt to connect, or to find the queue.
  var nextAttemptTime: Instant { connector.nextAttemptAt }

  /// Returns when the connections need attention at the latest; `mayConnect` includes the next attempt to connect.
  @inline(__always) func nextDeadline(mayConnect: Bool) -> Instant {
    let deadline = connection?.nextDeadline ?? (mayConnect ? nextAttemptTime : .never)
    return min(deadline, connector.newQueues?.nextDeadline ?? .never)
  }

  /// Begins to connect if there is no connection and an attempt is due.
  @inline(__always) func connectIfDue() throws(AMQPError) {
    if connection == nil, nextAttemptTime <= environment.timer.turnTime { try connector.connect() }
  }

  /// Returns whether the next broker may do better: the queue is not found yet, and the error is no final refusal.
  func mayFailOver(after error: AMQPError) -> Bool {
    !isConnected && (!connector.isOpen || error.kind.isRecoverable)
  }

  /// Begins to connect to the next broker.
  ///
  /// - Throws: Why no broker accepts the connection.
  func failOver(after error: AMQPError) throws(AMQPError) { try connector.startNextAttempt(after: error) }

  /// Makes the current connection count as established, because the queue was found on it.
  ///
  /// From then on, the worker's further connections go to this broker, and the registry lists the queue.
  func establish() {
    assert(!isConnected, "a connection is established once")
    if let connection { sourceBroker.recordLogin(connection.address) }
    useForPublishing()
    registryWriter.registerConsumedQueue(queue.name)
    applyTimeoutRemedy()
    connectedSince = environment.timer.turnTime
    wasConnected = true
    // One of several queues may not be consumed for a long time, so finding it must count as the first success.
    if environment.hasMultipleQueues { connector.retryTimeout = environment.options.reconnectTimeout }
  }

  /// Prepares what keeps this broker's consumer timeout from taking long tasks.
  private func applyTimeoutRemedy() {
    switch timeoutRemedy {
    case .request: sourceBroker.recordRequestedTimeout()
    case .transaction: ackSender.enableHolds()
    case nil: break
    }
  }

  /// Records that the broker has accepted a `basic.consume`.
  func didSubscribe() {
    connector.recordSuccess()
    announce()
    hasConsumed = true
    lastError = nil
  }

  /// Makes this connection's broker the one to which copies, outputs and the registry's records are published.
  func useForPublishing() {
    sourceBroker.select(
      address: connection?.pinnedAddress, version: connector.brokerVersion)
    if let address = sourceBroker.address { registryWriter.brokerAddress = address }
  }

  /// Reports the connection once; from then on, a lost connection is retried as the options say.
  func announce() {
    guard !isAnnounced, let address = connection?.address else { return }
    let serverVersion = connector.serverVersion
    if !sourceBroker.hasBeenAnnounced {
      environment.report(.consuming(serverVersion: serverVersion, address: address))
      environment.options.warnings(forServerVersion: serverVersion).forEach(environment.report)
    } else if hasConsumed {
      environment.report(.reconnected(serverVersion: serverVersion, address: address))
    }
    isAnnounced = true
    sourceBroker.recordAnnouncement()
    connector.retryTimeout = environment.options.reconnectTimeout
  }

  // MARK: Finding the queue

  /// A queue that was found once is created again if it is deleted, whatever has become of the worker's other queues.
  private var setupTarget: QueueSetup.Target {
    guard environment.options.needsExistingQueue, !wasConnected else { return queue.setupTarget }
    let otherNames: [String] = environment.options.queues.filter { $0 != queue.name }
    return .queueBeside(otherNames, name: queue.name, type: environment.options.newQueueType)
  }
  /// The request of the queue's setup that awaits its response; nil while no setup runs.
  var pendingSetupRequest: QueueRequest? { connector.knownQueues.pendingRequest }
  /// Whether the last setup has found or created the queue; nil while that setup awaits a response.
  var setupResult: KnownQueues.LookupResult? { connector.knownQueues.cachedResult(for: setupTarget) }
  /// Whether the worker has just created the queue, and the broker may not have written it to disk yet.
  var awaitsDefinitionFlush: Bool { connector.isUnflushed(queue.name) }
  /// The further connection over which a `DefinitionFlush` runs; nil at all other times.
  @inline(__always) var definitionFlushConnection: Connection? { connector.newQueues?.connection }

  /// Begins to check that the queue exists, and to create it if it does not.
  func startSetup() {
    if queueStartRetry == nil { queueStartRetry = QueueStartRetry() }
    connector.knownQueues.forget(setupTarget)
    connector.startQueueSetup(setupTarget)
  }

  /// Takes the response to `pendingSetupRequest`, and sends the setup's next request if there is one.
  func continueSetup(with response: QueueResponse) { connector.handleQueueResponse(response) }

  /// Returns whether the broker has closed the connection to refuse the type of the queue that the setup declares.
  func isRefusalOfQueueType(_ error: AMQPError) -> Bool {
    error.kind == .unsupported && connector.isOpen && pendingSetupRequest != nil
  }

  /// Begins a new connection for the setup's next request, which `resumeSetup()` sends after the log-in.
  ///
  /// - Throws: The refusal, if the setup has no other type to try.
  func reconnectForSetup(after refusal: AMQPError) throws(AMQPError) { try connector.recover(from: refusal) }

  func resumeSetup() { connector.sendPendingRequest() }

  /// Schedules another setup on the current connection, even if the time for reconnecting is up.
  ///
  /// - Returns: The time until that setup.
  func scheduleSetupRetry() -> Duration? {
    connector.scheduleRetry(respectsTimeout: false).map(shortenRetryForClaims)
  }

  /// Brings the scheduled attempt forward if tasks are claimed, and returns its delay.
  private func shortenRetryForClaims(_ delay: Duration) -> Duration {
    guard queue.claimCount > 0 else { return delay }
    connector.limitRetryDelay(to: Self.maxRetryDelayWithClaims)
    return min(delay, Self.maxRetryDelayWithClaims)
  }

  /// Continues the flush of a new queue's definition, if one is running.
  @inline(__always) func advanceDefinitionFlush() {
    let hasFlushedQueue = connector.newQueues?.advance() == true
    if hasFlushedQueue { environment.timer.setNeedsAnotherPass() }
  }

  // MARK: The queue's status

  /// Sends a passive declare to update `status`, unless one is pending.
  func requestStatus() {
    guard !isStatusPending, connector.isOpen else { return }
    isStatusPending = true
    lastStatusRequestTime = environment.timer.turnTime
    // Sending fails only for a name that is too long, and a queue of this name was found.
    try? connection?.send(.declarePassive(queue.name))
  }

  /// Records the response to `requestStatus()`, which is nil if the request has failed.
  func recordStatus(_ newStatus: Queue.Status?) {
    isStatusPending = false
    status = newStatus
  }

  /// Subtracts a delivered task from the known ready counts.
  func recordDelivery() {
    if let readyCount = status?.readyCount, readyCount > 0 { status?.readyCount = readyCount - 1 }
    if queue.lastSeenReadyCount > 0 { queue.lastSeenReadyCount -= 1 }
    queue.hasDeliverySinceCount = true
    queue.census.recordDelivery()
  }

  // MARK: Disconnecting

  /// Closes the socket without `connection.close`.
  func dropConnection() { connector.dropConnection() }

  /// Forgets the state that belongs to the current connection.
  func reset() {
    connectedSince = nil
    isAnnounced = false
    status = nil
    isStatusPending = false
  }

  /// Drops the connection after an error, and schedules the next attempt; the caller then reports the result.
  func scheduleReconnect(after error: AMQPError) -> Disconnect {
    let unsentResultCount = queue.pendingAcks.resultCount
    let mayHaveLostResults = unsentResultCount > 0 || mayHaveLostAcks(to: error)
    let wasStable = connectedSince.map { $0 + Self.minStableDuration <= environment.timer.turnTime } ?? false
    if wasStable { connector.recordSuccess() }

    // Once the worker has consumed, trying another broker is a reconnect, which `--no-reconnect` forbids.
    let isReconnect = isConnected && sourceBroker.hasBeenAnnounced
    let failoverDelay = connector.handleDisconnect(error)
    var delay = isReconnect ? connector.scheduleRetry() : failoverDelay
    // The time for reconnecting does not run out while tasks are running, because only their redeliveries can be acked.
    let needsRedeliveries = environment.options.acksAfterRun && tasks.runningCount > 0
    if delay == nil, needsRedeliveries, connector.retryTimeout != .zero {
      delay = connector.scheduleRetry(respectsTimeout: false)
    }
    // A refused log-in keeps its back-off, because directory services lock accounts after a few failures.
    if error.isTransient, !isAnnounced { delay = delay.map(shortenRetryForClaims) }
    // Reconnect at once, before the broker gives this worker's orphaned tasks to an idle worker.
    if delay != nil, isAnnounced, wasStable {
      connector.retryImmediately()
      delay = .zero
    }
    // Only `--retry-for` can end the wait for a starting queue early, because a worker without it tries only once.
    let hasTimeLeft: Bool = delay != nil || connector.retryTimeout == .zero
    let startDelay: Duration? = !hasConsumed && hasTimeLeft ? queueStartRetry?.nextDelay(after: error) : nil
    if let startDelay { connector.retry(after: startDelay) }
    return Disconnect(
      error: error, retryDelay: startDelay ?? delay, mayHaveLostResults: mayHaveLostResults,
      awaitsQueueStart: startDelay != nil, wasAnnounced: isAnnounced, unsentResultCount: unsentResultCount)
  }

  /// Reports a lost connection, or a failed attempt unless that only repeats the last report.
  func report(_ disconnect: Disconnect) {
    let error = disconnect.error
    let retryDelay = shutdown.isUnderway ? nil : disconnect.retryDelay
    let isWaitingForFirstBroker = !hasConsumed && error.isTransient
    let isNews =
      isWaitingForFirstBroker || error != lastError || nextErrorReportTime <= environment.timer.turnTime
    if disconnect.wasAnnounced {
      let runningCount = tasks.count(.running, of: queue)
      environment.report(
        .disconnected(
          error, runningCount: runningCount, unsentResultCount: disconnect.unsentResultCount,
          retryDelay: retryDelay))
    } else if disconnect.retryDelay != nil, isNews, !disconnect.awaitsQueueStart {
      environment.report(.unreachable(error, retryDelay: retryDelay))
      nextErrorReportTime = environment.timer.turnTime + Self.repeatedErrorInterval
    }
    lastError = error
  }

  /// Returns whether the broker has been silent since the last acks were sent, up to the error that ends the
  /// connection.
  ///
  /// AMQP has no response to an ack, so an idle broker is silent, too. For a service, which is often stopped during an
  /// outage, silence therefore counts only if the broker owed a response or a heartbeat. The exit code of a bounded run
  /// vouches for its tasks, so there any doubt counts.
  private func mayHaveLostAcks(to error: AMQPError) -> Bool {
    guard let connection, ackSender.isBrokerSilentSinceResults(on: connection) else { return false }
    if environment.options.limits.isBounded { return true }
    return isStatusPending || error.kind == .timedOut || connection.hasMissedHeartbeats
  }

  /// Closes the connection when the broker has processed all acks, after `closeTimeout`, or at the next signal.
  ///
  /// - Parameter prefetch: The prefetch count of the last subscription, where zero means no limit.
  /// - Returns: False if the broker may redeliver tasks that are done.
  func close(prefetch: UInt16) -> Bool {
    defer { connector.dropConnection() }
    guard let connection else { return true }
    let ackWait = ackSender.waitAtExit(
      prefetch: prefetch, on: connection.brokerVersion)
    var hasQueueProcessedAcks = ackWait == nil

    func attemptClose(by deadline: Instant) -> Bool {
      if let ackWait, !hasQueueProcessedAcks {
        hasQueueProcessedAcks = connection.waitUntilQueueAppliesAcks(
          queue: queue.name, using: ackWait, by: deadline)
      }
      guard hasQueueProcessedAcks else { return false }
      guard isStatusPending || pendingSetupRequest != nil else {
        return connection.close(within: deadline.remaining ?? .zero)
      }
      // `connection.close-ok` would wait for the pending queue method, which takes half a minute if the queue's node is
      // dead.
      guard connection.tryWaitForBarrier(by: deadline) else { return false }
      connection.close()
      return true
    }

    // The next signal ends the wait, whether or not a signal has begun the shutdown.
    Signals.interruptRequests(afterSignalCount: 1)
    let plannedWait = ackWait == .sparingReadyTasks ? connection.sparingAckWaitDuration : .zero
    let isClosed = attemptClose(by: .after(Self.quietCloseTimeout + plannedWait))
    // Lost nacks do no harm, because the broker requeues unacked tasks anyway.
    if isClosed || !queue.pendingAcks.hasFlushedResults { return true }
    environment.report(.closing(timeout: Self.closeTimeout))
    return attemptClose(by: .after(Self.closeTimeout))
  }
}
