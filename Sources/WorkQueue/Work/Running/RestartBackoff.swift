internal import SystemSupport

/// The back-off for a resident command whose processes exit before their first result, and the limit on such exits in a
/// row.
struct RestartBackoff {
  /// What has probably made a process exit before its first result.
  enum Cause {
    case command
    case task
  }

  private static let initialDelay: Duration = .milliseconds(100)
  static let maxFailures: Int = 5

  /// The failed starts in a row; processes that were started together count once.
  private(set) var failureCount: Int = 0
  /// When the next process may be started.
  private(set) var nextStartTime: Instant = .past
  /// Whether the command has ever written a result.
  private(set) var hasWorked: Bool = false
  /// The number of tasks that were taken for the cause of an early exit in their first attempt.
  private var blamedTaskCount: Int = 0

  /// Whether the command has failed too often to be started again.
  var isExhausted: Bool { failureCount >= Self.maxFailures }

  /// Resets the back-off, because a process has written a result.
  mutating func recordResult() {
    failureCount = 0
    hasWorked = true
  }

  /// Records that a process has exited before its first result while `task` was the oldest task that it had read.
  ///
  /// A task is the cause when this happens to it a second time. But if the command has never written a result, and many
  /// tasks were blamed already, the command is the cause.
  mutating func recordEarlyExit(with task: HeldTask) -> Cause {
    guard task.hasSeenEarlyExit || task.attempt > 1 else {
      task.hasSeenEarlyExit = true
      return .command
    }
    if task.attempt == 1 { blamedTaskCount += 1 }
    guard hasWorked || blamedTaskCount < Self.maxFailures else { return .command }
    failureCount = 0
    return .task
  }

  /// Counts the failure of a process that was started at `startTime`.
  ///
  /// - Returns: The delay before the next start, or zero if there is no next start. Nil if the failure does not count,
  ///   because a process that was started at the same time has failed before.
  mutating func recordFailure(startedAt startTime: Instant, now: Instant) -> Duration? {
    guard startTime >= nextStartTime else { return nil }
    failureCount += 1
    let delay = isExhausted ? .zero : Self.initialDelay * (1 << (failureCount - 1))
    nextStartTime = now + delay
    return delay
  }
}
