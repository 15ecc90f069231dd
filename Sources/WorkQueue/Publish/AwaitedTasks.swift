/// The tasks whose completions `publish --wait` awaits, with one byte of state for each task.
package struct AwaitedTasks {
  /// The state of one task, packed into a byte.
  private struct State: Equatable {
    /// No task has been published with this number.
    static var unknown: State { State(rawValue: 0) }
    static var pending: State { State(rawValue: 1) }
    static var done: State { State(rawValue: 2) }
    /// The raw values from this value on mean that the task has failed, and encode an index into `reasons`.
    private static var firstFailedValue: Int { 3 }

    let rawValue: UInt8

    static func failed(reasonIndex: Int) -> State { State(rawValue: UInt8(firstFailedValue + reasonIndex)) }

    /// The index of the reason why the task has failed, or nil if it has not failed.
    var reasonIndex: Int? { rawValue >= Self.firstFailedValue ? Int(rawValue) - Self.firstFailedValue : nil }
  }

  /// The number of different reasons that are kept, so that their indices fit into a `State`.
  private static let maxReasonCount: Int = 250

  /// The states by task number.
  private var states: [State] = []
  /// The different reasons of failures, followed by one entry for all reasons beyond `maxReasonCount`.
  private var reasons: [String] = []
  package private(set) var pendingCount: Int = 0
  package private(set) var doneCount: Int = 0
  package private(set) var failedCount: Int = 0

  package init() {}

  package var count: Int { pendingCount + doneCount + failedCount }

  /// The numbers of the tasks that have no completion yet.
  package var pendingNumbers: [Int] { states.indices.filter { states[$0] == .pending } }

  /// The numbers of the tasks that have failed, each with the reason.
  package var failures: some Sequence<(number: Int, reason: String)> {
    states.indices.lazy.compactMap { number in
      states[number].reasonIndex.map { (number: number, reason: reasons[$0]) }
    }
  }

  /// Adds a task that has been published.
  package mutating func add(_ number: Int) {
    if number >= states.count { states += repeatElement(.unknown, count: number + 1 - states.count) }
    states[number] = .pending
    pendingCount += 1
  }

  /// Records a completion, unless it is a duplicate or belongs to an unknown task.
  ///
  /// A task that has failed can still become done, because somebody may move a parked task back to its queue.
  ///
  /// - Returns: Whether the completion has changed the state of its task.
  @discardableResult
  package mutating func record(_ completion: Completion) -> Bool {
    let number = completion.taskNumber
    guard states.indices.contains(number) else { return false }
    switch states[number] {
    case .unknown, .done:
      return false
    case .pending:
      pendingCount -= 1
    default:
      guard completion.status == .done else { return false }
      failedCount -= 1
    }
    if completion.status == .done {
      doneCount += 1
      states[number] = .done
    } else {
      let prefix = completion.status == .parked ? "" : "\(completion.status.rawValue): "
      let reasonIndex = internReason(prefix + completion.reason)
      failedCount += 1
      states[number] = .failed(reasonIndex: reasonIndex)
    }
    return true
  }

  /// Adds a reason to `reasons` if it is new and there is room, and returns the index that stands for it.
  private mutating func internReason(_ reason: String) -> Int {
    if let index = reasons.firstIndex(of: reason) { return index }
    if reasons.count < Self.maxReasonCount {
      reasons.append(reason)
    } else if reasons.count == Self.maxReasonCount {
      reasons.append("other reasons")
    }
    return reasons.count - 1
  }
}
