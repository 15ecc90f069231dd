/// The columns of a table, which turn a row into a JSON object.
///
/// The header is a class, because the parser would otherwise copy all of its arrays for each row.
final class CSVHeader {
  /// A column with the name of an earlier column.
  struct Repetition {
    /// The name as the header has it.
    let name: String
    let firstIndex: Int
    let index: Int

    /// The reason to refuse a table whose header is probably a row of values.
    func refusal(because cause: String) -> CSVRefusal {
      let beginning = String(String.UnicodeScalarView(name.unicodeScalars.prefix(maxQuotedNameLength)))
      return CSVRefusal(
        reason: "columns \(firstIndex + 1) and \(index + 1) are both named "
          + String(decoding: JSONValue.text(beginning).encodedBytes, as: UTF8.self)
          + (beginning == name ? "" : "…")
          + "\(cause) (is the header missing? If not, give each column its own name)")
    }
  }

  /// How many Unicode scalars of a name a refusal shows.
  private static let maxQuotedNameLength: Int = 200

  /// The name of each column, which is its number if the header gives it no name, and has a suffix if it repeats one.
  let names: [String]
  /// The columns that repeat a name, which are in the order of the header.
  let repetitions: [Repetition]
  /// The names without the unnamed columns at the end, which spreadsheets add for cells that were once in use.
  let requiredNames: [String]
  /// The index of the only column with a name, or nil if several have one; a header of blanks counts as naming the first.
  let soleNameIndex: Int?
  /// The numbers of the header's lines, without a `sep=` line.
  let lines: ClosedRange<Int>
  /// The separator, or nil if the header is one cell and nothing else names a separator.
  let separator: UInt8?
  /// Whether the header has a quote, which shows that its table is CSV.
  let hasQuote: Bool
  /// The padding of the rows below the header.
  let rowPadding: CSVRow.Padding
  /// Whether a name is a number or a date, as in the first row of a table without a header.
  let looksLikeValues: Bool
  /// The lines of the header as they were written, with a `sep=` line if there was one.
  let text: [UInt8]
  /// The JSON that stands before each column's value, such as `,"city":`.
  private let keys: [[UInt8]]
  private let totalKeySize: Int

  /// Reads the names from a well-formed row of UTF-8, and finds the separator unless it is given.
  ///
  /// - Throws: A refusal if the separators differ, if a number or a date is there twice, or if the names alone exceed
  ///   `sizeLimit`.
  init(_ row: CSVRow, separator: UInt8?, below separatorLine: [UInt8], sizeLimit: Int) throws(CSVRefusal) {
    let separators = row.separatorOffsets.map { row.text[$0] }
    if let other = separators.first(where: { $0 != separators[0] }) {
      let first = Self.quoted(separator: separators[0])
      let second = Self.quoted(separator: other)
      throw CSVRefusal(
        reason:
          "the header has both \(first) and \(second) (is the header missing? If not, choose the "
          + "separator: --csv=\(first) or --csv=\(second))")
    }
    let givenNames = Self.givenNames(in: row)
    var names = givenNames.enumerated().map { $1.isEmpty ? String($0 + 1) : $1 }
    repetitions = Self.numberRepetitions(in: &names)
    if let repetition = repetitions.first(where: { Self.isNumberOrDate($0.name) }) {
      let isNumbered = givenNames[repetition.firstIndex].isEmpty || givenNames[repetition.index].isEmpty
      throw repetition.refusal(because: isNumbered ? ", because an unnamed column gets its number" : "")
    }
    guard names.reduce(0, { $0 + JSONValue.encodedSize(ofText: $1.utf8) }) <= sizeLimit else {
      throw CSVRefusal(
        reason: "line \(row.firstLine): as JSON, the header is \(CSVRowCheck.excess(over: sizeLimit))")
    }
    self.names = names
    self.separator = separator ?? separators.first
    let namedIndices = givenNames.indices.filter { !givenNames[$0].isEmpty }
    soleNameIndex = namedIndices.count > 1 ? nil : namedIndices.first ?? 0
    lines = row.firstLine...row.lastLine
    hasQuote = row.text.contains(CSVRow.quote)
    looksLikeValues = givenNames.contains(where: Self.isNumberOrDate) && !Self.isNumbering(givenNames)
    rowPadding = row.paddingBelow
    requiredNames = Array(names[...(namedIndices.last ?? 0)])
    text = separatorLine + row.text + [UInt8(ascii: "\n")]
    keys = names.enumerated().map { index, name -> [UInt8] in
      var key = [UInt8(ascii: index == 0 ? "{" : ",")]
      JSONValue.text(name).write(to: &key)
      key.append(UInt8(ascii: ":"))
      return key
    }
    totalKeySize = keys.reduce(0) { $0 + $1.count }
  }

  /// Appends _2, _3 and so on to the names that an earlier column has, and skips the names of other columns.
  private static func numberRepetitions(in names: inout [String]) -> [Repetition] {
    var firstIndices: [String: Int] = Dictionary(zip(names, names.indices), uniquingKeysWith: min)
    var lastNumbers: [String: Int] = [:]
    var repetitions: [Repetition] = []
    for (index, name) in names.enumerated() {
      guard let firstIndex = firstIndices[name], firstIndex < index else { continue }
      while firstIndices[names[index]] != nil {
        lastNumbers[name, default: 1] += 1
        names[index] = "\(name)_\(lastNumbers[name, default: 1])"
      }
      firstIndices[names[index]] = index
      repetitions.append(Repetition(name: name, firstIndex: firstIndex, index: index))
    }
    return repetitions
  }

  /// Refuses the header if the row below it has a repeated name as a value of those columns, as in `ada,yes,yes`.
  func checkRepetitions(against firstRow: CSVRow) throws(CSVRefusal) {
    guard !repetitions.isEmpty, firstRow.syntaxError == nil else { return }
    let values: [String] = Self.givenNames(in: firstRow)
    for repetition in repetitions {
      for index in [repetition.firstIndex, repetition.index] where index < values.count {
        if values[index] == repetition.name {
          throw repetition.refusal(because: ", which is also a value below")
        }
      }
    }
  }

  /// The numbers of cells that a row may have.
  var cellCounts: ClosedRange<Int> { requiredNames.count...names.count }

  /// Returns whether `object(for:)` would have at most `sizeLimit` bytes, without building the object.
  func objectFits(for row: CSVRow, into sizeLimit: Int) -> Bool {
    // An ordinary row fits even if each of its bytes needs the longest escape, so it is not measured.
    let maxSize = totalKeySize + JSONValue.maxEscapeSize * row.text.count + 2 * row.cellCount + 1
    guard maxSize > sizeLimit else { return true }
    var size = 1
    for index in 0..<row.cellCount {
      guard let value = value(at: index, in: row) else { continue }
      size += keys[index].count + JSONValue.encodedSize(ofText: value)
    }
    return size <= sizeLimit
  }

  /// Returns a well-formed row of UTF-8 as a JSON object, with its members in the order of the columns.
  func object(for row: CSVRow) -> [UInt8] {
    assert(row.syntaxError == nil && cellCounts.contains(row.cellCount), "the row must fit the header")
    var json: [UInt8] = []
    json.reserveCapacity(totalKeySize + row.text.count + row.cellCount + 2)
    for index in 0..<row.cellCount {
      guard let value = value(at: index, in: row) else { continue }
      json += keys[index]
      JSONValue.text(String(decoding: value, as: UTF8.self)).write(to: &json)
    }
    json.append(UInt8(ascii: "}"))
    return json
  }

  /// Returns the value of a cell, or nil for an empty cell of the unnamed columns at the end, which the object omits.
  private func value(at index: Int, in row: CSVRow) -> ArraySlice<UInt8>? {
    let value = CSVRow.unquoted(row.cell(at: index))
    return index < requiredNames.count || !value.isEmpty ? value : nil
  }

  /// Returns a separator as a user types it after `--csv=`.
  static func quoted(separator: UInt8) -> String {
    separator == UInt8(ascii: "\t") ? #"'\t'"# : "'\(Unicode.Scalar(separator))'"
  }

  /// Returns the name in each cell of a well-formed row, which is empty for an unnamed column.
  static func givenNames(in row: CSVRow) -> [String] {
    (0..<row.cellCount).map { name(in: row.cell(at: $0)) }
  }

  /// Returns whether a name is a number, or begins with a date such as 2027-01-04, 1/4/27 or 04-JAN-27.
  private static func isNumberOrDate(_ name: String) -> Bool {
    // Most names return here, because the first use of a regular expression takes a millisecond.
    guard let first = name.utf8.first, "0123456789+-.".utf8.contains(first),
      name.utf8.count <= maxQuotedNameLength
    else { return false }
    return name.wholeMatch(of: #/[-+]?[0-9.,]*[0-9]([eE][-+]?[0-9]+)?/#) != nil
      || name.prefixMatch(of: #/[0-9]{1,4}[-./]([0-9]{1,2}|[A-Za-z]{3})[-./][0-9]/#) != nil
  }

  /// Returns whether the names are 0, 1, 2 and so on, as pandas writes them, possibly behind an unnamed index.
  private static func isNumbering(_ names: [String]) -> Bool {
    names.count > 1 && names.drop(while: \.isEmpty).enumerated().allSatisfy { $1 == String($0) }
  }

  /// Returns the text of a cell without the blanks around it, whether they are outside or inside its quotes.
  private static func name(in cell: ArraySlice<UInt8>) -> String {
    let value = CSVRow.unquoted(trimmed(cell, of: CSVRow.isBlank))
    return String(trimmed(String(decoding: value, as: UTF8.self), of: \.isWhitespace))
  }

  private static func trimmed<Text: BidirectionalCollection>(
    _ text: Text, of isBlank: (Text.Element) -> Bool
  ) -> Text.SubSequence {
    text.drop(while: isBlank).dropLast(text.reversed().prefix(while: isBlank).count)
  }
}
