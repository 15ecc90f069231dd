internal import SystemSupport

/// Finds out whether an idle worker with `--drain` has run out of tasks.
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
/// A zero does not show what an old connection of this worker holds, or a retry that the broker hides. If the
/// `ConsumerCensus` gives a reason, the drain waits for these after its first zero, and then begins anew.
///
/// No count includes the tasks that a reader such as `workq peek` holds. So between the two steps, the drain waits until
/// each queue has been without a reader. It is still subscribed then, and gets what one reader returns before the next
/// reader can take it. That search also finds the retry queues. If there are any, a `RetryCheck` follows the second step.
///
/// The stories drain-of-late-task, drain-of-returned-task and drain-beside-reader show the races.
final class Drain<Source: MonitoredConsumer> {
  /// What the other parts of the worker know in this pass.
  struct Situation {
    /// Whether the worker's own gates, such as `--rate`, keep it from subscribing.
    let isThrottled: Bool
    /// The retries that this worker has scheduled.
    let retries: RetryCalendar
    /// Until when a task that this worker has requeued may be missing from the ready count.
    let requeueDeadline: Instant
  }

  typealias Verdict = ExitMonitor<Source>.Verdict

  /// The state of a count of the work queues, by passive declares on the consumers' connections.
  private enum Count {
    /// A `basic.get` must precede the count.
    case unverified
    case due(at: Instant)
    case sent
  }

  /// What a drain that is alone has left with the broker; with other numbers, it is a new wait.
  private enum Wait: Equatable {
    case oldConnection(queue: String, disconnectCount: Int)
    case missingRetries(count: Int)
  }

  /// The phases in their order; any sign of a task leads back to the first one.
  private enum Phase {
    case awaitingFirstZero(Count)
    case waiting(Wait, until: Instant)
    case searchingForReaders
    /// The families have the retry queues that the search has found; nil if it got no connection.
    case awaitingFinalZero(Count, families: [QueueFamily]?)
    case checkingRetries(RetryCheck)
  }

  /// How long the worker must be idle before the first count, because the next delivery may be on its way.
  private static var firstCountDelay: Duration { .milliseconds(20) }
  private static var countInterval: Duration { .milliseconds(250) }
  /// The interval between counts while no task may start here, and only other workers can empty the queues.
  private static var throttledCountInterval: Duration { .seconds(5) }
  /// After this many responses without a consumer, zero is believed: a queue that was force-deleted and recreated has
  /// none.
  private static var maxDoubts: Int { 40 }

  private let consumers: [Source]
  private let counter: any FamilyCounter
  private let limits: RunLimits
  private let tasks: TaskTable
  private let timer: LoopTimer
  private let report: (WorkerEvent) -> Void
  private var phase: Phase = .awaitingFirstZero(.due(at: .past))
  /// How many counts of zero were not believed since the last task.
  private var doubtCount: Int = 0
  /// When a reader or a retry queue may last have returned tasks, from which time `--idle-timeout` counts anew.
  private(set) var lastSignOfTasks: Instant = .past
  /// The wait that a task has interrupted, which a trickle of tasks must not prolong for ever.
  private var interruptedWait: (wait: Wait, remainingTime: Duration)?
  /// The queues for whose retries of other runs the drain has said that it waits.
  private var announcedQueues: Set<String> = []

  init(
    consumers: [Source], counter: any FamilyCounter, limits: RunLimits, tasks: TaskTable, timer: LoopTimer,
    report: @escaping (WorkerEvent) -> Void
  ) {
    self.consumers = consumers
    self.counter = counter
    self.limits = limits
    self.tasks = tasks
    self.timer = timer
    self.report = report
  }

  // MARK: What the phase implies

  /// Whether the worker should subscribe to its queues.
  var wantsTasks: Bool {
    switch phase {
    case .awaitingFirstZero, .waiting, .searchingForReaders: true
    case .awaitingFinalZero: false
    case .checkingRetries(let check): check.isWaiting && !check.isOffline
    }
  }

  /// Whether `--idle-timeout` may end the run, which it must not while the drain is deciding on its exit code.
  var obeysIdleTimeout: Bool {
    switch phase {
    case .awaitingFirstZero, .waiting: true
    case .searchingForReaders, .awaitingFinalZero: false
    case .checkingRetries(let check): check.isWaiting
    }
  }

  /// Whether the worker must leave the connection of its first queue to the counts; see `RetryCheck`.
  var isOffline: Bool { if case .checkingRetries(let check) = phase { check.isOffline } else { false } }

  /// The retries that the drain has counted since its last task.
  var countedRetries: [CountedRetries] {
    if case .checkingRetries(let check) = phase { check.retries } else { [] }
  }

  // MARK: Transitions

  /// Forgets all counts, because the worker has become busy or idle.
  func reset() {
    doubtCount = 0
    // Several queues are all subscribed only after the prioritizer has found them empty, so no delivery is on its way.
    beginAnew(countingAt: timer.turnTime + (consumers.count > 1 ? .zero : Self.firstCountDelay))
  }

  /// Continues the current phase; call this in each pass in which the worker is idle.
  func advance(in situation: Situation) -> Verdict {
    switch phase {
    case .awaitingFirstZero, .awaitingFinalZero: advanceCount(in: situation)
    case .waiting(let wait, let deadline): advance(wait, until: deadline, retries: situation.retries)
    case .searchingForReaders: advanceSearch(in: situation)
    case .checkingRetries(let check): advance(check)
    }
  }

  /// Returns to the first step, and gives up what the later phases have found out.
  private func beginAnew(countingAt time: Instant) {
    if case .awaitingFirstZero = phase { return setCount(.due(at: time)) }
    if case .waiting(let wait, let deadline) = phase { interruptedWait = (wait, deadline - timer.turnTime) }
    counter.reset()
    lastSignOfTasks = timer.turnTime
    enter(.awaitingFirstZero(.due(at: time)))
  }

  private func enter(_ newPhase: Phase) {
    phase = newPhase
    timer.setNeedsAnotherPass()
  }

  // MARK: The two counts

  private var count: Count {
    switch phase {
    case .awaitingFirstZero(let count), .awaitingFinalZero(let count, _): count
    case .waiting, .searchingForReaders, .checkingRetries:
      preconditionFailure("only the two steps have a count")
    }
  }

  private func setCount(_ count: Count) {
    if case .awaitingFinalZero(_, let families) = phase {
      phase = .awaitingFinalZero(count, families: families)
    } else {
      phase = .awaitingFirstZero(count)
    }
  }

  /// Judges the responses to the last passive declares, and sends the next ones when they are due.
  private func advanceCount(in situation: Situation) -> Verdict {
    // The count behind a `basic.get` waits for the response, by which a busy queue has caught up.
    guard !consumers.contains(where: \.isStatusPending) else { return .keepRunning }
    if let retryTime = nextAwaitedRetry(in: situation.retries) { beginAnew(countingAt: retryTime) }
    if case .sent = count {
      scheduleCountUnlessEmpty(in: situation)
      if case .sent = count { return finishStep(in: situation) }
    }

    let expectsSubscriptions: Bool = wantsTasks && !situation.isThrottled
    let areSubscriptionsSteady = consumers.allSatisfy {
      expectsSubscriptions ? $0.isSubscribed : $0.isUnsubscribed
    }
    if case .unverified = count, areSubscriptionsSteady {
      setCount(.due(at: timer.turnTime))
      for consumer in consumers { consumer.verifyEmptyStatus() }
    } else if case .due(let time) = count, timer.isDueOrSchedule(time), areSubscriptionsSteady {
      setCount(.sent)
      for consumer in consumers { consumer.requestStatus() }
    }
    return .keepRunning
  }

  /// Schedules another count, unless the last responses have a zero that can be believed.
  private func scheduleCountUnlessEmpty(in situation: Situation) {
    if consumers.contains(where: { $0.readyCount > 0 }) {
      let interval: Duration = situation.isThrottled ? Self.throttledCountInterval : Self.countInterval
      return beginAnew(countingAt: timer.turnTime + interval)
    }
    // In transaction mode, a nack stays in the buffer until the broker has committed the previous round.
    let hasBufferedSettlements = consumers.contains { !$0.queue.pendingAcks.isEmpty }
    let mayMissRequeuedTask = hasBufferedSettlements || timer.currentTime() < situation.requeueDeadline
    let missesOwnConsumer =
      wantsTasks && !situation.isThrottled && consumers.contains { $0.status?.consumerCount == 0 }
    guard mayMissRequeuedTask || (missesOwnConsumer && doubtCount < Self.maxDoubts) else { return }
    doubtCount += 1
    setCount(.due(at: timer.turnTime + Self.countInterval))
  }

  /// Begins what follows a count of zero; after the second step, that is the end unless other runs may have left retries.
  private func finishStep(in situation: Situation) -> Verdict {
    guard case .awaitingFinalZero(_, let families) = phase else {
      finishFirstStep(retries: situation.retries)
      return .keepRunning
    }
    // Going offline would requeue the unpublishable tasks, which make this run fail anyway.
    let needsCheck: Bool =
      families?.contains { $0.members.contains { $0.role == .retry } } ?? (tasks.unpublishableCount == 0)
    // A retry of this worker decides the exit code, whatever other runs have left.
    let hasOwnRetry: Bool = situation.retries.scheduledCount(after: timer.currentTime()) > 0
    guard needsCheck, !hasPostponedParking, !hasOwnRetry else { return .ended(.emptyQueues) }
    enter(.checkingRetries(makeRetryCheck(of: families)))
    return .keepRunning
  }

  /// Returns until when the drain waits for its next retry, or nil if it waits for none.
  ///
  /// A drain waits for all its retries if the options say so, and otherwise for those that are on their way, or are due
  /// within `--idle-timeout`.
  private func nextAwaitedRetry(in retries: RetryCalendar) -> Instant? {
    let now = timer.currentTime()
    return limits.waitsForRetries
      ? retries.nextExpectedTime(gracePeriod: RetryCalendar.drainGracePeriod, now: now)
      : retries.nextExpectedTime(dueBy: now + (limits.idleTimeout ?? .zero), now: now)
  }

  // MARK: What a drain that is alone has left with the broker

  /// Returns the number of this worker's due retries that have not come back, although no other worker can have got them.
  func countMissingRetries(in retries: RetryCalendar, at time: Instant) -> Int {
    let dueCounts: [String: Int] = retries.countsByQueue(dueBy: time)
    return consumers.map(\.queue).filter(\.census.hasBeenAlone).reduce(0) { $0 + (dueCounts[$1.name] ?? 0) }
  }

  /// Returns what the drain must wait for; the consumers' own counts keep the census up to date meanwhile.
  private func neededWait(retries: RetryCalendar) -> Wait? {
    if let queue = consumers.map(\.queue).first(where: { $0.census.company == .oldConnection }) {
      return .oldConnection(queue: queue.name, disconnectCount: queue.census.disconnectCount)
    }
    let missingCount: Int = limits.waitsForRetries ? countMissingRetries(in: retries, at: timer.turnTime) : 0
    return missingCount > 0 ? .missingRetries(count: missingCount) : nil
  }

  private func finishFirstStep(retries: RetryCalendar) {
    let lastWait = interruptedWait.take()
    guard let wait = neededWait(retries: retries) else {
      counter.beginSearch(isOffline: false)
      return enter(.searchingForReaders)
    }
    if let lastWait, lastWait.wait == wait {
      return enter(.waiting(wait, until: timer.turnTime + lastWait.remainingTime))
    }
    switch wait {
    case .oldConnection(let queue, _):
      report(.awaitingOldConnection(queue: queue))
      enter(.waiting(wait, until: timer.turnTime + DrainObstacle.oldConnectionTimeout))
    case .missingRetries(let count):
      report(.awaitingMissingRetries(count: count))
      enter(.waiting(wait, until: timer.turnTime + HiddenRetries.maxDurationAtFullQueue))
    }
  }

  private func advance(_ wait: Wait, until deadline: Instant, retries: RetryCalendar) -> Verdict {
    guard neededWait(retries: retries) == wait else {
      beginAnew(countingAt: timer.turnTime)
      return .keepRunning
    }
    guard timer.isDueOrSchedule(deadline) else { return .keepRunning }
    guard case .oldConnection(let queue, _) = wait else { return .ended(.emptyQueues) }
    return .countTimedOut(.oldConnection(queue: queue))
  }

  // MARK: Readers, and the retries of other runs

  private func advanceSearch(in situation: Situation) -> Verdict {
    switch counter.advance() {
    case .pending:
      break
    case .awaitingReader:
      lastSignOfTasks = timer.turnTime
    case .timedOut(let obstacle):
      return .countTimedOut(obstacle)
    case .refusedConnection:
      return beginSecondStep(families: nil, in: situation)
    case .counted(let snapshots):
      let families: [QueueFamily] = snapshots.map(\.family)
      var check: RetryCheck = makeRetryCheck(of: families)
      let mayWait: Bool = !situation.isThrottled && !hasPostponedParking
      guard mayWait, check.waitAtOnce(after: snapshots) == .beganWaiting else {
        return beginSecondStep(families: families, in: situation)
      }
      beginWaiting(for: check)
    }
    return .keepRunning
  }

  private func beginSecondStep(families: [QueueFamily]?, in situation: Situation) -> Verdict {
    // A refused `basic.get` would requeue the unpublishable tasks, which make this run fail anyway.
    let needsGet: Bool = !consumers.allSatisfy(\.isSubscribed) && tasks.unpublishableCount == 0
    enter(.awaitingFinalZero(needsGet ? .unverified : .due(at: timer.turnTime), families: families))
    // A retry may have become due during the search, and then the subscriptions must stay.
    return advanceCount(in: situation)
  }

  private func makeRetryCheck(of families: [QueueFamily]?) -> RetryCheck {
    RetryCheck(families: families, counter: counter, waitsForRetries: limits.waitsForRetries, timer: timer)
  }

  /// Whether tasks wait in the retry queues for room in a failed queue, perhaps for ever.
  ///
  /// No count tells those from the retries of other runs. So the drain waits for neither, and fails in any case.
  private var hasPostponedParking: Bool { consumers.contains { $0.queue.counts[.postponed] > 0 } }

  private func beginWaiting(for check: RetryCheck) {
    enter(.checkingRetries(check))
    for retries in check.retries where !retries.hasOtherConsumer {
      let isNews: Bool = announcedQueues.insert(retries.queue).inserted
      if isNews { report(.awaitingRetries(queue: retries.queue, count: retries.count)) }
    }
  }

  private func advance(_ retryCheck: RetryCheck) -> Verdict {
    var check: RetryCheck = retryCheck
    let outcome: RetryCheck.Outcome = check.advance()
    phase = .checkingRetries(check)
    switch outcome {
    case .keepRunning: break
    case .beganWaiting: beginWaiting(for: check)
    case .mustBeginAnew: beginAnew(countingAt: timer.turnTime)
    case .mayExit: return .ended(.emptyQueues)
    case .timedOut(let obstacle): return .countTimedOut(obstacle)
    }
    return .keepRunning
  }
}
