internal import AMQP
internal import SystemSupport
internal import WorkQueue

/// The output for each task on stdout: nothing, unless requested or on a terminal.
struct PublishReport {
  let settings: Settings
  let console: Console

  func reportPublished(_ task: PublishTask) { reportAccepted(task, event: "published", label: "[x] Sent") }

  /// The broker could not accept it now: it went to the spool.
  func reportSpooled(_ task: PublishTask) { reportAccepted(task, event: "spooled", label: "[ ] Spooled") }

  private func reportAccepted(_ task: PublishTask, event: String, label: String) {
    if settings.output.isJSON {
      printJSON(event: event, recordNumber: task.number, envelope: task.envelope)
    } else if settings.publish.printsID {
      console.print(task.envelope.message.properties.messageID ?? "")
    } else if !settings.publish.input.isBatch, Console.stdoutIsTerminal, !console.isQuiet {
      let (queue, isQueue) = (task.envelope.routingKey, task.envelope.exchange.isEmpty)
      // The first of several words may be meant as a queue.
      let isNamed = isQueue && (queue != ConnectionSettings.defaultQueue || settings.operands.count > 1)
      let target = isNamed ? " to \(Quoted.escaped(queue))" : ""
      console.print(" \(label) \(Quoted.truncated(task.envelope.message.body))\(target)")
    }
  }

  /// A record was not published; without an envelope it is no task.
  func reportFailed(recordNumber number: Int, envelope: Envelope?, reason: String) {
    if settings.output.isJSON {
      printJSON(event: "failed", recordNumber: number, envelope: envelope, error: reason)
    }
  }

  /// Reports that nothing is published, because the limit of `--unless-waiting` is reached.
  func reportSkip(queue: String, waitingCount: Int) {
    reportSkip(
      reason: "'\(queue)' already has \(NumberFormat.taskCount(waitingCount)) waiting",
      json: [.event: "skipped", .queue: queue, .waiting: waitingCount])
  }

  /// Nothing is published, because of `--once-per`.
  func reportDuplicate(queue: String, period: Duration, tokenQueue mark: String) {
    let advice = "(to allow it again: workq purge \(Quoted.shellWord(mark)))"
    reportSkip(
      reason: "already published in the last \(period.formatted) \(advice)",
      json: [.event: "skipped", .queue: queue])
  }

  private func reportSkip(reason: String, json object: JSONObject) {
    if console.isVerbose {
      console.debug("skipped: \(reason)")
    } else {
      console.terminalNote("skipped: \(reason)")
    }
    if settings.output.isJSON { console.print(object) }
  }

  private func printJSON(event: String, recordNumber number: Int, envelope: Envelope?, error: String? = nil) {
    let isQueue = envelope?.exchange.isEmpty == true
    let (exchange, key, message) = (envelope?.exchange, envelope?.routingKey, envelope?.message)
    let object: JSONObject = [
      .event: event, .record: settings.publish.input.isBatch ? number : nil, .queue: isQueue ? key : nil,
      .exchange: isQueue ? nil : exchange, .routingKey: isQueue ? nil : key,
      .messageID: message?.properties.messageID, .bytes: message?.body.count, .error: error,
    ]
    console.print(object.addingLegacyKeys(of: .publish))
  }
}

/// The results of a command's tasks, in numbers.
struct PublishTally {
  /// Tasks that failed for the same reason.
  private struct FailureGroup {
    let error: PublishError
    var count = 0
    /// The first records, as ranges.
    var recordRanges: [ClosedRange<Int>] = []
  }

  var publishedCount = 0
  var spooledCount = 0
  private(set) var failedCount = 0
  /// For the first ten reasons.
  private var failureGroups: [FailureGroup] = []
  /// Why the first input that could not be read completely could not.
  private(set) var readFailure: Failure?
  /// What ended the run before the end of the input.
  var abortError: PublishError?
  /// The first record that was not read, because the run ended.
  var firstUnreadRecordNumber: Int?

  var firstError: PublishError? { failureGroups.first?.error }

  mutating func recordFailure(recordNumber number: Int, error: AMQPError) {
    recordFailure(recordNumber: number, error: .broker(error))
  }

  mutating func recordFailure(recordNumber number: Int, error: PublishError) {
    failedCount += 1
    let index = failureGroups.firstIndex { $0.error.hasSameReason(as: error) } ?? failureGroups.count
    if index == failureGroups.count {
      guard index < 10 else { return }
      failureGroups.append(FailureGroup(error: error))
    }
    failureGroups[index].count += 1
    if let last = failureGroups[index].recordRanges.last, last.upperBound == number - 1 {
      failureGroups[index].recordRanges[failureGroups[index].recordRanges.count - 1] =
        last.lowerBound...number
    } else if failureGroups[index].recordRanges.count < 10 {
      failureGroups[index].recordRanges.append(number...number)
    }
  }

  mutating func recordReadFailure(of input: RecordReader.Input, error: AMQPError) {
    guard readFailure == nil else { return }
    let isStandardInput = input == .standardInput && error.kind == .badFile
    readFailure = Failure(isStandardInput ? .ioError : ExitStatus(error.kind), message: error.fullDescription)
  }

  /// For a message: "records 2, 5-6 (the queue is full); record 9 (it is not a JSON object)".
  var failureSummary: String {
    var parts = failureGroups.map { group in
      // Those that were tried again failed later.
      let shown = group.recordRanges.sorted { $0.lowerBound < $1.lowerBound }.map {
        $0.count == 1 ? "\($0.lowerBound)" : "\($0.lowerBound)-\($0.upperBound)"
      }
      let rest = group.count - group.recordRanges.reduce(0) { $0 + $1.count }
      let more = rest > 0 ? " and \(rest) more" : ""
      let noun = group.count == 1 ? "record" : "records"
      return "\(noun) \(shown.joined(separator: ", "))\(more) (\(group.error.detail))"
    }
    let rest = failedCount - failureGroups.reduce(0) { $0 + $1.count }
    if rest > 0 { parts.append("\(rest) more for other reasons") }
    return parts.joined(separator: "; ")
  }
}

/// The result of a publish: an exit code, and a line if not all tasks were published.
extension PublishTally {
  /// Why the command fails; nil when all tasks were published or spooled.
  func failure(at location: String, isBatch: Bool, isRetryEnabled retries: Bool = true) -> Failure? {
    guard abortError != nil || failedCount > 0 || readFailure != nil else { return nil }
    guard isBatch else { return failureOfOnlyTask(at: location) }
    var why = readFailure?.message
    if let end = abortError {
      let isLost = end.brokerError?.kind == .connectionLost && !retries
      let advice = isLost ? "to reconnect, use --retry-for" : end.brokerError.flatMap(Failure.hint)
      let hint = advice.map { " (\($0))" } ?? ""
      why = "\(end.sentence)\(hint)"
    }
    let counts = "\(publishedCount) published\(spooledSuffix), \(failedCount) not"
    return Failure(
      publishedCount + spooledCount > 0 ? .partiallyPublished : exitStatus,
      message: summary(counts: "\(location): \(counts)", reason: why))
  }

  /// What a publish has done that a signal has ended.
  var summaryAfterSignal: String {
    summary(
      counts: "\(publishedCount) of \(publishedCount + spooledCount + failedCount) published\(spooledSuffix)",
      reason: nil)
  }

  private func summary(counts start: String, reason next: String?) -> String {
    [
      start, next, failedCount > 0 ? failureSummary : nil,
      firstUnreadRecordNumber.map(Self.unreadInputMessage(fromRecord:)),
    ].compactMap { $0 }
      .joined(separator: ": ")
  }

  static func unreadInputMessage(fromRecord record: Int) -> String {
    "the input was not read from record \(record) on"
  }

  private var spooledSuffix: String { spooledCount > 0 ? ", \(spooledCount) spooled" : "" }

  private func failureOfOnlyTask(at location: String) -> Failure? {
    guard let cause = abortError ?? firstError else { return readFailure }
    guard let error = cause.brokerError else { return Failure(cause.exitStatus, message: cause.sentence) }
    if abortError != nil {
      return Failure(
        AMQPError(error.kind, operation: error.operation, detail: firstError?.detail ?? error.detail),
        at: location)
    }
    let isAboutTask = error.isFromPublish
    guard isAboutTask || error.kind == .notFound else { return Failure(error, at: location) }
    let advice =
      switch error.kind {
      case .notFound: isAboutTask ? Failure.hint(for: error) : "to create it, leave out --no-declare"
      default: Failure.messageSizeHint(for: error)
      }
    let message = "\(location): not published: \(error.detail)"
    return Failure(exitStatus, message: advice.map { "\(message) (\($0))" } ?? message)
  }

  private var exitStatus: ExitStatus {
    (abortError ?? firstError)?.exitStatus ?? readFailure?.status ?? .ok
  }
}

/// The progress line of a bulk publish on a terminal, redrawn ten times a second at most.
struct PublishProgress {
  private static let redrawInterval = Duration.milliseconds(100)

  /// The total size of the inputs in bytes, if known.
  let totalBytes: Int?
  private let startTime = Instant.now
  private var nextDrawTime = Instant.now

  init(totalBytes: Int?) {
    self.totalBytes = totalBytes
  }

  mutating func update(published: Int, bytesRead: Int) {
    guard nextDrawTime.hasPassed else { return }
    nextDrawTime = .after(Self.redrawInterval)
    ProgressLine.draw(line(published: published, bytesRead: bytesRead, elapsed: Instant.now - startTime))
  }

  /// The line: "12,345 published, 4,321/s, 56 %, 3 s left".
  func line(published: Int, bytesRead: Int, elapsed: Duration) -> String {
    let seconds = elapsed / .seconds(1)
    var parts = ["\(NumberFormat.grouped(published)) published"]
    if seconds > 0.5 { parts.append("\(NumberFormat.grouped(Int(Double(published) / seconds)))/s") }
    if let totalBytes, totalBytes > 0 {
      let share = min(1, Double(bytesRead) / Double(totalBytes))
      parts.append("\(Int(share * 100)) %")
      if share > 0.01 && seconds > 0.5 {
        parts.append("\(Int((seconds / share - seconds).rounded(.up))) s left")
      }
    }
    return parts.joined(separator: ", ")
  }

  /// The summary: "published 100,000 tasks in 6.3 s (15,873/s)".
  func summary(published: Int) -> String {
    let elapsed = Instant.now - startTime
    let rate = NumberFormat.grouped(Int(Double(published) / max(elapsed / .seconds(1), 0.001)))
    return "published \(NumberFormat.taskCount(published)) in \(elapsed.formatted) (\(rate)/s)"
  }
}
