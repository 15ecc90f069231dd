/// The tasks of a publish that waits for their ends, with one byte for each.
package struct AwaitedTasks {
  private static let (unknown, open, done, firstFailure) = (UInt8(0), UInt8(1), UInt8(2), 3)
  private static let mostReasons = 250

  /// By their numbers; from `firstFailure` on it is the place of a reason.
  private var states: [UInt8] = []
  private var reasons: [String] = []
  package private(set) var (left, done, failed) = (0, 0, 0)

  package init() {}

  package var count: Int { left + done + failed }

  /// A task is published.
  package mutating func expect(_ number: Int) {
    if number >= states.count { states += repeatElement(Self.unknown, count: number + 1 - states.count) }
    states[number] = Self.open
    left += 1
  }

  /// Takes an end; one that was parked can still be done, because somebody has brought it back.
  ///
  /// - Returns: whether it is news.
  package mutating func take(_ end: TaskEnd) -> Bool {
    guard states.indices.contains(end.number), case let state = states[end.number], state != Self.unknown,
      state != Self.done, state == Self.open || end.fate == .done
    else { return false }
    if state == Self.open { left -= 1 } else { failed -= 1 }
    if end.fate == .done {
      done += 1
      states[end.number] = Self.done
    } else {
      failed += 1
      states[end.number] = UInt8(
        Self.firstFailure + place(of: end.fate == .parked ? end.reason : "\(end.fate.rawValue): \(end.reason)"))
    }
    return true
  }

  private mutating func place(of reason: String) -> Int {
    if let place = reasons.firstIndex(of: reason) { return place }
    if reasons.count <= Self.mostReasons {
      reasons.append(reasons.count < Self.mostReasons ? reason : "other reasons")
    }
    return reasons.count - 1
  }

  /// Numbers of the tasks without an end.
  package var open: [Int] { states.indices.filter { states[$0] == Self.open } }

  /// The tasks that have failed, and why.
  package var failures: some Sequence<(number: Int, reason: String)> {
    states.indices.lazy.filter { states[$0] >= Self.firstFailure }
      .map { ($0, reasons[Int(states[$0]) - Self.firstFailure]) }
  }
}
