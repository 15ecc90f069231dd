internal import SystemSupport

/// The worker's time, its next wake-up, and whether the rules need another pass in this turn of the loop.
///
/// There is no list of timers. A rule that depends on time calls `isDueOrSchedule(_:)` in every turn, and the loop
/// sleeps until the earliest deadline that any rule has asked about. So no code has to cancel a timer.
final class LoopTimer {
  /// Reads the monotonic clock, or the time that a test has set.
  let currentTime: () -> Instant
  /// The time at which this turn began.
  ///
  /// Rules compare their deadlines with this time, so that all rules of a turn agree on what is due.
  private(set) var turnTime: Instant
  /// The earliest deadline in the future that a rule has asked about in this turn.
  private(set) var nextWakeUp: Instant = .never
  /// The turn's time during the previous pass of the rules.
  private var previousPassTime: Instant = .past
  private var needsAnotherPass: Bool = false

  init(currentTime: @escaping () -> Instant = { .now }) {
    self.currentTime = currentTime
    turnTime = currentTime()
  }

  /// Begins a turn: reads the time, and forgets the previous turn's wake-up.
  func beginTurn() {
    previousPassTime = turnTime
    turnTime = currentTime()
    nextWakeUp = .never
  }

  /// Requests another pass of the rules in this turn, because something has changed that a rule depends on.
  ///
  /// A rule must also call this if it sets a deadline that it does not pass to `isDueOrSchedule(_:)` in the same pass.
  func setNeedsAnotherPass() { needsAnotherPass = true }

  /// Begins a pass of the rules, which sees all earlier changes, so that they need no further pass.
  func beginPass() { needsAnotherPass = false }

  /// Ends a pass of the rules.
  ///
  /// - Returns: Whether another pass was requested.
  func finishPass() -> Bool {
    previousPassTime = turnTime
    return exchange(&needsAnotherPass, with: false)
  }

  /// Returns whether `deadline` has passed, and schedules a wake-up for it if it has not.
  ///
  /// Unlike other queries, this has a side effect. The effect only makes the loop look again and changes no decision,
  /// so conditions may call this in any order.
  ///
  /// - Important: The wake-up is forgotten in the next turn, so a rule must call this in every turn. Comparing a
  ///   deadline with `now` does not wake the loop.
  func isDueOrSchedule(_ deadline: Instant) -> Bool {
    guard deadline <= turnTime else {
      nextWakeUp = min(nextWakeUp, deadline)
      return false
    }
    // The deadline has only just passed, which rules earlier in this pass may depend on.
    if deadline > previousPassTime { needsAnotherPass = true }
    return true
  }

  /// Moves a repeating `deadline` forward by `interval` if it has passed, and schedules a wake-up for it in either
  /// case.
  ///
  /// - Returns: Whether the deadline had passed.
  func advanceIfDue(_ deadline: inout Instant, every interval: Duration) -> Bool {
    guard isDueOrSchedule(deadline) else { return false }
    deadline = turnTime + interval
    nextWakeUp = min(nextWakeUp, deadline)
    return true
  }
}
