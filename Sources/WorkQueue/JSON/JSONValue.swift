package import AMQP
internal import SystemSupport

/// A JSON value.
package enum JSONValue: Equatable, Sendable {
  case null
  case boolean(Bool)
  case integer(Int64)
  /// An integer that needs an unsigned 64-bit number.
  case unsigned(UInt64)
  /// An integer that no number type here can represent.
  case oversizedInteger
  case number(Double)
  case text(String)
  case array([JSONValue])
  case object([String: JSONValue])

  /// As JSON, without whitespace; keys are sorted.
  package var encodedBytes: [UInt8] {
    var bytes: [UInt8] = []
    write(to: &bytes)
    return bytes
  }

  func write(to bytes: inout [UInt8]) {
    switch self {
    case .null, .oversizedInteger: bytes += "null".utf8
    case .boolean(let it): bytes += (it ? "true" : "false").utf8
    case .integer(let it): bytes += String(it).utf8
    case .unsigned(let it): bytes += String(it).utf8
    case .number(let it) where !it.isFinite: JSONValue.text("\(it)").write(to: &bytes)
    case .number(let it):
      let whole = it.magnitude < 0x1p53 ? Int64(exactly: it) : nil
      bytes += (whole.map { String($0) } ?? it.largeIntegerText ?? String(it)).utf8
    case .text(let it): Self.write(it, to: &bytes)
    case .array(let it):
      bytes.append(UInt8(ascii: "["))
      for (index, value) in it.enumerated() {
        if index > 0 { bytes.append(UInt8(ascii: ",")) }
        value.write(to: &bytes)
      }
      bytes.append(UInt8(ascii: "]"))
    case .object(let it):
      bytes.append(UInt8(ascii: "{"))
      for (index, entry) in it.sorted(by: { $0.key < $1.key }).enumerated() {
        if index > 0 { bytes.append(UInt8(ascii: ",")) }
        Self.write(entry.key, to: &bytes)
        bytes.append(UInt8(ascii: ":"))
        entry.value.write(to: &bytes)
      }
      bytes.append(UInt8(ascii: "}"))
    }
  }

  /// DEL and the C1 controls are escaped, too, because terminals interpret them.
  private static func write(_ text: String, to bytes: inout [UInt8]) {
    let (quote, backslash) = (UInt8(ascii: "\""), UInt8(ascii: "\\"))
    bytes.append(quote)
    var text = text
    text.withUTF8 { utf8 in
      // What needs no escape is copied in one piece.
      var (start, previous) = (0, UInt8(0))
      for index in 0..<utf8.count {
        let byte = unsafe utf8[index]
        // U+0080 to U+009F are C2 80 to C2 9F.
        let isC1 = byte & 0xe0 == 0x80 && previous == 0xc2
        previous = byte
        guard byte < 0x20 || byte == quote || byte == backslash || byte == 0x7f || isC1 else { continue }
        unsafe bytes.append(contentsOf: utf8[start..<(isC1 ? index - 1 : index)])
        switch byte {
        case quote, backslash: bytes += [backslash, byte]
        case UInt8(ascii: "\n"): bytes += #"\n"#.utf8
        case UInt8(ascii: "\r"): bytes += #"\r"#.utf8
        case UInt8(ascii: "\t"): bytes += #"\t"#.utf8
        default: bytes += #"\u\#(String(0x10000 + Int(byte), radix: 16).dropFirst())"#.utf8  // four digits
        }
        start = index + 1
      }
      unsafe bytes.append(contentsOf: utf8[start...])
    }
    bytes.append(quote)
  }
}

extension JSONValue {
  /// An object without the keys whose values are nil.
  init(omittingNil keys: [String: (any JSONRepresentable)?]) {
    self = .object(keys.compactMapValues { $0?.json })
  }

  subscript(key: String) -> JSONValue? { if case .object(let it) = self { it[key] } else { nil } }
  var text: String? { if case .text(let it) = self { it } else { nil } }
  var intValue: Int? { if case .integer(let it) = self { Int(it) } else { nil } }

  /// A header's value: bytes become base64, a timestamp its seconds since 1970.
  package init(_ field: FieldValue) {
    self =
      switch field {
      case .boolean(let it): .boolean(it)
      case .float(let it): .number(Double(it))
      case .double(let it): .number(it)
      case .decimal(let scale, let it): .text(FieldValue.decimalText(it, scale: scale))
      case .text(let it): .text(it)
      case .octets(let it), .bytes(let it): .text(Base64.encoded(it))
      case .array(let it): .array(it.map { JSONValue($0) })
      case .table(let it): JSONValue(it)
      default: field.integer.map { Int64(exactly: $0).map(Self.integer) ?? .unsigned(UInt64($0)) } ?? .null
      }
  }

  /// The headers by name; of several with the same name only the first, which takes precedence.
  package init(_ table: FieldTable) {
    self = .object(Dictionary(table.entries.map { ($0.name, JSONValue($0.value)) }) { first, _ in first })
  }
}

extension FieldValue {
  /// The digits of a decimal: "3.14".
  package static func decimalText(_ value: UInt32, scale: UInt8) -> String {
    guard scale > 0 else { return "\(value)" }
    let zeros = String(repeating: "0", count: max(0, Int(scale) + 1 - String(value).count))
    let digits = zeros + String(value)
    return "\(digits.dropLast(Int(scale))).\(digits.suffix(Int(scale)))"
  }
}

/// A type with a JSON representation.
package protocol JSONRepresentable {
  var json: JSONValue { get }
}

extension JSONValue: JSONRepresentable {
  package var json: JSONValue { self }
}

extension String: JSONRepresentable {
  package var json: JSONValue { .text(self) }
}

extension Bool: JSONRepresentable {
  package var json: JSONValue { .boolean(self) }
}

extension Double: JSONRepresentable {
  package var json: JSONValue { .number(self) }
}

extension JSONRepresentable where Self: BinaryInteger {
  package var json: JSONValue {
    Int64(exactly: self).map(JSONValue.integer) ?? .unsigned(UInt64(clamping: self))
  }
}

extension Int: JSONRepresentable {}
extension Int32: JSONRepresentable {}
extension Int64: JSONRepresentable {}
extension UInt8: JSONRepresentable {}
extension UInt32: JSONRepresentable {}
extension UInt64: JSONRepresentable {}

extension Duration: JSONRepresentable {
  /// Seconds, to the microsecond.
  package var json: JSONValue { .number((self / .microseconds(1)).rounded() / 1_000_000) }
}
