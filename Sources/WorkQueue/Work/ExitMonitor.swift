internal import AMQP
internal import SystemSupport

/// Decides when a worker stops by itself: after `--max-time`, after `--idle-timeout`, or with `--drain` when its queues
/// are empty.
///
/// One ready count of zero does not prove that a queue is empty. The count leaves out deliveries that are on their way,
/// and a busy quorum queue may respond with zeros for everything. So a drain takes two steps:
///
/// 1. While subscribed, it needs a count of zero from a response that also counts at least one consumer.
/// 2. It then cancels the subscriptions. `basic.cancel-ok` follows all deliveries, so if none has come, a second zero
///    is final.
///
/// A throttled worker cannot take the first step, and may have just requeued more tasks than the queue applies in seconds. So it
/// verifies a count of zero with `basic.get`, whose response follows the nacks, and then counts once more.
///
/// No count includes the tasks that a reader such as `workq peek` holds. So between the two steps, the drain waits until
/// each queue has been without a reader. It is still subscribed then, and gets what one reader returns before the next
/// reader can take it.
///
/// The stories drain-of-late-task, drain-of-returned-task and drain-beside-reader show the races.
final class ExitMonitor<Source: MonitoredConsumer> {
  enum Verdict: Equatable {
    case keepRunning
    /// `--max-time` is up, although tasks may be waiting.
    case timeUp
    /// `--drain` or `--idle-timeout` has found no more tasks.
    case noTasksLeft
    /// Only unconfirmed publishes were left for too long; the worker requeues their tasks and stops.
    case publishesTimedOut
    /// A reader may hold tasks of this queue, and the drain waits no longer.
    case readerTimedOut(queue: String)
  }

  /// How far a drain has got with the search for readers.
  private enum ReaderCheck {
    case notBegun
    case running
    case passed
  }

  /// The state of one period without tasks, which starts afresh with each delivery.
  private struct IdlePeriod {
    /// The number of deliveries before the period; nil while the worker is not idle.
    ///
    /// A simulated task can arrive and finish within one turn, so only this number shows that the period was
    /// interrupted.
    var receivedCount: Int?
    /// When to send the next passive declares; nil while their responses are awaited or not yet judged.
    var nextCountTime: Instant?
    /// Since when the worker has been ready for tasks without getting one; nil while the throttle lets none start.
    var readySince: Instant?
    /// False during the second step of a drain.
    var wantsTasks: Bool = true
    /// How many counts of zero were not believed.
    var doubtCount: Int = 0
    /// Whether `basic.get` was sent since the last count that found tasks.
    var hasVerifiedZero: Bool = false
    var readerCheck: ReaderCheck = .notBegun

    /// Whether the queues should have subscriptions.
    var expectsSubscriptions: Bool { wantsTasks && readySince != nil }
  }

  /// How long the worker must be idle before the first count, because the next delivery may be on its way.
  private static var firstCountDelay: Duration { .milliseconds(20) }
  private static var countInterval: Duration { .milliseconds(250) }
  /// The interval between counts while no task may start here, and only other workers can empty the queues.
  private static var throttledCountInterval: Duration { .seconds(5) }
  /// After this many responses without a consumer, zero is believed: a queue that was force-deleted and recreated has
  /// none.
  private static var maxDoubts: Int { 40 }
  /// How long only unconfirmed publishes may be left.
  private static var publishTimeout: Duration { .seconds(30) }

  private let consumers: [Source]
  private let readers: any ReaderFinder
  private let limits: RunLimits
  private let tasks: TaskTable
  private let gates: Gates
  private let timer: LoopTimer
  /// When `--max-time` is up.
  private let deadline: Instant
  private var idlePeriod: IdlePeriod = IdlePeriod()
  private var onlyPublishingSince: Instant?

  init(
    consumers: [Source], readers: any ReaderFinder, limits: RunLimits, tasks: TaskTable, gates: Gates,
    timer: LoopTimer
  ) {
    self.consumers = consumers
    self.readers = readers
    self.limits = limits
    self.tasks = tasks
    self.gates = gates
    self.timer = timer
    deadline = limits.maxTime.map { timer.currentTime() + $0 } ?? .never
  }

  /// Whether the worker should subscribe to its queues, which it should not during the second step of a drain.
  var wantsTasks: Bool { !limits.drains || idlePeriod.wantsTasks }

  /// Lets the timeout for unconfirmed publishes begin anew.
  func resetPublishTimeout() { onlyPublishingSince = nil }

  /// Checks the limits, and sends the passive declares of a drain when they are due.
  ///
  /// `retries` are the retries that this worker has scheduled. Until `requeueDeadline`, a task that it has requeued may
  /// be missing from the ready count.
  func evaluate(retries: @autoclosure () -> RetryCalendar, requeueDeadline: @autoclosure () -> Instant)
    -> Verdict
  {
    guard limits.isBounded else { return .keepRunning }
    if timer.isDueOrSchedule(deadline) { return .timeUp }
    guard limits.stopsWhenIdle else { return .keepRunning }

    onlyPublishingSince = tasks.isOnlyPublishing ? onlyPublishingSince ?? timer.turnTime : nil
    if let onlyPublishingSince {
      let timeout = max(Self.publishTimeout, limits.idleTimeout ?? .zero)
      if timer.isDueOrSchedule(onlyPublishingSince + timeout) { return .publishesTimedOut }
    }

    updateIdlePeriod()
    guard idlePeriod.receivedCount != nil else { return .keepRunning }
    if idlePeriod.readerCheck == .running, let verdict = advanceReaderCheck() { return verdict }
    if let readySince = idlePeriod.readySince, let timeout = limits.idleTimeout {
      if timer.isDueOrSchedule(readySince + timeout) { return .noTasksLeft }
    }
    return limits.drains ? advanceDrain(retries: retries(), requeueDeadline: requeueDeadline()) : .keepRunning
  }

  /// Begins a new `IdlePeriod` if the worker has become idle or busy, or has received a task since the last turn.
  ///
  /// The worker is idle if it holds no task, and could learn of a task in each of its queues. It is throttled if its gates
  /// admit no delivery for a reason of its own, such as `--rate`; that time does not count towards `--idle-timeout`.
  private func updateIdlePeriod() {
    let admitsDeliveries = gates.admitAnyDeliveries
    // A throttled drain may still end, because other workers may empty the queues. A drain of paused queues may not,
    // because the command of `workq pause` may have taken their tasks out for the moment.
    let isThrottled = !admitsDeliveries && !consumers.allSatisfy(\.queue.isPaused)
    // A queue that the worker has just created is not consumed before it is on disk, and may have tasks by then.
    let canSeeAllQueues = consumers.allSatisfy { $0.isConnected && !$0.awaitsDefinitionFlush }
    let mayBeIdle = admitsDeliveries || (isThrottled && limits.drains)
    // A kept delivery can keep ready tasks from this worker, and is this worker's task if its claimant dies.
    let isIdle = tasks.isIdle && tasks.keptCount == 0 && canSeeAllQueues && mayBeIdle

    let receivedCount = isIdle ? tasks.receivedCount : nil
    if receivedCount != idlePeriod.receivedCount {
      if idlePeriod.readerCheck == .running { readers.reset() }
      // Several queues are all subscribed only after the prioritizer has found them empty, so no delivery is on its
      // way.
      let delay = consumers.count > 1 ? .zero : Self.firstCountDelay
      idlePeriod = IdlePeriod(receivedCount: receivedCount, nextCountTime: timer.turnTime + delay)
    }
    if isThrottled { idlePeriod.readySince = nil }
    if isIdle, !isThrottled, idlePeriod.readySince == nil { idlePeriod.readySince = timer.turnTime }
  }

  /// Continues the search for readers, and returns nil when the drain may take its second step.
  private func advanceReaderCheck() -> Verdict? {
    switch readers.advance() {
    case .pending:
      return .keepRunning
    case .reader:
      // `--idle-timeout` must not end the drain just when the reader returns its tasks.
      if idlePeriod.readySince != nil { idlePeriod.readySince = timer.turnTime }
      return .keepRunning
    case .timedOut(let queue):
      return .readerTimedOut(queue: queue)
    case .noReader:
      idlePeriod.readerCheck = .passed
      return nil
    }
  }

  /// Judges the responses to the last passive declares, and sends the next ones when they are due.
  private func advanceDrain(retries: RetryCalendar, requeueDeadline: Instant) -> Verdict {
    guard !consumers.contains(where: \.isStatusPending) else { return .keepRunning }
    if let retryTime = nextAwaitedRetry(in: retries) {
      idlePeriod.wantsTasks = true
      idlePeriod.readerCheck = .notBegun
      idlePeriod.nextCountTime = retryTime
    }
    if idlePeriod.nextCountTime == nil { scheduleCountUnlessEmpty(requeueDeadline: requeueDeadline) }
    guard idlePeriod.readerCheck != .running else { return .keepRunning }
    guard let nextCountTime = idlePeriod.nextCountTime else { return .noTasksLeft }
    // The count behind a `basic.get` waits for the response, by which a busy queue has caught up.
    guard !consumers.contains(where: \.isStatusPending) else { return .keepRunning }

    let areSubscriptionsSteady = consumers.allSatisfy {
      idlePeriod.expectsSubscriptions ? $0.isSubscribed : $0.isUnsubscribed
    }
    if timer.isDueOrSchedule(nextCountTime), areSubscriptionsSteady {
      idlePeriod.nextCountTime = nil
      for consumer in consumers { consumer.requestStatus() }
    }
    return .keepRunning
  }

  /// Schedules the next count or begins the search for readers, unless the last counts prove that the queues are empty.
  private func scheduleCountUnlessEmpty(requeueDeadline: Instant) {
    let isThrottled = idlePeriod.readySince == nil
    if consumers.contains(where: { $0.readyCount > 0 }) {
      idlePeriod.wantsTasks = true
      idlePeriod.hasVerifiedZero = false
      idlePeriod.readerCheck = .notBegun
      idlePeriod.nextCountTime =
        timer.turnTime + (isThrottled ? Self.throttledCountInterval : Self.countInterval)
      return
    }
    // In transaction mode, a nack stays in the buffer until the broker has committed the previous round.
    let hasBufferedSettlements = consumers.contains { !$0.queue.pendingAcks.isEmpty }
    let mayMissRequeuedTask = hasBufferedSettlements || timer.currentTime() < requeueDeadline
    let missesOwnConsumer =
      idlePeriod.expectsSubscriptions && consumers.contains { $0.status?.consumerCount == 0 }
    if mayMissRequeuedTask || (missesOwnConsumer && idlePeriod.doubtCount < Self.maxDoubts) {
      idlePeriod.doubtCount += 1
      idlePeriod.nextCountTime = timer.turnTime + Self.countInterval
    } else if idlePeriod.readerCheck == .notBegun {
      idlePeriod.readerCheck = .running
      timer.setNeedsAnotherPass()
    } else if idlePeriod.expectsSubscriptions {
      idlePeriod.wantsTasks = false
      idlePeriod.nextCountTime = timer.turnTime
      timer.setNeedsAnotherPass()
    } else if isThrottled, !idlePeriod.hasVerifiedZero, tasks.unpublishableCount == 0 {
      // A refused `basic.get` would requeue the unpublishable tasks, which make this run fail anyway.
      idlePeriod.hasVerifiedZero = true
      idlePeriod.nextCountTime = timer.turnTime
      for consumer in consumers { consumer.verifyEmptyStatus() }
    }
  }

  /// Returns until when the drain waits for its next retry, or nil if it waits for none.
  ///
  /// A drain waits for all its retries if the options say so, and otherwise for those that are on their way, or are due
  /// within `--idle-timeout`.
  private func nextAwaitedRetry(in retries: RetryCalendar) -> Instant? {
    if limits.waitsForRetries {
      return retries.nextExpectedTime(gracePeriod: RetryCalendar.drainGracePeriod, now: timer.currentTime())
    }
    let now = timer.currentTime()
    return retries.nextExpectedTime(dueBy: now + (limits.idleTimeout ?? .zero), now: now)
  }
}
