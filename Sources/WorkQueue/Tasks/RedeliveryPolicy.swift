package import AMQP
internal import SystemSupport

/// Decides whether a redelivered task is started, held back, released, replaced or parked.
///
/// A quorum queue raises a task's *delivery count* at each requeue, up to RabbitMQ 4.2 even at a nack, and from 4.0 on it
/// drops a task whose count exceeds 20 (`DeliveryLimitTests`). A poison message crashes its worker, which then cannot count
/// the attempt. The remedy for both is to *replace* the task: a copy goes to the tail of the queue, and its confirm lets
/// the worker ack the original. The copy is not redelivered, and has a delivery count of zero. Its header has the *recorded
/// starts*, the number of crashes of which the task is suspected if it is redelivered.
///
/// 1. A redelivered task with five or more recorded starts is parked in the failed queue instead of run.
/// 2. Any other *suspect* is replaced, and only its copy runs. A suspect has a delivery count of 10 or more, or is redelivered
///    with a recorded start. A classic queue counts nothing, so after a crash on this machine, its first redeliveries are
///    suspects, too, as many as there is room to run: `--jobs` times the size of a batch or window, less the running tasks.
/// 3. The copy records one more start only if the suspect can have been running in the crashed worker, whose running tasks
///    are redelivered ahead of its prefetched ones. In each second, that holds for as many suspects as there is room to
///    run, and for one suspect that has recorded starts already.
/// 4. Tasks with several recorded starts run *isolated*: each waits up to ten seconds for the previous one to end, so that a
///    crash counts against one of them. Tasks with one start do so only for a minute after a task with any was redelivered.
/// 5. A crash during a replacement leaves both the original and its copy. So a task with recorded starts waits until all
///    copies are complete, and any other redelivered task does so for two seconds after the worker's first suspect. In the
///    first second of the *risky run* of either kind of task, a classic queue's first redeliveries are no suspects.
/// 6. A released task is replaced instead of nacked if a nack would look like a crash, or could use up a delivery limit.
///    The copy has one start less, because a release is no crash.
/// 7. A worker with several queues releases a task for which it has no room, but replaces an isolated one with all its
///    starts. Otherwise, releases would use up the starts of a poison message, which would then not wait for other copies.
/// 8. From a delivery count of 15 on, a task that stays in the worker is replaced at once, before more connections are lost.
///
/// `--retry-by broker` needs the delivery count, so there rules 2 to 8 replace only a task that `--no-ack` has acked.
package struct RedeliveryPolicy {
  enum Action: Equatable {
    /// The delivery stays in the worker, and nothing is sent.
    case stay
    case start
    /// The task and those behind it wait until this time, which may have passed, or until the facts change.
    case holdBack(until: Instant)
    /// The task returns to its queue, as `decideRelease` says.
    case release
    case nack
    case replace(recordedStarts: Int)
    case park(recordedStarts: Int)
  }

  /// The state of this worker's replacements, which are complete when the broker has read the acks of their originals.
  enum Copies { case complete, underway, blockedByAlarm }

  /// Whether this worker has replaced a suspect, and until when redelivered tasks wait for that.
  private enum FirstCopies: Equatable {
    case notSent
    case sent(deadline: Instant)
    /// The next task is held back for these copies.
    case awaited(deadline: Instant)
  }

  package static let suspiciousDeliveryCount: Int = 10
  package static let criticalDeliveryCount: Int = 15
  package static let maxRecordedStarts: Int = 5
  /// How long a crash counts after its discovery; by then, other workers have received the crashed worker's tasks.
  static let crashRelevanceDuration: Duration = .seconds(60)
  /// Redelivered tasks that start within this time of each other may come from the same crashed worker.
  private static let simultaneousStartWindow: Duration = .seconds(1)
  /// A poison message usually crashes its worker sooner than this.
  private static let isolationDuration: Duration = .seconds(10)
  private static let maxWaitForFirstCopies: Duration = .seconds(2)

  private let jobs: Int
  private let tasksPerJob: Int
  private let retriesByBroker: Bool
  /// `maxWaitForFirstCopies`, or less if that would use up a short `--max-time`.
  private let waitForFirstCopies: Duration
  /// The starts that were recorded within the last `simultaneousStartWindow`; `number` counts each within its task.
  private var recentStarts: [(time: Instant, number: Int)] = []
  private var firstCopies: FirstCopies = .notSent
  /// Until when even a task with only one recorded start runs isolated.
  private var heightenedSuspicionDeadline: Instant = .past
  /// The latest isolated run and the latest risky run, each until it ends.
  private var isolatedRun: (taskNumber: Int, startTime: Instant)?
  private var riskyRun: (taskNumber: Int, startTime: Instant)?

  init(jobs: Int, tasksPerJob: Int, retriesByBroker: Bool, maxTime: Duration?) {
    self.jobs = jobs
    self.tasksPerJob = tasksPerJob
    self.retriesByBroker = retriesByBroker
    waitForFirstCopies = min(Self.maxWaitForFirstCopies, maxTime.map { $0 / 2 } ?? Self.maxWaitForFirstCopies)
  }

  /// Decides about a task that cannot start now, or whose earlier delivery `isRunning` in this worker (rule 8).
  func decideStay(of history: DeliveryHistory, isRunning: Bool = false) -> Action {
    guard history.isNearDeliveryLimit, !retriesByBroker else { return .stay }
    // The copy of a running task records that start, so that a crash of this worker still counts.
    let starts = isRunning ? max(1, history.recordedStarts) : history.recordedStarts
    return Self.decideReplacement(of: history, recording: starts)
  }

  /// Decides about a task for which a worker with several queues has no room (rule 7).
  func decideWithoutRoom(for history: DeliveryHistory, at now: Instant) -> Action {
    guard now < isolationDeadline(of: history), !retriesByBroker else { return .release }
    return Self.decideReplacement(of: history, recording: history.recordedStarts)
  }

  /// Decides about a task that needs a copy at once; a poison message is parked instead (rule 1).
  static func decideReplacement(of history: DeliveryHistory, recording starts: Int) -> Action {
    history.isPoison ? .park(recordedStarts: history.recordedStarts) : .replace(recordedStarts: starts)
  }

  /// Decides whether the next task is parked, is replaced, or starts once `decideHoldBack` lets it (rules 1 to 3).
  mutating func decideStart(
    of history: DeliveryHistory, runningCount: Int, at now: Instant, mayHaveCrashed: () -> Bool
  ) -> Action {
    let starts = history.recordedStarts
    guard !retriesByBroker else { return history.isPoison ? .park(recordedStarts: starts) : .start }
    if case .awaited(let deadline) = firstCopies {
      // No task has started during the wait, so the time that it took must not make further tasks suspects.
      recentStarts = recentStarts.map { (now, $0.number) }
      firstCopies = .sent(deadline: deadline)
    }
    recentStarts.removeAll { $0.time + Self.simultaneousStartWindow <= now }
    let hasCrashedAgain = starts > 0 && history.isRedelivered
    if hasCrashedAgain { heightenedSuspicionDeadline = now + Self.crashRelevanceDuration }
    if history.isPoison { return .park(recordedStarts: starts) }

    if history.isUncountedRedelivery {
      if let riskyRun, now < riskyRun.startTime + Self.simultaneousStartWindow { return .start }
      guard runningCount + recentStarts.count < jobs * tasksPerJob, mayHaveCrashed() else { return .start }
    } else {
      guard hasCrashedAgain || history.deliveryCount >= Self.suspiciousDeliveryCount else { return .start }
    }
    if firstCopies == .notSent { firstCopies = .sent(deadline: now + waitForFirstCopies) }
    guard mayHaveBeenRunning(history, beside: runningCount) else { return .replace(recordedStarts: starts) }
    recentStarts.append((now, starts + 1))
    return .replace(recordedStarts: starts + 1)
  }

  private func mayHaveBeenRunning(_ history: DeliveryHistory, beside runningCount: Int) -> Bool {
    if history.recordedStarts > 0 { return !recentStarts.contains { $0.number > 1 } }
    if tasksPerJob == 1 { return runningCount + recentStarts.count < jobs }
    // `runningCount` is of no use here, because it includes the tasks of a batch that is still filling.
    return recentStarts.count { $0.number == 1 } < jobs * tasksPerJob
  }

  /// Decides whether the next task is held back, if it is not replaced (rules 4 and 5).
  mutating func decideHoldBack(of history: DeliveryHistory, copies: Copies, at now: Instant) -> Action {
    if history.recordedStarts > 0 {
      guard copies == .complete else { return .holdBack(until: .never) }
      guard let isolatedRun else { return .start }
      let isolationEnd = isolatedRun.startTime + Self.isolationDuration
      return .holdBack(until: min(isolationEnd, isolationDeadline(of: history)))
    }
    // A poison message that is no suspect yet could otherwise undo the replacements ahead of it, in each worker anew.
    guard history.isRedelivered, copies == .underway else { return .start }
    switch firstCopies {
    case .notSent:
      return .start
    case .sent(let deadline), .awaited(let deadline):
      firstCopies = now < deadline ? .awaited(deadline: deadline) : .sent(deadline: deadline)
      return .holdBack(until: deadline)
    }
  }

  mutating func didStart(taskNumber: Int, with history: DeliveryHistory, at now: Instant) {
    if now < isolationDeadline(of: history) { isolatedRun = (taskNumber, now) }
    if history.isRedelivered || history.recordedStarts > 0 { riskyRun = (taskNumber, now) }
  }

  mutating func didEnd(taskNumber: Int) {
    if isolatedRun?.taskNumber == taskNumber { isolatedRun = nil }
    if riskyRun?.taskNumber == taskNumber { riskyRun = nil }
  }

  /// Returns until when a task must run isolated.
  private func isolationDeadline(of history: DeliveryHistory) -> Instant {
    if history.isAlwaysIsolated { return .never }
    return history.recordedStarts == 1 ? heightenedSuspicionDeadline : .past
  }

  /// Decides how a task returns to its queue without a result, as in a shutdown or a pause (rule 6).
  ///
  /// A task that `isKept` for another worker stays in its place if possible, because that worker may have ended before a
  /// copy is delivered. A task that `isAcked`, by `--no-ack`, can return only as a copy.
  static func decideRelease(
    of history: DeliveryHistory, on version: BrokerVersion?, isKept: Bool, isAcked: Bool,
    retriesByBroker: Bool
  ) -> Action {
    let isNackRisky = history.mustNotBeRequeued || (!isKept && history.mustBeReplaced(on: version))
    guard isAcked || (isNackRisky && !retriesByBroker) else { return .nack }
    return .replace(recordedStarts: max(0, history.recordedStarts - 1))
  }
}

/// The terms of the rules, which batches, failed tasks and readers such as `peek` share.
extension DeliveryHistory {
  var isPoison: Bool { recordedStarts >= RedeliveryPolicy.maxRecordedStarts && isRedelivered }
  /// Whether the task runs isolated at any time, and shares no batch.
  var isAlwaysIsolated: Bool { recordedStarts > 1 }
  var isNearDeliveryLimit: Bool { deliveryCount >= RedeliveryPolicy.criticalDeliveryCount }

  /// Whether another requeue would bring the task too close to the default delivery limit, or would look like a crash.
  var mustNotBeRequeued: Bool {
    deliveryCount >= RedeliveryPolicy.suspiciousDeliveryCount || recordedStarts > 0
  }

  /// Returns whether a nack could get the task dropped or parked; false if the broker is not RabbitMQ.
  ///
  /// A policy can set any delivery limit, which AMQP does not reveal. So where a nack counts, a task is nacked only once.
  package func mustBeReplaced(on version: BrokerVersion?) -> Bool {
    guard let version else { return false }
    let maxDeliveryCount = version.countsEveryRequeue ? 1 : RedeliveryPolicy.suspiciousDeliveryCount
    return recordedStarts >= RedeliveryPolicy.maxRecordedStarts || deliveryCount >= maxDeliveryCount
  }
}
