/// Finds the rows and cells in a stream of CSV (RFC 4180), and examines each byte once, in whatever chunks it arrives.
///
/// A line ends with LF, CR LF or CR. A quote has a meaning only in a cell that begins with a quote.
struct CSVScanner {
  private enum State {
    case startOfCell
    case unquoted
    case quoted(openingLine: Int)
    /// The last byte was a quote, which closes the cell unless a second quote follows.
    case afterQuote(openingLine: Int)
    /// A blank has followed the closing quote of a name.
    case afterName
  }

  /// The limit that keeps the offsets of a row of separators from filling the memory.
  static let maxCellCount: Int = 1 << 20

  /// The separator of cells, or nil while each of comma, semicolon and TAB counts as one.
  var separator: UInt8?
  /// The padding of `row` and of the later rows, which may change only between two rows.
  var padding: CSVRow.Padding {
    get { row.padding }
    set { row.padding = newValue }
  }
  /// The row that is being read, whose storage is used again for the next row.
  private(set) var row: CSVRow = CSVRow(padding: .aroundNames)
  /// Whether a row has ended with LF or CR LF, which none does in a table whose lines end with CR alone.
  private(set) var hasLineFeeds: Bool = false
  private var state: State = .startOfCell
  private var previousByte: UInt8 = 0

  init(separator: UInt8?) {
    self.separator = separator
  }

  /// Scans the text of a complete row with other settings, and returns nil if it has several rows with these settings.
  static func rescan(_ row: CSVRow, separator: UInt8?, padding: CSVRow.Padding) -> CSVRow? {
    var scanner = CSVScanner(separator: separator)
    scanner.row = CSVRow(firstLine: row.firstLine, lastLine: row.firstLine, padding: padding)
    var unread = row.text[...]
    guard !scanner.scan(&unread) else { return nil }
    scanner.endInput()
    return scanner.row
  }

  /// Moves bytes into `row` up to the end of that row, and returns whether the row is complete.
  mutating func scan(_ bytes: inout ArraySlice<UInt8>) -> Bool {
    let carriageReturn = UInt8(ascii: "\r")
    let lineFeed = UInt8(ascii: "\n")
    if row.text.isEmpty, previousByte == carriageReturn, bytes.first == lineFeed {
      previousByte = lineFeed
      hasLineFeeds = true
      bytes = bytes.dropFirst()
    }
    let offsetOfIndexZero = row.text.count - bytes.startIndex
    for index in bytes.indices {
      let byte = bytes[index]
      let endsLine = byte == carriageReturn || (byte == lineFeed && previousByte != carriageReturn)
      previousByte = byte
      if case .quoted(let line) = state {
        if byte == CSVRow.quote { state = .afterQuote(openingLine: line) }
        if endsLine { row.lastLine += 1 }
      } else if endsLine {
        if byte == lineFeed { hasLineFeeds = true }
        row.text += bytes[..<index]
        bytes = bytes[(index + 1)...]
        return true
      } else if isSeparator(byte) {
        endCell(at: offsetOfIndexZero + index)
      } else {
        continueCell(with: byte)
      }
    }
    row.text += bytes
    bytes = []
    return false
  }

  /// Completes `row` although it has no line ending.
  mutating func endInput() {
    if case .quoted(let line) = state { row.syntaxError = .unclosedQuote(line: line) }
  }

  mutating func startNextRow() {
    row.text.removeAll(keepingCapacity: true)
    row.separatorOffsets.removeAll(keepingCapacity: true)
    row.lastLine += 1
    row.firstLine = row.lastLine
    row.syntaxError = nil
    state = .startOfCell
  }

  private func isSeparator(_ byte: UInt8) -> Bool {
    if let separator { return byte == separator }
    return byte == UInt8(ascii: ",") || byte == UInt8(ascii: ";") || byte == UInt8(ascii: "\t")
  }

  private mutating func endCell(at offset: Int) {
    state = .startOfCell
    if row.cellCount < Self.maxCellCount {
      row.separatorOffsets.append(offset)
    } else {
      row.syntaxError = .tooManyCells
    }
  }

  /// Reads a byte outside quotes that ends neither the cell nor the row.
  private mutating func continueCell(with byte: UInt8) {
    switch state {
    case .unquoted, .quoted:
      break
    case .startOfCell where byte == CSVRow.quote:
      state = .quoted(openingLine: row.lastLine)
    case .startOfCell:
      if !isPaddingBeforeValue(byte) { state = .unquoted }
    case .afterQuote(let line) where byte == CSVRow.quote:
      state = .quoted(openingLine: line)
    case .afterQuote where isPaddingOfName(byte), .afterName where isPaddingOfName(byte):
      state = .afterName
    case .afterQuote, .afterName:
      row.syntaxError = .textAfterQuote
      state = .unquoted
    }
  }

  private func isPaddingOfName(_ byte: UInt8) -> Bool { padding == .aroundNames && CSVRow.isBlank(byte) }

  private func isPaddingBeforeValue(_ byte: UInt8) -> Bool {
    guard padding == .spacesAfterSeparators else { return isPaddingOfName(byte) }
    return byte == CSVRow.space && row.cellCount > 1
  }
}
