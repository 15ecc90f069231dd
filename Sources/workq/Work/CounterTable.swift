internal import WorkQueue

/// Says for each counter of tasks where the worker shows it.
///
/// Every output has an exhaustive switch in this file, so a new counter does not compile until each output handles it.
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
    case .done: "done"
    case .retried: "retried"
    case .requeued: "requeued"
    case .parked: "parked"
    case .dropped: "dropped"
    case .released: "released"
    case .orphaned: "stale"
    case .postponed, .unpublishable, .publishAbandoned, .uncounted: nil
    }
  }

  /// Whether the status line at a terminal counts these tasks as "failed".
  fileprivate var isFinalFailure: Bool {
    switch self {
    case .parked, .dropped: true
    case .done, .retried, .requeued, .postponed, .released, .unpublishable, .orphaned, .publishAbandoned,
      .uncounted:
      false
    }
  }
}

extension TaskCounts {
  /// A part of a message, such as "2 parked", which is left out if the count is zero.
  private struct Phrase {
    /// The phrases of a message are sorted by their positions.
    let position: Int
    let count: Int
    let label: String
  }

  private static var awaitingParkingLabel: String { "waiting to be parked" }

  /// The number of tasks that have failed and will not be retried.
  var finalFailureCount: Int { Counter.allCases.filter(\.isFinalFailure).reduce(0) { $0 + self[$1] } }

  /// The phrases that follow the count of done tasks in the line that a worker prints when it stops.
  var summaryPhrases: [String] {
    phrases { counter in
      switch counter {
      case .retried: Phrase(position: 1, count: scheduledRetryCount, label: "scheduled for retry")
      case .requeued:
        Phrase(position: 2, count: self[.requeued] + self[.released] - lostCount, label: "requeued")
      case .released: Phrase(position: 3, count: lostCount, label: "lost")
      case .parked: Phrase(position: 4, count: self[counter], label: "parked")
      case .postponed: Phrase(position: 5, count: awaitingParkingCount, label: Self.awaitingParkingLabel)
      case .dropped: Phrase(position: 6, count: self[counter], label: "dropped")
      case .unpublishable: Phrase(position: 7, count: self[counter], label: "held")
      case .orphaned:
        Phrase(position: 8, count: self[counter] - settledAfterRedelivery, label: "to be redelivered")
      case .done, .publishAbandoned, .uncounted: nil
      }
    }
  }

  /// The phrases that follow the counts of running, done and prefetched tasks in a report of the worker's state.
  var statePhrases: [String] {
    phrases { counter in
      switch counter {
      case .retried: Phrase(position: 1, count: scheduledRetryCount, label: "scheduled for retry")
      case .parked: Phrase(position: 2, count: self[counter], label: "parked")
      case .postponed: Phrase(position: 3, count: awaitingParkingCount, label: Self.awaitingParkingLabel)
      case .dropped: Phrase(position: 4, count: self[counter], label: "dropped")
      case .requeued: Phrase(position: 5, count: self[counter], label: "requeued")
      case .done, .released, .unpublishable, .orphaned, .publishAbandoned, .uncounted: nil
      }
    }
  }

  /// Returns the phrases for the counts that make a bounded run exit with 1; none if the run has succeeded.
  func failurePhrases(options: Worker.Options, failsOnRetry: Bool) -> [String] {
    let failedQueues = Set(options.queues.map { "'\(options.failedQueue(of: $0))'" }).sorted()
    let unpublishedLabel = options.acksAfterRun ? "requeued" : "lost (--no-ack)"
    return phrases { counter in
      switch counter {
      case .parked:
        Phrase(
          position: 1, count: self[counter], label: "parked in \(failedQueues.joined(separator: " or "))")
      case .postponed: Phrase(position: 2, count: awaitingParkingCount, label: Self.awaitingParkingLabel)
      case .dropped: Phrase(position: 3, count: self[counter], label: "dropped")
      case .retried:
        Phrase(position: 4, count: failsOnRetry ? scheduledRetryCount : 0, label: "scheduled for retry")
      case .unpublishable:
        Phrase(position: 5, count: self[.unpublishable] + self[.publishAbandoned], label: unpublishedLabel)
      case .done, .requeued, .released, .orphaned, .publishAbandoned, .uncounted: nil
      }
    }
  }

  private func phrases(_ phrase: (Counter) -> Phrase?) -> [String] {
    let nonZero = Counter.allCases.compactMap(phrase).filter { $0.count > 0 }
    return nonZero.sorted { $0.position < $1.position }.map { "\($0.count) \($0.label)" }
  }
}
