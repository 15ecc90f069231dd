/// The results of a worker's tasks, in numbers.
package struct TaskCounts: Equatable, Sendable {
  /// What becomes of a task that the worker does not hold any more.
  package enum Group: String, CaseIterable, Sendable {
    case done, retried, requeued, parked, dropped
    /// Requeued without a failure.
    case released
    /// Failed, and held: no copy of it can be published.
    case held
    /// It has ended after its connection, and the broker has given it to another worker.
    case stale
    /// Requeued after it had ended, because its copies or answers could not be published; it counts as released, too.
    case unsettled
    /// It comes again, as far as is known.
    case uncounted

    /// Whether it is in its queue again at once.
    var returns: Bool {
      switch self {
      case .requeued, .released, .uncounted: true
      case .done, .retried, .parked, .dropped, .held, .stale, .unsettled: false
      }
    }

    /// Whether such a task adds to the worker's throughput, because its attempt has come to a result.
    fileprivate var isFinishedAttempt: Bool {
      switch self {
      case .done, .retried, .requeued, .parked, .dropped, .stale: true
      case .released, .held, .unsettled, .uncounted: false
      }
    }
  }

  private var numbers: [Group: Int] = [:]
  /// The released tasks that were acknowledged before (`--no-ack`).
  package private(set) var lost = 0
  /// The tasks that were counted as stale, and that a retained result has settled later.
  ///
  /// The count of stale tasks is a Prometheus counter, and so must not decrease.
  package internal(set) var settledAfterRedelivery: Int = 0
  /// Still scheduled for retry.
  package var scheduled = 0
  /// Runs of the command that failed, whatever became of their tasks.
  package var failedAttempts = 0
  /// The tasks that were parked or dropped, by the reason of their last failure.
  package private(set) var failures: [String: Int] = [:]
  /// The attempts that were followed by a retry, by reason.
  package private(set) var retryReasons: [String: Int] = [:]

  /// The ready tasks that were deleted with their queue while the worker was not consuming it, by the queue's name.
  package internal(set) var vanishedByQueue: [String: Int] = [:]

  /// Reasons can be any text; beyond this number they are counted together.
  private static let mostReasons = 20

  package init() {}

  package subscript(group: Group) -> Int {
    get { numbers[group] ?? 0 }
    set { numbers[group] = newValue }
  }

  /// Tasks that ended in this worker.
  package var ended: Int {
    Group.allCases.filter(\.isFinishedAttempt).reduce(0) { $0 + self[$1] }
  }

  /// Counts a task; `isLost` if it was acknowledged before and is not done.
  mutating func count(_ group: Group, isLost: Bool = false, because reason: () -> String?) {
    self[group] += 1
    switch group {
    case .retried: Self.count(reason(), in: &retryReasons)
    case .parked, .dropped: Self.count(reason(), in: &failures)
    case .released, .unsettled:
      if group == .unsettled { self[.released] += 1 }
      if isLost { lost += 1 }
    case .done, .requeued, .held, .stale, .uncounted: break
    }
  }

  /// Counts tasks as orphaned instead of done, because their session has ended before their acks were sent.
  mutating func recountAsOrphaned(doneTasks: Int) {
    assert(doneTasks <= self[.done], "a buffered ack of a finished task was counted as done")
    self[.done] -= doneTasks
    self[.stale] += doneTasks
  }

  /// Adds those of another queue.
  mutating func add(_ other: TaskCounts) {
    numbers.merge(other.numbers, uniquingKeysWith: +)
    lost += other.lost
    settledAfterRedelivery += other.settledAfterRedelivery
    failedAttempts += other.failedAttempts
    vanishedByQueue.merge(other.vanishedByQueue, uniquingKeysWith: +)
    failures.merge(other.failures, uniquingKeysWith: +)
    retryReasons.merge(other.retryReasons, uniquingKeysWith: +)
  }

  private static func count(_ reason: String?, in counts: inout [String: Int]) {
    let reason = reason ?? "no reason recorded"
    let isCounted = counts[reason] != nil || counts.count < mostReasons
    counts[isCounted ? reason : "other reasons", default: 0] += 1
  }
}
