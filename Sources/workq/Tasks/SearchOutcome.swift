internal import WorkQueue

/// How many tasks some readings have chosen, and whether they have seen all tasks.
struct SearchOutcome {
  var matchCount: Int = 0
  /// Whether no other reader may hold further tasks.
  var isComplete: Bool = true

  static func += (total: inout SearchOutcome, next: SearchOutcome) {
    total.matchCount += next.matchCount
    total.isComplete = total.isComplete && next.isComplete
  }

  /// Throws if the user's filter has matched nothing, but may have missed its task.
  func checkIsConclusive(for filter: TaskFilter) throws(Failure) {
    guard matchCount == 0, !isComplete, !filter.includesAll else { return }
    throw Failure(
      .temporaryFailure, message: "found no matching task, but another command may hold it (try again later)")
  }
}

extension QueueBrowser.Summary {
  func outcome(matchCount: Int) -> SearchOutcome {
    SearchOutcome(matchCount: matchCount, isComplete: !hasLockTimedOut)
  }
}
