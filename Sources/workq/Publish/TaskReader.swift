internal import AMQP
internal import WorkQueue

/// Reads the tasks of a command: records, which become tasks by the template and their JSON.
struct TaskReader: ~Copyable {
  private static let carriageReturn = UInt8(ascii: "\r")

  private let inputSettings: InputSettings
  private let template: TaskTemplate
  /// Whether an option names the queue, which records need not heed.
  private let hasQueueOption: Bool
  private let console: Console
  private var reader: RecordReader
  private var messageIDs = MessageIDGenerator()
  /// The number of the last record, from 1.
  private(set) var recordNumber = 0
  /// The number of the input whose first line was checked, the number of that line, and why all its records fail.
  private var (checkedInputNumber, firstRecordNumber) = (0, 0)
  private var inputFormatError: String?
  /// Whether the last record was UTF-16, of which a newline leaves a half in the next one.
  private var lastRecordWasUTF16 = false
  private var (hasReportedCR, hasReportedEmptyRecord, hasReportedQueueOverride) = (false, false, false)
  /// Whether the lines of the input end with CR LF, as the first one does.
  private var stripsTrailingCR = false
  /// The blank lines of an input until another line follows, and that line.
  private var (pendingBlankLines, recordAfterBlankLines):
    ((count: Int, input: Int), RecordReader.ReadResult?) = ((0, 0), nil)
  /// The first record, until there is another one.
  private var soleRecord: [UInt8]?

  init(
    inputs: [RecordReader.Input], settings input: InputSettings, template: TaskTemplate,
    hasQueueOption: Bool = false,
    console: Console
  ) {
    (self.inputSettings, self.template, self.hasQueueOption, self.console) = (
      input, template, hasQueueOption, console
    )
    reader = RecordReader(inputs, delimiter: input.delimiter)
  }

  var bytesRead: Int { reader.bytesRead }

  /// The next record; with `isStopped`, only from what was read already.
  mutating func nextRecord(bufferedOnly isStopped: Bool = false) -> RecordReader.ReadResult {
    while true {
      let reading = readSkippingTrailingBlankLines(bufferedOnly: isStopped)
      guard case .record(var bytes) = reading else {
        if reading == .end, !isStopped { suggestDelimiterForSoleRecord() }
        return reading
      }
      recordNumber += 1
      soleRecord = recordNumber == 1 && inputSettings.hasDelimiter && !inputSettings.isJSONLines ? bytes : nil
      // As jq does; lines keep their numbers.
      if inputSettings.isJSONLines && bytes.allSatisfy(JSONRecord.isWhitespace) { continue }
      if reader.openedInputCount != checkedInputNumber {
        // An empty line says nothing.
        if bytes.isEmpty { inputFormatError = nil } else { detectFormat(firstRecord: bytes) }
      } else if inputSettings.isJSONLines, inputFormatError != nil, recordNumber == firstRecordNumber + 1,
        JSONRecord.isObject(bytes)
      {
        // Only the first line was cut off.
        inputFormatError = nil
      }
      if inputSettings.isTextLines, inputFormatError == nil { warnAboutEmptyLineOrCR(bytes) }
      if stripsTrailingCR, bytes.last == Self.carriageReturn { bytes.removeLast() }
      return .record(bytes)
    }
  }

  /// The next record; blank lines at the end are none, as those of `echo "$list"` and of editors.
  private mutating func readSkippingTrailingBlankLines(bufferedOnly isStopped: Bool)
    -> RecordReader.ReadResult
  {
    while recordAfterBlankLines == nil {
      let reading = isStopped ? reader.nextBuffered() : reader.next()
      guard inputSettings.isTextLines else { return reading }
      // Those that were left belong to the input before.
      if pendingBlankLines.input != reader.openedInputCount {
        pendingBlankLines = (0, reader.openedInputCount)
      }
      switch reading {
      case .record(let line) where line.isEmpty || line == [Self.carriageReturn]: pendingBlankLines.count += 1
      case .record where pendingBlankLines.count > 0: recordAfterBlankLines = reading
      case .record, .wouldBlock: return reading
      case .end, .unreadable:
        if recordNumber == 0, pendingBlankLines.count > 0, reading == .end, !isStopped {
          console.terminalNote(
            "no task published: the list is empty (to publish an empty task: workq publish '')")
        }
        pendingBlankLines.count = 0
        return reading
      }
    }
    guard pendingBlankLines.count > 0 else { return recordAfterBlankLines.take() ?? .end }
    pendingBlankLines.count -= 1
    return .record([])
  }

  /// Checks by the first record of an input whether it is text as it must be.
  private mutating func detectFormat(firstRecord record: [UInt8]) {
    (checkedInputNumber, firstRecordNumber) = (reader.openedInputCount, recordNumber)
    stripsTrailingCR =
      inputSettings.isTextLines && record.last == Self.carriageReturn
      && !record.dropLast().contains(Self.carriageReturn)
    guard inputSettings.hasDelimiter, inputSettings.delimiter != [0] else { return }
    inputFormatError = TextEncoding.unreadableReason(firstLine: record)
    if inputSettings.isJSONLines {
      inputFormatError = inputFormatError ?? JSONRecord.validationError(forFirstLine: record)
    }
  }

  private mutating func warnAboutEmptyLineOrCR(_ line: [UInt8]) {
    if line.isEmpty, !hasReportedEmptyRecord {
      hasReportedEmptyRecord = true
      console.terminalNote(
        "record \(recordNumber) is empty, and becomes an empty task (to remove empty lines: grep .)")
    }
    guard !hasReportedCR, !stripsTrailingCR,
      line.last == Self.carriageReturn
        || recordNumber == firstRecordNumber && line.contains(Self.carriageReturn)
    else {
      return
    }
    hasReportedCR = true
    console.warning(
      line.dropLast().contains(Self.carriageReturn)
        ? #"the lines end with CR alone, so they become one task (to split them, use -D '\r', not --lines)"#
        : #"record \#(recordNumber) ends with CR LF, and its task with CR (to remove CR from all: tr -d '\r')"#
    )
  }

  /// Says at the end of an input of one record what may separate the tasks there.
  private mutating func suggestDelimiterForSoleRecord() {
    guard let record = soleRecord.take(), Console.stderrIsTerminal else { return }
    let areLines = inputSettings.delimiter == [UInt8(ascii: "\n")]
    let count = record.count { $0 == (areLines ? 0 : UInt8(ascii: "\n")) }
    guard count > 1 else { return }
    console.terminalNote(
      areLines
        ? "publishing a line with \(count) NUL bytes as one task (to split it there, use --null)"
        : "publishing \(count) lines as one task (for one task per line, use --lines)")
  }

  mutating func makeTask(from record: [UInt8]) throws(JSONRecord.ParseError) -> PublishTask {
    if let objection = inputFormatError { throw JSONRecord.ParseError(reason: objection) }
    if inputSettings.hasDelimiter, inputSettings.delimiter != [0] {
      lastRecordWasUTF16 = TextEncoding.isUTF16(record) || lastRecordWasUTF16 && record.first == 0
      if lastRecordWasUTF16 {
        throw JSONRecord.ParseError(reason: "UTF-16 text among other lines; save the whole list as UTF-8")
      }
    }
    var envelope =
      inputSettings.isJSONLines
      ? try JSONRecord.parseEnvelope(record, template: template, messageIDs: &messageIDs)
      : template.makeEnvelope(body: record, messageIDs: &messageIDs)
    if hasQueueOption, !hasReportedQueueOverride, envelope.exchange.isEmpty,
      envelope.routingKey != template.routingKey
    {
      hasReportedQueueOverride = true
      console.warning(
        "record \(recordNumber) goes to the queue that it names, '\(envelope.routingKey)'; "
          + "--queue is only for records that name none (to use it: jq -c 'del(.queue)')")
    }
    if let queue = template.completionQueue {
      var headers = envelope.message.properties.headers ?? FieldTable()
      headers[TaskHeaders.waiter] = Completion.waiterHeader(taskNumber: recordNumber, queue: queue)
      envelope.message.properties.headers = headers
    }
    return PublishTask(
      number: recordNumber, envelope: envelope,
      inputRecord: inputSettings.failedRecordsPath == nil ? [] : record)
  }
}
