internal import SystemSupport

/// Decides whether a redelivery waits for a claim, which cannot come before its claimant has reconnected.
///
/// Most redeliveries have no claimant: their worker has died, or has only returned them. So the redeliveries of five
/// seconds share one wait, and the next wait needs news, which is a new claim or a lost session, or else half a minute.
///
/// After `peek` or a crash of the broker, a whole backlog is marked as redelivered. The redeliveries that follow a wait, each
/// right after the end of a task, are such a backlog, and do not wait again.
struct ClaimWait {
  /// How long a redelivery waits once the worker listens.
  static let duration: Duration = .seconds(5)
  private static let maxDuration: Duration = .seconds(30)
  private static let coolDown: Duration = .seconds(30)
  /// How long the finding stands that no long tasks are expected, which may take a look at all tasks.
  private static let recheckInterval: Duration = .seconds(1)
  /// How long after the end of a task the broker may take to deliver the next task of a backlog.
  private static let maxBacklogGap: Duration = .seconds(2)

  /// When the latest wait began.
  private var start: Instant?
  private var nextStartTime: Instant = .past
  private var lastNewClaimTime: Instant = .past
  /// Whether a wait has begun since the last news and the last first delivery.
  private var hasWaitedForBacklog: Bool = false

  /// Returns when a wait that began at `start` is over.
  ///
  /// Each new claim prolongs the wait, because it shows that claimants are still coming back after an outage.
  func deadline(ofWaitSince start: Instant, listening: Listening) -> Instant {
    guard listening.isConnected else { return .past }
    let listeningStart = max(start, listening.since)
    return min(max(listeningStart, lastNewClaimTime) + Self.duration, listeningStart + Self.maxDuration)
  }

  /// Returns the start of the wait that a redelivery begins or shares, or nil if the redelivery does not wait.
  ///
  /// `lastResultTime` is when a task has last ended in this worker.
  mutating func join(
    at now: Instant, listening: Listening, lastResultTime: Instant, expectsLongTasks: () -> Bool
  ) -> Instant? {
    let isFromSameBacklog: Bool = hasWaitedForBacklog && now <= lastResultTime + Self.maxBacklogGap
    if now >= nextStartTime, !isFromSameBacklog {
      start = expectsLongTasks() ? now : nil
      hasWaitedForBacklog = start != nil
      nextStartTime = now + (start == nil ? Self.recheckInterval : Self.duration + Self.coolDown)
    }
    return start.flatMap { now < deadline(ofWaitSince: $0, listening: listening) ? $0 : nil }
  }

  /// Lets the next redelivery begin a wait of its own.
  mutating func recordNews() {
    nextStartTime = .past
    hasWaitedForBacklog = false
  }

  /// Records the delivery of a task that is not marked as redelivered, and so ends a backlog of redeliveries.
  mutating func recordFirstDelivery() { hasWaitedForBacklog = false }

  mutating func recordNewClaim(at now: Instant) {
    lastNewClaimTime = now
    recordNews()
  }
}
