/// The reason why a whole table is not read, with a remedy.
struct CSVRefusal: Error, Equatable {
  let reason: String
  var kind: InputError.Kind = .malformed
}

/// Turns the bytes of one table into records.
///
/// 1. A fault in the header refuses the table.
/// 2. A row that puts the whole table in doubt, by its encoding or by making the header look like a title, also refuses
///    the table. Once records have been returned, it is too late for that, and only the row fails.
/// 3. Any other malformed row fails on its own.
/// 4. Empty rows, and rows that repeat the header, have no record.
/// 5. A header that may be the first row of values, or that repeats a name, causes a warning, because such a row would be
///    lost in silence.
struct CSVParser {
  /// The two readings of a header that has a `|` and no other separator, between which the first row decides.
  private typealias UndecidedHeader = (asOneName: CSVRow, splitAtPipes: CSVRow)

  /// The size of objects after which the rest of a chunk waits, because each row repeats the names, however long they are.
  static let maxBatchSize: Int = 8 << 20
  /// The number of bytes of a header that a warning quotes.
  private static let maxQuotedHeaderLength: Int = 100
  /// The number of bytes of the renamed columns that a warning quotes.
  private static let maxNewNamesLength: Int = 1000
  private static let missingHeaderAdvice: String =
    "(if the table has no header, put a line of names before it)"

  private let options: CSVOptions
  private let inputName: String
  /// The header of an earlier input, below which the texts of the records must be readable.
  private let commonHeader: CSVHeader?
  private var transcoder: UTF8Transcoder = UTF8Transcoder()
  /// The text of the last chunk that has not been scanned.
  private var unread: ArraySlice<UInt8> = []
  private var scanner: CSVScanner
  /// Excel's `sep=` line with a newline, or no bytes if the table has none.
  private var separatorLine: [UInt8] = []
  private var undecidedHeader: UndecidedHeader?
  private var returnedCount: Int = 0
  private(set) var header: CSVHeader?
  private var headerMatcher: CSVHeaderMatcher?
  private var hasRowBelowHeader: Bool = false
  private var hasReportedRepetition: Bool = false
  private var hasReportedReordering: Bool = false
  /// The warnings about the last batch of records.
  private(set) var warnings: [String] = []

  init(options: CSVOptions, inputName: String, commonHeader: CSVHeader? = nil) {
    self.options = options
    self.inputName = inputName
    self.commonHeader = commonHeader
    scanner = CSVScanner(separator: options.separator)
  }

  /// Whether `parseNextBatch()` must be called before the next chunk is parsed.
  var hasUnreadText: Bool { !unread.isEmpty }

  /// Returns the first batch of the records that the next chunk completes; an empty chunk is the end of the table.
  mutating func parse(_ chunk: [UInt8]) throws(CSVRefusal) -> [InputRecord] {
    assert(!hasUnreadText, "the previous chunk must have been parsed completely")
    unread = transcoder.transcode(chunk)[...]
    return try parseNextBatch(endsTable: chunk.isEmpty)
  }

  /// Returns further records of the last chunk, which are all of them unless their objects exceed `maxBatchSize`.
  mutating func parseNextBatch(endsTable: Bool = false) throws(CSVRefusal) -> [InputRecord] {
    warnings = []
    var records: [InputRecord] = []
    var batchSize = 0
    while batchSize < Self.maxBatchSize, scanner.scan(&unread) {
      if let record = try read(scanner.row) {
        if case .object(let json) = record.content { batchSize += json.count }
        records.append(record)
      }
      scanner.startNextRow()
    }
    guard scanner.row.text.count <= options.sizeLimit else {
      scanner.endInput()
      let cause = CSVRowCheck.syntaxReason(for: scanner.row).map { "\($0), and " } ?? ""
      throw refusal(
        "\(cause)the row is \(CSVRowCheck.excess(over: options.sizeLimit))", at: scanner.row, kind: .tooLarge)
    }
    if endsTable {
      assert(!hasUnreadText, "the few bytes that the transcoder holds back cannot fill a batch")
      scanner.endInput()
      if let record = try read(scanner.row) { records.append(record) }
      if let undecidedHeader { try adoptHeader(undecidedHeader.splitAtPipes) }
    }
    returnedCount += records.count
    if endsTable, returnedCount == 0, let header, !header.looksLikeValues { warnAboutMissingHeader(header) }
    return records
  }

  /// Reads a complete row, and returns its record if it has one.
  private mutating func read(_ row: CSVRow) throws(CSVRefusal) -> InputRecord? {
    if let undecidedHeader { return try readFirstRow(row, below: undecidedHeader) }
    guard !isEmpty(row) else { return nil }
    guard let header else {
      try readHeader(row)
      return nil
    }
    let doubt = Self.isUTF8(row.text) ? titleReason(for: row, below: header) : encodingReason
    if let doubt, returnedCount == 0 { throw refusal(doubt, at: row) }
    if !hasRowBelowHeader { try header.checkRepetitions(against: row) }
    hasRowBelowHeader = true
    guard !options.onlyChecks else { return nil }
    if readRepeatedHeader(row) { return nil }
    let reason = doubt ?? CSVRowCheck.failureReason(for: row, below: header, sizeLimit: options.sizeLimit)
    let content: InputRecord.Content =
      if let reason {
        .malformed(reason: "\(Self.lines(of: row)) of \(inputName): \(reason)")
      } else {
        .object(json: header.object(for: row))
      }
    return InputRecord(content: content, text: options.keepsText ? text(of: row) : [])
  }

  private func isEmpty(_ row: CSVRow) -> Bool {
    guard row.syntaxError == nil else { return false }
    // In a single column, a line of blanks is a value.
    let isBlankLine = row.cellCount == 1 && row.text.allSatisfy(CSVRow.isBlank) && header?.names.count != 1
    return isBlankLine || !row.hasValue(from: 0)
  }

  private func text(of row: CSVRow) -> [UInt8] {
    guard let commonHeader else { return row.text }
    if commonHeader.separator == scanner.separator, commonHeader.rowPadding == row.padding { return row.text }
    return row.rewritten(separator: commonHeader.separator ?? UInt8(ascii: ","))
  }

  // MARK: The header

  /// Reads the header, or the `sep=` line above it.
  private mutating func readHeader(_ row: CSVRow) throws(CSVRefusal) {
    if separatorLine.isEmpty, let separator = CSVRow.separator(declaredBy: row.text[...]) {
      separatorLine = row.text + [UInt8(ascii: "\n")]
      scanner.separator = options.separator ?? separator
      return
    }
    if let reason = TextEncoding.unreadableReason(firstLine: row.text) { throw CSVRefusal(reason: reason) }
    // UTF-16 without a byte order mark can be valid UTF-8, but has NUL bytes.
    guard Self.isUTF8(row.text), !row.text.contains(0) else { throw refusal(encodingReason, at: row) }
    let splitRow = CSVScanner.rescan(row, separator: CSVRow.pipe, padding: .aroundNames)
    let hasSeparator = scanner.separator != nil || row.cellCount > 1
    guard !hasSeparator, let splitRow, splitRow.cellCount > 1, splitRow.syntaxError == nil else {
      try adoptHeader(row)
      return
    }
    undecidedHeader = UndecidedHeader(asOneName: row, splitAtPipes: splitRow)
    scanner.separator = CSVRow.pipe
    scanner.padding = splitRow.paddingBelow
  }

  /// Takes `|` for the separator if the first row has it, too, and then reads that row.
  private mutating func readFirstRow(_ row: CSVRow, below header: UndecidedHeader) throws(CSVRefusal)
    -> InputRecord?
  {
    guard !row.text.allSatisfy(CSVRow.isBlank) else { return nil }
    // A quote that was meant as text can hide the separators of several lines.
    let mayHidePipes = row.lastLine > row.firstLine && row.text.contains(CSVRow.pipe)
    if row.cellCount > 1 || mayHidePipes {
      try adoptHeader(header.splitAtPipes)
      return try read(row)
    }
    scanner.separator = nil
    try adoptHeader(header.asOneName)
    return try read(CSVScanner.rescan(row, separator: nil, padding: .none) ?? row)
  }

  /// Makes a row of UTF-8 the header, and sets the scanner up for the rows below it.
  private mutating func adoptHeader(_ row: CSVRow) throws(CSVRefusal) {
    if let reason = CSVRowCheck.syntaxReason(for: row) {
      let mayBeSeparator = row.syntaxError == .textAfterQuote
      throw refusal(
        reason + (mayBeSeparator ? ", or name another separator with --csv=SEPARATOR" : ""), at: row)
    }
    // The first row of `--failed-to` may lack the `|`, so that file must name this separator.
    let isPipeGuessed = undecidedHeader != nil && scanner.separator == CSVRow.pipe
    let header = try CSVHeader(
      row, separator: scanner.separator, below: isPipeGuessed ? Array("sep=|\n".utf8) : separatorLine,
      sizeLimit: options.sizeLimit)
    if let commonHeader, commonHeader.names != header.names {
      throw CSVRefusal(
        reason: "its columns differ from those of the first table, and the file of --failed-to has only one "
          + "header (publish the tables separately)")
    }
    if header.looksLikeValues { warnAboutMissingHeader(header) }
    if !header.repetitions.isEmpty { warnAboutRepeatedNames(header) }
    self.header = header
    undecidedHeader = nil
    headerMatcher = CSVHeaderMatcher(
      header: row, separator: header.separator,
      declaredSeparator: CSVRow.separator(declaredBy: separatorLine.dropLast()))
    scanner.separator = header.separator
    scanner.padding = header.rowPadding
  }

  /// Reads a row if it is the header or the `sep=` line of a further table, and returns whether it was.
  private mutating func readRepeatedHeader(_ row: CSVRow) -> Bool {
    var place: String { "\(Self.lines(of: row)) of \(inputName)" }
    switch headerMatcher?.match(row) ?? .none {
    case .none:
      return false
    case .separatorLine:
      // Below a header without such a line, the row could be data, so it is not skipped in silence.
      if separatorLine.isEmpty { warnAboutRepetition(at: place) }
      return true
    case .sameNames(let rowPadding):
      scanner.padding = rowPadding
      warnAboutRepetition(at: place)
      return true
    case .reorderedNames:
      if !hasReportedReordering {
        warnings.append(
          "\(place): the header's names come again in another order; they become a task, and later rows may have "
            + "swapped values (if a second table begins there, give each table its own -f)")
      }
      hasReportedReordering = true
      return false
    }
  }

  private mutating func warnAboutMissingHeader(_ header: CSVHeader) {
    let names: String = Self.list(header.requiredNames, upTo: Self.maxQuotedHeaderLength)
    warnings.append(
      "line \(header.lines.lowerBound) of \(inputName) is taken as the header, not as a task: \(names) "
        + Self.missingHeaderAdvice)
  }

  private mutating func warnAboutRepeatedNames(_ header: CSVHeader) {
    let names: String = Self.list(
      header.repetitions.map { header.names[$0.index] }, upTo: Self.maxNewNamesLength)
    warnings.append(
      "line \(header.lines.lowerBound) of \(inputName) repeats names, so the later columns become \(names) "
        + Self.missingHeaderAdvice)
  }

  private static func list(_ names: [String], upTo maxLength: Int) -> String {
    let bytes: [UInt8] = Array(names.joined(separator: ", ").utf8)
    return "'\(ResultLine.sanitised(bytes[...], upTo: maxLength))\(bytes.count > maxLength ? "…" : "")'"
  }

  private mutating func warnAboutRepetition(at place: String) {
    guard !hasReportedRepetition else { return }
    hasReportedRepetition = true
    warnings.append("\(place): the header comes again; skipping all rows that repeat it")
  }

  // MARK: Reasons

  private func refusal(_ reason: String, at row: CSVRow, kind: InputError.Kind = .malformed) -> CSVRefusal {
    CSVRefusal(reason: "\(Self.lines(of: row)): \(reason)", kind: kind)
  }

  private static func lines(of row: CSVRow) -> String {
    if case .unclosedQuote(let line) = row.syntaxError { return "line \(line)" }
    return row.firstLine == row.lastLine ? "line \(row.firstLine)" : "lines \(row.firstLine)-\(row.lastLine)"
  }

  private var encodingReason: String {
    guard transcoder.isUTF16 else {
      return "not UTF-8; convert the table, for example with iconv -f WINDOWS-1252 -t UTF-8"
    }
    return
      "only the table's beginning is UTF-16; before you append rows, convert it with iconv -f UTF-16 -t UTF-8"
  }

  private static func isUTF8(_ text: [UInt8]) -> Bool {
    text.allSatisfy(UTF8.isASCII) || String(validating: text, as: UTF8.self) != nil
  }

  /// Returns why a header of one name may be a title, which a spreadsheet indents and pads with empty cells.
  private func titleReason(for row: CSVRow, below header: CSVHeader) -> String? {
    guard let nameIndex = header.soleNameIndex else { return nil }
    var titleCure: String { "if that is a title, remove it with \(commandToRemove(header))" }
    guard header.names.count == 1 else {
      // A name in the last column is how pandas writes a series with its index.
      guard nameIndex < header.names.count - 1, row.hasValue(from: nameIndex + 1) else { return nil }
      return "a value to the right of the header's only name; \(titleCure); otherwise, name the other columns"
    }
    guard header.separator == nil, let offset = row.separatorOffsets.first else { return nil }
    let tab = UInt8(ascii: "\t")
    let found = row.text[offset]
    let suggested = found == tab ? UInt8(ascii: ";") : tab
    return "an unquoted \(CSVHeader.quoted(separator: found)) below a header of one name; \(titleCure); "
      + "if it names a single column, use --csv=\(CSVHeader.quoted(separator: suggested))"
  }

  /// Returns a pipeline that leaves the table below the header.
  private func commandToRemove(_ header: CSVHeader) -> String {
    // tail(1) and sed(1) count only LF, and would cut off the byte order mark of UTF-16.
    var filters: [String] = []
    if transcoder.isUTF16 { filters.append("iconv -f UTF-16 -t UTF-8") }
    if !scanner.hasLineFeeds { filters.append(#"tr '\r' '\n'"#) }
    let isDetectable = header.separator.map(",;\t|".utf8.contains) ?? true
    if isDetectable || options.separator != nil {
      filters.append("tail -n +\(header.lines.upperBound + 1)")
    } else {
      // Only the `sep=` line above the header names the separator, so that line must stay.
      filters.append("sed \(header.lines.lowerBound),\(header.lines.upperBound)d")
    }
    return filters.joined(separator: " | ")
  }
}
