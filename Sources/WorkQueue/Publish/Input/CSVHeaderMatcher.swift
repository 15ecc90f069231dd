/// Recognises the rows that repeat a table's header, as `cat a.csv b.csv` leaves them.
struct CSVHeaderMatcher {
  enum Match {
    case none
    /// The row is the `sep=` line of a further table.
    case separatorLine
    /// The row is the header of a further table, whose rows have this padding.
    case sameNames(rowPadding: CSVRow.Padding)
    case reorderedNames
  }

  private let separator: UInt8
  /// The separator that a repeated `sep=` line names, which `--csv=SEPARATOR` may have overridden.
  private let declaredSeparator: UInt8
  private let names: [String]
  private let checksum: Int

  /// Returns nil if an ordinary row may look like the header, which has only one column or only numbers.
  init?(header row: CSVRow, separator: UInt8?, declaredSeparator: UInt8?) {
    names = Self.names(in: row)
    let hasOnlyNumbers = names.joined().allSatisfy("0123456789+-.,".contains)
    guard let separator, names.count > 1, !hasOnlyNumbers else { return nil }
    self.separator = separator
    self.declaredSeparator = declaredSeparator ?? separator
    checksum = Self.checksum(of: row.text)
  }

  func match(_ row: CSVRow) -> Match {
    let text = TextEncoding.droppingByteOrderMark(row.text[...])
    if CSVRow.separator(declaredBy: text) == declaredSeparator { return .separatorLine }
    guard Self.checksum(of: row.text) == checksum else { return .none }
    var unmarkedRow = row
    unmarkedRow.text = Array(text)
    guard let headerRow = CSVScanner.rescan(unmarkedRow, separator: separator, padding: .aroundNames),
      headerRow.syntaxError == nil
    else { return .none }
    let rowNames = Self.names(in: headerRow)
    if rowNames == names { return .sameNames(rowPadding: headerRow.paddingBelow) }
    return rowNames.sorted() == names.sorted() ? .reorderedNames : .none
  }

  /// Returns the names that a row has as a header, without the unnamed columns at its end.
  private static func names(in row: CSVRow) -> [String] {
    let names = CSVHeader.givenNames(in: row)
    return names.dropLast(names.reversed().prefix(while: \.isEmpty).count)
  }

  /// Returns the sum of the ASCII letters, which rules most rows out without the cost of reading their names.
  ///
  /// The sum does not depend on quotes, blanks, separators, a byte order mark or the order of the names.
  private static func checksum(of text: [UInt8]) -> Int {
    var sum = 0
    for byte in text {
      let lowercased = byte | 0x20
      if lowercased >= UInt8(ascii: "a"), lowercased <= UInt8(ascii: "z") { sum &+= Int(byte) }
    }
    return sum
  }
}
