/// The results of a worker's tasks, in numbers.
package struct TaskCounts: Equatable, Sendable {
  /// What becomes of a task that the worker does not hold any more.
  package enum Counter: String, CaseIterable, Sendable {
    case done, retried, requeued, parked, dropped
    /// Requeued without a failure.
    case released
    /// Failed, and held: no copy of it can be published.
    case unpublishable = "held"
    /// It has ended after its connection, and the broker has given it to another worker.
    case orphaned = "stale"
    /// Requeued after it had ended, because its copies or answers could not be published; it counts as released, too.
    case publishAbandoned = "unsettled"
    /// It comes again, as far as is known.
    case uncounted

    /// Whether it is in its queue again at once.
    var isRequeuedAtOnce: Bool {
      switch self {
      case .requeued, .released, .uncounted: true
      case .done, .retried, .parked, .dropped, .unpublishable, .orphaned, .publishAbandoned: false
      }
    }

    /// Whether such a task adds to the worker's throughput, because its attempt has come to a result.
    fileprivate var isFinishedAttempt: Bool {
      switch self {
      case .done, .retried, .requeued, .parked, .dropped, .orphaned: true
      case .released, .unpublishable, .publishAbandoned, .uncounted: false
      }
    }
  }

  private var countsByCounter: [Counter: Int] = [:]
  /// The released tasks that were acknowledged before (`--no-ack`).
  package private(set) var lostCount = 0
  /// The tasks that were counted as stale, and that a retained result has settled later.
  ///
  /// The count of stale tasks is a Prometheus counter, and so must not decrease.
  package internal(set) var settledAfterRedelivery: Int = 0
  /// Still scheduled for retry.
  package var scheduledRetryCount = 0
  /// Runs of the command that failed, whatever became of their tasks.
  package var failedAttempts = 0
  /// The tasks that were parked or dropped, by the reason of their last failure.
  package private(set) var failureCountsByReason: [String: Int] = [:]
  /// The attempts that were followed by a retry, by reason.
  package private(set) var retryCountsByReason: [String: Int] = [:]

  /// The ready tasks that were deleted with their queue while the worker was not consuming it, by the queue's name.
  package internal(set) var vanishedByQueue: [String: Int] = [:]

  /// Reasons can be any text; beyond this number they are counted together.
  private static let maxReasonCount = 20

  package init() {}

  package subscript(group: Counter) -> Int {
    get { countsByCounter[group] ?? 0 }
    set { countsByCounter[group] = newValue }
  }

  /// Tasks that ended in this worker.
  package var finishedCount: Int {
    Counter.allCases.filter(\.isFinishedAttempt).reduce(0) { $0 + self[$1] }
  }

  /// Counts a task; `isLost` if it was acknowledged before and is not done.
  mutating func increment(_ group: Counter, isLost: Bool = false, reason: () -> String?) {
    self[group] += 1
    switch group {
    case .retried: Self.increment(reason: reason(), in: &retryCountsByReason)
    case .parked, .dropped: Self.increment(reason: reason(), in: &failureCountsByReason)
    case .released, .publishAbandoned:
      if group == .publishAbandoned { self[.released] += 1 }
      if isLost { lostCount += 1 }
    case .done, .requeued, .unpublishable, .orphaned, .uncounted: break
    }
  }

  /// Counts tasks as orphaned instead of done, because their session has ended before their acks were sent.
  mutating func recountAsOrphaned(doneTasks: Int) {
    assert(doneTasks <= self[.done], "a buffered ack of a finished task was counted as done")
    self[.done] -= doneTasks
    self[.orphaned] += doneTasks
  }

  /// Adds those of another queue.
  mutating func add(_ other: TaskCounts) {
    countsByCounter.merge(other.countsByCounter, uniquingKeysWith: +)
    lostCount += other.lostCount
    settledAfterRedelivery += other.settledAfterRedelivery
    failedAttempts += other.failedAttempts
    vanishedByQueue.merge(other.vanishedByQueue, uniquingKeysWith: +)
    failureCountsByReason.merge(other.failureCountsByReason, uniquingKeysWith: +)
    retryCountsByReason.merge(other.retryCountsByReason, uniquingKeysWith: +)
  }

  private static func increment(reason: String?, in counts: inout [String: Int]) {
    let reason = reason ?? "no reason recorded"
    let isCounted = counts[reason] != nil || counts.count < maxReasonCount
    counts[isCounted ? reason : "other reasons", default: 0] += 1
  }
}
