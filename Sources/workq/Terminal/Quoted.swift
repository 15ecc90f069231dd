internal import SystemSupport
internal import WorkQueue

/// Quotes and escapes bodies and other untrusted text for display.
enum Quoted {
  /// The printable ASCII characters, from the space to the tilde.
  private static var printableASCII: ClosedRange<UInt32> { 0x20...0x7e }

  /// Returns bytes in the form of Python's `repr()`, which RabbitMQ's tutorial prints.
  ///
  /// UTF-8 text is shown as `'text'`, and other bytes as `b'bytes'`. Control characters are escaped.
  static func bytes(_ bytes: [UInt8]) -> String {
    let isPlain = bytes.allSatisfy { byte in
      printableASCII.contains(UInt32(byte)) && byte != UInt8(ascii: "'") && byte != UInt8(ascii: "\\")
    }
    if isPlain { return "'\(String(decoding: bytes, as: UTF8.self))'" }
    guard let text = String(validating: bytes, as: UTF8.self) else {
      let scalars = bytes.reduce(into: "") { $0.unicodeScalars.append(Unicode.Scalar($1)) }
      return "b" + quote(scalars) { !printableASCII.contains($0.value) }
    }
    return quote(text) { !isPrintable($0) }
  }

  /// Formats a body, or only its beginning followed by its length if it is longer than `maxBytes`.
  static func truncated(
    _ body: [UInt8], maxBytes: Int, format: ([UInt8]) -> String = Quoted.bytes
  ) -> String {
    guard body.count > maxBytes else { return format(body) }
    let beginning = body.prefix(maxBytes).droppingIncompleteLastCharacter
    return "\(format(beginning))… (\(NumberFormat.grouped(body.count)) bytes)"
  }

  /// Returns the text with its unprintable characters escaped, and without quotation marks around it.
  static func escaped(_ text: String) -> String {
    guard !text.unicodeScalars.allSatisfy(isPrintable) else { return text }
    return text.escapingScalars { isPrintable($0) ? nil : escapeSequence(for: $0) }
  }

  /// Returns names in quotation marks, such as "'a', 'b', 'c' and 4 more".
  static func names(_ names: [String], limit: Int = 5) -> String {
    var items = names.prefix(limit).map { "'\(escaped($0))'" }
    if names.count > limit { items.append("\(NumberFormat.grouped(names.count - limit)) more") }
    return list(items, conjunction: "and")
  }

  /// Joins items into a phrase such as "a, b or c".
  static func list(_ items: [String], conjunction: String) -> String {
    guard let last = items.last else { return "" }
    return items.count == 1 ? last : "\(items.dropLast().joined(separator: ", ")) \(conjunction) \(last)"
  }

  /// Returns the text as one word for a POSIX shell, in single quotes if it needs them.
  static func shellWord(_ text: String) -> String {
    let isPlain = text.utf8.allSatisfy { byte in
      switch Unicode.Scalar(byte) {
      case "0"..."9", "A"..."Z", "a"..."z": true
      default: "_-./:=@%+,".utf8.contains(byte)
      }
    }
    if isPlain && !text.isEmpty { return text }
    // This works on scalars, because a quotation mark and a combining accent form one `Character`, which would not be
    // recognised as a quotation mark.
    return "'\(text.escapingScalars { $0 == "'" ? #"'\''"# : nil })'"
  }

  /// Returns whether workq would take the name of a queue for an option, if the name were an operand.
  static func looksLikeOption(_ queue: String) -> Bool {
    queue.utf8.first == UInt8(ascii: "-") || PastedDashAdvice.beginsWithDash(queue)
  }

  /// Returns the arguments that name the only queue of a suggested command, before or after its options.
  static func queueArgument(_ queue: String) -> String {
    looksLikeOption(queue) ? "-q \(shellWord(queue))" : shellWord(queue)
  }

  /// Returns the operands that name several queues, which must be the last arguments of a suggested command.
  static func queueOperands(_ queues: some Collection<String>) -> String {
    let words: String = queues.map(shellWord).joined(separator: " ")
    return queues.contains(where: looksLikeOption) ? "-- \(words)" : words
  }

  /// Encloses text in single quotes, or in double quotes if it contains only single quotes, as Python does.
  private static func quote(_ text: String, escaping mustEscape: (Unicode.Scalar) -> Bool) -> String {
    let scalars = text.unicodeScalars
    let delimiter: Unicode.Scalar = scalars.contains("'") && !scalars.contains("\"") ? "\"" : "'"
    let escaped = text.escapingScalars { scalar in
      if scalar == delimiter || scalar == "\\" { return "\\\(scalar)" }
      return mustEscape(scalar) ? escapeSequence(for: scalar) : nil
    }
    return "\(delimiter)\(escaped)\(delimiter)"
  }

  /// Returns Python's escape sequence for a scalar, or for the original byte if the scalar stands for invalid UTF-8.
  private static func escapeSequence(for scalar: Unicode.Scalar) -> String {
    let value = scalar.escapedOctet.map(UInt32.init) ?? scalar.value
    return switch value {
    case UInt32(UInt8(ascii: "\t")): #"\t"#
    case UInt32(UInt8(ascii: "\n")): #"\n"#
    case UInt32(UInt8(ascii: "\r")): #"\r"#
    case ...0xff: #"\x"# + String(value, radix: 16).zeroPadded(to: 2)
    case ...0xffff: #"\u"# + String(value, radix: 16).zeroPadded(to: 4)
    default: #"\U"# + String(value, radix: 16).zeroPadded(to: 8)
    }
  }

  private static func isPrintable(_ scalar: Unicode.Scalar) -> Bool {
    if scalar.isASCII { return printableASCII.contains(scalar.value) }
    return switch scalar.properties.generalCategory {
    case .control, .format, .surrogate, .privateUse, .unassigned, .lineSeparator, .paragraphSeparator,
      .spaceSeparator:
      false
    default: true
    }
  }
}

extension String {
  /// Returns the text in which each scalar is replaced by the closure's result, unless that result is nil.
  func escapingScalars(_ replacement: (Unicode.Scalar) -> String?) -> String {
    // A replacement is appended to the string, because appending several scalars to its `unicodeScalars` view would
    // copy the whole string each time.
    unicodeScalars.reduce(into: "") { result, scalar in
      if let text = replacement(scalar) { result += text } else { result.unicodeScalars.append(scalar) }
    }
  }
}
