package import AMQP

/// Counts the failed tasks of one reason by their cause, and keeps a task for each of the most frequent causes.
///
/// Any other cause takes only a hash and a count. A cause rises only when one of its tasks is added, and that task then
/// becomes its sample, so the most frequent causes are found in one pass, in whichever order the tasks come.
package struct FailureCauses {
  /// The tasks whose last errors have the same `ErrorPattern`.
  package struct Cause {
    fileprivate let id: Int
    package fileprivate(set) var taskCount: Int = 0
    /// The task that has failed last, provided that the queue has the tasks in the order of their failures.
    package fileprivate(set) var sample: Sample
    /// Some first errors of these tasks, one for each of their causes.
    fileprivate var firstCauses: [FirstCause] = []

    /// The first errors to show for the other tasks, which differ from the sample's.
    package var otherFirstErrors: [String] { otherFirstCauses.map(\.error) }

    fileprivate var otherFirstCauses: ArraySlice<FirstCause> {
      firstCauses.filter { $0.id != sample.firstCause?.id }.prefix(FailureCauses.maxOtherFirstCauseCount)
    }
  }

  /// One task of a cause.
  package struct Sample {
    package let task: Delivery
    /// When the task has failed last, in seconds since 1970.
    fileprivate let time: UInt64?
    /// Why the first attempt has failed, if the text of the last attempt's error differs.
    package let firstError: String?
    fileprivate let firstCause: FirstCause?

    /// Whether the task's recorded stderr has more than one line that is not blank.
    package var hasSeveralStderrLines: Bool {
      let stderr: String = task.message.properties.headers?[TaskHeaders.stderr]?.scalarText ?? ""
      return stderr.split(whereSeparator: \.isNewline).count { !$0.allSatisfy(\.isWhitespace) } > 1
    }

    /// Returns whether this task has failed after one that precedes it in the queue; a task without a time has not.
    fileprivate func isNewer(than earlier: Sample) -> Bool { time.map { $0 >= earlier.time ?? 0 } == true }
  }

  /// The first error of a task whose last error has another cause.
  fileprivate struct FirstCause {
    let id: Int
    let error: String

    init?(error: String, of task: Delivery, lastReason: String?, lastPattern: ErrorPattern) {
      // A first error begins with its reason, which the line of the last error lacks.
      let line = String(decoding: error.utf8.trimmingPrefix("\(lastReason ?? ""): ".utf8), as: UTF8.self)
      let pattern = ErrorPattern(of: line)
      guard pattern.id != lastPattern.id else { return nil }
      id = pattern.markingOwnTexts(of: task.message.body).id
      self.error = error
    }
  }

  private static let maxCauseCount: Int = 5
  /// The number of first errors that are shown for one cause, beside that of its sample.
  private static let maxOtherFirstCauseCount: Int = 2

  /// The most frequent causes in descending order; among equal counts, the newest comes first.
  package private(set) var mostFrequent: [Cause] = []
  /// The task that has failed last, whatever its cause.
  package private(set) var latest: Sample?
  private var counter: CauseCounter = CauseCounter()
  /// The ids of the tasks' first causes; one more than can be shown proves that one is missing.
  private var allFirstCauseIDs: Set<Int> = []

  /// Whether some tasks have a first error whose cause is not shown.
  package var hasOtherFirstErrors: Bool {
    let shown: [FirstCause] =
      mostFrequent.compactMap(\.sample.firstCause) + mostFrequent.flatMap(\.otherFirstCauses)
    return !allFirstCauseIDs.isSubset(of: shown.map(\.id))
  }

  mutating func add(_ task: Delivery, failure: LastFailure) {
    let headers: FieldTable? = task.message.properties.headers
    let pattern = ErrorPattern(of: TaskHeaders.errorLine(in: headers) ?? "")
    let firstError: String? = FirstError.distinctText(in: headers)
    let firstCause: FirstCause? = firstError.flatMap {
      FirstCause(error: $0, of: task, lastReason: failure.reason, lastPattern: pattern)
    }
    if let firstCause, allFirstCauseIDs.count <= Self.maxCauseCount * (1 + Self.maxOtherFirstCauseCount) {
      allFirstCauseIDs.insert(firstCause.id)
    }
    let sample = Sample(
      task: task, time: failure.lastFailureTime, firstError: firstError, firstCause: firstCause)
    if latest.map(sample.isNewer) ?? true { latest = sample }
    let (id, hasMovedTasks) = counter.add(pattern, ofTask: task.message.body)
    if hasMovedTasks { refreshCounts() }
    rank(sample, underCause: id)
  }

  private mutating func refreshCounts() {
    for index in mostFrequent.indices {
      mostFrequent[index].taskCount = counter.taskCount(ofCause: mostFrequent[index].id)
    }
    mostFrequent = mostFrequent.filter { $0.taskCount > 0 }.sorted { $0.taskCount > $1.taskCount }
  }

  private mutating func rank(_ sample: Sample, underCause id: Int) {
    let known: Cause? = mostFrequent.firstIndex { $0.id == id }.map { mostFrequent.remove(at: $0) }
    var cause: Cause = known ?? Cause(id: id, sample: sample)
    cause.taskCount = counter.taskCount(ofCause: id)
    if sample.isNewer(than: cause.sample) { cause.sample = sample }
    if let first = sample.firstCause, cause.firstCauses.count <= Self.maxOtherFirstCauseCount,
      !cause.firstCauses.contains(where: { $0.id == first.id })
    {
      cause.firstCauses.append(first)
    }
    let position: Int? = mostFrequent.firstIndex {
      $0.taskCount == cause.taskCount ? cause.sample.isNewer(than: $0.sample) : $0.taskCount < cause.taskCount
    }
    mostFrequent.insert(cause, at: position ?? mostFrequent.endIndex)
    if mostFrequent.count > Self.maxCauseCount { mostFrequent.removeLast() }
  }
}
