internal import AMQP
internal import SystemSupport

/// A claimant's claim to one orphaned task: when to repeat the claim, and what keepers have answered.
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

  let digest: String
  /// The kept delivery that the claimant has chosen; nil while no keeper answers.
  ///
  /// Equal tasks may be kept several times, and the choice lets the claim lapse for all other deliveries.
  private(set) var keptDelivery: String?
  /// Whether the keeper has answered since the attempt ended, so that no second run publishes outputs and copies, too.
  private(set) var maySettle: Bool = false
  /// How the keeper is to settle its delivery; nil unless the task's plan has reached its last step.
  private(set) var settlement: ClaimMessage.Notice.Kind?
  /// Whether the result was reported as effective, because a keeper was known when the attempt ended.
  private(set) var wasKeptAtEnd: Bool = false
  /// The control queue that the last claim has named; nil before the first claim.
  private(set) var replyQueue: String?
  private(set) var hasEnded: Bool = false
  private var lastSendTime: Instant = .past
  private var searchDeadline: Instant = .past
  private var answerDeadline: Instant = .never

  init(digest: String) { self.digest = digest }

  /// Whether the claimant seeks a keeper, and so accepts an answer about another delivery than `keptDelivery`.
  var isSearching: Bool { keptDelivery == nil || (hasEnded && !maySettle) }

  /// Records that the attempt is over, which the keeper must be told before the task's plan may begin.
  func recordEnd(at now: Instant) {
    hasEnded = true
    wasKeptAtEnd = keptDelivery != nil
    beginSearch(at: now)
  }

  /// Returns the notice that renews the claim, if one is due.
  func takeNoticeIfDue(for queue: TaskQueue, timer: LoopTimer) -> ClaimMessage.Notice? {
    let controlQueue = queue.listening.controlQueue
    // The outage that has ended this worker's connection has probably ended the keeper's, too.
    if controlQueue != replyQueue || timer.isDueOrSchedule(answerDeadline) {
      forgetKeeper(at: timer.turnTime)
    }
    guard let controlQueue else { return nil }

    guard timer.isDueOrSchedule(nextSendTime(claimantCount: queue.heardClaims.claimantCount)) else {
      return nil
    }
    replyQueue = controlQueue
    lastSendTime = timer.turnTime
    if keptDelivery != nil { answerDeadline = min(answerDeadline, timer.turnTime + Self.answerTimeout) }
    timer.setNeedsAnotherPass()
    return ClaimMessage.Notice(kind: hasEnded ? .ended : .running, digest: digest, delivery: keptDelivery)
  }

  private func nextSendTime(claimantCount: Int) -> Instant {
    guard lastSendTime != .past else { return .past }
    guard lastSendTime < searchDeadline else { return lastSendTime + Self.renewalInterval }
    let interval = max(
      isSearching ? Self.searchInterval : Self.repeatInterval, Self.intervalPerClaimant * claimantCount)
    return lastSendTime + min(interval, Self.renewalInterval)
  }

  /// Records that a keeper has a delivery of the task; `isAfterEnd` if the keeper knows that the attempt is over.
  func recordAnswer(delivery: String, isAfterEnd: Bool) {
    assert(delivery == keptDelivery || isSearching, "a claimant stays with the keeper that it has chosen")
    keptDelivery = delivery
    answerDeadline = .never
    if hasEnded, isAfterEnd { maySettle = true }
  }

  /// Begins to seek another keeper.
  func forgetKeeper(at now: Instant) {
    keptDelivery = nil
    maySettle = false
    answerDeadline = .never
    beginSearch(at: now)
  }

  /// Records the last step of the task's plan, or that the worker gives the task up, which is a nack.
  func recordSettlement(as disposition: Delivery.Disposition) {
    guard maySettle, disposition != .nackRequeue else {
      keptDelivery = nil
      return
    }
    settlement = disposition == .ack ? .ack : disposition == .reject ? .reject : .requeue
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
  var lacksDelivery: Bool { isOrphaned && claim?.maySettle != true }

  /// Whether the attempt is over, and the known keeper has yet to answer that it still has the delivery.
  var isAwaitingKeeper: Bool { state == .awaitingRedelivery && isKeptElsewhere && lacksDelivery }

  /// Since when keepers have been able to answer a claim to the ended attempt; nil if no answer can come.
  var keeperSearchStart: Instant? {
    claim != nil && queue.listening.isConnected ? max(endTime, queue.listening.since) : nil
  }
}
