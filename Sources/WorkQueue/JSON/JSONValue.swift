package import AMQP
internal import SystemSupport

/// A JSON value.
package enum JSONValue: Equatable, Sendable {
  case null
  case boolean(Bool)
  case integer(Int64)
  /// An integer that is too large for `Int64`, but fits into `UInt64`.
  case unsigned(UInt64)
  /// A parsed integer that none of the other cases can represent exactly, which is encoded as `null`.
  case oversizedInteger
  case number(Double)
  case text(String)
  case array([JSONValue])
  case object([String: JSONValue])

  /// The magnitude below which a `Double` can represent every integer.
  private static var exactIntegerLimit: Double { 0x1p53 }

  /// The value as JSON text in UTF-8, with sorted keys and without whitespace.
  package var encodedBytes: [UInt8] {
    var bytes: [UInt8] = []
    write(to: &bytes)
    return bytes
  }

  /// Appends `encodedBytes` to a buffer.
  func write(to bytes: inout [UInt8]) {
    switch self {
    case .null, .oversizedInteger: bytes += "null".utf8
    case .boolean(let value): bytes += (value ? "true" : "false").utf8
    case .integer(let value): bytes += String(value).utf8
    case .unsigned(let value): bytes += String(value).utf8
    // JSON has no numbers for infinity and NaN.
    case .number(let value) where !value.isFinite: JSONValue.text("\(value)").write(to: &bytes)
    case .number(let value):
      let integer = value.magnitude < Self.exactIntegerLimit ? Int64(exactly: value) : nil
      bytes += (integer.map { String($0) } ?? value.largeIntegerText ?? String(value)).utf8
    case .text(let text): Self.write(text, to: &bytes)
    case .array(let elements):
      bytes.append(UInt8(ascii: "["))
      for (index, element) in elements.enumerated() {
        if index > 0 { bytes.append(UInt8(ascii: ",")) }
        element.write(to: &bytes)
      }
      bytes.append(UInt8(ascii: "]"))
    case .object(let members):
      bytes.append(UInt8(ascii: "{"))
      for (index, member) in members.sorted(by: { $0.key < $1.key }).enumerated() {
        if index > 0 { bytes.append(UInt8(ascii: ",")) }
        Self.write(member.key, to: &bytes)
        bytes.append(UInt8(ascii: ":"))
        member.value.write(to: &bytes)
      }
      bytes.append(UInt8(ascii: "}"))
    }
  }

  /// The most bytes that one byte of a text takes in a JSON string, as in `\u0001`.
  static var maxEscapeSize: Int { 6 }

  /// Returns the size of the JSON string for a text in UTF-8, with its quotes, without building that string.
  static func encodedSize(ofText utf8: some Sequence<UInt8>) -> Int {
    var size = 2
    var previousByte: UInt8 = 0
    for byte in utf8 {
      switch byte {
      case UInt8(ascii: "\""), UInt8(ascii: "\\"), UInt8(ascii: "\n"), UInt8(ascii: "\r"), UInt8(ascii: "\t"):
        size += 2
      case _ where isASCIIControl(byte): size += maxEscapeSize
      // The escape also replaces the previous byte, which has been counted.
      case _ where isC1Control(previousByte, byte): size += maxEscapeSize - 1
      default: size += 1
      }
      previousByte = byte
    }
    return size
  }

  /// Appends a text as a JSON string.
  ///
  /// DEL and the C1 controls are escaped although JSON does not require that, because terminals interpret them.
  private static func write(_ text: String, to bytes: inout [UInt8]) {
    let quote = UInt8(ascii: "\"")
    let backslash = UInt8(ascii: "\\")
    bytes.append(quote)
    var text = text
    text.withUTF8 { utf8 in
      // Each run of bytes that need no escape is copied in one piece.
      var runStart = 0
      var previousByte: UInt8 = 0
      for index in 0..<utf8.count {
        let byte = unsafe utf8[index]
        let isC1Control = Self.isC1Control(previousByte, byte)
        previousByte = byte
        guard isASCIIControl(byte) || byte == quote || byte == backslash || isC1Control else { continue }
        let runEnd = isC1Control ? index - 1 : index
        unsafe bytes.append(contentsOf: utf8[runStart..<runEnd])
        switch byte {
        case quote, backslash: bytes += [backslash, byte]
        case UInt8(ascii: "\n"): bytes += #"\n"#.utf8
        case UInt8(ascii: "\r"): bytes += #"\r"#.utf8
        case UInt8(ascii: "\t"): bytes += #"\t"#.utf8
        default:
          // The added fifth digit pads the number with zeros, and is dropped again.
          let fourHexDigits = String(0x10000 + Int(byte), radix: 16).dropFirst()
          bytes += #"\u\#(fourHexDigits)"#.utf8
        }
        runStart = index + 1
      }
      unsafe bytes.append(contentsOf: utf8[runStart...])
    }
    bytes.append(quote)
  }

  /// Returns whether a byte is a C0 control or DEL.
  private static func isASCIIControl(_ byte: UInt8) -> Bool { byte < 0x20 || byte == 0x7f }

  /// Returns whether two bytes are the UTF-8 of U+0080 to U+009F, which is C2 80 to C2 9F.
  private static func isC1Control(_ first: UInt8, _ second: UInt8) -> Bool {
    (second & 0xe0) == 0x80 && first == 0xc2
  }
}

extension JSONValue {
  /// Creates an object without the members whose values are nil.
  init(omittingNil members: [String: (any JSONRepresentable)?]) {
    self = .object(members.compactMapValues { $0?.json })
  }

  /// The member with a key, or nil if the value is not an object or has no such member.
  subscript(key: String) -> JSONValue? { if case .object(let members) = self { members[key] } else { nil } }
  var text: String? { if case .text(let text) = self { text } else { nil } }
  var intValue: Int? { if case .integer(let value) = self { Int(value) } else { nil } }

  /// Converts the value of an AMQP header; bytes become base64, and a timestamp becomes its seconds since 1970.
  package init(_ field: FieldValue) {
    self =
      switch field {
      case .boolean(let value): .boolean(value)
      case .float(let value): .number(Double(value))
      case .double(let value): .number(value)
      case .decimal(let scale, let value): .text(FieldValue.decimalText(value, scale: scale))
      case .text(let text): .text(text)
      case .octets(let bytes), .bytes(let bytes): .text(Base64.encoded(bytes))
      case .array(let elements): .array(elements.map { JSONValue($0) })
      case .table(let table): JSONValue(table)
      default: field.integer.map { Int64(exactly: $0).map(Self.integer) ?? .unsigned(UInt64($0)) } ?? .null
      }
  }

  /// Converts an AMQP table to an object.
  ///
  /// If several entries have the same name, only the first entry is kept, because it takes precedence in the table.
  package init(_ table: FieldTable) {
    self = .object(Dictionary(table.entries.map { ($0.name, JSONValue($0.value)) }) { first, _ in first })
  }
}

extension FieldValue {
  /// Formats an AMQP decimal, such as "3.14" for the value 314 with the scale 2.
  package static func decimalText(_ value: Int32, scale: UInt8) -> String {
    guard scale > 0 else { return "\(value)" }
    let sign = value < 0 ? "-" : ""
    let digits = String(value.magnitude).zeroPadded(to: Int(scale) + 1)
    return "\(sign)\(digits.dropLast(Int(scale))).\(digits.suffix(Int(scale)))"
  }
}
