internal import AMQP
internal import SystemSupport

/// Decides whether a redelivered task is started, held back, replaced or parked, and how a task is released.
///
/// There are two dangers. A poison message crashes its worker, which then cannot count the attempt. And a quorum queue
/// drops a task whose *delivery count* exceeds a limit, which a policy can set unseen. That count grows when a consumer
/// is lost or rejects the task, and up to RabbitMQ 4.2 also at a nack (`DeliveryLimitTests`). A classic queue has no count.
///
/// The remedy for both is to *replace* the task: a copy goes to the tail of the queue, and its confirm lets the worker ack
/// the original. The copy is not redelivered, and has a delivery count of zero. Its header has the *recorded starts*, the
/// number of crashes that count against the task if the copy is redelivered. So a poison message of a quorum queue crashes
/// three workers as the original, and five as the copies with one to five recorded starts. A copy has no user ID, and its
/// TTL begins again.
///
/// 1. **Parking.** A redelivered task with five recorded starts is parked in the failed queue instead of run.
/// 2. **Suspects.** A task with a delivery count of three or more is a *suspect*, and so is a redelivered task with a
///    recorded start; `decideStart` has the rule for classic queues. A suspect is replaced, and only its copy runs.
/// 3. **Blame.** The copy records one more start if the suspect can have been running in a crashed worker; see `isBlamed`.
///    No evidence of a crash is needed for that, because the copy loses its starts when a run ends.
/// 4. **Refused copies.** A full queue refuses the copy, so the suspect runs as it is, and its delivery count stands in for
///    further recorded starts. At five, a blamed suspect is parked. Up to RabbitMQ 4.2, that also needs a recent crash on
///    this machine, because nacks raise the count, too. A classic queue that refuses the copies never parks the task.
///    A count that a dead letter may have brought from another queue stands in for nothing.
/// 5. **Isolation.** Tasks with recorded starts or refused copies start one after another, so that a crash has one culprit;
///    see `isolationEnd`. Other tasks run beside them.
/// 6. **Unfinished replacements.** A crash during a replacement leaves both the original and its copy. So a task that may
///    crash the worker waits until the worker's replacements are complete; see `decideHoldBack`.
/// 7. **The delivery limit.** From a delivery count of four on, a task that waits or runs in the worker is replaced at once,
///    so that a limit of `lowestSafeDeliveryLimit` does not drop the task when more connections are lost.
///    If the copy for a running task fails, the delivery belongs to that run again.
/// 8. **Releases.** A task that returns without a result, as in a shutdown, is replaced instead of nacked if a nack would
///    look like a crash, or bring the task closer to a delivery limit. The copy has the same recorded starts.
///
/// The scheduler calls `decideStay` when a task arrives. The task's *turn* comes when one of the worker's `--jobs` is free
/// for it. Then the scheduler calls `beginTurn`, `decideStart` and `decideHoldBack`, until the task starts. No decision
/// changes the policy; `record` does that afterwards. `--retry-by broker` counts attempts by the delivery count, so there
/// these rules replace only a task that `--no-ack` has acked, or that brings the count of another queue.
package struct RedeliveryPolicy {
  /// What becomes of a task whose turn has come.
  enum StartAction: Equatable {
    case start
    /// The task is replaced; if the copy fails, the original starts.
    case replace(recordedStarts: Int)
    /// The task is replaced; if the copy fails, the broker continues another queue's count, which uses up these attempts.
    case replaceForeignCount(recordedStarts: Int, usedAttempts: Int)
    /// The task is replaced; if the broker refuses the copy, the task is parked for this number of crashes.
    case replaceOrPark(recordedStarts: Int, countedCrashes: Int)
    case park(countedCrashes: Int)
  }

  /// Whether a task that may start waits, and those behind it, until a time that may have passed, or until the facts change.
  enum HoldBackAction: Equatable {
    case start
    case holdBack(until: Instant)
    case awaitFirstCopies(until: Instant)

    var startTime: Instant {
      switch self {
      case .start: .past
      case .holdBack(let time), .awaitFirstCopies(let time): time
      }
    }
  }

  /// What becomes of a delivery that cannot start now.
  enum StayAction: Equatable {
    /// The delivery stays in the worker, and nothing is sent.
    case stay
    /// The worker does at once what it would otherwise do in the task's turn.
    case actNow(StartAction)
  }

  /// How a task returns to its queue without a result.
  enum ReleaseAction: Equatable {
    case nack
    /// The task is replaced; if the copy fails, the original is nacked.
    case replace(recordedStarts: Int)
  }

  /// How a failed task returns to its queue without a delay.
  enum RequeueAction: Equatable {
    case requeueOriginal
    /// A copy is published; if that fails, the task either waits like a retry, or its original is requeued.
    case copy(retriesIfRefused: Bool, retriesIfLate: Bool)
  }

  /// The state of this worker's replacements, which are complete when the broker has read the acks of their originals.
  ///
  /// During a memory or disk alarm, the broker reads no copy.
  enum Copies { case complete, underway, blockedByAlarm }

  /// Whether this worker has replaced a suspect, and until when redelivered tasks wait for that.
  private enum FirstCopies: Equatable {
    case notSent
    case sent(deadline: Instant)
    /// The next task is held back for these copies.
    case awaited(deadline: Instant)
  }

  /// A crash that was counted against a suspect.
  private struct Blame {
    var time: Instant
    let suspect: DeliveryHistory
  }

  /// A run that has not ended.
  private struct Run {
    let taskNumber: Int
    let startTime: Instant
    let isLastStart: Bool
  }

  package static let suspiciousDeliveryCount: Int = 3
  /// The lowest delivery limit at which these rules keep every task, unless its copy is refused or blocked.
  package static let lowestSafeDeliveryLimit: Int = 5
  package static let maxRecordedStarts: Int = 5
  /// How long a crash counts after its discovery; by then, other workers have received the crashed worker's tasks.
  static let crashRelevanceDuration: Duration = .seconds(60)
  /// Suspects whose turns come within this time of each other may come from the same crash.
  private static let sameCrashWindow: Duration = .seconds(1)
  /// For this long, a run that may be that of a poison message is expected to crash the worker at any moment.
  private static let earlyCrashWindow: Duration = .seconds(1)
  /// A poison message usually crashes its worker sooner than this.
  private static let isolationDuration: Duration = .seconds(10)
  private static let maxWaitForFirstCopies: Duration = .seconds(2)

  private let jobs: Int
  /// How many tasks one process holds at once, which is 1 without `--batch` and `--window`.
  private let tasksPerJob: Int
  private let retriesByBroker: Bool
  /// `maxWaitForFirstCopies`, or less if that would use up a short `--max-time`.
  private let waitForFirstCopies: Duration
  /// The blames of the last `sameCrashWindow`.
  private var recentBlames: [Blame] = []
  private var firstCopies: FirstCopies = .notSent
  /// The end of the *alert*, which is the minute after an earlier suspect was redelivered, probably by a crash.
  private var alertEnd: Instant = .past
  /// The latest run of a task that `isolationEnd` isolates.
  private var isolatedRun: Run?
  /// The latest run of a task that is redelivered or has recorded starts.
  private var riskyRun: Run?

  init(jobs: Int, tasksPerJob: Int, retriesByBroker: Bool, maxTime: Duration?) {
    self.jobs = jobs
    self.tasksPerJob = tasksPerJob
    self.retriesByBroker = retriesByBroker
    waitForFirstCopies = min(Self.maxWaitForFirstCopies, maxTime.map { $0 / 2 } ?? Self.maxWaitForFirstCopies)
  }

  // MARK: Rules 1 to 4

  /// Forgets the blames of earlier crashes.
  mutating func beginTurn(at now: Instant) {
    if case .awaited(let deadline) = firstCopies {
      // No task has had its turn during the wait, so the tasks behind the wait still belong to the same crash.
      for index in recentBlames.indices { recentBlames[index].time = now }
      firstCopies = .sent(deadline: deadline)
    }
    recentBlames.removeAll { $0.time + Self.sameCrashWindow <= now }
  }

  /// Returns whether `decideStart` must know if a worker has recently crashed on this machine.
  ///
  /// Only if this worker has asked its `CrashMarker` that question can the next worker notice a crash of this one.
  func needsCrashCheck(for history: DeliveryHistory, runningCount: Int, at now: Instant) -> Bool {
    guard !retriesByBroker else { return false }
    guard history.isUncountedRedelivery else {
      return history.hasSuspiciousCount && !history.countsOnlyFailures
    }
    // The run that has just begun may be about to crash the worker, so no replacement should begin now (rule 6).
    if let riskyRun, now < riskyRun.startTime + Self.earlyCrashWindow { return false }
    return runningCount + recentBlames.count < jobs * tasksPerJob
  }

  /// Decides whether the next task is parked, is replaced, or starts once `decideHoldBack` lets it.
  ///
  /// `mayHaveCrashed` is the result of the check of `needsCrashCheck`, and false without one. A classic queue only says that
  /// a task is redelivered, even after `workq peek`. Without a recorded start, such a task is a suspect only after a crash.
  func decideStart(of history: DeliveryHistory, runningCount: Int, mayHaveCrashed: Bool) -> StartAction {
    if history.isPoison { return .park(countedCrashes: history.recordedStarts) }
    guard !retriesByBroker else {
      guard history.mayHaveForeignCounts else { return .start }
      // Without the copy, one reject could exceed the delivery limit.
      return .replaceForeignCount(recordedStarts: history.recordedStarts, usedAttempts: history.deliveryCount)
    }
    let isSuspect: Bool =
      history.isUncountedRedelivery ? mayHaveCrashed : history.hasSuspiciousCount || history.wasSuspectBefore
    guard isSuspect else { return .start }
    guard isBlamed(history, runningCount: runningCount) else {
      return .replace(recordedStarts: history.recordedStarts)
    }
    let starts: Int = history.recordedStarts + 1
    guard mayCountBeFromCrashes(history, mayHaveCrashed: mayHaveCrashed),
      history.countedCrashes >= Self.maxRecordedStarts
    else { return .replace(recordedStarts: starts) }
    return .replaceOrPark(recordedStarts: starts, countedCrashes: history.countedCrashes)
  }

  /// Remembers the alert, the first copy and the blame that follow from a result of `decideStart`.
  mutating func record(
    _ action: StartAction, for history: DeliveryHistory, mayHaveCrashed: Bool, at now: Instant
  ) {
    let hasCrashedBefore: Bool =
      history.recordedStarts > 0 || mayCountBeFromCrashes(history, mayHaveCrashed: mayHaveCrashed)
    if history.wasSuspectBefore, hasCrashedBefore { alertEnd = now + Self.crashRelevanceDuration }
    switch action {
    case .start, .replaceForeignCount, .park:
      break
    case .replace(let starts), .replaceOrPark(let starts, _):
      if firstCopies == .notSent { firstCopies = .sent(deadline: now + waitForFirstCopies) }
      if starts > history.recordedStarts { recentBlames.append(Blame(time: now, suspect: history)) }
    }
  }

  /// From RabbitMQ 4.3 on, a delivery count has only rejects and lost consumers.
  private func mayCountBeFromCrashes(_ history: DeliveryHistory, mayHaveCrashed: Bool) -> Bool {
    !retriesByBroker && history.hasSuspiciousCount && (history.countsOnlyFailures || mayHaveCrashed)
  }

  /// Returns whether a suspect can have caused a crash, whose running tasks are redelivered ahead of its prefetched ones.
  ///
  /// The crashed worker is taken to have had this worker's options. So of new suspects, as many are blamed as there is
  /// room to run. Earlier suspects have run isolated, so only the first of those is blamed.
  private func isBlamed(_ history: DeliveryHistory, runningCount: Int) -> Bool {
    if history.wasSuspectBefore {
      // A suspect with more crashes may be the task that was just blamed, and has crashed another worker since.
      return !recentBlames.contains {
        $0.suspect.wasSuspectBefore && $0.suspect.countedCrashes >= history.countedCrashes
      }
    }
    if tasksPerJob == 1 { return runningCount + recentBlames.count < jobs }
    // `runningCount` is of no use here, because it includes the tasks of a batch that is still filling.
    return recentBlames.count { !$0.suspect.wasSuspectBefore } < jobs * tasksPerJob
  }

  // MARK: Rules 5 and 6

  /// Decides whether the next task is held back, if it is not replaced.
  func decideHoldBack(of history: DeliveryHistory, copies: Copies, at now: Instant) -> HoldBackAction {
    if history.recordedStarts > 0 || now < isolationEnd(of: history) {
      guard copies == .complete else { return .holdBack(until: .never) }
      guard let isolatedRun else { return .start }
      // A long, innocent task would be blamed for each crash beside it, so no isolated task starts during its last start.
      if isolatedRun.isLastStart { return .holdBack(until: .never) }
      return .holdBack(until: min(isolatedRun.startTime + Self.isolationDuration, isolationEnd(of: history)))
    }
    // Any other redelivered task waits only for the worker's first copies, and briefly. It may be a poison message that is
    // no suspect yet, and would then undo the replacements ahead of it in each new worker.
    guard history.isRedelivered, copies == .underway else { return .start }
    return switch firstCopies {
    case .notSent: .start
    case .sent(let deadline), .awaited(let deadline): .awaitFirstCopies(until: deadline)
    }
  }

  /// Remembers whether a result of `decideHoldBack` makes the next task wait for the first copies.
  mutating func record(_ action: HoldBackAction, at now: Instant) {
    guard case .awaitFirstCopies(let deadline) = action else { return }
    firstCopies = now < deadline ? .awaited(deadline: deadline) : .sent(deadline: deadline)
  }

  /// Returns until when a task is isolated, which means that it waits for the latest isolated run: for `isolationDuration`
  /// at most, unless that run is a last start.
  ///
  /// A task with several recorded starts is always isolated. A task with one start, or a suspect whose copy has failed, is
  /// isolated only during an alert, because most of those tasks have only lost their connections. For a last start, any
  /// earlier alert is enough, because the task may have waited for other last starts.
  private func isolationEnd(of history: DeliveryHistory) -> Instant {
    if history.isAlwaysIsolated || (history.isLastStart && alertEnd != .past) { return .never }
    return history.recordedStarts == 1 || history.hasSuspiciousCount ? alertEnd : .past
  }

  mutating func didStart(taskNumber: Int, with history: DeliveryHistory, at now: Instant) {
    guard history.isRedelivered || history.recordedStarts > 0 else { return }
    let run: Run = Run(taskNumber: taskNumber, startTime: now, isLastStart: history.isLastStart)
    riskyRun = run
    if now < isolationEnd(of: history) { isolatedRun = run }
  }

  mutating func didEnd(taskNumber: Int) {
    if isolatedRun?.taskNumber == taskNumber { isolatedRun = nil }
    if riskyRun?.taskNumber == taskNumber { riskyRun = nil }
  }

  // MARK: Rules 7 and 8

  /// Decides about a task that cannot start now, or whose earlier delivery `isRunning` in this worker.
  func decideStay(of history: DeliveryHistory, isRunning: Bool = false) -> StayAction {
    guard history.isNearDeliveryLimit, !retriesByBroker else { return .stay }
    // The copy of a running task has a recorded start, so that a crash of this worker still counts.
    let starts: Int = isRunning ? max(1, history.recordedStarts) : history.recordedStarts
    return .actNow(Self.decideReplacement(of: history, recording: starts))
  }

  /// Decides about a task that needs a copy at once; a poison message is parked instead (rule 1).
  static func decideReplacement(of history: DeliveryHistory, recording starts: Int) -> StartAction {
    history.isPoison ? .park(countedCrashes: history.recordedStarts) : .replace(recordedStarts: starts)
  }

  /// Decides how a task returns to its queue without a result, as in a shutdown or a pause.
  ///
  /// Where a nack raises the delivery count, a task is nacked only once, because the limit is unknown. But a redelivery
  /// that `isKept`, because the task still runs in a worker that has lost its connection, stays in its place for as long as
  /// that is safe: that worker may have ended before a copy is delivered. A task that `isAcked`, by `--no-ack`, can return only as a copy.
  static func decideRelease(
    of history: DeliveryHistory, on version: BrokerVersion?, isKept: Bool, isAcked: Bool,
    retriesByBroker: Bool
  ) -> ReleaseAction {
    let isNackRisky: Bool = history.mustNotBeRequeued || (!isKept && history.hasCountedRequeue(on: version))
    guard isAcked || (isNackRisky && !retriesByBroker) else { return .nack }
    return .replace(recordedStarts: history.recordedStarts)
  }

  /// Decides how a failed task is requeued; its original cannot carry a count of attempts, and nears a delivery limit.
  static func decideRequeue(of history: DeliveryHistory, countsAttempts: Bool) -> RequeueAction {
    guard countsAttempts || history.mustNotBeRequeued else { return .requeueOriginal }
    // If the copy keeps failing, the original would be requeued for ever, or be dropped by its queue.
    return .copy(
      retriesIfRefused: history.isNearDeliveryLimit || history.isRedelivered,
      retriesIfLate: history.isNearDeliveryLimit)
  }
}

/// The terms of the rules, which batches, failed tasks and readers such as `peek` share.
extension DeliveryHistory {
  var isPoison: Bool { recordedStarts >= RedeliveryPolicy.maxRecordedStarts && isRedelivered }
  /// Whether the task runs isolated at any time, and shares no batch.
  var isAlwaysIsolated: Bool { recordedStarts > 1 }
  /// Whether the lowest safe delivery limit allows only one more requeue.
  fileprivate var isNearDeliveryLimit: Bool { deliveryCount + 1 >= RedeliveryPolicy.lowestSafeDeliveryLimit }
  /// Whether another requeue would bring the task too close to a delivery limit, or would look like a crash.
  var mustNotBeRequeued: Bool { isNearDeliveryLimit || recordedStarts > 0 }

  /// Returns whether the task has a delivery count, on a RabbitMQ at which a nack would raise that count.
  func hasCountedRequeue(on version: BrokerVersion?) -> Bool {
    deliveryCount > 0 && version?.countsEveryRequeue == true
  }

  fileprivate var hasSuspiciousCount: Bool { deliveryCount >= RedeliveryPolicy.suspiciousDeliveryCount }

  /// Whether the task was already suspected at its previous delivery: as a blamed copy, or because its copy had failed.
  fileprivate var wasSuspectBefore: Bool {
    isRedelivered && (recordedStarts > 0 || deliveryCount > RedeliveryPolicy.suspiciousDeliveryCount)
  }

  /// The crashes of the task's earlier copies, which are its recorded starts less one, and the requeues of this message.
  fileprivate var countedCrashes: Int { max(0, recordedStarts - 1) + ownDeliveryCount }
  /// Whether a crash during the next run would park the task.
  fileprivate var isLastStart: Bool { countedCrashes + 1 >= RedeliveryPolicy.maxRecordedStarts }
}
