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
/// reader can take it. That search also finds the retry queues. If there are any, a `RetryCheck` follows the second step.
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
    /// The drain cannot find out whether tasks are left, and waits no longer.
    case countTimedOut(DrainObstacle)
  }

  /// The phases of a drain whose worker is idle, in their order.
  private enum DrainPhase {
    /// The first step.
    case awaitingFirstZero
    case searchingForReaders
    /// The second step; the families have the retry queues that the search has found.
    case awaitingFinalZero([QueueFamily])
    case checkingRetries(RetryCheck)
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
    /// False from the second step of a drain on, unless the drain waits for retries.
    var wantsTasks: Bool = true
    /// How many counts of zero were not believed.
    var doubtCount: Int = 0
    /// Whether `basic.get` was sent since the last count that found tasks.
    var hasVerifiedZero: Bool = false
    var phase: DrainPhase = .awaitingFirstZero

    /// Whether the queues should have subscriptions.
    var expectsSubscriptions: Bool { wantsTasks && readySince != nil }

    /// Whether `--idle-timeout` may end the run, which it must not while a drain is deciding on its exit code.
    var obeysIdleTimeout: Bool {
      switch phase {
      case .awaitingFirstZero: true
      case .searchingForReaders, .awaitingFinalZero: false
      case .checkingRetries(let check): check.isWaiting
      }
    }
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
  private let counter: any FamilyCounter
  private let limits: RunLimits
  private let tasks: TaskTable
  private let gates: Gates
  private let timer: LoopTimer
  private let report: (WorkerEvent) -> Void
  /// When `--max-time` is up.
  private let deadline: Instant
  private var idlePeriod: IdlePeriod = IdlePeriod()
  private var onlyPublishingSince: Instant?
  /// The queues for whose retries the drain has said that it waits.
  private var announcedQueues: Set<String> = []

  init(
    consumers: [Source], counter: any FamilyCounter, limits: RunLimits, tasks: TaskTable, gates: Gates,
    timer: LoopTimer, report: @escaping (WorkerEvent) -> Void
  ) {
    self.consumers = consumers
    self.counter = counter
    self.report = report
    self.limits = limits
    self.tasks = tasks
    self.gates = gates
    self.timer = timer
    deadline = limits.maxTime.map { timer.currentTime() + $0 } ?? .never
  }

  /// Whether the worker should subscribe to its queues, which it should not during the second step of a drain.
  var wantsTasks: Bool { !limits.drains || idlePeriod.wantsTasks }

  /// The retries that the drain has counted since its last task.
  var countedRetries: [CountedRetries] {
    if case .checkingRetries(let check) = idlePeriod.phase { check.retries } else { [] }
  }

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
    if let readySince = idlePeriod.readySince, let timeout = limits.idleTimeout, idlePeriod.obeysIdleTimeout {
      if timer.isDueOrSchedule(readySince + timeout) { return .noTasksLeft }
    }
    guard limits.drains else { return .keepRunning }
    return switch idlePeriod.phase {
    case .awaitingFirstZero, .awaitingFinalZero:
      advanceCounts(retries: retries(), requeueDeadline: requeueDeadline())
    case .searchingForReaders: advanceSearch()
    case .checkingRetries(let check): advance(check)
    }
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
      returnToFirstStep()
      // Several queues are all subscribed only after the prioritizer has found them empty, so no delivery is on its
      // way.
      let delay = consumers.count > 1 ? .zero : Self.firstCountDelay
      idlePeriod = IdlePeriod(receivedCount: receivedCount, nextCountTime: timer.turnTime + delay)
    }
    if isThrottled { idlePeriod.readySince = nil }
    if isIdle, !isThrottled, idlePeriod.readySince == nil { idlePeriod.readySince = timer.turnTime }
  }

  /// Lets a drain consume again, and gives up what it has found out after its first step.
  private func returnToFirstStep() {
    idlePeriod.wantsTasks = true
    if case .awaitingFirstZero = idlePeriod.phase { return }
    counter.reset()
    restartIdleTimeout()
    enter(.awaitingFirstZero)
  }

  private func enter(_ phase: DrainPhase) {
    idlePeriod.phase = phase
    timer.setNeedsAnotherPass()
  }

  /// Keeps `--idle-timeout` from ending a drain just when a reader or a retry queue returns its tasks.
  private func restartIdleTimeout() {
    if idlePeriod.readySince != nil { idlePeriod.readySince = timer.turnTime }
  }

  private func advanceSearch() -> Verdict {
    switch counter.advance() {
    case .pending:
      break
    case .awaitingReader:
      restartIdleTimeout()
    case .timedOut(let obstacle):
      return .countTimedOut(obstacle)
    case .counted(let snapshots):
      let families: [QueueFamily] = snapshots.map(\.family)
      var check: RetryCheck = makeRetryCheck(of: families)
      let mayWait: Bool = idlePeriod.expectsSubscriptions && !hasPostponedParking
      if mayWait, check.waitAtOnce(after: snapshots) == .beganWaiting {
        beginWaiting(for: check)
      } else {
        enter(.awaitingFinalZero(families))
      }
    }
    return .keepRunning
  }

  private func makeRetryCheck(of families: [QueueFamily]) -> RetryCheck {
    RetryCheck(families: families, counter: counter, waitsForRetries: limits.waitsForRetries, timer: timer)
  }

  /// Whether tasks wait in the retry queues for room in a failed queue, perhaps for ever.
  ///
  /// No count tells those from the retries of other runs. So the drain waits for neither, and fails in any case.
  private var hasPostponedParking: Bool { consumers.contains { $0.queue.counts[.postponed] > 0 } }

  private func beginWaiting(for check: RetryCheck) {
    enter(.checkingRetries(check))
    idlePeriod.wantsTasks = true
    for retries in check.retries where !retries.hasOtherConsumer {
      let isNews: Bool = announcedQueues.insert(retries.queue).inserted
      if isNews { report(.awaitingRetries(queue: retries.queue, count: retries.count)) }
    }
  }

  private func advance(_ retryCheck: RetryCheck) -> Verdict {
    var check: RetryCheck = retryCheck
    let outcome: RetryCheck.Outcome = check.advance()
    idlePeriod.phase = .checkingRetries(check)
    switch outcome {
    case .keepRunning:
      break
    case .beganWaiting:
      beginWaiting(for: check)
    case .mustBeginAnew:
      returnToFirstStep()
      idlePeriod.hasVerifiedZero = false
      idlePeriod.nextCountTime = timer.turnTime
    case .mayExit:
      return .noTasksLeft
    case .timedOut(let obstacle):
      return .countTimedOut(obstacle)
    }
    return .keepRunning
  }

  /// Ends a drain whose work queues are empty, unless it must first count the retries of other runs.
  private func finishSecondStep(families: [QueueFamily], retries: RetryCalendar) -> Verdict {
    let hasRetryQueue: Bool = families.contains { $0.members.contains { $0.role == .retry } }
    // A retry of this worker decides the exit code, whatever other runs have left.
    guard hasRetryQueue, !hasPostponedParking, retries.scheduledCount(after: timer.currentTime()) == 0 else {
      return .noTasksLeft
    }
    // A throttled drain has no consumer, and must not get one during the check.
    idlePeriod.wantsTasks = false
    enter(.checkingRetries(makeRetryCheck(of: families)))
    return .keepRunning
  }

  /// Judges the responses to the last passive declares, and sends the next ones when they are due.
  private func advanceCounts(retries: RetryCalendar, requeueDeadline: Instant) -> Verdict {
    guard !consumers.contains(where: \.isStatusPending) else { return .keepRunning }
    if let retryTime = nextAwaitedRetry(in: retries) {
      returnToFirstStep()
      idlePeriod.nextCountTime = retryTime
    }
    if idlePeriod.nextCountTime == nil { scheduleCountUnlessEmpty(requeueDeadline: requeueDeadline) }
    guard let nextCountTime = idlePeriod.nextCountTime else {
      guard case .awaitingFinalZero(let families) = idlePeriod.phase else { return .keepRunning }
      return finishSecondStep(families: families, retries: retries)
    }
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
      returnToFirstStep()
      idlePeriod.hasVerifiedZero = false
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
    } else if case .awaitingFirstZero = idlePeriod.phase {
      counter.beginSearch()
      enter(.searchingForReaders)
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
