/// The tasks of a publish that waits for their ends, with one byte for each.
package struct AwaitedTasks {
  private static let (unknownState, pendingState, doneState, firstFailureState) = (
    UInt8(0), UInt8(1), UInt8(2), 3
  )
  private static let maxReasonCount = 250

  /// By their numbers; from `firstFailure` on it is the place of a reason.
  private var states: [UInt8] = []
  private var reasons: [String] = []
  package private(set) var (pendingCount, doneCount, failedCount) = (0, 0, 0)

  package init() {}

  package var count: Int { pendingCount + doneCount + failedCount }

  /// A task is published.
  package mutating func add(_ number: Int) {
    if number >= states.count { states += repeatElement(Self.unknownState, count: number + 1 - states.count) }
    states[number] = Self.pendingState
    pendingCount += 1
  }

  /// Takes an end; one that was parked can still be done, because somebody has brought it back.
  ///
  /// - Returns: whether it is news.
  package mutating func record(_ end: Completion) -> Bool {
    guard states.indices.contains(end.taskNumber), case let state = states[end.taskNumber],
      state != Self.unknownState,
      state != Self.doneState, state == Self.pendingState || end.status == .done
    else { return false }
    if state == Self.pendingState { pendingCount -= 1 } else { failedCount -= 1 }
    if end.status == .done {
      doneCount += 1
      states[end.taskNumber] = Self.doneState
    } else {
      failedCount += 1
      states[end.taskNumber] = UInt8(
        Self.firstFailureState
          + internReason(end.status == .parked ? end.reason : "\(end.status.rawValue): \(end.reason)"))
    }
    return true
  }

  private mutating func internReason(_ reason: String) -> Int {
    if let place = reasons.firstIndex(of: reason) { return place }
    if reasons.count <= Self.maxReasonCount {
      reasons.append(reasons.count < Self.maxReasonCount ? reason : "other reasons")
    }
    return reasons.count - 1
  }

  /// Numbers of the tasks without an end.
  package var pendingNumbers: [Int] { states.indices.filter { states[$0] == Self.pendingState } }

  /// The tasks that have failed, and why.
  package var failures: some Sequence<(number: Int, reason: String)> {
    states.indices.lazy.filter { states[$0] >= Self.firstFailureState }
      .map { ($0, reasons[Int(states[$0]) - Self.firstFailureState]) }
  }
}
