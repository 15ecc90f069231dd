package import SystemSupport

/// Decides when a publish that is still reading its input replays the spool again.
///
/// The schedule also knows the destinations that have tasks in the spool, because newer tasks must not
/// overtake those tasks.
package struct ReplaySchedule {
  private static let minBackoff: Duration = .seconds(30)
  private static let maxBackoff: Duration = .seconds(600)
  /// The time that must have passed since the last failure for a replay at the end of the input.
  private static let minPauseAtEndOfInput: Duration = .seconds(1)

  /// The destinations whose new tasks are spooled without an attempt to publish them.
  ///
  /// Each element is an `Envelope.destinationKey`.
  package private(set) var blockedDestinations: Set<[String]> = []
  /// The time of the next replay, which is `.never` while the broker accepts every task.
  package private(set) var nextReplay: Instant = .never
  /// The time at which a task was last left for the spool, or a replay last ended.
  private var lastAttempt: Instant = .past
  /// The pause after the last replay, which doubles with each replay that leaves a destination blocked.
  private var backoff: Duration = .zero

  package init() {}

  /// Returns whether the spool should be replayed now.
  ///
  /// At the end of the input there is no later chance, so a scheduled replay is brought forward, unless the
  /// last attempt has only just failed.
  func isReplayDue(at now: Instant, isAtEndOfInput: Bool) -> Bool {
    if nextReplay <= now { return true }
    guard isAtEndOfInput, nextReplay != .never else { return false }
    return lastAttempt + Self.minPauseAtEndOfInput <= now
  }

  /// Records that a destination has not accepted a task, and schedules a replay unless one is scheduled.
  package mutating func block(_ destination: [String], at now: Instant) {
    blockedDestinations.insert(destination)
    if nextReplay == .never { nextReplay = now + Self.minBackoff }
    lastAttempt = now
  }

  /// Records that no task can be published at present, and schedules the next replay.
  mutating func recordOutage(at now: Instant) {
    nextReplay = now + Self.minBackoff
    lastAttempt = now
  }

  /// Makes the next replay due at once.
  mutating func scheduleImmediateReplay() {
    nextReplay = .past
  }

  /// Records the end of a replay, and schedules another one if a destination is still blocked.
  mutating func recordReplay(leavingBlocked destinations: Set<[String]>, at now: Instant) {
    blockedDestinations = destinations
    lastAttempt = now
    if destinations.isEmpty {
      backoff = .zero
      nextReplay = .never
    } else {
      backoff = min(max(backoff * 2, Self.minBackoff), Self.maxBackoff)
      nextReplay = now + backoff
    }
  }
}
