internal import AMQP
internal import SystemSupport
internal import WorkQueue

/// Prints the replies and failures of `workq call`, and chooses the command's exit code.
final class CallReport {
  let settings: Settings
  let console: Console
  /// The number of the last record whose reply was printed.
  private var lastPrintedRecordNumber: Int = 0
  private var hasWarnedAboutDelimiter: Bool = false
  /// The exit status of a batch with failed calls, which is `dataError` once an input is refused for its contents.
  private var batchFailureStatus: ExitStatus = .tasksFailed
  /// Whether the queue had no consumer when the only call timed out.
  var isQueueUnserved: Bool = false

  init(settings: Settings, console: Console) {
    self.settings = settings
    self.console = console
  }

  var isBatch: Bool { settings.publish.input.isBatch }

  func handle(_ event: CallEvent) {
    if case .ended(_, .refused(.unreadableInput(let error))) = event, ExitStatus(error.kind) == .dataError {
      batchFailureStatus = .dataError
    }
    switch event {
    case .ended(let call, let result): printJSON(for: call, result: result)
    case .endedInOrder(let call, let result): printReply(for: call, result: result)
    }
  }

  /// Prints the result of a call with `--json`, as soon as the call has ended, even if earlier calls are still open.
  func printJSON(for call: PendingCall, result: PendingCall.Result) {
    guard settings.output.isJSON else { return }
    var object: JSONObject = [
      .event: result.failure == nil ? "answered" : "failed", .record: isBatch ? call.number : nil,
      .queue: call.queue, .messageID: call.messageID, .seconds: .now - call.startTime, .error: result.failure,
    ]
    if case .replied(let reply) = result {
      object.setBytes(reply.body, textKey: .body, base64Key: .bodyBase64)
      object[.exitStatus] = result.status
      object[.contentType] = reply.properties.contentType
    }
    console.print(object)
    console.flush()
  }

  /// Prints the reply to a call, or a warning about its failure, after all earlier calls have been printed.
  func printReply(for call: PendingCall, result: PendingCall.Result) {
    if isBatch, let reason = result.failure {
      let message = FailureReason.withHint(reason) + result.errorSuffix
      console.warning(call.hasRecord ? "record \(call.number): \(message)" : message)
    }
    guard !settings.output.isJSON else { return }
    // A failed record of a batch gets an empty reply, but an unreadable file gets none.
    guard call.hasRecord || !isBatch else { return }
    var body: [UInt8] = []
    if case .replied(let reply) = result, !isBatch || result.failure == nil { body = reply.body }
    let delimiter = settings.publish.input.delimiter
    // Without a delimiter, the reply is printed unchanged.
    if !delimiter.isEmpty {
      // Most commands end their output with a newline, which must not be doubled by the delimiter.
      if body.suffix(delimiter.count).elementsEqual(delimiter) { body.removeLast(delimiter.count) }
      if !hasWarnedAboutDelimiter, body.contains(delimiter[0]), body.contains(delimiter) {
        hasWarnedAboutDelimiter = true
        let isLines = delimiter == [UInt8(ascii: "\n")]
        let fault = isLines ? "has several lines" : "contains the delimiter"
        let mayUseNull = isLines && !settings.publish.input.isCSV && !settings.publish.input.isJSONLines
        let remedy = mayUseNull ? "--null or --json" : "--json"
        console.warning("the reply to record \(call.number) \(fault) (to tell replies apart, use \(remedy))")
      }
      // A blank line of --jsonl is not a call. It is printed as a blank line, so that replies keep their line numbers.
      let blankLineCount = max(0, call.number - lastPrintedRecordNumber - 1)
      body = Array(repeatElement(delimiter, count: blankLineCount).joined()) + body + delimiter
      lastPrintedRecordNumber = max(lastPrintedRecordNumber, call.number)
    }
    console.print(bytes: body)
  }

  /// Says how far the calls had come when a signal stopped the command.
  func resultAfterSignal(of calls: borrowing CallTracker<TaskReader>) -> String {
    let unread = calls.firstUnreadRecord.map { ": \(PublishTally.unreadInputMessage(fromRecord: $0))" } ?? ""
    return "\(calls.endedCount - calls.failedCount) of \(calls.endedCount) calls succeeded\(unread)"
  }

  /// Returns the failure with which the command exits, or nil if all calls have succeeded.
  func failure(of calls: borrowing CallTracker<TaskReader>, at location: String) -> Failure? {
    isBatch ? failureOfBatch(calls, at: location) : failureOfOnlyCall(calls.lastEndedCall, at: location)
  }

  private func failureOfBatch(_ calls: borrowing CallTracker<TaskReader>, at location: String) -> Failure? {
    guard let publisherError = calls.publisherError else {
      guard calls.failedCount > 0 else { return nil }
      return Failure(
        batchFailureStatus, message: "\(location): \(calls.failedCount) of \(calls.endedCount) calls failed")
    }
    let failure = Failure(publisherError, at: location)
    let unread = calls.firstUnreadRecord.map { "; \(PublishTally.unreadInputMessage(fromRecord: $0))" } ?? ""
    let noun = calls.failedCount == 1 ? "call" : "calls"
    return Failure(
      failure.status, message: "\(failure.message); \(calls.failedCount) \(noun) failed\(unread)")
  }

  private func failureOfOnlyCall(_ call: PendingCall?, at location: String) -> Failure? {
    guard let call, let result = call.result, let reason = result.failure else { return nil }
    switch result {
    case .replied:
      // The exit code is the status of the worker's command, but not 0, which is a failure with `--on-exit 0=park`.
      return Failure(
        .tasksFailed, exitCode: result.status == 0 ? 1 : result.status,
        message: "\(location): the task failed: \(FailureReason.withHint(reason))\(result.errorSuffix)")
    case .refused(let cause):
      return Failure(cause.exitStatus, message: "\(location): \(reason)\(result.errorSuffix)")
    case .timedOut:
      let timeout = settings.call.timeout.formatted
      let doubt: String =
        " (--timeout), and '\(call.queue)' has no consumer (is 'workq work --reply' running for it?); "
        + "if a worker has taken the task, it may still run"
      let suffix: String = isQueueUnserved ? doubt : result.errorSuffix
      return Failure(.temporaryFailure, message: "\(location): no reply within \(timeout)\(suffix)")
    case .lost(let error, let mayRun):
      let failure = Failure(error, at: location)
      return Failure(
        error.kind == .connectionLost ? .temporaryFailure : failure.status,
        message: mayRun ? "\(failure.message); the task may still run" : failure.message)
    }
  }
}

extension PendingCall {
  /// Whether the call stands for a record, and not for an input file that cannot be read.
  fileprivate var hasRecord: Bool { number > 0 }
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
      return error.detailWithRemedy + (mayRun ? "; the task may still run" : "")
    }
  }

  /// The error line of the worker's command, or a hint, ready to be appended to `failure`.
  var errorSuffix: String {
    if case .refused(.publishFailed(let error)) = self { return error.bindingHintSuffix }
    if self == .timedOut {
      return "; the task may still run (to wait longer, raise --timeout; workers reply only with --reply)"
    }
    guard case .replied(let reply) = self, let line = TaskHeaders.errorLine(in: reply.properties.headers)
    else { return "" }
    return ": \(Quoted.escaped(line))"
  }
}

extension PendingCall.UnpublishedReason {
  var message: String {
    switch self {
    case .unreadableInput(let error): error.fullDescription
    case .invalidRecord(let reason): reason
    case .delayTooLong: "its delay must be shorter than --timeout"
    case .missingQueue(let queue): "there is no queue '\(queue)', so no worker could reply"
    case .publishFailed(let error): "not published: \(error.detailWithRemedy)"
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
