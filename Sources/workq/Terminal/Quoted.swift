internal import SystemSupport

/// A body as text: Python's repr(), as in the tutorial.
///
/// UTF-8 text is shown as 'text', other bytes as b'bytes'; control characters are escaped.
enum Quoted {
  static func bytes(_ bytes: [UInt8]) -> String {
    let isPlain = bytes.allSatisfy { byte in
      (0x20...0x7e).contains(byte) && byte != UInt8(ascii: "'") && byte != UInt8(ascii: "\\")
    }
    if isPlain { return "'\(String(decoding: bytes, as: UTF8.self))'" }
    guard let text = String(validating: bytes, as: UTF8.self) else {
      let scalars = bytes.reduce(into: "") { $0.unicodeScalars.append(Unicode.Scalar($1)) }
      return "b" + quote(scalars) { $0.value < 0x20 || $0.value > 0x7e }
    }
    return quote(text) { !isPrintable($0) }
  }

  /// The first bytes of a long body in this form, and its length.
  static func truncated(
    _ body: [UInt8], maxBytes most: Int = 100, format form: ([UInt8]) -> String = Quoted.bytes
  ) -> String {
    guard body.count > most else { return form(body) }
    let beginning = PeekReport.droppingIncompleteCharacter(body.prefix(most))
    return "\(form(beginning))… (\(NumberFormat.grouped(body.count)) bytes)"
  }

  /// Text with control characters escaped.
  static func escaped(_ text: String) -> String {
    guard !text.unicodeScalars.allSatisfy(isPrintable) else { return text }
    return text.escapingScalars { isPrintable($0) ? nil : escapeSequence(for: $0) }
  }

  /// `text`, quoted for a shell if necessary.
  static func shellWord(_ text: String) -> String {
    let isPlain = text.utf8.allSatisfy { byte in
      (0x30...0x39).contains(byte) || (0x41...0x5a).contains(byte) || (0x61...0x7a).contains(byte)
        || "_-./:=@%+,".utf8.contains(byte)
    }
    if isPlain && !text.isEmpty { return text }
    // By scalars: a quotation mark and an accent behind it are one character.
    return "'\(text.escapingScalars { $0 == "'" ? #"'\''"# : nil })'"
  }

  private static func quote(_ text: String, escaping mustEscape: (Unicode.Scalar) -> Bool) -> String {
    let scalars = text.unicodeScalars
    let mark: Unicode.Scalar = scalars.contains("'") && !scalars.contains("\"") ? "\"" : "'"
    let escaped = text.escapingScalars { scalar in
      if scalar == mark || scalar == "\\" { return "\\\(scalar)" }
      return mustEscape(scalar) ? escapeSequence(for: scalar) : nil
    }
    return "\(mark)\(escaped)\(mark)"
  }

  private static func escapeSequence(for scalar: Unicode.Scalar) -> String {
    let (letter, width): (String, Int)
    let value = scalar.escapedOctet.map(UInt32.init) ?? scalar.value
    switch value {
    case 9: return #"\t"#
    case 10: return #"\n"#
    case 13: return #"\r"#
    case ...0xff: (letter, width) = ("x", 2)
    case ...0xffff: (letter, width) = ("u", 4)
    default: (letter, width) = ("U", 8)
    }
    let digits = String(value, radix: 16)
    return "\\" + letter + String(repeating: "0", count: width - digits.count) + digits
  }

  private static func isPrintable(_ scalar: Unicode.Scalar) -> Bool {
    if scalar.isASCII { return scalar.value >= 0x20 && scalar.value < 0x7f }
    return switch scalar.properties.generalCategory {
    case .control, .format, .surrogate, .privateUse, .unassigned, .lineSeparator, .paragraphSeparator,
      .spaceSeparator:
      false
    default: true
    }
  }
}

extension String {
  /// The text with a replacement for each scalar that has one.
  func escapingScalars(_ replacement: (Unicode.Scalar) -> String?) -> String {
    // Appending several scalars to its view at once would copy a string each time.
    unicodeScalars.reduce(into: "") { result, scalar in
      if let text = replacement(scalar) { result += text } else { result.unicodeScalars.append(scalar) }
    }
  }
}
