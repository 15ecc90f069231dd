/// A row of a table as it was written, with the positions of its cells.
struct CSVRow {
  enum SyntaxError: Equatable {
    case textAfterQuote
    case unclosedQuote(line: Int)
    case tooManyCells
  }

  static var quote: UInt8 { UInt8(ascii: "\"") }

  /// The bytes of the row, without its line ending.
  var text: [UInt8] = []
  /// The positions in `text` of the separators that are outside quotes.
  var separatorOffsets: [Int] = []
  var firstLine: Int = 1
  var lastLine: Int = 1
  var syntaxError: SyntaxError?

  var cellCount: Int { separatorOffsets.count + 1 }

  /// Returns a cell with its quotes.
  func cell(at index: Int) -> ArraySlice<UInt8> {
    let start = index == 0 ? 0 : separatorOffsets[index - 1] + 1
    let end = index < separatorOffsets.count ? separatorOffsets[index] : text.count
    return text[start..<end]
  }

  /// Returns whether any cell from this index on has a value.
  func hasValue(from index: Int) -> Bool {
    (index..<cellCount).contains { !Self.unquoted(cell(at: $0)).isEmpty }
  }

  /// Returns the row for a table with another separator; a malformed row stays malformed.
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

  static func isBlank(_ byte: UInt8) -> Bool { byte == UInt8(ascii: " ") || byte == UInt8(ascii: "\t") }
}
