internal import WorkQueue

/// Supplies the records of lists, which a delimiter splits, or else each whole input as one record.
///
/// The source also notices text that is not what the options say, such as UTF-16 or mixed line endings. It then refuses
/// the records or prints a warning.
struct ListSource: RecordSource {
  /// Consecutive blank lines, which become empty tasks only if another line follows in the same input.
  private struct BlankLines {
    var count: Int = 0
    /// The input that has the lines, as counted by `RecordReader.openedInputCount`.
    var inputNumber: Int = 0
  }

  private static let carriageReturn: UInt8 = UInt8(ascii: "\r")

  private let inputSettings: InputSettings
  private let console: Console
  private var reader: RecordReader
  private(set) var recordNumber: Int = 0
  /// The number of the last input whose format was detected.
  private var checkedInputNumber: Int = 0
  /// The number of the record from which the format was detected.
  private var firstRecordNumber: Int = 0
  /// The reason why all records of the current input are refused, or nil if its format is usable.
  private var inputFormatError: String?
  /// Whether the last record was UTF-16, whose two-byte newline leaves a NUL at the start of the next record.
  private var lastRecordWasUTF16: Bool = false
  private var hasReportedCR: Bool = false
  private var hasReportedEmptyRecord: Bool = false
  /// Whether a CR at the end of a line is removed, because the first line of the current input ends with CR LF.
  private var stripsTrailingCR: Bool = false
  private var pendingBlankLines: BlankLines = BlankLines()
  /// The line that follows `pendingBlankLines`, which is held back until the blank lines have been returned.
  private var recordAfterBlankLines: ReadResult<[UInt8]>?
  /// The first record, which is kept for `suggestDelimiterForSoleRecord()` until a second record is read.
  private var soleRecord: [UInt8]?

  init(inputs: [RecordReader.Input], settings inputSettings: InputSettings, console: Console) {
    self.inputSettings = inputSettings
    self.console = console
    reader = RecordReader(inputs, delimiter: inputSettings.delimiter)
  }

  var bytesRead: Int { reader.bytesRead }
  var headerText: [UInt8] { [] }

  mutating func next(bufferedOnly: Bool) -> ReadResult<InputRecord> {
    while true {
      var bytes: [UInt8]
      switch readSkippingTrailingBlankLines(bufferedOnly: bufferedOnly) {
      case .record(let record):
        bytes = record
      case .wouldBlock(let descriptor):
        return .wouldBlock(descriptor: descriptor)
      case .unreadable(let input, let error):
        return .unreadable(input, error)
      case .end:
        if !bufferedOnly { suggestDelimiterForSoleRecord() }
        return .end
      }
      recordNumber += 1
      soleRecord = recordNumber == 1 && inputSettings.hasDelimiter && !inputSettings.isJSONLines ? bytes : nil
      if !inputSettings.hasDelimiter { suggestLinesForSoleFile(bytes) }
      // Blank JSON lines are skipped, as jq skips them. They are counted, so that records keep their line numbers.
      if inputSettings.isJSONLines && bytes.allSatisfy(JSONRecord.isWhitespace) { continue }
      if reader.openedInputCount != checkedInputNumber {
        // An empty line does not show the format, so detection waits for the input's first line that is not empty.
        if bytes.isEmpty { inputFormatError = nil } else { detectFormat(firstRecord: bytes) }
      } else if inputSettings.isJSONLines, inputFormatError != nil, recordNumber == firstRecordNumber + 1,
        JSONRecord.isObject(bytes)
      {
        // The second line is an object, so the input has the right format, and only its first line was cut off.
        inputFormatError = nil
      }
      if inputSettings.isTextLines, inputFormatError == nil { warnAboutEmptyLineOrCR(bytes) }
      if stripsTrailingCR, bytes.last == Self.carriageReturn { bytes.removeLast() }
      return .record(InputRecord(content: checkFormat(of: bytes), text: bytes))
    }
  }

  /// Returns the content of a record, which is malformed if the record or its whole input has the wrong format.
  private mutating func checkFormat(of record: [UInt8]) -> InputRecord.Content {
    if let inputFormatError { return .malformed(reason: inputFormatError) }
    guard inputSettings.hasDelimiter, inputSettings.delimiter != [0] else { return .text }
    lastRecordWasUTF16 = TextEncoding.isUTF16(record) || (lastRecordWasUTF16 && record.first == 0)
    guard lastRecordWasUTF16 else { return .text }
    return .malformed(reason: "UTF-16 text among other lines; save the whole list as UTF-8")
  }

  /// Returns the next record, and with `--lines` drops the blank lines at the end of each input.
  ///
  /// Such lines are left by editors and by `echo "$list"`, and are not meant as tasks.
  private mutating func readSkippingTrailingBlankLines(bufferedOnly: Bool) -> ReadResult<[UInt8]> {
    while recordAfterBlankLines == nil {
      let result = bufferedOnly ? reader.nextBuffered() : reader.next()
      guard inputSettings.isTextLines else { return result }
      // Blank lines that are pending when a new input begins were at the end of the previous input.
      if pendingBlankLines.inputNumber != reader.openedInputCount {
        pendingBlankLines = BlankLines(count: 0, inputNumber: reader.openedInputCount)
      }
      switch result {
      case .record(let line) where line.isEmpty || line == [Self.carriageReturn]:
        pendingBlankLines.count += 1
      case .record where pendingBlankLines.count > 0:
        recordAfterBlankLines = result
      case .record, .wouldBlock:
        return result
      case .end, .unreadable:
        if recordNumber == 0, pendingBlankLines.count > 0, result == .end, !bufferedOnly {
          console.terminalNote(
            "no task published: the list is empty (to publish an empty task: workq publish '')")
        }
        pendingBlankLines.count = 0
        return result
      }
    }
    guard pendingBlankLines.count > 0 else { return recordAfterBlankLines.take() ?? .end }
    pendingBlankLines.count -= 1
    return .record([])
  }

  /// Finds out from the first record of an input how its lines end, and whether it is text in the expected format.
  private mutating func detectFormat(firstRecord record: [UInt8]) {
    checkedInputNumber = reader.openedInputCount
    firstRecordNumber = recordNumber
    stripsTrailingCR =
      inputSettings.isTextLines && record.last == Self.carriageReturn
      && !record.dropLast().contains(Self.carriageReturn)
    guard inputSettings.hasDelimiter, inputSettings.delimiter != [0] else { return }
    inputFormatError = TextEncoding.unreadableReason(firstLine: record)
    if inputSettings.isJSONLines, inputFormatError == nil {
      inputFormatError = JSONRecord.validationError(forFirstLine: record)
    }
  }

  /// Warns once about an empty line, and once about a carriage return that stays in a task.
  private mutating func warnAboutEmptyLineOrCR(_ line: [UInt8]) {
    if line.isEmpty, !hasReportedEmptyRecord {
      hasReportedEmptyRecord = true
      console.terminalNote(
        "record \(recordNumber) is empty, and becomes an empty task (to remove empty lines: grep .)")
    }
    guard !hasReportedCR, !stripsTrailingCR else { return }
    let isFirstLine = recordNumber == firstRecordNumber
    guard line.last == Self.carriageReturn || (isFirstLine && line.contains(Self.carriageReturn)) else {
      return
    }
    hasReportedCR = true
    console.warning(
      line.dropLast().contains(Self.carriageReturn)
        ? #"the lines end with CR alone, so they become one task (to split them, use -D '\r', not --lines)"#
        : #"record \#(recordNumber) ends with CR LF, and its task with CR (to remove CR from all: tr -d '\r')"#
    )
  }

  /// Suggests `--lines` at a terminal, if the only file looks like a list; several files show that each is meant as a task.
  private func suggestLinesForSoleFile(_ body: [UInt8]) {
    guard inputSettings.files.count == 1, inputSettings.files != ["-"], Console.stderrIsTerminal else {
      return
    }
    if let note = InputAdvice.note(onSingleTask: body) { console.terminalNote(note) }
  }

  /// Suggests another delimiter at a terminal, if the whole input was one record with several newlines or NUL bytes.
  private mutating func suggestDelimiterForSoleRecord() {
    guard let record = soleRecord.take(), Console.stderrIsTerminal else { return }
    let areLines = inputSettings.delimiter == [UInt8(ascii: "\n")]
    let likelyDelimiter = areLines ? 0 : UInt8(ascii: "\n")
    let count = record.count { $0 == likelyDelimiter }
    guard count > 1 else { return }
    console.terminalNote(
      areLines
        ? "publishing a line with \(count) NUL bytes as one task (to split it there, use --null)"
        : "publishing \(count) lines as one task (for one task per line, use --lines)")
  }
}
