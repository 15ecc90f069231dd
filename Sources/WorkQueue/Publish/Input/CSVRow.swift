/// A row of a table as it was written, with the positions of its cells.
struct CSVRow {
  enum SyntaxError: Equatable {
    case textAfterQuote
    case unclosedQuote(line: Int)
    case tooManyCells
  }

  /// The blanks that are no part of a row's cells.
  enum Padding {
    case none
    case spacesAfterSeparators
    /// Any blanks around a cell and its quotes, as in a header.
    case aroundNames
  }

  static var quote: UInt8 { UInt8(ascii: "\"") }
  static var pipe: UInt8 { UInt8(ascii: "|") }
  static var space: UInt8 { UInt8(ascii: " ") }

  /// The bytes of the row, without its line ending.
  var text: [UInt8] = []
  /// The positions in `text` of the separators that are outside quotes.
  var separatorOffsets: [Int] = []
  var firstLine: Int = 1
  var lastLine: Int = 1
  var syntaxError: SyntaxError?
  var padding: Padding

  var cellCount: Int { separatorOffsets.count + 1 }

  /// The padding of the rows below this row, if it is their header.
  var paddingBelow: Padding {
    // The separators at the end of the line only add unnamed columns.
    var offsets = separatorOffsets[...]
    var end = text.count
    while offsets.last == end - 1 { end = offsets.removeLast() }
    let isSpaced = !offsets.isEmpty && offsets.allSatisfy { text[$0 + 1] == Self.space }
    return isSpaced ? .spacesAfterSeparators : .none
  }

  /// Returns a cell with its quotes, and without the spaces of `Padding.spacesAfterSeparators`.
  func cell(at index: Int) -> ArraySlice<UInt8> {
    let start = index == 0 ? 0 : separatorOffsets[index - 1] + 1
    let end = index < separatorOffsets.count ? separatorOffsets[index] : text.count
    guard index > 0, padding == .spacesAfterSeparators else { return text[start..<end] }
    return text[start..<end].drop { $0 == Self.space }
  }

  /// Returns whether any cell from this index on has a value.
  func hasValue(from index: Int) -> Bool {
    (0..<cellCount).dropFirst(index).contains { !Self.unquoted(cell(at: $0)).isEmpty }
  }

  /// Returns the row for a table with another separator or padding; a malformed row stays malformed.
  func rewritten(separator: UInt8) -> [UInt8] {
    let cells = (0..<cellCount).map { index -> [UInt8] in
      let cell = cell(at: index)
      if cell.first == Self.quote { return Array(cell) }
      let escaped: [UInt8] = cell.flatMap { repeatElement($0, count: $0 == Self.quote ? 2 : 1) }
      return [Self.quote] + escaped + [Self.quote]
    }
    return Array(cells.joined(separator: [separator]))
  }

  /// Returns the value of a well-formed cell.
  static func unquoted(_ cell: ArraySlice<UInt8>) -> ArraySlice<UInt8> {
    guard cell.first == quote else { return cell }
    var unread = cell.dropFirst().dropLast()
    guard unread.contains(quote) else { return unread }
    var value: [UInt8] = []
    while let byte = unread.popFirst() {
      value.append(byte)
      if byte == quote { unread = unread.dropFirst() }
    }
    return value[...]
  }

  /// Returns the separator of a line such as `sep=;`, which may be in quotes, or be padded with empty cells.
  static func separator(declaredBy text: ArraySlice<UInt8>) -> UInt8? {
    let keyword = "sep=".utf8
    let line = text.lazy.filter { $0 != quote }
    guard line.starts(with: keyword) || line.starts(with: "SEP=".utf8) else { return nil }
    let rest = line.dropFirst(keyword.count)
    guard let separator = rest.first, CSVOptions.isValidSeparator(separator) else { return nil }
    return rest.allSatisfy { $0 == separator || isBlank($0) } ? separator : nil
  }

  static func isBlank(_ byte: UInt8) -> Bool { byte == space || byte == UInt8(ascii: "\t") }
}
