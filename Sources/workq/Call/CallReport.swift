internal import AMQP
internal import SystemSupport
internal import WorkQueue

/// Prints the answers to calls.
final class CallReport {
  let settings: Settings
  let console: Console
  /// The last record whose answer was printed.
  private var lastPrintedRecordNumber = 0
  private var hasWarnedAboutDelimiter = false

  init(settings: Settings, console: Console) {
    self.settings = settings
    self.console = console
  }

  var isBatch: Bool { settings.publish.input.isBatch }

  func handle(_ event: CallEvent) {
    switch event {
    case .ended(let call, let end): printJSON(for: call, result: end)
    case .endedInOrder(let call, let end): printReply(for: call, result: end)
    }
  }

  /// A call has ended: JSON is printed at once.
  func printJSON(for call: PendingCall, result end: PendingCall.Result) {
    guard settings.output.isJSON else { return }
    var object: JSONObject = [
      .event: end.failure == nil ? "answered" : "failed", .record: isBatch ? call.number : nil,
      .queue: call.queue,
      .messageID: call.messageID, .seconds: .now - call.startTime, .error: end.failure,
    ]
    if case .replied(let answer) = end {
      object.setBytes(answer.body, textKey: .body, base64Key: .bodyBase64)
      object[.exitStatus] = end.status
      object[.contentType] = answer.properties.contentType
    }
    console.print(object)
    console.flush()
  }

  /// All calls before this one are printed, too.
  func printReply(for call: PendingCall, result end: PendingCall.Result) {
    if isBatch, let reason = end.failure {
      let failure = reason + end.lastLine
      console.warning(call.number > 0 ? "record \(call.number): \(failure)" : failure)
    }
    // An unreadable file is no record.
    guard !settings.output.isJSON, call.number > 0 || !isBatch else { return }
    var body: [UInt8] = []
    if case .replied(let answer) = end, !isBatch || end.failure == nil { body = answer.body }
    let delimiter = settings.publish.input.delimiter
    // A single answer is printed as it is.
    if !delimiter.isEmpty {
      // Most commands end their output by a newline.
      if body.suffix(delimiter.count).elementsEqual(delimiter) { body.removeLast(delimiter.count) }
      if !hasWarnedAboutDelimiter, body.contains(delimiter[0]), body.contains(delimiter) {
        hasWarnedAboutDelimiter = true
        let isLines = delimiter == [UInt8(ascii: "\n")]
        let fault = isLines ? "has several lines" : "contains the delimiter"
        let remedy = isLines ? "--null or --json" : "--json"
        console.warning("the reply to record \(call.number) \(fault) (to tell replies apart, use \(remedy))")
      }
      // The blank lines of --jsonl are no calls, but keep their places.
      let blankLines = max(0, call.number - lastPrintedRecordNumber - 1)
      body = Array(repeatElement(delimiter, count: blankLines).joined()) + body + delimiter
      lastPrintedRecordNumber = max(lastPrintedRecordNumber, call.number)
    }
    console.print(bytes: body)
  }

  /// Says how far the calls had come when a signal stopped the command.
  func resultAfterSignal(of calls: borrowing CallTracker<TaskReader>) -> String {
    let unread = calls.firstUnreadRecord.map { ": \(PublishTally.unreadInputMessage(fromRecord: $0))" } ?? ""
    return "\(calls.endedCount - calls.failedCount) of \(calls.endedCount) calls succeeded\(unread)"
  }

  /// The result of the command; nil when all calls have succeeded.
  func failure(of calls: borrowing CallTracker<TaskReader>, at location: String) -> Failure? {
    if isBatch {
      guard calls.failedCount > 0 || calls.publisherError != nil else { return nil }
      let counts = "\(location): \(calls.failedCount) of \(calls.endedCount) calls failed"
      guard let end = calls.publisherError else { return Failure(.tasksFailed, message: counts) }
      let failure = Failure(end, at: location)
      let unread =
        calls.firstUnreadRecord.map { "; \(PublishTally.unreadInputMessage(fromRecord: $0))" } ?? ""
      let noun = calls.failedCount == 1 ? "call" : "calls"
      return Failure(
        failure.status, message: "\(failure.message); \(calls.failedCount) \(noun) failed\(unread)")
    }
    guard let last = calls.lastEndedCall, let end = last.result, let reason = end.failure else { return nil }
    switch end {
    case .replied:
      // With `--on-exit 0=park`, a status of 0 is a failure, too.
      return Failure(
        .tasksFailed, exitCode: end.status == 0 ? 1 : end.status,
        message: "\(location): the task failed: \(reason)\(end.lastLine)")
    case .refused(let cause): return Failure(cause.exitStatus, message: "\(location): \(reason)")
    case .timedOut:
      let time = settings.call.timeout.formatted
      return Failure(
        .temporaryFailure,
        message: "\(location): no reply within \(time) (is 'workq work --reply' running for '\(last.queue)'?)"
      )
    case .lost(let error, let mayRun):
      let failure = Failure(error, at: location)
      return Failure(
        error.kind == .connectionLost ? .temporaryFailure : failure.status,
        message: mayRun ? "\(failure.message); the task may still run" : failure.message)
    }
  }
}

extension PendingCall.Result {
  /// The reason why the call has failed, or nil if it has succeeded.
  var failure: String? {
    guard isFailure else { return nil }
    switch self {
    case .replied(let reply):
      return reply.properties.headers?[TaskHeaders.reason]?.scalarText ?? "exit status \(status ?? 1)"
    case .refused(let cause): return cause.message
    case .timedOut: return "no reply in time"
    case .lost(let error, let mayRun):
      return mayRun ? "\(error.detail); the task may still run" : error.detail
    }
  }

  /// The last line that the worker's command wrote to stderr, ready to be appended to `failure`.
  var lastLine: String {
    guard case .replied(let reply) = self, let line = TaskHeaders.lastStderrLine(in: reply.properties.headers)
    else { return "" }
    return ": \(Quoted.escaped(String(line)))"
  }
}

extension PendingCall.UnpublishedReason {
  var message: String {
    switch self {
    case .unreadableInput(let error): error.fullDescription
    case .invalidRecord(let reason): reason
    case .delayTooLong: "its delay must be shorter than --timeout"
    case .missingQueue(let queue): "there is no queue '\(queue)', so no worker could reply"
    case .publishFailed(let error): "not published: \(error.detail)"
    }
  }

  /// The exit status of a command whose only call has failed for this reason.
  var exitStatus: ExitStatus {
    switch self {
    case .unreadableInput(let error): ExitStatus(error.kind)
    case .publishFailed(let error): error.kind.isRecoverable ? ExitStatus(error.kind) : .dataError
    case .invalidRecord, .delayTooLong, .missingQueue: .dataError
    }
  }
}
