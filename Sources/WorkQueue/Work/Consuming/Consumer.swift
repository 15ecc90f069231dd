internal import AMQP
internal import SystemSupport

/// Consumes one queue, on a connection of its own, and knows of no other queue.
///
/// 1. In each turn, `reconcile(demand:lastConfirmTime:)` sends the `basic.consume` or `basic.cancel` that makes the
///    subscription match what the worker wants.
/// 2. A session is the life of the channel on which delivery tags are valid. It ends with the connection, when the
///    broker closes the channel, and when the broker cancels the subscription because the queue was deleted or has
///    moved. The broker then redelivers the session's unacked tasks.
/// 3. Only deliveries, control requests, the end of a session or of an outage, and a deleted queue are events. The rest
///    is read from properties.
final class Consumer: MonitoredConsumer {
  enum Event {
    case delivered(Delivery)
    /// A control request from `ps`, `cancel` or `pause`, or another worker's message about claims.
    case controlRequest(Delivery)
    case sessionEnded
    /// The queue is gone, and its tasks with it.
    case queueDeleted
    /// The queue was found again, after at least one attempt to reconnect had failed.
    case outageEnded
  }

  /// The state that starts afresh with each session.
  private struct Session {
    var hasFoundQueue: Bool = false
    /// Until when orphaned tasks may be redelivered here, after which other workers have them; `never` until connected.
    var redeliveryDeadline: Instant = .never
    /// Whether the `basic.get` of `verifyEmptyStatus()` awaits its response.
    var isGetPending: Bool = false
  }

  /// How long redeliveries are awaited after connecting, and how long after subscribing.
  private static let redeliveryTimeoutAfterConnect: Duration = .seconds(2)
  private static let redeliveryTimeoutAfterSubscribe: Duration = .milliseconds(500)
  /// How long a subscription may get no delivery before a passive declare checks that the queue still knows it.
  private static let maxSilence: Duration = .seconds(60)
  /// The interval of the passive declares that keep a classic queue with `x-expires` alive while it is not consumed.
  private static let keepAliveInterval: Duration = .seconds(1)
  /// After this time, a queue is taken to have applied an ack.
  private static let ackDelay: Duration = .milliseconds(200)

  let queue: TaskQueue
  let connectionManager: ConnectionManager
  private let ackSender: AckSender
  private let environment: WorkerEnvironment
  private let tasks: TaskTable
  private let shutdown: Shutdown
  private let gates: Gates
  private let sourceBroker: SourceBroker
  private var listener: ControlListener {
    didSet { queue.listening.enter(listener.state, on: connection?.address, at: environment.timer.turnTime) }
  }
  private var session: Session = Session()
  private var subscription: Subscription {
    didSet {
      queue.isConsumed = isSubscribed
      queue.subscriptionNumber = subscription.count
    }
  }
  private var clogDetector: ClogDetector = ClogDetector()
  /// False once the queue has refused `x-consumer-timeout` on this connection, as classic queues of 4.3 do.
  private var acceptsConsumerTimeout: Bool = true
  /// Whether the user was told that consuming on this connection is interrupted, and so must be told when it resumes.
  private var isInterruptionReported: Bool = false
  /// The demand of the last `reconcile(demand:lastConfirmTime:)`.
  private var demand: Demand = .nothing
  private(set) var lastActivityTime: Instant
  /// Whether the broker has refused the first `basic.consume` for a lasting reason, such as a missing permission.
  private(set) var isRefused: Bool = false
  /// Whether the worker has begun to create the queue since the last subscription, which is reported once.
  private var hasReportedCreation: Bool = false
  /// Whether an attempt to reconnect has failed since the queue was last found.
  private var isInOutage: Bool = false
  /// Whether a connection has ended, since the queue was last found, whose last acks the broker may not have read.
  private var mayHaveLostResults: Bool = false
  /// The queue's `discardedResultCount` when the queue was last found.
  private var discardedCountWhenFound: Int = 0

  init(
    queue: TaskQueue, environment: WorkerEnvironment, tasks: TaskTable, shutdown: Shutdown, gates: Gates,
    sourceBroker: SourceBroker, registryWriter: QueueRegistryWriter
  ) {
    self.queue = queue
    self.environment = environment
    self.tasks = tasks
    self.shutdown = shutdown
    self.gates = gates
    self.sourceBroker = sourceBroker
    ackSender = AckSender(queue: queue, timer: environment.timer, tasks: tasks, shutdown: shutdown)
    connectionManager = ConnectionManager(
      queue: queue, environment: environment, tasks: tasks, shutdown: shutdown, sourceBroker: sourceBroker,
      registryWriter: registryWriter, ackSender: ackSender)
    listener = ControlListener(workQueue: queue.name, environment: environment, sourceBroker: sourceBroker)
    subscription = Subscription(
      queue: queue.name, baseTag: environment.options.consumerTag,
      priority: environment.options.consumerPriority)
    lastActivityTime = environment.timer.currentTime()
  }

  // MARK: State

  var connection: Connection? { connectionManager.connection }
  /// The broker on which the queue was found; nil while it is not connected.
  var address: Address? { isConnected ? connection?.address : nil }
  var isConnected: Bool { connectionManager.isConnected }
  var wasConnected: Bool { connectionManager.wasConnected }
  var awaitsDefinitionFlush: Bool { connectionManager.awaitsDefinitionFlush }
  var awaitsRedeliveries: Bool {
    queue.orphanCount > 0 && !environment.timer.isDueOrSchedule(session.redeliveryDeadline)
  }
  var controlQueue: String? { listener.controlQueueName }
  @inline(__always) var controlProbeConnection: Connection? { listener.probe?.connection }
  var isSubscribed: Bool { subscription.state == .active }
  var isUnsubscribed: Bool { subscription.state == .inactive }
  var receivedCount: Int { subscription.receivedCount }
  var hasFilledPrefetch: Bool { subscription.hasFilledPrefetch }
  var status: Queue.Status? { connectionManager.status }
  /// Whether a barrier is buffered behind acks, or awaits its response.
  @inline(__always) var hasPendingBarrier: Bool {
    connection?.hasPendingBarrier == true || (queue.pendingAcks.needsBarrier && !queue.pendingAcks.isEmpty)
  }
  var isStatusPending: Bool { connectionManager.isStatusPending || session.isGetPending }
  /// Whether results of finished tasks were lost with a connection, and the broker has not been reached since.
  ///
  /// The broker redelivers these tasks. A worker that exits meanwhile must not report success.
  var hasUnreportedResults: Bool {
    mayHaveLostResults || queue.discardedResultCount > discardedCountWhenFound
  }

  /// Stops waiting for the redeliveries of orphaned tasks, because other workers have them.
  func abandonRedeliveryWait() { session.redeliveryDeadline = .past }

  /// Awaits the redeliveries of orphaned tasks once more, as after a reconnect.
  func restartRedeliveryWait() { session.redeliveryDeadline = .never }

  // MARK: Handing claimed tasks over

  /// How many more tasks the broker may deliver to an active subscription; nil if no prefetch limits deliveries now.
  var freePrefetch: Int? {
    guard isSubscribed, subscription.prefetch > 0 else { return nil }
    return Int(subscription.prefetch) - tasks.unackedOfSubscription(to: queue).count
  }

  /// Cancels the active subscription, so that a later `reconcile(demand:lastConfirmTime:)` makes one with a free prefetch.
  func renewSubscription() throws(AMQPError) { try subscription.cancel(on: connection) }

  /// Whether kept deliveries should be returned by `closeChannel()`, because a nack could put them behind a backlog.
  var returnsByClosingChannel: Bool {
    sourceBroker.version?.requeuesAtTail == true
      && !ackSender.mayBrokerBufferAcks(prefetch: subscription.prefetch)
  }

  /// Ends the session behind the buffered acks; the caller must remove the queue's unacked tasks from the table.
  func closeChannel() throws(AMQPError) {
    // The log has a task before its ack.
    environment.report(.flushPoint)
    flushAllAcks()
    assert(queue.pendingAcks.isEmpty, "buffered acks would be lost")
    try connection?.closeChannel()
    resetSession()
    abandonRedeliveryWait()
  }

  // MARK: The connection

  /// Connects if an attempt is due, and returns the next event that has arrived.
  ///
  /// - Throws: Why the connection was lost, or why no broker lets the worker consume.
  func nextEvent(mayConnect: Bool) throws(AMQPError) -> Event? {
    if mayConnect { try connectionManager.connectIfDue() }
    while true {
      do throws(AMQPError) {
        guard let connectionEvent = try connection?.nextEvent(within: .zero) else { return nil }
        if let event = try handle(connectionEvent) { return event }
      } catch  where connectionManager.isRefusalOfQueueType(error) {
        try connectionManager.reconnectForSetup(after: error)
        listener.handleDisconnect(nil)
        resetConnectionState()
      } catch {
        guard connectionManager.mayFailOver(after: error) else { throw error }
        resetConnectionState()
        try connectionManager.failOver(after: error)
      }
    }
  }

  /// Drops a connection that has failed, schedules the next attempt if there is one, and reports that.
  func handleDisconnect(_ error: AMQPError) -> ConnectionManager.Disconnect {
    if wasConnected, !isConnected { isInOutage = true }
    if isConnected { queue.census.recordDisconnect(mayNotHaveNoticed: error.reason != .connectionForced) }
    let disconnect = connectionManager.scheduleReconnect(after: error)
    if disconnect.mayHaveLostResults { mayHaveLostResults = true }
    // The control listener must not take the error of a starting queue for a refusal of its own request.
    dropConnection(after: disconnect.awaitsQueueStart ? nil : error)
    connectionManager.report(disconnect)
    return disconnect
  }

  /// Closes the socket without `connection.close`; the broker requeues the unacked tasks.
  func dropConnection(after error: AMQPError? = nil) {
    connectionManager.dropConnection()
    listener.handleDisconnect(error)
    resetConnectionState()
  }

  /// Closes the connection once the broker has processed all acks.
  ///
  /// - Returns: False if the broker may redeliver tasks that are done.
  func close() -> Bool { connectionManager.close(prefetch: subscription.prefetch) }

  /// Closes the connection of an idle drain as its exit would, although the drain may connect again.
  func hangUp() {
    assert(isUnsubscribed && tasks.isIdle, "closing blocks the loop, so the worker must hold no task")
    let areAcksProcessed: Bool = close()
    if !areAcksProcessed { mayHaveLostResults = true }
    // The worker goes on, so a first signal must again let its tasks finish.
    Signals.interruptRequests(afterSignalCount: 2)
    dropConnection()
  }

  /// Continues the listener's probe, if there is one, while a further loss of the connection would requeue no task.
  func advanceControlProbe() {
    guard let probe = listener.probe else { return }
    let isIdle: Bool =
      tasks.heldCount == 0 && queue.pendingAcks.isEmpty && connection?.pendingCommitCount == 0
    guard isIdle, isConnected, !shutdown.isUnderway, let connection else { return probe.reset() }
    probe.advance(at: connection.pinnedAddress)
    guard probe.hasSucceeded else { return }
    listener.resume()
    environment.timer.setNeedsAnotherPass()
  }

  private func resetConnectionState() {
    resetSession()
    subscription.recordAppliedAcks(oldestUnacked: nil)
    acceptsConsumerTimeout = true
    isInterruptionReported = false
    connectionManager.reset()
    ackSender.reset()
    queue.pauses.handleDisconnect()
  }

  private func resetSession() {
    // A subscribed worker sends no passive declares, so its count may be hours old, and other workers may have run the
    // tasks.
    if isSubscribed { queue.resetReadyCount(to: 0) }
    session = Session()
    subscription.reset()
    clogDetector = ClogDetector()
  }

  // MARK: Subscribing and cancelling

  /// Sends what makes the subscription match `demand`, and the requests to the broker that are due.
  ///
  /// `lastConfirmTime` is when the broker last confirmed a copy or an output of this worker.
  func reconcile(demand: Demand, lastConfirmTime: Instant) throws(AMQPError) {
    self.demand = demand
    connectionManager.advanceDefinitionFlush()
    let openConnection = connectionManager.openConnection
    try queue.pauses.checkMarkerIfDue(timer: environment.timer, on: openConnection).map(environment.report)
    guard let openConnection else { return }
    if session.redeliveryDeadline == .never {
      session.redeliveryDeadline = environment.timer.turnTime + Self.redeliveryTimeoutAfterConnect
      environment.timer.setNeedsAnotherPass()
    }
    if environment.timer.isDueOrSchedule(listener.startTime) {
      listener.declareControlQueue(on: openConnection)
    }

    switch subscription.state {
    case .inactive:
      // The queue is looked for even without demand, because that establishes the connection.
      let needsQueue = demand != .nothing || !isConnected
      guard needsQueue, queue.pauses.hasCheckedMarker, connectionManager.pendingSetupRequest == nil else {
        break
      }
      if session.hasFoundQueue { return try subscribe() }
      guard environment.timer.isDueOrSchedule(connectionManager.nextAttemptTime) else { break }
      connectionManager.startSetup()
      try subscribeIfFound()
    case .active where demand == .nothing && !postponesCancel:
      try subscription.cancel(on: connection)
    case .active:
      try renewSubscriptionIfClogged(lastConfirmTime: lastConfirmTime)
    case .starting, .cancelling:
      break
    }
    requestStatusIfDue()
  }

  /// Sends the buffered settlements, but collects the nacks of many late deliveries until `basic.cancel-ok`.
  ///
  /// Over a slow network, each read has too few deliveries for `AckBuffer` to combine their nacks. Above the byte limit,
  /// nothing is collected, because the worker would not read `basic.cancel-ok`.
  func flushAcks() {
    ackSender.flush(
      to: connection, collectsNacks: subscription.hasManyLateDeliveries && tasks.isBelowByteLimit)
  }

  /// Sends the buffered settlements at once, because the channel is about to close.
  func flushAllAcks() { ackSender.flush(to: connection, isLast: true) }

  /// Whether to postpone `basic.cancel` during a shutdown, or before the shutdown for a pending failure.
  ///
  /// Cancelling promotes the next consumer of a queue with a single active consumer, which would start a task while
  /// this worker's task is still running. Staying subscribed is safe while the prefetch is used up and no ack is
  /// buffered, because the broker cannot deliver anything. See single-active-consumer.story.
  private var postponesCancel: Bool {
    let isStopping = shutdown.isUnderway || shutdown.pendingFailure != nil
    guard isStopping, queue.pendingAcks.isEmpty, subscription.prefetch > 0 else { return false }
    // Unpublishable tasks stay unacked until the exit, so there is no ack to wait for.
    guard !tasks.isIdle else { return false }
    return tasks.all { $0.ackState == .unacked && $0.queue === queue }.count >= subscription.prefetch
  }

  /// Cancels a subscription whose prefetch is clogged, so that the next `reconcile(demand:lastConfirmTime:)` makes a
  /// new one.
  ///
  /// This waits until no task of the queue is running or about to start. Cancelling promotes the next consumer of a queue
  /// with a single active consumer, and AMQP does not show whether a queue has one. See single-consumer-with-late-copy.story.
  private func renewSubscriptionIfClogged(lastConfirmTime: Instant) throws(AMQPError) {
    guard tasks.publishingCount + tasks.unpublishableCount > 0 else {
      clogDetector = ClogDetector()
      return
    }
    guard !shutdown.isUnderway, subscription.prefetch > 0, tasks.nextToStart()?.queue !== queue else {
      return
    }
    let cloggingTasks = clogDetector.observe(
      tasks.tasksBlockingPrefetch(of: queue), prefetch: subscription.prefetch,
      lastConfirmTime: lastConfirmTime, timer: environment.timer)
    guard !cloggingTasks.isEmpty else { return }
    guard tasks.count(.running, of: queue) + tasks.count(.prefetched, of: queue) == 0 else { return }
    tasks.exemptFromPrefetch(cloggingTasks)
    environment.timer.setNeedsAnotherPass()
    try subscription.cancel(on: connection)
  }

  private func subscribe() throws(AMQPError) {
    // Publishers do not flush a queue that exists. A worker that has created its queue is therefore not ready, for
    // systemd or for a script, until the queue is on disk.
    guard !awaitsDefinitionFlush else { return }
    ackSender.recordSubscription()
    try subscription.start(demand: demand, requestsTimeout: requestsConsumerTimeout, on: connection)
  }

  private var requestsConsumerTimeout: Bool {
    acceptsConsumerTimeout && connectionManager.timeoutRemedy == .request
  }

  // MARK: Events of the connection

  private func handle(_ event: AMQP.Event) throws(AMQPError) -> Event? {
    switch event {
    case .delivered(let delivery):
      subscription.recordDelivery()
      lastActivityTime = environment.timer.turnTime
      ackSender.recordDelivery()
      connectionManager.recordDelivery()
      return .delivered(delivery)
    case .getResponse(let delivery):
      session.isGetPending = false
      guard let delivery else { break }
      ackSender.recordDelivery()
      connectionManager.recordDelivery()
      return .delivered(delivery)
    case .listenerDelivered(let request):
      return .controlRequest(request)
    case .listenerClosed(let error):
      listener.handleConsumerCancelled(error: error)
    case .queueResponse(let request, let response):
      return try handle(response, to: request)
    case .consumeOK:
      didSubscribe()
    case .consumerCancelled where !isSubscribed:
      // This is the `basic.cancel-ok` for the worker's own `basic.cancel`.
      subscription.didCancel()
    case .consumerCancelled:
      reportInterruption(.consumerCancelled(queue: queue.name))
      // A new queue of the same name would take an ack of an old delivery for an ack of one of its own
      // (deleted-queue-numbers.story).
      try connection?.closeChannel()
      resetSession()
      return .sessionEnded
    case .channelClosed(let error, isCausedByConsume: true):
      resetSession()
      try handleRefusedSubscription(error)
      return .sessionEnded
    case .channelClosed where session.isGetPending:
      // A quorum queue with a single active consumer refuses `basic.get`. The next passive declare reports any real fault.
      resetSession()
      return .sessionEnded
    case .channelClosed(let error, _):
      let timeout = sourceBroker.learnConsumerTimeout(from: error)
      reportInterruption(
        .channelClosed(error, runningCount: tasks.count(.running, of: queue), consumerTimeout: timeout))
      resetSession()
      return .sessionEnded
    case .opened:
      connectionManager.resumeSetup()
    case .barrierReached, .confirmed, .returned, .blocked, .unblocked:
      break
    }
    return nil
  }

  private func reportInterruption(_ event: WorkerEvent) {
    isInterruptionReported = true
    environment.report(event)
  }

  private func didSubscribe() {
    if isInterruptionReported { environment.report(.consumingResumed(queue: queue.name)) }
    isInterruptionReported = false
    connectionManager.didSubscribe()
    subscription.didStart()
    lastActivityTime = environment.timer.turnTime
    isRefused = false
    hasReportedCreation = false
    session.redeliveryDeadline = min(
      session.redeliveryDeadline, environment.timer.turnTime + Self.redeliveryTimeoutAfterSubscribe)
  }

  /// Throws the reason for a refused `basic.consume`, unless the next session can succeed on this connection.
  private func handleRefusedSubscription(_ error: AMQPError) throws(AMQPError) {
    if requestsConsumerTimeout, ConsumerTimeout.isRefused(by: error) {
      acceptsConsumerTimeout = false
      return
    }
    // The next session looks for a missing queue, and creates it.
    guard error.kind != .notFound else { return }
    isRefused = !connectionManager.hasConsumed && !error.isTransient
    let operation = "consume from queue '\(queue.name)'"
    guard error.kind == .unsupported else { throw error.with(operation: operation) }
    // The broker's text only names the consumer argument that streams do not support.
    let detail = "it is a stream, which keeps tasks that are done"
    throw AMQPError(.unsupported, operation: operation, detail: detail, reason: .stream)
  }

  /// Passes the response to a queue method to the part that has sent the request.
  private func handle(
    _ response: QueueResponse, to request: QueueRequest
  ) throws(AMQPError) -> Event? {
    switch request {
    // This may also be an equal passive declare for the queue's status, whose response says the same.
    case connectionManager.pendingSetupRequest:
      return try handleSetupResponse(response, to: request)
    case _ where listener.isAwaitingResponse(to: request):
      listener.handleResponse(response, on: connection)
    case .declarePassive(queue.name):
      return try handleStatusResponse(response)
    case PauseMarkerQueue.deleteIfEmptyRequest(for: queue.name),
      .declarePassive(RelatedQueueNames(of: queue.name).pauseMarker):
      try queue.pauses.handleResponse(to: request, response: response, on: connection).map(environment.report)
    default:
      break
    }
    return nil
  }

  // MARK: Finding the queue

  private func handleSetupResponse(_ response: QueueResponse, to request: QueueRequest) throws(AMQPError)
    -> Event?
  {
    var event: Event?
    // The setup may also look for the worker's other queues.
    if request.queueName == queue.name {
      record(response)
      if case .failure(let error) = response, error.kind == .notFound { event = .queueDeleted }
    }
    connectionManager.continueSetup(with: response)
    if case .declare(_, isPassive: false) = connectionManager.pendingSetupRequest, !hasReportedCreation {
      hasReportedCreation = true
      environment.report(.creatingQueue(queue: queue.name, isAgain: wasConnected))
    }
    try subscribeIfFound()
    guard isInOutage, isConnected else { return event }
    isInOutage = false
    return .outageEnded
  }

  private func subscribeIfFound() throws(AMQPError) {
    switch connectionManager.setupResult {
    case nil:
      break  // The setup awaits another response.
    case .success:
      didFindQueue()
      if demand != .nothing { return try subscribe() }
      // Behind a closed gate it may be long until the worker subscribes, and the user should see that it is connected.
      if !gates.gate(of: queue).admitsDeliveries { connectionManager.announce() }
    case .failure(let error):
      guard error.isTransient || error.kind == .notFound else { throw error }
      guard queue.orphanCount > 0 else {
        guard error.kind == .notFound else { throw error }
        throw AMQPError(
          .notFound, operation: "consume from queue '\(queue.name)'", detail: "there is no such queue")
      }
      // Orphaned tasks are still running, and their results count if the queue comes back. So keep trying on this
      // connection.
      let delay = connectionManager.scheduleSetupRetry()
      if !isInterruptionReported { reportInterruption(.unreachable(error, retryDelay: delay)) }
    }
  }

  private func didFindQueue() {
    session.hasFoundQueue = true
    mayHaveLostResults = false
    discardedCountWhenFound = queue.discardedResultCount
    guard !isConnected else { return }
    listener.scheduleStart(isReconnect: wasConnected)
    connectionManager.establish()
    queue.pauses.renewAfterConnect()
    environment.timer.setNeedsAnotherPass()
  }

  // MARK: The queue's status

  func requestStatus() {
    guard !connectionManager.isStatusPending else { return }
    if queue.pendingAcks.isEmpty, ackSender.lastAckTime + Self.ackDelay <= environment.timer.turnTime {
      subscription.recordAppliedAcks(oldestUnacked: tasks.oldestUnacked(of: queue)?.subscriptionNumber)
    }
    subscription.beginCount()
    connectionManager.requestStatus()
  }

  /// Records what the response to a declare of the queue says about its tasks and its consumers.
  private func record(_ response: QueueResponse) {
    queue.recordReadyCount(from: response).map(environment.report)
    guard case .success(let status) = response else { return }
    queue.census.record(status, ownConsumers: subscription.countedSubscriptions)
    let options: Worker.Options = environment.options
    guard options.rate != nil || environment.hasMultipleQueues, options.prefetch > 0 else { return }
    let tolerance: Int = subscription.wasThroughoutCount(.inactive) ? 0 : Int(options.prefetch)
    queue.census.recordBacklog(status, tolerance: tolerance)
  }

  func verifyEmptyStatus() {
    assert(isConnected && !isStatusPending, "only a status that has arrived on this connection is verified")
    session.isGetPending = true
    // Sending fails only for a name that is too long, and a queue of this name was found.
    try? connection?.get(queue: queue.name)
  }

  private func requestStatusIfDue() {
    if isUnusedByChoice,
      environment.timer.isDueOrSchedule(connectionManager.lastStatusRequestTime + Self.keepAliveInterval)
    {
      requestStatus()
    }
    if environment.options.limits.drains, isConnected, !shutdown.isUnderway,
      environment.timer.isDueOrSchedule(connectionManager.lastStatusRequestTime + queue.census.countInterval)
    {
      requestStatus()
    }
    guard isSubscribed, tasks.isIdle else { return }
    if environment.timer.isDueOrSchedule(
      max(lastActivityTime, connectionManager.lastStatusRequestTime) + Self.maxSilence)
    {
      requestStatus()
    }
  }

  /// Whether the worker leaves the queue alone only because its gate is closed, or another queue comes first.
  private var isUnusedByChoice: Bool {
    guard demand == .nothing, isUnsubscribed, isConnected, !shutdown.isUnderway else { return false }
    let isHeldBack = !gates.gate(of: queue).admitsDeliveries || environment.hasMultipleQueues
    return isHeldBack && tasks.oldestUnacked(of: queue) == nil
  }

  private func handleStatusResponse(_ response: QueueResponse) throws(AMQPError) -> Event? {
    connectionManager.recordStatus(try? response.get())
    record(response)
    switch response {
    case .success(let status):
      // A queue that was force-deleted and recreated has lost its consumers without sending them `basic.cancel`
      // (forgotten-consumer.story).
      let hasBeenSilent =
        isSubscribed && tasks.isIdle && lastActivityTime + Self.maxSilence <= environment.timer.turnTime
      guard hasBeenSilent, status.readyCount > 0, status.consumerCount == 0 else { break }
      reportInterruption(.consumerCancelled(queue: queue.name))
      try subscription.cancel(on: connection)
    case .failure(let error):
      if error.kind == .notFound { return .queueDeleted }
      // Only an idle drain depends on the response. Otherwise the tasks keep running, and the request is repeated.
      if environment.options.limits.drains, tasks.isIdle { throw error }
    }
    return nil
  }
}
