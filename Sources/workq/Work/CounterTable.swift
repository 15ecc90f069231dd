internal import WorkQueue

/// Says for each counter of tasks where the worker shows it.
///
/// The switches are exhaustive, so a new counter does not compile until it is handled here. Add it to the phrases, too.
extension TaskCounts.Counter {
  /// The key in the events `state` and `stopped`; nil if the counter has none.
  var jsonKey: JSONKey? {
    switch self {
    case .done: .done
    case .retried: .retried
    case .requeued: .requeued
    case .parked: .parked
    case .dropped: .dropped
    case .released: .released
    case .unpublishable: .held
    case .orphaned: .stale
    case .postponed, .publishAbandoned, .uncounted: nil
    }
  }

  /// The `outcome` label of the Prometheus counter `workq_tasks_total`; nil if the counter has none.
  var metricOutcome: String? {
    switch self {
    // The label has the counter's name in JSON.
    case .done, .retried, .requeued, .parked, .dropped, .released, .orphaned: jsonKey?.rawValue
    case .postponed, .unpublishable, .publishAbandoned, .uncounted: nil
    }
  }
}

extension TaskCounts {
  /// The number of tasks that have failed and will not be retried, which the status line at a terminal calls "failed".
  var finalFailureCount: Int { self[.parked] + self[.dropped] }

  /// The phrases that follow the count of done tasks in the line that a worker prints when it stops.
  var summaryPhrases: [String] {
    Self.phrases([
      "scheduled for retry": scheduledRetryCount,
      "requeued": self[.requeued] + self[.released] - lostCount,
      "lost": lostCount,
      "parked": self[.parked],
      "waiting to be parked": awaitingParkingCount,
      "dropped": self[.dropped],
      "held": self[.unpublishable],
      "to be redelivered": self[.orphaned] - settledAfterRedelivery,
    ])
  }

  /// The phrases that follow the counts of running, done and prefetched tasks in a report of the worker's state.
  var statePhrases: [String] {
    Self.phrases([
      "scheduled for retry": scheduledRetryCount,
      "parked": self[.parked],
      "waiting to be parked": awaitingParkingCount,
      "dropped": self[.dropped],
      "requeued": self[.requeued],
    ])
  }

  /// Returns the phrases for the counts that make a bounded run exit with 1; none if the run has succeeded.
  func failurePhrases(options: Worker.Options, failsOnRetry: Bool) -> [String] {
    let failedQueues = Set(options.queues.map { "'\(options.failedQueue(of: $0))'" }).sorted()
    let unpublishedLabel = options.acksAfterRun ? "requeued" : "lost (--no-ack)"
    return Self.phrases([
      "parked in \(failedQueues.joined(separator: " or "))": self[.parked],
      "waiting to be parked": awaitingParkingCount,
      "dropped": self[.dropped],
      "scheduled for retry": failsOnRetry ? scheduledRetryCount : 0,
      unpublishedLabel: self[.unpublishable] + self[.publishAbandoned],
    ])
  }

  /// Returns a phrase such as "2 parked" for each count above zero, in the given order.
  private static func phrases(_ countsByLabel: KeyValuePairs<String, Int>) -> [String] {
    countsByLabel.filter { $0.value > 0 }.map { label, count in "\(count) \(label)" }
  }
}
