/// The tasks whose completions `publish --wait` awaits, with three bytes of state for each task.
///
/// Completions come from many workers and from `workq retry`, so they may arrive in any order, and more than once.
package struct AwaitedTasks {
  /// How a task has failed.
  package struct Failure: Equatable {
    package let taskNumber: Int
    /// One of `parked`, `dropped` and `lost`.
    package let status: Completion.Status
    package let reason: String
    /// The excerpt of the task's body; nil except for a few tasks of each reason.
    package var bodyExcerpt: [UInt8]?
  }

  private struct Entry {
    enum State: Equatable {
      /// No task has been published with this number.
      case unknown
      case pending
      case done
      /// The status is one of `parked`, `dropped` and `lost`.
      case failed(Completion.Status)
    }

    var state: State = .unknown
    /// How often the task was parked, less how often it was moved back to its work queue.
    ///
    /// A task that fails at once can be parked again before the completion about its retry arrives. This balance gives
    /// the same state for either order. A completion that is sent twice, after a lost connection, upsets the balance:
    /// the task then counts as parked or as lost, but never as done.
    var parkedCopyCount: Int8 = 0
    /// The index of the reason for the task's last failure in `reasons`.
    var reasonIndex: UInt8 = 0

    /// Changes the state of a task that has been published and is not done.
    mutating func apply(_ status: Completion.Status) {
      switch status {
      case .done:
        state = .done
      case .parked:
        parkedCopyCount = Int8(clamping: Int(parkedCopyCount) + 1)
        if state == .pending, parkedCopyCount > 0 { state = .failed(.parked) }
      case .retried:
        parkedCopyCount = Int8(clamping: Int(parkedCopyCount) - 1)
        if state == .failed(.parked), parkedCopyCount <= 0 { state = .pending }
      case .dropped:
        // A task that was parked before must have been retried, although that completion may not have arrived yet.
        state = .failed(.dropped)
      case .lost:
        if state == .pending { state = .failed(.lost) }
      case .forwarded, .batched:
        break
      }
    }

    var failureStatus: Completion.Status? { if case .failed(let status) = state { status } else { nil } }
  }

  /// The number of different reasons that are kept, so that their indices fit into a byte.
  private static let maxReasonCount: Int = 250
  /// The number of bodies that are kept for each reason, so that their memory does not grow with the failures.
  private static let maxExcerptsPerReason: Int = 3

  /// The entries by task number.
  private var entries: [Entry] = []
  /// The different reasons of failures, followed by one entry for all reasons beyond `maxReasonCount`.
  private var reasons: [String] = []
  /// The excerpts of some failed tasks, by the index of the reason and then by the task's number.
  private var excerpts: [UInt8: [Int: [UInt8]]] = [:]
  package private(set) var pendingCount: Int = 0
  package private(set) var doneCount: Int = 0
  package private(set) var failedCount: Int = 0

  package init() {}

  package var count: Int { pendingCount + doneCount + failedCount }

  /// The numbers of the tasks that have not ended.
  package var pendingNumbers: [Int] { entries.indices.filter { entries[$0].state == .pending } }

  /// The tasks that have failed, in the order of their numbers.
  package var failures: some Sequence<Failure> {
    entries.indices.lazy.compactMap { number in
      let entry = entries[number]
      return entry.failureStatus.map {
        Failure(
          taskNumber: number, status: $0, reason: reasons[Int(entry.reasonIndex)],
          bodyExcerpt: excerpts[entry.reasonIndex]?[number])
      }
    }
  }

  /// Returns whether a task with this number has been added.
  package func contains(_ number: Int) -> Bool {
    entries.indices.contains(number) && entries[number].state != .unknown
  }

  /// Adds a task that has been published.
  package mutating func add(_ number: Int) {
    assert(!contains(number), "each task has a number of its own")
    if number >= entries.count { entries += repeatElement(Entry(), count: number + 1 - entries.count) }
    entries[number].state = .pending
    pendingCount += 1
  }

  /// Records a completion, unless it belongs to an unknown task or to a task that is done.
  ///
  /// - Returns: Whether the completion has changed the state of its task.
  @discardableResult
  package mutating func record(_ completion: Completion) -> Bool {
    let number = completion.taskNumber
    guard contains(number), entries[number].state != .done else { return false }
    let oldState = entries[number].state
    entries[number].apply(completion.status)
    if entries[number].failureStatus == completion.status {
      recordDetails(of: completion)
    } else if entries[number].failureStatus == nil {
      removeExcerpt(of: number)
    }
    let newState = entries[number].state
    adjustCount(of: oldState, by: -1)
    adjustCount(of: newState, by: 1)
    return newState != oldState
  }

  /// Replaces the reason and the excerpt of a task that has failed.
  private mutating func recordDetails(of completion: Completion) {
    let number = completion.taskNumber
    removeExcerpt(of: number)
    let reasonIndex = internReason(completion.reason)
    entries[number].reasonIndex = reasonIndex
    guard excerpts[reasonIndex, default: [:]].count < Self.maxExcerptsPerReason else { return }
    excerpts[reasonIndex, default: [:]][number] = completion.bodyExcerpt
  }

  private mutating func removeExcerpt(of number: Int) { excerpts[entries[number].reasonIndex]?[number] = nil }

  private mutating func adjustCount(of state: Entry.State, by delta: Int) {
    switch state {
    case .unknown: assertionFailure("only published tasks are counted")
    case .pending: pendingCount += delta
    case .done: doneCount += delta
    case .failed: failedCount += delta
    }
    assert(min(pendingCount, doneCount, failedCount) >= 0, "a count of tasks is negative")
  }

  /// Adds a reason to `reasons` if it is new and there is room, and returns the index that stands for it.
  private mutating func internReason(_ reason: String) -> UInt8 {
    if let index = reasons.firstIndex(of: reason) { return UInt8(index) }
    if reasons.count < Self.maxReasonCount {
      reasons.append(reason)
    } else if reasons.count == Self.maxReasonCount {
      reasons.append("other reasons")
    }
    return UInt8(reasons.count - 1)
  }
}
