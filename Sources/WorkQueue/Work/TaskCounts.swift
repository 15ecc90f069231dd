/// Counts the tasks that have left a worker, by what has become of them.
///
/// `Planner` chooses a task's counter. For a new counter, the compiler names the switches that need it. A publisher of
/// the latest release ignores a `Completion` with a new status, so such a task must report one of the existing ones.
package struct TaskCounts: Equatable, Sendable {
  /// The counter under which a task is counted when it leaves the worker.
  ///
  /// The raw values are indices, because every task is counted, and hashing a key would be slow.
  package enum Counter: Int, CaseIterable, Sendable {
    case done
    /// The task has failed, and runs again after a delay.
    case retried
    /// The task has failed, and is back in its queue without a delay.
    case requeued
    case parked
    /// The task waits in a retry queue, because its failed queue is full; it is counted again each time that it returns.
    case postponed
    case dropped
    /// The task is back in its queue without having failed, because it was not started or was interrupted.
    case released
    /// The task has failed, and was requeued at the worker's exit because the broker would never accept its copy.
    case unpublishable
    /// The task's attempt was over, but its channel closed before the ack, so the broker redelivers the task.
    case orphaned
    /// The task's attempt was over, but the worker requeued the task because its copy or output was not confirmed in
    /// time.
    ///
    /// Such a task is also counted as released.
    case publishAbandoned
    /// The task comes back, so no output shows it: it was replaced by a copy before its run, or orphaned without a
    /// result. Or the task was kept, and its claimant counts it.
    case uncounted

    /// Whether such a task is ready in its work queue again without a delay.
    var isRequeuedAtOnce: Bool {
      switch self {
      case .requeued, .released, .uncounted: true
      case .done, .retried, .parked, .postponed, .dropped, .unpublishable, .orphaned, .publishAbandoned: false
      }
    }

    /// Whether such a task adds to the worker's throughput, because its attempt has come to a result.
    fileprivate var isFinishedAttempt: Bool {
      switch self {
      case .done, .retried, .requeued, .parked, .postponed, .dropped, .orphaned: true
      case .released, .unpublishable, .publishAbandoned, .uncounted: false
      }
    }
  }

  /// A command can give any text as its reason, so reasons beyond this number are counted together.
  private static let maxReasonCount: Int = 20

  private var countsByCounter: [Int] = Array(repeating: 0, count: Counter.allCases.count)
  /// The released tasks that are lost, because they were acked at their start (`--no-ack`).
  package private(set) var lostCount: Int = 0
  /// The tasks that did not run because their replacements were not confirmed in time.
  package internal(set) var abandonedBeforeRunCount: Int = 0
  /// The tasks that were counted as orphaned, and that a retained result has settled later.
  ///
  /// They are not subtracted from the orphaned tasks, because that count is a Prometheus counter, and must not
  /// decrease.
  package internal(set) var settledAfterRedelivery: Int = 0
  /// The retries that this worker has scheduled and that are still to come; set only in the sum of all queues.
  package var scheduledRetryCount: Int = 0
  /// The tasks whose parking this worker has postponed, and that have not come back; set only in the sum of all queues.
  package var awaitingParkingCount: Int = 0
  /// The files of `--output-dir` that have lost output after their tasks were done; set only at the worker's exit.
  package internal(set) var incompleteFileCount: Int = 0
  /// The runs of the command that have failed, whatever has become of their tasks.
  package var failedAttempts: Int = 0
  /// The parked and dropped tasks, by the reason for their last failure.
  package private(set) var failureCountsByReason: [String: Int] = [:]
  /// The retried tasks, by the reason for the failure before the retry.
  package private(set) var retryCountsByReason: [String: Int] = [:]
  /// The ready tasks that were deleted with their queue while the worker was not consuming it, by the queue's name.
  ///
  /// Zero stands for an unknown number.
  package internal(set) var vanishedByQueue: [String: Int] = [:]

  package init() {}

  package subscript(counter: Counter) -> Int {
    get { countsByCounter[counter.rawValue] }
    set { countsByCounter[counter.rawValue] = newValue }
  }

  /// The number of tasks whose attempts have come to a result, from which the worker's rate is computed.
  package var finishedCount: Int {
    Counter.allCases.filter(\.isFinishedAttempt).reduce(0) { $0 + self[$1] }
  }

  /// Counts a task; `isLost` if it was acked at its start and is not done.
  ///
  /// `reason` is called only for a task that was retried, parked or dropped.
  mutating func increment(_ counter: Counter, isLost: Bool = false, reason: () -> String? = { nil }) {
    self[counter] += 1
    switch counter {
    case .retried:
      Self.increment(reason: reason(), in: &retryCountsByReason)
    case .parked, .dropped:
      Self.increment(reason: reason(), in: &failureCountsByReason)
    case .released, .publishAbandoned:
      if counter == .publishAbandoned { self[.released] += 1 }
      if isLost { lostCount += 1 }
    case .done, .requeued, .postponed, .unpublishable, .orphaned, .uncounted:
      break
    }
  }

  /// Counts tasks as orphaned instead of done, because their session has ended before their acks were sent.
  mutating func recountAsOrphaned(doneTasks: Int) {
    assert(doneTasks <= self[.done], "a buffered ack of a finished task was counted as done")
    self[.done] -= doneTasks
    self[.orphaned] += doneTasks
  }

  /// Adds the counts of another queue.
  mutating func add(_ other: TaskCounts) {
    for counter in Counter.allCases { self[counter] += other[counter] }
    lostCount += other.lostCount
    abandonedBeforeRunCount += other.abandonedBeforeRunCount
    settledAfterRedelivery += other.settledAfterRedelivery
    failedAttempts += other.failedAttempts
    vanishedByQueue.merge(other.vanishedByQueue, uniquingKeysWith: +)
    failureCountsByReason.merge(other.failureCountsByReason, uniquingKeysWith: +)
    retryCountsByReason.merge(other.retryCountsByReason, uniquingKeysWith: +)
  }

  private static func increment(reason: String?, in counts: inout [String: Int]) {
    let reason = reason ?? "no reason recorded"
    let hasOwnEntry = counts[reason] != nil || counts.count < maxReasonCount
    counts[hasOwnEntry ? reason : "other reasons", default: 0] += 1
  }
}
