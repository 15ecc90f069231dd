/// Text that need not be UTF-8: arguments, and the properties of other programs' messages.
///
/// If bytes are no text, each of them that is no ASCII character stands as one of Unicode's last private characters, and
/// `octets` restores them exactly. Text that has such characters itself is treated in the same way.
extension String {
  package init(octets: [UInt8]) {
    if let text = String(validating: octets, as: UTF8.self), !text.containsEscapedOctets {
      self = text
    } else {
      self.init(String.UnicodeScalarView(octets.map(Unicode.Scalar.init(octet:))))
    }
  }

  /// The bytes that the text stands for.
  package var octets: [UInt8] {
    let bytes = Array(utf8)
    guard bytes.contains(Self.escapeLeadByte) else { return bytes }
    return unicodeScalars.flatMap { $0.escapedOctet.map { [$0] } ?? Array(String($0).utf8) }
  }

  /// Whether the bytes were no text.
  package var containsEscapedOctets: Bool { unicodeScalars.contains { $0.escapedOctet != nil } }

  /// The first byte of each of these characters.
  @inlinable package static var escapeLeadByte: UInt8 { 0xf4 }
}

extension Unicode.Scalar {
  private static let escapeBase: UInt32 = 0x10_ff00

  fileprivate init(octet: UInt8) {
    self = (octet < 0x80 ? nil : Unicode.Scalar(Self.escapeBase + UInt32(octet))) ?? Unicode.Scalar(octet)
  }

  /// The byte that it stands for; nil for a character.
  package var escapedOctet: UInt8? { value < Self.escapeBase + 0x80 ? nil : UInt8(value - Self.escapeBase) }
}
