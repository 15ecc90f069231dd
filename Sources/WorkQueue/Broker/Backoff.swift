/// Delays that double with each attempt, by default from half a second to half a minute.
struct Backoff {
  /// The next delay before the jitter is applied.
  private var baseDelay: Duration
  private let maxDelay: Duration

  init(from firstDelay: Duration = .milliseconds(500), to maxDelay: Duration = .seconds(30)) {
    baseDelay = firstDelay
    self.maxDelay = maxDelay
  }

  /// Returns the delay before the next attempt, and doubles the delay that follows.
  ///
  /// The delay is shortened at random by up to half, so that workers do not all reconnect at the same moment.
  mutating func nextDelay(jitter: Double = .random(in: 0.5...1)) -> Duration {
    let delay = baseDelay * jitter
    baseDelay = min(baseDelay * 2, maxDelay)
    return delay
  }
}
