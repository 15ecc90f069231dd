internal import WorkQueue

/// Counts the results of a command's tasks, and groups the failed records by reason.
struct PublishTally {
  /// The records that have failed for one reason.
  private struct FailureGroup {
    let error: PublishError
    var count: Int = 0
    /// The numbers of the first records that have failed, in at most `maxRangesPerGroup` ranges.
    var recordRanges: [ClosedRange<Int>] = []
    /// The quoted names of some of the tasks, which are shown instead of the numbers.
    var taskNames: [String] = []

    mutating func add(recordNumber: Int, taskName: String?) {
      count += 1
      if let taskName { taskNames.append(taskName) }
      if let last = recordRanges.last, last.upperBound == recordNumber - 1 {
        recordRanges[recordRanges.count - 1] = last.lowerBound...recordNumber
      } else if recordRanges.count < PublishTally.maxRangesPerGroup {
        recordRanges.append(recordNumber...recordNumber)
      }
    }

    /// The tasks and their reason, such as "records 2, 5-6 (the queue is full)" or "'a.csv' and 3 more (cancelled)".
    var summary: String {
      let list = taskNames.isEmpty ? recordList : taskNames.joined(separator: ", ")
      let listedCount = taskNames.isEmpty ? recordRanges.reduce(0) { $0 + $1.count } : taskNames.count
      let more = count > listedCount ? " and \(count - listedCount) more" : ""
      return "\(list)\(more) (\(error.detail))\(error.brokerError?.bindingHintSuffix ?? "")"
    }

    private var recordList: String {
      // The ranges can be out of order, because a task that was retried fails later than the tasks behind it.
      let ranges = recordRanges.sorted { $0.lowerBound < $1.lowerBound }.map {
        $0.count == 1 ? "\($0.lowerBound)" : "\($0.lowerBound)-\($0.upperBound)"
      }
      let noun = count == 1 ? "record" : "records"
      return "\(noun) \(ranges.joined(separator: ", "))"
    }
  }

  private static let maxFailureGroups: Int = 10
  private static let maxRangesPerGroup: Int = 10

  var publishedCount: Int = 0
  var spooledCount: Int = 0
  private(set) var failedCount: Int = 0
  /// The groups for the first `maxFailureGroups` reasons; failures for other reasons are only counted.
  private var failureGroups: [FailureGroup] = []
  /// The failure of the first input that could not be read to its end.
  private(set) var readFailure: Failure?
  /// The number of records above the size limit, which are not among the `failedCount` records that were read.
  private var oversizedCount: Int = 0
  /// For each input that was given up at such a record, the sentence that says what is missing.
  private var unreadRestNotes: [String] = []
  /// The error that has ended the run before the end of the input.
  var abortError: PublishError?
  /// The number of the first record that was not read, if the run has ended early.
  var firstUnreadRecordNumber: Int?

  /// Whether no task was accepted, and nothing has failed.
  var isEmpty: Bool {
    publishedCount + spooledCount + failedCount == 0 && readFailure == nil && abortError == nil
  }
  /// The number of failed tasks that `failureSummary` shows by their names.
  var namedCount: Int { failureGroups.reduce(0) { $0 + $1.taskNames.count } }
  /// The error of the first record that has failed.
  var firstError: PublishError? { failureGroups.first?.error }

  mutating func recordFailure(recordNumber: Int, error: PublishError, taskName: String? = nil) {
    failedCount += 1
    let index = failureGroups.firstIndex { $0.error.hasSameReason(as: error) } ?? failureGroups.count
    if index == failureGroups.count {
      guard index < Self.maxFailureGroups else { return }
      failureGroups.append(FailureGroup(error: error))
    }
    failureGroups[index].add(recordNumber: recordNumber, taskName: taskName)
  }

  /// Records that an input cannot be read, unless an earlier input could not be read either.
  mutating func recordReadFailure(of input: RecordReader.Input, error: InputError) {
    guard readFailure == nil else { return }
    let isStdinError = input == .standardInput && error.kind == .unreadable
    readFailure = Failure(isStdinError ? .ioError : ExitStatus(error.kind), message: error.fullDescription)
  }

  /// Counts a record above the size limit, at which the reader has given up its input.
  mutating func recordOversizedRecord(in input: RecordReader.Input, settings: InputSettings) {
    oversizedCount += 1
    // Without a delimiter, the record is the whole input, and there is no `--failed-to`.
    guard settings.hasDelimiter else { return }
    let fileNote = settings.failedRecordsPath.map { ", and are not in '\($0)'" } ?? ""
    unreadRestNotes.append(
      "the oversized record and the rest of \(input.displayName) were not read\(fileNote)")
  }

  /// The failed records by reason, such as "records 2, 5-6 (the queue is full); record 9 (it is not a JSON object)".
  var failureSummary: String {
    var parts = failureGroups.map(\.summary)
    let ungroupedCount = failedCount - failureGroups.reduce(0) { $0 + $1.count }
    if ungroupedCount > 0 { parts.append("\(ungroupedCount) more for other reasons") }
    return parts.joined(separator: "; ")
  }
}

// MARK: The command's exit code and message

extension PublishTally {
  /// Returns the failure with which the command exits, or nil if all tasks were published or spooled.
  ///
  /// The message ends with `partialAdvice` if some records were accepted, and others have failed.
  func failure(at location: String, isBatch: Bool, isRetryEnabled: Bool = true, partialAdvice: String? = nil)
    -> Failure?
  {
    guard abortError != nil || failedCount > 0 || readFailure != nil else { return nil }
    guard isBatch else { return failureOfOnlyTask(at: location) }
    var reason = readFailure?.message
    if let abortError {
      let brokerError = abortError.brokerError
      let wouldRetryHelp =
        brokerError?.kind == .connectionLost && brokerError?.mayBeCausedByName == false && !isRetryEnabled
      let advice = wouldRetryHelp ? "to reconnect, use --retry-for" : brokerError.flatMap(Failure.hint)
      let hint = advice.map { " (\($0))" } ?? ""
      reason = "\(abortError.sentence)\(hint)"
    }
    let counts = "\(publishedCount) published\(spooledSuffix), \(failedCount + oversizedCount) not"
    let message = summary(counts: "\(location): \(counts)", reason: reason)
    guard publishedCount + spooledCount > 0 else { return Failure(exitStatus, message: message) }
    guard failedCount > 0, let partialAdvice else { return Failure(.partiallyPublished, message: message) }
    return Failure(.partiallyPublished, message: "\(message); \(partialAdvice)")
  }

  /// The text that says how far the command had come when a signal stopped it.
  var summaryAfterSignal: String {
    let totalCount = publishedCount + spooledCount + failedCount + oversizedCount
    return summary(counts: "\(publishedCount) of \(totalCount) published\(spooledSuffix)", reason: nil)
  }

  private func summary(counts: String, reason: String?) -> String {
    let failures = failedCount > 0 ? failureSummary : nil
    let unreadInput = firstUnreadRecordNumber.map(Self.unreadInputMessage(fromRecord:))
    let unreadRests = unreadRestNotes.isEmpty ? nil : unreadRestNotes.joined(separator: "; ")
    return [counts, reason, failures, unreadRests, unreadInput].compactMap(\.self).joined(separator: ": ")
  }

  static func unreadInputMessage(fromRecord record: Int) -> String {
    "the input was not read from record \(record) on"
  }

  private var spooledSuffix: String { spooledCount > 0 ? ", \(spooledCount) spooled" : "" }

  /// Returns the failure of a command with a single task, whose message has no counts and no record numbers.
  private func failureOfOnlyTask(at location: String) -> Failure? {
    guard let cause = abortError ?? firstError else { return readFailure }
    guard let error = cause.brokerError else { return Failure(cause.exitStatus, message: cause.sentence) }
    if abortError != nil { return Failure(error.with(detail: firstError?.brokerError?.detail), at: location) }
    guard error.isFromPublish || error.kind == .notFound else { return Failure(error, at: location) }
    let advice =
      switch error.kind {
      // A NOT_FOUND in response to `basic.publish` is about the exchange, and any other is about the queue.
      case .notFound where error.isFromPublish: Failure.hint(for: error)
      case .notFound: "to create it, leave out --no-declare"
      default: Failure.messageSizeHint(for: error)
      }
    let message = "\(location): not published: \(error.detail)\(error.bindingHintSuffix)"
    return Failure(exitStatus, message: advice.map { "\(message) (\($0))" } ?? message)
  }

  private var exitStatus: ExitStatus {
    (abortError ?? firstError)?.exitStatus ?? readFailure?.status ?? .ok
  }
}
