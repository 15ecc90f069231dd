/// Strings that carry bytes which need not be UTF-8, such as arguments and the properties of other programs' messages.
///
/// If the bytes are not valid UTF-8, each byte from 0x80 on is escaped as one of the private-use characters U+10FF80 to
/// U+10FFFF, and `octets` restores the bytes exactly. Valid UTF-8 that contains one of these characters is escaped,
/// too.
extension String {
  package init(octets: [UInt8]) {
    if let text = String(validating: octets, as: UTF8.self), !text.containsEscapedOctets {
      self = text
    } else {
      self.init(String.UnicodeScalarView(octets.map(Unicode.Scalar.init(octet:))))
    }
  }

  /// The bytes that the string stands for, with all escapes undone.
  package var octets: [UInt8] {
    let bytes = Array(utf8)
    guard bytes.contains(Self.escapeLeadByte) else { return bytes }
    return unicodeScalars.flatMap { $0.escapedOctet.map { [$0] } ?? Array(String($0).utf8) }
  }

  /// Whether the string contains escaped bytes, and is therefore not ordinary text.
  package var containsEscapedOctets: Bool { unicodeScalars.contains { $0.escapedOctet != nil } }

  /// The first byte in the UTF-8 encoding of each character that escapes a byte.
  @inlinable package static var escapeLeadByte: UInt8 { 0xf4 }
}

extension Unicode.Scalar {
  private static let escapeBase: UInt32 = 0x10_ff00

  fileprivate init(octet: UInt8) {
    self = (octet < 0x80 ? nil : Unicode.Scalar(Self.escapeBase + UInt32(octet))) ?? Unicode.Scalar(octet)
  }

  /// The byte that this scalar escapes, or nil for an ordinary character.
  package var escapedOctet: UInt8? { value < Self.escapeBase + 0x80 ? nil : UInt8(value - Self.escapeBase) }
}
