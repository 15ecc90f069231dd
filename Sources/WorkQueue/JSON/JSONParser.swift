/// A strict JSON parser (RFC 8259).
///
/// Text after the value, an unpaired surrogate and invalid UTF-8 are errors. Only a comma after the last item is
/// allowed, because workq 1.0 accepted it.
package struct JSONParser {
  package struct Malformed: Error, Equatable {
    /// Where a part of the value is missing or wrong: at the end if the text ends too early.
    package let index: Int
  }

  private static let maxDepth = 500
  private var remainingBytes: ArraySlice<UInt8>
  private var depth = 0

  private init(_ bytes: [UInt8]) {
    remainingBytes = bytes[...]
  }

  package static func parse(_ bytes: [UInt8]) throws(Malformed) -> JSONValue {
    var parser = JSONParser(bytes)
    let value = try parser.parseValue()
    guard parser.skipWhitespaceAndPeek() == nil else { throw parser.errorAtCurrentIndex }
    return value
  }

  private var errorAtCurrentIndex: Malformed { Malformed(index: remainingBytes.startIndex) }

  /// The next byte that is not whitespace.
  private mutating func skipWhitespaceAndPeek() -> UInt8? {
    remainingBytes = remainingBytes.drop { " \t\r\n".utf8.contains($0) }
    return remainingBytes.first
  }

  private mutating func parseValue() throws(Malformed) -> JSONValue {
    switch skipWhitespaceAndPeek() {
    case UInt8(ascii: "{"): return .object(try parseObject())
    case UInt8(ascii: "["): return .array(try parseArray())
    case UInt8(ascii: "\""): return .text(try parseString())
    case UInt8(ascii: "t"): return try parseLiteral("true", as: .boolean(true))
    case UInt8(ascii: "f"): return try parseLiteral("false", as: .boolean(false))
    case UInt8(ascii: "n"): return try parseLiteral("null", as: .null)
    default:
      let start = errorAtCurrentIndex
      do throws(Malformed) { return try parseNumber() } catch { throw start }
    }
  }

  private mutating func parseLiteral(_ word: String, as value: JSONValue) throws(Malformed) -> JSONValue {
    guard remainingBytes.starts(with: word.utf8) else { throw errorAtCurrentIndex }
    remainingBytes = remainingBytes.dropFirst(word.utf8.count)
    return value
  }

  private mutating func parseObject() throws(Malformed) -> [String: JSONValue] {
    var values: [String: JSONValue] = [:]
    try parseItems(closedBy: UInt8(ascii: "}")) { (parser) throws(Malformed) in
      guard parser.skipWhitespaceAndPeek() == UInt8(ascii: "\"") else { throw parser.errorAtCurrentIndex }
      let key = try parser.parseString()
      guard parser.skipWhitespaceAndPeek() == UInt8(ascii: ":") else { throw parser.errorAtCurrentIndex }
      parser.remainingBytes = parser.remainingBytes.dropFirst()
      values[key] = try parser.parseValue()
    }
    return values
  }

  private mutating func parseArray() throws(Malformed) -> [JSONValue] {
    var values: [JSONValue] = []
    try parseItems(closedBy: UInt8(ascii: "]")) { (parser) throws(Malformed) in
      values.append(try parser.parseValue())
    }
    return values
  }

  /// The items between brackets, separated by commas.
  private mutating func parseItems(
    closedBy end: UInt8, _ item: (inout JSONParser) throws(Malformed) -> Void
  ) throws(Malformed) {
    depth += 1
    defer { depth -= 1 }
    remainingBytes = remainingBytes.dropFirst()
    guard depth < Self.maxDepth else { throw errorAtCurrentIndex }
    var hasMore = true
    while skipWhitespaceAndPeek() != end {
      guard hasMore else { throw errorAtCurrentIndex }
      try item(&self)
      hasMore = skipWhitespaceAndPeek() == UInt8(ascii: ",")
      if hasMore { remainingBytes = remainingBytes.dropFirst() }
    }
    remainingBytes = remainingBytes.dropFirst()
  }

  // MARK: Strings

  private mutating func parseString() throws(Malformed) -> String {
    remainingBytes = remainingBytes.dropFirst()
    var bytes: [UInt8] = []
    while let byte = remainingBytes.popFirst() {
      switch byte {
      case UInt8(ascii: "\""):
        guard let text = String(validating: bytes, as: UTF8.self) else { throw errorAtCurrentIndex }
        return text
      case UInt8(ascii: "\\"): bytes += try parseEscape()
      case 0..<0x20: throw Malformed(index: remainingBytes.startIndex - 1)
      default: bytes.append(byte)
      }
    }
    throw errorAtCurrentIndex
  }

  /// What the letters after a backslash stand for.
  private static let escapes = Dictionary(
    uniqueKeysWithValues: zip(#""\/bfnrt"#.utf8, "\"\\/\u{8}\u{c}\n\r\t".utf8))

  /// The UTF-8 of an escape sequence after its backslash.
  private mutating func parseEscape() throws(Malformed) -> [UInt8] {
    let start = errorAtCurrentIndex
    guard let letter = remainingBytes.popFirst() else { throw start }
    if letter == UInt8(ascii: "u") { return Array(try parseUnicodeEscape().utf8) }
    guard let byte = Self.escapes[letter] else { throw start }
    return [byte]
  }

  /// The character of a `\u` escape, or of two that are a surrogate pair.
  private mutating func parseUnicodeEscape() throws(Malformed) -> String {
    var units = [try parseHexCodeUnit()]
    if UTF16.isLeadSurrogate(units[0]), remainingBytes.starts(with: #"\u"#.utf8) {
      remainingBytes = remainingBytes.dropFirst(2)
      units.append(try parseHexCodeUnit())
    }
    guard let text = String(validating: units, as: UTF16.self) else { throw errorAtCurrentIndex }
    return text
  }

  private mutating func parseHexCodeUnit() throws(Malformed) -> UInt16 {
    let digits = remainingBytes.prefix(4)
    guard digits.count == 4, digits.allSatisfy({ Unicode.Scalar($0).properties.isASCIIHexDigit }),
      let value = UInt16(String(decoding: digits, as: UTF8.self), radix: 16)
    else { throw errorAtCurrentIndex }
    remainingBytes = remainingBytes.dropFirst(4)
    return value
  }

  // MARK: Numbers

  private mutating func parseNumber() throws(Malformed) -> JSONValue {
    let start = remainingBytes
    _ = skipByte(anyOf: "-")
    let isZero = remainingBytes.first == UInt8(ascii: "0")
    guard try skipDigits() == 1 || !isZero else { throw errorAtCurrentIndex }
    let isFraction = skipByte(anyOf: ".")
    if isFraction { _ = try skipDigits() }
    let isPower = skipByte(anyOf: "eE")
    if isPower {
      _ = skipByte(anyOf: "+-")
      _ = try skipDigits()
    }
    let text = String(decoding: start[..<remainingBytes.startIndex], as: UTF8.self)
    if let number = Int64(text) { return .integer(number) }
    if let number = UInt64(text) { return .unsigned(number) }
    guard isFraction || isPower else {
      // A larger integer is kept only if a floating-point number represents it exactly.
      return Int128(text).flatMap { Double(exactly: $0) }.map(JSONValue.number) ?? .oversizedInteger
    }
    guard let number = Double(text), number.isFinite else { throw errorAtCurrentIndex }
    return Int64(exactly: number).map(JSONValue.integer) ?? .number(number)
  }

  private mutating func skipDigits() throws(Malformed) -> Int {
    let digits = remainingBytes.prefix { (0x30...0x39).contains($0) }
    guard !digits.isEmpty else { throw errorAtCurrentIndex }
    remainingBytes = remainingBytes.dropFirst(digits.count)
    return digits.count
  }

  /// Takes the next byte if it is one of these.
  private mutating func skipByte(anyOf bytes: String) -> Bool {
    guard let next = remainingBytes.first, bytes.utf8.contains(next) else { return false }
    remainingBytes = remainingBytes.dropFirst()
    return true
  }
}
