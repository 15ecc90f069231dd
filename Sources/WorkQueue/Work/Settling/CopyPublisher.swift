internal import AMQP
internal import SystemSupport

/// Publishes the copies and outputs of held tasks, and retries a publish for as long as it may still succeed.
///
/// 1. It has a connection of its own. During a memory or disk alarm, RabbitMQ stops reading from connections that
///    publish, and the acks on the consumer's connection must still get through (`BrokerFaultTests`).
/// 2. A publish that fails for now is retried with back-off, and holds up no publish to another queue.
/// 3. A full failed queue would leave more and more tasks unacked. So a copy that it refuses goes to a retry queue instead,
///    and returns to its back-off only if that fails, too (`FullFailedQueueTests`).
/// 4. It does not change tasks. The settler gets an event for each publish that has ended, and follows the task's plan.
final class CopyPublisher {
  enum Event {
    case confirmed(TaskPublish)
    /// The publish will not be tried again.
    case failed(TaskPublish, Failure)
    /// The broker has refused a publish, and may accept this one instead, which is smaller or has another queue.
    case substituted(TaskPublish)
    /// The task must wait for this earlier publish again, because the substitute for it has failed.
    case resumed(TaskPublish)
    /// The publish has failed for now, and is not retried because its task is orphaned, and another worker may have it.
    case orphaned(TaskPublish)
    /// A bounded run has met an error that only a person can correct, and publishes nothing more.
    case fatal(AMQPError)
  }

  /// Why a publish has failed.
  struct Failure {
    /// The branch of `Plan.publish` that follows.
    enum Branch {
      case refused
      case late
    }

    let branch: Branch
    let reason: String
    /// Whether the broker has sent the message back with `basic.return`, because its queue does not exist.
    var isUnroutable: Bool = false
  }

  /// The last report that publishes are delayed.
  private struct DelayReport {
    let reason: String
    let taskCount: Int
    /// Whether a publish was confirmed since the report.
    var hasRecovered: Bool = false
  }

  /// How long the broker may take to confirm a publish.
  private static let confirmTimeout: Duration = .seconds(30)
  /// A delay with the same reason is reported again when it holds up this many times as many tasks.
  private static let repeatedReportFactor: Int = 10

  private let environment: WorkerEnvironment
  private let tasks: TaskTable
  private let sourceBroker: SourceBroker
  private var outbox: Outbox<TaskPublish>
  /// Gets the queues that receive copies, and the queues that are created for outputs.
  private let registryWriter: QueueRegistryWriter
  private let loginMonitor: LoginRefusalMonitor
  /// The broker that the pending publishes go to.
  private var brokerAddress: Address?
  private var delayReport: DelayReport?
  /// Whether a publish was ever added; until then, the loop need not look at the outbox.
  private(set) var isInUse: Bool = false
  /// Whether the event `fatal` was emitted.
  private(set) var hasFailed: Bool = false
  /// When the broker last confirmed a publish other than a reply.
  private(set) var lastConfirmTime: Instant

  init(
    environment: WorkerEnvironment, tasks: TaskTable, sourceBroker: SourceBroker,
    registryWriter: QueueRegistryWriter, loginMonitor: LoginRefusalMonitor
  ) {
    self.environment = environment
    self.tasks = tasks
    self.sourceBroker = sourceBroker
    self.registryWriter = registryWriter
    self.loginMonitor = loginMonitor
    lastConfirmTime = environment.timer.currentTime()
    var options = sourceBroker.outboxOptions(environment.connectionOptions)
    options.connectionOptions.name += " retries"
    options.operation = "publish copies"
    options.isRepublishing = true
    options.confirmTimeout = Self.confirmTimeout
    options.newQueueType = environment.options.newQueueType
    outbox = Outbox(options) { [report = environment.report] event in
      switch event {
      case .queueSetup(let event):
        if case .created(let queue, _) = event { registryWriter.registerCreatedQueue(queue) }
        report(.queueSetup(event))
      case .blocked(let reason, _): report(.publishingBlocked(reason: reason))
      case .unblocked: report(.publishingUnblocked)
      // The worker reports failed publishes itself, with the number of tasks that they hold up.
      case .connected, .declaring, .createdDelayQueue, .nacked, .disconnected: break
      // The worker does not report duplicates of its copies and outputs, whatever their cause is.
      case .sentTwice: break
      }
    }
  }

  // MARK: The event loop

  /// Whether the broker reads no publishes, because of a memory or disk alarm.
  var isBlocked: Bool { outbox.isBlocked }

  var nextDeadline: Instant {
    guard isInUse else { return .never }
    guard hasFailed else { return outbox.nextDeadline }
    // The settler must requeue a task that has begun to publish after the failure.
    return tasks.publishingCount > 0 ? .past : .never
  }

  func watch(on loop: inout EventLoop) {
    // After a fatal error nothing reads the outbox's connection, so it would be readable for ever.
    if isInUse, !hasFailed { outbox.watch(on: &loop) }
  }

  func close() { outbox.disconnect() }

  // MARK: Publishing

  /// Adds a publish, which the next `advance(emit:)` sends.
  func add(_ publish: TaskPublish) {
    assert(publish.isAwaited, "the task waits for its publish")
    // After a fail-over, the tasks come from another broker than the one that this outbox is connected to.
    if outbox.pendingCount == 0, sourceBroker.address != brokerAddress {
      brokerAddress = sourceBroker.address
      outbox.connector.dropConnectionIfBrokersChanged()
    }
    outbox.add(publish)
    isInUse = true
  }

  /// Sends what can be sent, and emits an event for each publish that has ended; `emit` may add further publishes.
  func advance(emit: (Event) -> Void) {
    guard !hasFailed else { return }
    do throws(AMQPError) {
      try outbox.flush()
      while let (publish, error) = try outbox.nextResult() { handleResponse(error, to: publish, emit: emit) }
      try outbox.flush()
    } catch {
      handleDisconnect(error, emit: emit)
    }
    outbox.disconnectIfIdle(timer: environment.timer)
    if outbox.isOpen || outbox.pendingCount == 0 { loginMonitor.reset() }
    if let delayReport, outbox.pendingCount == 0 {
      self.delayReport = nil
      // Without a confirm, the delayed publishes were only cancelled.
      if delayReport.hasRecovered { environment.report(.publishingResumed) }
    }
  }

  /// Forgets that publishes were reported as delayed, because their tasks are requeued and no recovery will follow.
  func forgetReportedDelay() { delayReport = nil }

  private func handleResponse(_ error: AMQPError?, to publish: TaskPublish, emit: (Event) -> Void) {
    if publish.destination == .replyQueueCheck {
      // The caller has gone only if its reply queue is reported as NOT_FOUND. After any other response, the task runs.
      return emit(.failed(publish, Failure(branch: error?.kind == .notFound ? .refused : .late, reason: "")))
    }
    guard let error else {
      recordConfirm(of: publish)
      return emit(.confirmed(publish))
    }
    if let parking = publish.refusedParking {
      guard publish.isAwaited else { return }
      emit(.resumed(parking.publish))
      return retry(parking.publish, after: parking.error, emit: emit)
    }
    switch error.kind {
    // The broker or the protocol refuses the message itself, so sending the same message again would not help.
    case .invalidMessage, .tooLarge:
      if publish.retriesUntilShutdown, publish.isAwaited, let smaller = publish.withoutOptionalHeaders {
        return emit(.substituted(smaller))
      }
      emit(.failed(publish, Failure(branch: .refused, reason: error.detail)))
    // The reply queue is gone, and with it the caller.
    case .unroutable where publish.destination == .replyQueue:
      emit(.failed(publish, Failure(branch: .late, reason: error.detail, isUnroutable: true)))
    case _ where !publish.retriesUntilShutdown:
      let isUnroutable = error.kind == .unroutable
      emit(.failed(publish, Failure(branch: .refused, reason: error.detail, isUnroutable: isUnroutable)))
    case .unavailable where error.isFromPublish && publish.destination == .failedQueue:
      handleNack(error, ofParking: publish, emit: emit)
    default:
      retry(publish, after: error, emit: emit)
    }
  }

  private func handleNack(_ error: AMQPError, ofParking publish: TaskPublish, emit: (Event) -> Void) {
    guard publish.isAwaited else { return }
    if publish.task.lacksDelivery { return emit(.orphaned(publish)) }
    if publish.destinationState.isBackingOff {
      emit(.substituted(publish.postponed(after: error, by: environment.options.retryPolicy)))
    } else {
      // A queue that is only electing its leader nacks, too, so the first nack gets one more try.
      _ = outbox.scheduleRetry(of: publish, after: error)
    }
  }

  private func recordConfirm(of publish: TaskPublish) {
    delayReport?.hasRecovered = true
    // A reply bypasses the queues, so its confirm does not show that the broker accepts copies.
    if publish.destination != .replyQueue { lastConfirmTime = environment.timer.currentTime() }
    let isInRegisteredQueue = publish.destination.retryDelay != nil || publish.destination == .failedQueue
    if isInRegisteredQueue {
      registryWriter.registerRelatedQueue(publish.routingKey, of: publish.task.queue.name)
      publish.task.queue.usedRelatedQueues.insert(publish.routingKey)
    }
  }

  /// Schedules another try at a publish whose queue was deleted, is full, has no leader, or is not permitted.
  private func retry(_ publish: TaskPublish, after error: AMQPError, emit: (Event) -> Void) {
    guard publish.isAwaited else { return }
    if isFatal(error) { return fail(with: error, emit: emit) }
    if publish.task.lacksDelivery { return emit(.orphaned(publish)) }
    // The file with the URL may name a user with more permissions by now.
    if error.kind == .accessRefused, outbox.unconfirmedCount == 0 {
      outbox.connector.dropConnectionIfBrokersChanged()
    }
    let delay = outbox.scheduleRetry(of: publish, after: error)
    reportDelay(error, of: publish, retryDelay: delay)
  }

  /// Schedules a reconnect after an error of the connection, and ends the publishes that are not sent again.
  func handleDisconnect(_ error: AMQPError, emit: (Event) -> Void) {
    let wasOpen = outbox.isOpen
    // One queue without a leader can hold up the whole channel, and then has the oldest unconfirmed publish.
    let isConfirmTimeout = error.kind == .timedOut && error.operation == outbox.options.operation
    let overduePublish = isConfirmTimeout ? outbox.backlog.window.oldestAwaited : nil
    let delay = outbox.handleDisconnect(error)
    let orphanedPublishes = outbox.backlog.removeUnsent { $0.isAwaited && $0.task.lacksDelivery }
    for publish in orphanedPublishes { emit(.orphaned(publish)) }

    // A malformed direct reply-to token crashes RabbitMQ's channel, and would do so again. Dropping the valid replies
    // with it loses nothing, because their callers send their calls again.
    let hasChannelCrashed = error.reason == .internalError
    let abandonedPublishes = outbox.backlog.removeUnsent { publish in
      !publish.retriesUntilShutdown || (hasChannelCrashed && DirectReply.isToken(publish.queue))
    }
    for publish in abandonedPublishes {
      let isLate = wasOpen || publish.destination == .replyQueueCheck
      emit(.failed(publish, Failure(branch: isLate ? .late : .refused, reason: error.detail)))
    }

    guard outbox.pendingCount > 0, tasks.publishingCount > 0 else { return }
    if !wasOpen, error.kind == .accessRefused {
      loginMonitor.recordRefusal(error)
    } else if isFatal(error) {
      return fail(with: error, emit: emit)
    }
    reportDelay(error, of: overduePublish, retryDelay: delay)
  }

  /// Returns whether an error ends the worker: a bounded run does not wait until somebody corrects a queue or a
  /// permission.
  private func isFatal(_ error: AMQPError) -> Bool {
    guard error.kind.isQueueMisconfiguration, environment.options.limits.isBounded else { return false }
    // A refusal has made the login cache read its file, whose new user gets a try.
    return error.kind != .accessRefused || outbox.connector.addresses == sourceBroker.publishingAddresses
  }

  private func fail(with error: AMQPError, emit: (Event) -> Void) {
    hasFailed = true
    emit(.fatal(error))
  }

  /// Reports that publishes are delayed, and names the queue of the publish that has met the error, if there is one.
  private func reportDelay(_ error: AMQPError, of publish: TaskPublish?, retryDelay: Duration?) {
    let taskCount = tasks.publishingCount
    if let delayReport, delayReport.reason == error.detail,
      taskCount < Self.repeatedReportFactor * delayReport.taskCount
    {
      return
    }
    delayReport = DelayReport(reason: error.detail, taskCount: taskCount)
    let operation = publish.map { "publish the copy of task \($0.task.number) to '\($0.receivingQueue)'" }
    let namedError = error.with(operation: operation)
    environment.report(.publishingDelayed(namedError, taskCount: taskCount, retryDelay: retryDelay ?? .zero))
  }
}
