/// A strict JSON parser (RFC 8259).
///
/// Text after the value, an unpaired surrogate and invalid UTF-8 are errors. The only extension is that a comma may
/// follow the last item of an array or object, as it often does in JSON that a person or a shell loop has written.
package struct JSONParser {
  /// The error for a text that is not valid JSON, or that exceeds a limit of the parser.
  package struct Malformed: Error, Equatable {
    package enum Kind: Sendable { case syntax, tooDeep, tooManyValues }

    package let kind: Kind
    /// The offset of the byte at which something is wrong or missing, which is the text's length if it ends too early.
    package let index: Int
    /// The last name that `parseMembers(_:)` has read before that byte.
    var lastMemberName: String?
  }

  /// A member of an object, with its value as it is written in the text.
  package struct Member {
    package let name: String
    let source: ArraySlice<UInt8>
  }

  /// The most levels of nested arrays and objects that a text may have.
  private static let maxDepth: Int = 499
  /// What a message says about a text that is `tooDeep`, after "is".
  package static var excessiveDepth: String { "nested too deeply (more than \(maxDepth) levels)" }
  /// The number of hexadecimal digits in a `\u` escape.
  private static let hexDigitsPerCodeUnit: Int = 4

  private var remainingBytes: ArraySlice<UInt8>
  private var depth: Int = 0
  private var lastMemberName: String?
  /// How many more items the arrays and objects may have together.
  private var remainingItemCount: Int
  /// Whether no value is used, so that items are not stored, and invalid Unicode and numbers beyond a `Double` are accepted.
  private let checksOnlySyntax: Bool
  private var allowsTrailingComma: Bool = true

  private init(_ bytes: [UInt8], maxItemCount: Int = .max, checksOnlySyntax: Bool = false) {
    remainingBytes = bytes[...]
    remainingItemCount = maxItemCount
    self.checksOnlySyntax = checksOnlySyntax
  }

  /// Returns the body of a task without the byte order mark that .NET writes before its JSON.
  static func skippingByteOrderMark(_ body: [UInt8]) -> [UInt8] {
    let mark = "\u{feff}".utf8
    return body.starts(with: mark) ? Array(body.dropFirst(mark.count)) : body
  }

  /// Parses a text that consists of exactly one JSON value.
  ///
  /// `maxItemCount` limits the items of all arrays and objects together, which take far more memory than their text.
  package static func parse(_ bytes: [UInt8], maxItemCount: Int = .max) throws(Malformed) -> JSONValue {
    var parser = JSONParser(bytes, maxItemCount: maxItemCount)
    return try parser.parseOnlyValue()
  }

  /// Returns whether a text has the syntax of exactly one JSON value.
  static func isOneValue(_ bytes: [UInt8], allowsTrailingComma: Bool) -> Bool {
    var parser = JSONParser(bytes, checksOnlySyntax: true)
    parser.allowsTrailingComma = allowsTrailingComma
    return (try? parser.parseOnlyValue()) != nil
  }

  /// Parses a text that consists of exactly one object, and returns the members in their order.
  ///
  /// Only the syntax is checked, so `parse(_:)` may still reject the source of a member.
  package static func parseMembers(_ bytes: [UInt8]) throws(Malformed) -> [Member] {
    var parser = JSONParser(bytes, checksOnlySyntax: true)
    parser.skipWhitespace()
    guard parser.nextByte == UInt8(ascii: "{") else { throw parser.errorAtCurrentIndex }
    var members: [Member] = []
    try parser.parseItems(closedBy: UInt8(ascii: "}")) { (parser) throws(Malformed) in
      let name = try parser.parseKey()
      parser.lastMemberName = name
      parser.skipWhitespace()
      let start = parser.remainingBytes.startIndex
      _ = try parser.parseValue()
      members.append(Member(name: name, source: bytes[start..<parser.remainingBytes.startIndex]))
    }
    parser.skipWhitespace()
    guard parser.nextByte == nil else { throw parser.errorAtCurrentIndex }
    return members
  }

  private var errorAtCurrentIndex: Malformed { error(at: remainingBytes.startIndex) }
  private var nextByte: UInt8? { remainingBytes.first }

  private func error(_ kind: Malformed.Kind = .syntax, at index: Int) -> Malformed {
    Malformed(kind: kind, index: index, lastMemberName: lastMemberName)
  }

  private mutating func skipWhitespace() {
    remainingBytes = remainingBytes.drop { " \t\r\n".utf8.contains($0) }
  }

  private mutating func parseOnlyValue() throws(Malformed) -> JSONValue {
    let value = try parseValue()
    skipWhitespace()
    guard nextByte == nil else { throw errorAtCurrentIndex }
    return value
  }

  private mutating func parseValue() throws(Malformed) -> JSONValue {
    skipWhitespace()
    switch nextByte {
    case UInt8(ascii: "{"): return .object(try parseObject())
    case UInt8(ascii: "["): return .array(try parseArray())
    case UInt8(ascii: "\""): return .text(try parseString())
    case UInt8(ascii: "t"): return try parseLiteral("true", as: .boolean(true))
    case UInt8(ascii: "f"): return try parseLiteral("false", as: .boolean(false))
    case UInt8(ascii: "n"): return try parseLiteral("null", as: .null)
    default:
      let errorAtStart = errorAtCurrentIndex
      do throws(Malformed) { return try parseNumber() } catch { throw errorAtStart }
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
      let key = try parser.parseKey()
      let value = try parser.parseValue()
      if !parser.checksOnlySyntax { values[key] = value }
    }
    return values
  }

  /// Parses the name of a member, and the colon after it.
  private mutating func parseKey() throws(Malformed) -> String {
    guard nextByte == UInt8(ascii: "\"") else { throw errorAtCurrentIndex }
    let key = try parseString()
    skipWhitespace()
    guard nextByte == UInt8(ascii: ":") else { throw errorAtCurrentIndex }
    remainingBytes = remainingBytes.dropFirst()
    return key
  }

  private mutating func parseArray() throws(Malformed) -> [JSONValue] {
    var values: [JSONValue] = []
    try parseItems(closedBy: UInt8(ascii: "]")) { (parser) throws(Malformed) in
      let value = try parser.parseValue()
      if !parser.checksOnlySyntax { values.append(value) }
    }
    return values
  }

  /// Parses comma-separated items from the opening bracket, which is the next byte, to the closing bracket.
  ///
  /// `parseItem` is called for each item, after the whitespace before the item was skipped.
  private mutating func parseItems(
    closedBy closingBracket: UInt8, _ parseItem: (inout JSONParser) throws(Malformed) -> Void
  ) throws(Malformed) {
    depth += 1
    defer { depth -= 1 }
    guard depth <= Self.maxDepth else { throw error(.tooDeep, at: remainingBytes.startIndex) }
    remainingBytes = remainingBytes.dropFirst()
    skipWhitespace()
    while nextByte != closingBracket {
      guard remainingItemCount > 0 else { throw error(.tooManyValues, at: remainingBytes.startIndex) }
      remainingItemCount -= 1
      try parseItem(&self)
      skipWhitespace()
      if nextByte == UInt8(ascii: ",") {
        remainingBytes = remainingBytes.dropFirst()
        skipWhitespace()
        guard allowsTrailingComma || nextByte != closingBracket else { throw errorAtCurrentIndex }
      } else if nextByte != closingBracket {
        throw errorAtCurrentIndex
      }
    }
    remainingBytes = remainingBytes.dropFirst()
  }

  // MARK: Strings

  /// Parses a string from its opening quote, which is the next byte.
  private mutating func parseString() throws(Malformed) -> String {
    remainingBytes = remainingBytes.dropFirst()
    // Most strings have no escape, and are then not copied byte by byte.
    var bytes: ArraySlice<UInt8> = remainingBytes.prefix {
      $0 >= UInt8(ascii: " ") && $0 != UInt8(ascii: "\"") && $0 != UInt8(ascii: "\\")
    }
    remainingBytes = remainingBytes.dropFirst(bytes.count)
    while let byte = remainingBytes.popFirst() {
      switch byte {
      case UInt8(ascii: "\""):
        if checksOnlySyntax { return String(decoding: bytes, as: UTF8.self) }
        guard let text = String(validating: bytes, as: UTF8.self) else { throw errorAtCurrentIndex }
        return text
      case UInt8(ascii: "\\"): bytes += try parseEscape()
      // Control characters must be escaped.
      case 0..<UInt8(ascii: " "): throw error(at: remainingBytes.startIndex - 1)
      default: bytes.append(byte)
      }
    }
    throw errorAtCurrentIndex
  }

  /// The byte that each character after a backslash stands for.
  private static let escapes: [UInt8: UInt8] = Dictionary(
    uniqueKeysWithValues: zip(#""\/bfnrt"#.utf8, "\"\\/\u{8}\u{c}\n\r\t".utf8))

  /// Parses the part of an escape sequence after the backslash, and returns the UTF-8 that it stands for.
  private mutating func parseEscape() throws(Malformed) -> [UInt8] {
    let errorAtStart = errorAtCurrentIndex
    guard let letter = remainingBytes.popFirst() else { throw errorAtStart }
    if letter == UInt8(ascii: "u") { return Array(try parseUnicodeEscape().utf8) }
    guard let byte = Self.escapes[letter] else { throw errorAtStart }
    return [byte]
  }

  /// Parses the digits of a `\u` escape, and also the following escape if the two are a surrogate pair.
  private mutating func parseUnicodeEscape() throws(Malformed) -> String {
    let unit = try parseHexCodeUnit()
    if let scalar = Unicode.Scalar(unit) { return String(scalar) }
    var units = [unit]
    if UTF16.isLeadSurrogate(units[0]), remainingBytes.starts(with: #"\u"#.utf8) {
      remainingBytes = remainingBytes.dropFirst(2)
      units.append(try parseHexCodeUnit())
    }
    if checksOnlySyntax { return String(decoding: units, as: UTF16.self) }
    guard let text = String(validating: units, as: UTF16.self) else { throw errorAtCurrentIndex }
    return text
  }

  private mutating func parseHexCodeUnit() throws(Malformed) -> UInt16 {
    let digits = remainingBytes.prefix(Self.hexDigitsPerCodeUnit)
    guard digits.count == Self.hexDigitsPerCodeUnit else { throw errorAtCurrentIndex }
    var value: UInt16 = 0
    for digit in digits {
      guard let digitValue = Character(Unicode.Scalar(digit)).hexDigitValue else { throw errorAtCurrentIndex }
      value = value << 4 | UInt16(digitValue)
    }
    remainingBytes = remainingBytes.dropFirst(Self.hexDigitsPerCodeUnit)
    return value
  }

  // MARK: Numbers

  private mutating func parseNumber() throws(Malformed) -> JSONValue {
    let start = remainingBytes
    skipByte(anyOf: "-")
    let startsWithZero = nextByte == UInt8(ascii: "0")
    let integerDigitCount = try skipDigits()
    if startsWithZero && integerDigitCount > 1 { throw errorAtCurrentIndex }
    let hasFraction = skipByte(anyOf: ".")
    if hasFraction { try skipDigits() }
    let hasExponent = skipByte(anyOf: "eE")
    if hasExponent {
      skipByte(anyOf: "+-")
      try skipDigits()
    }
    if checksOnlySyntax { return .null }
    let text = String(decoding: start[..<remainingBytes.startIndex], as: UTF8.self)
    if let number = Int64(text) { return .integer(number) }
    if let number = UInt64(text) { return .unsigned(number) }
    guard hasFraction || hasExponent else {
      // An integer beyond 64 bits is kept only if a `Double` represents it exactly.
      return Int128(text).flatMap { Double(exactly: $0) }.map(JSONValue.number) ?? .oversizedInteger
    }
    guard let number = Double(text), number.isFinite else { throw errorAtCurrentIndex }
    return Int64(exactly: number).map(JSONValue.integer) ?? .number(number)
  }

  /// Skips one or more decimal digits, and returns their number.
  @discardableResult
  private mutating func skipDigits() throws(Malformed) -> Int {
    let digits = remainingBytes.prefix { (UInt8(ascii: "0")...UInt8(ascii: "9")).contains($0) }
    guard !digits.isEmpty else { throw errorAtCurrentIndex }
    remainingBytes = remainingBytes.dropFirst(digits.count)
    return digits.count
  }

  /// Skips the next byte if it is one of `bytes`, and returns whether it was skipped.
  @discardableResult
  private mutating func skipByte(anyOf bytes: String) -> Bool {
    guard let nextByte, bytes.utf8.contains(nextByte) else { return false }
    remainingBytes = remainingBytes.dropFirst()
    return true
  }
}
