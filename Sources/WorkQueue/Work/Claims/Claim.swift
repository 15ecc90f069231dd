internal import AMQP
internal import SystemSupport

/// A claimant's claim to one orphaned task: its `ClaimPhase`, and when to repeat the claim.
final class Claim {
  /// The time between two claims once the search for a keeper is over.
  static let renewalInterval: Duration = .seconds(10)
  /// How long a keeper may take to answer, and how long an exiting claimant waits for an answer.
  static let answerTimeout: Duration = .seconds(5)
  /// The time between two claims while a keeper is sought, of which several fit into a `ClaimWait`.
  private static let searchInterval: Duration = .seconds(1)
  /// The time between two claims if a keeper was found early in the search.
  ///
  /// The outage that has orphaned the task may still hit the first keeper, and the next keeper may have missed the claim.
  private static let repeatInterval: Duration = .seconds(3)
  /// The least time between two claims, for each other claimant.
  ///
  /// Every claim reaches every worker, so a large fleet would otherwise keep the broker from accepting its connections.
  private static let intervalPerClaimant: Duration = .milliseconds(50)
  /// How long a keeper is sought, which covers the longest back-off between a worker's attempts to reconnect.
  private static let searchDuration: Duration = .seconds(40)
  /// With how many claims in a row the claimant makes room for the task after it has lost its keeper.
  ///
  /// Once is not enough, because a keeper's notice can overtake the delivery that the keeper has returned.
  private static let recallCount: Int = 3
  /// How long an exiting keeper waits for the claimant to take a returned task, which covers all these claims.
  static let handoverTimeout: Duration = searchInterval * recallCount

  let digest: String
  private(set) var phase: ClaimPhase = .running(nil)
  /// Whether the result was reported as effective, because a keeper was known when the attempt ended.
  private(set) var wasKeptAtEnd: Bool = false
  /// The control queue that the last claim has named; nil before the first claim.
  private(set) var replyQueue: String?
  private var remainingRecallCount: Int = 0
  private var lastSendTime: Instant = .past
  private var searchDeadline: Instant = .past

  init(digest: String) { self.digest = digest }

  /// The kept delivery that the claimant has chosen; nil while no keeper answers.
  var keptDelivery: String? { phase.keeper?.delivery }

  /// Records that the attempt is over, which the keeper must be told before the task's plan may begin.
  func recordEnd(at now: Instant) {
    apply(.attemptEnded)
    wasKeptAtEnd = keptDelivery != nil
    beginSearch(at: now)
  }

  /// Returns the notice that renews the claim, if one is due.
  func takeNoticeIfDue(for queue: TaskQueue, timer: LoopTimer) -> ClaimMessage.Notice? {
    let controlQueue = queue.listening.controlQueue
    // The outage that has ended this worker's connection has probably ended the keeper's, too.
    if controlQueue != replyQueue {
      forgetKeeper(at: timer.turnTime)
    } else if timer.isDueOrSchedule(phase.keeper?.answerDeadline ?? .never) {
      recordReturn(at: timer.turnTime)
    }
    guard let controlQueue else { return nil }

    guard timer.isDueOrSchedule(nextSendTime(claimantCount: queue.heardClaims.claimantCount)) else {
      return nil
    }
    replyQueue = controlQueue
    lastSendTime = timer.turnTime
    apply(.claimSent(answerDeadline: timer.turnTime + Self.answerTimeout))
    timer.setNeedsAnotherPass()
    return ClaimMessage.Notice(
      kind: phase.isRunning ? .running : .ended, digest: digest, delivery: keptDelivery)
  }

  private func nextSendTime(claimantCount: Int) -> Instant {
    guard lastSendTime != .past else { return .past }
    guard lastSendTime < searchDeadline else { return lastSendTime + Self.renewalInterval }
    let interval = max(
      phase.isSearching ? Self.searchInterval : Self.repeatInterval, Self.intervalPerClaimant * claimantCount)
    return lastSendTime + min(interval, Self.renewalInterval)
  }

  /// Records that a keeper has a delivery of the task; `isAfterEnd` if the keeper knows that the attempt is over.
  func recordAnswer(of keeper: ClaimPhase.Keeper, isAfterEnd: Bool) {
    apply(.answered(keeper, isAfterEnd: isAfterEnd))
  }

  /// Records that the keeper has returned its delivery or has gone, so that the task is probably ready in its queue.
  func recordReturn(at now: Instant) {
    assert(phase.keeper != nil, "only a keeper can return a delivery")
    forgetKeeper(at: now)
    remainingRecallCount = Self.recallCount
  }

  /// Returns whether the claimant should make room for the task's redelivery; call this once for each claim that is sent.
  func takeRecall() -> Bool {
    guard remainingRecallCount > 0, phase.keeper == nil else { return false }
    remainingRecallCount -= 1
    return true
  }

  /// Begins to seek another keeper.
  private func forgetKeeper(at now: Instant) {
    apply(.keeperLost)
    remainingRecallCount = 0
    beginSearch(at: now)
  }

  /// Records the last step of the task's plan, or that the worker gives the task up, which is a nack.
  func recordSettlement(as disposition: Delivery.Disposition) { apply(.taskSettled(disposition)) }

  private func apply(_ input: ClaimPhase.Input) {
    guard let nextPhase = phase.next(after: input) else {
      return assertionFailure("a claim that is \(phase) cannot handle \(input)")
    }
    phase = nextPhase
  }

  private func beginSearch(at now: Instant) {
    lastSendTime = .past
    searchDeadline = now + Self.searchDuration
  }
}

extension HeldTask {
  /// Whether another worker keeps the redelivery of this orphaned task, as far as this worker knows.
  package var isKeptElsewhere: Bool { isOrphaned && claim?.keptDelivery != nil }
  /// Whether the plan of an ended attempt must wait, because neither this worker nor a keeper is sure to have a delivery.
  var lacksDelivery: Bool { isOrphaned && claim?.phase.maySettle != true }

  /// Whether the attempt is over, and the known keeper has yet to answer that it still has the delivery.
  var isAwaitingKeeper: Bool { state == .awaitingRedelivery && isKeptElsewhere && lacksDelivery }

  /// Since when keepers have been able to answer a claim to the ended attempt; nil if no answer can come.
  var keeperSearchStart: Instant? {
    claim != nil && queue.listening.isConnected ? max(endTime, queue.listening.since) : nil
  }
}
