extension String {
  /// The text with "?" for each control character and newline, for messages that contain untrusted text.
  package var sanitized: String { isPrintableASCII ? self : replacingControlCharacters { _ in "?" } }

  /// Whether the text consists only of printable ASCII characters, and is therefore one line.
  package var isPrintableASCII: Bool { utf8.allSatisfy { (0x20..<0x7f).contains($0) } }

  /// Returns the text with a replacement for each character that can move the cursor or end a line.
  ///
  /// These are the C0 and C1 controls, DEL, and Unicode's line and paragraph separators. An escaped byte (see
  /// `init(octets:)`) becomes U+FFFD.
  package func replacingControlCharacters(_ replacement: (UInt32) -> String) -> String {
    unicodeScalars.reduce(into: "") { result, scalar in
      switch scalar.value {
      case 0..<0x20, 0x7f...0x9f, 0x2028...0x2029: result += replacement(scalar.value)
      case _ where scalar.escapedOctet != nil: result += "\u{fffd}"
      default: result.unicodeScalars.append(scalar)
      }
    }
  }
}
