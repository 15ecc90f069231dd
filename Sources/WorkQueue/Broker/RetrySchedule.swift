internal import SystemSupport

/// The times of repeated attempts, with exponential back-off until a deadline.
struct RetrySchedule {
  /// The earliest time of the next attempt.
  var nextAttemptAt: Instant = .past
  /// The time of the last attempt, which is `never` before the first failure and without a timeout.
  private(set) var deadline: Instant = .never
  private var backoff: Backoff = Backoff()

  /// Sets the deadline to `timeout` after `start`, unless an earlier failure has set it or `timeout` is nil.
  mutating func setDeadlineIfNeeded(timeout: Duration?, since start: Instant) {
    if deadline == .never, let timeout { deadline = start + timeout }
  }

  /// Schedules the next attempt after a back-off delay, unless an attempt is scheduled.
  ///
  /// - Returns: The time until the next attempt, or nil if the deadline has passed and `respectsTimeout` is true.
  mutating func scheduleNextAttempt(respectsTimeout: Bool = true) -> Duration? {
    let lastAttemptAt = respectsTimeout ? deadline : .never
    guard !lastAttemptAt.hasPassed else { return nil }
    if nextAttemptAt.hasPassed {
      let delay = backoff.nextDelay()
      // The last delay is shortened, so that the last attempt is made at the deadline and not long before it.
      nextAttemptAt = min(.after(delay), lastAttemptAt)
    }
    return nextAttemptAt.remaining ?? .zero
  }
}
