internal import SystemSupport

/// Decides whether a redelivery waits for a claim, which cannot come before its runner has reconnected.
///
/// Most redeliveries have no runner: their worker has died, or has only returned them. So the redeliveries of five
/// seconds share one wait, and the next wait needs news, which is a new claim or a lost session, or else half a minute.
struct ClaimWait {
  /// How long a redelivery waits once the worker listens.
  static let duration: Duration = .seconds(5)
  private static let coolDown: Duration = .seconds(30)
  /// How long the finding stands that no long tasks are expected, which may take a look at all tasks.
  private static let recheckInterval: Duration = .seconds(1)

  /// When the latest wait began.
  private var start: Instant?
  private var nextStartTime: Instant = .past

  /// Returns when a wait that began at `start` is over.
  static func deadline(ofWaitSince start: Instant, listening: Listening) -> Instant {
    listening.isConnected ? max(start, listening.since) + duration : .past
  }

  /// Returns the start of the wait that a redelivery begins or shares, or nil if the redelivery does not wait.
  mutating func join(at now: Instant, listening: Listening, expectsLongTasks: () -> Bool) -> Instant? {
    if now >= nextStartTime {
      start = expectsLongTasks() ? now : nil
      nextStartTime = now + (start == nil ? Self.recheckInterval : Self.duration + Self.coolDown)
    }
    return start.flatMap { now < Self.deadline(ofWaitSince: $0, listening: listening) ? $0 : nil }
  }

  /// Lets the next redelivery begin a wait of its own.
  mutating func recordNews() { nextStartTime = .past }
}
