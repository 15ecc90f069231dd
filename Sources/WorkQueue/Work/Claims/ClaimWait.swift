internal import SystemSupport

/// Decides whether a redelivery waits for a claim, which cannot come before its claimant has reconnected.
///
/// Most redeliveries have no claimant: their worker has died, or has only returned them. So the redeliveries of five
/// seconds share one wait, and the next wait needs news, which is a new claim or a lost session, or else half a minute.
struct ClaimWait {
  /// How long a redelivery waits once the worker listens.
  private static let duration: Duration = .seconds(5)
  private static let maxDuration: Duration = .seconds(30)
  private static let coolDown: Duration = .seconds(30)
  /// How long the finding stands that no long tasks are expected, which may take a look at all tasks.
  private static let recheckInterval: Duration = .seconds(1)

  /// When the latest wait began.
  private var start: Instant?
  private var nextStartTime: Instant = .past
  private var lastNewClaimTime: Instant = .past

  /// Returns when a wait that began at `start` is over.
  ///
  /// Each new claim prolongs the wait, because it shows that claimants are still coming back after an outage.
  func deadline(ofWaitSince start: Instant, listening: Listening) -> Instant {
    guard listening.isConnected else { return .past }
    let listeningStart = max(start, listening.since)
    return min(max(listeningStart, lastNewClaimTime) + Self.duration, listeningStart + Self.maxDuration)
  }

  /// Returns the start of the wait that a redelivery begins or shares, or nil if the redelivery does not wait.
  mutating func join(at now: Instant, listening: Listening, expectsLongTasks: () -> Bool) -> Instant? {
    if now >= nextStartTime {
      start = expectsLongTasks() ? now : nil
      nextStartTime = now + (start == nil ? Self.recheckInterval : Self.duration + Self.coolDown)
    }
    return start.flatMap { now < deadline(ofWaitSince: $0, listening: listening) ? $0 : nil }
  }

  /// Lets the next redelivery begin a wait of its own.
  mutating func recordNews() { nextStartTime = .past }

  mutating func recordNewClaim(at now: Instant) {
    lastNewClaimTime = now
    recordNews()
  }
}
