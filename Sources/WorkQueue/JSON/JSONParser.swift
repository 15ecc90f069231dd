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
  private var rest: ArraySlice<UInt8>
  private var depth = 0

  private init(_ bytes: [UInt8]) {
    rest = bytes[...]
  }

  package static func value(_ bytes: [UInt8]) throws(Malformed) -> JSONValue {
    var parser = JSONParser(bytes)
    let value = try parser.value()
    guard parser.nextByte() == nil else { throw parser.malformed }
    return value
  }

  private var malformed: Malformed { Malformed(index: rest.startIndex) }

  /// The next byte that is not whitespace.
  private mutating func nextByte() -> UInt8? {
    rest = rest.drop { " \t\r\n".utf8.contains($0) }
    return rest.first
  }

  private mutating func value() throws(Malformed) -> JSONValue {
    switch nextByte() {
    case UInt8(ascii: "{"): return .object(try object())
    case UInt8(ascii: "["): return .array(try array())
    case UInt8(ascii: "\""): return .text(try string())
    case UInt8(ascii: "t"): return try word("true", .boolean(true))
    case UInt8(ascii: "f"): return try word("false", .boolean(false))
    case UInt8(ascii: "n"): return try word("null", .null)
    default:
      let start = malformed
      do throws(Malformed) { return try number() } catch { throw start }
    }
  }

  private mutating func word(_ word: String, _ value: JSONValue) throws(Malformed) -> JSONValue {
    guard rest.starts(with: word.utf8) else { throw malformed }
    rest = rest.dropFirst(word.utf8.count)
    return value
  }

  private mutating func object() throws(Malformed) -> [String: JSONValue] {
    var values: [String: JSONValue] = [:]
    try items(closedBy: UInt8(ascii: "}")) { (parser) throws(Malformed) in
      guard parser.nextByte() == UInt8(ascii: "\"") else { throw parser.malformed }
      let key = try parser.string()
      guard parser.nextByte() == UInt8(ascii: ":") else { throw parser.malformed }
      parser.rest = parser.rest.dropFirst()
      values[key] = try parser.value()
    }
    return values
  }

  private mutating func array() throws(Malformed) -> [JSONValue] {
    var values: [JSONValue] = []
    try items(closedBy: UInt8(ascii: "]")) { (parser) throws(Malformed) in values.append(try parser.value()) }
    return values
  }

  /// The items between brackets, separated by commas.
  private mutating func items(
    closedBy end: UInt8, _ item: (inout JSONParser) throws(Malformed) -> Void
  ) throws(Malformed) {
    depth += 1
    defer { depth -= 1 }
    rest = rest.dropFirst()
    guard depth < Self.maxDepth else { throw malformed }
    var hasMore = true
    while nextByte() != end {
      guard hasMore else { throw malformed }
      try item(&self)
      hasMore = nextByte() == UInt8(ascii: ",")
      if hasMore { rest = rest.dropFirst() }
    }
    rest = rest.dropFirst()
  }

  // MARK: Strings

  private mutating func string() throws(Malformed) -> String {
    rest = rest.dropFirst()
    var bytes: [UInt8] = []
    while let byte = rest.popFirst() {
      switch byte {
      case UInt8(ascii: "\""):
        guard let text = String(validating: bytes, as: UTF8.self) else { throw malformed }
        return text
      case UInt8(ascii: "\\"): bytes += try escape()
      case 0..<0x20: throw Malformed(index: rest.startIndex - 1)
      default: bytes.append(byte)
      }
    }
    throw malformed
  }

  /// What the letters after a backslash stand for.
  private static let escapes = Dictionary(
    uniqueKeysWithValues: zip(#""\/bfnrt"#.utf8, "\"\\/\u{8}\u{c}\n\r\t".utf8))

  /// The UTF-8 of an escape sequence after its backslash.
  private mutating func escape() throws(Malformed) -> [UInt8] {
    let start = malformed
    guard let letter = rest.popFirst() else { throw start }
    if letter == UInt8(ascii: "u") { return Array(try character().utf8) }
    guard let byte = Self.escapes[letter] else { throw start }
    return [byte]
  }

  /// The character of a `\u` escape, or of two that are a surrogate pair.
  private mutating func character() throws(Malformed) -> String {
    var units = [try hexadecimal()]
    if UTF16.isLeadSurrogate(units[0]), rest.starts(with: #"\u"#.utf8) {
      rest = rest.dropFirst(2)
      units.append(try hexadecimal())
    }
    guard let text = String(validating: units, as: UTF16.self) else { throw malformed }
    return text
  }

  private mutating func hexadecimal() throws(Malformed) -> UInt16 {
    let digits = rest.prefix(4)
    guard digits.count == 4, digits.allSatisfy({ Unicode.Scalar($0).properties.isASCIIHexDigit }),
      let value = UInt16(String(decoding: digits, as: UTF8.self), radix: 16)
    else { throw malformed }
    rest = rest.dropFirst(4)
    return value
  }

  // MARK: Numbers

  private mutating func number() throws(Malformed) -> JSONValue {
    let start = rest
    _ = take("-")
    let isZero = rest.first == UInt8(ascii: "0")
    guard try digits() == 1 || !isZero else { throw malformed }
    let isFraction = take(".")
    if isFraction { _ = try digits() }
    let isPower = take("eE")
    if isPower {
      _ = take("+-")
      _ = try digits()
    }
    let text = String(decoding: start[..<rest.startIndex], as: UTF8.self)
    if let number = Int64(text) { return .integer(number) }
    if let number = UInt64(text) { return .unsigned(number) }
    guard isFraction || isPower else {
      // A larger integer is kept only if a floating-point number represents it exactly.
      return Int128(text).flatMap { Double(exactly: $0) }.map(JSONValue.number) ?? .unlimited
    }
    guard let number = Double(text), number.isFinite else { throw malformed }
    return Int64(exactly: number).map(JSONValue.integer) ?? .number(number)
  }

  private mutating func digits() throws(Malformed) -> Int {
    let digits = rest.prefix { (0x30...0x39).contains($0) }
    guard !digits.isEmpty else { throw malformed }
    rest = rest.dropFirst(digits.count)
    return digits.count
  }

  /// Takes the next byte if it is one of these.
  private mutating func take(_ bytes: String) -> Bool {
    guard let next = rest.first, bytes.utf8.contains(next) else { return false }
    rest = rest.dropFirst()
    return true
  }
}
