internal import AMQP
internal import Glibc
internal import SystemSupport
internal import WorkQueue

/// Parsers for the values of options, whose errors say which values are accepted.
enum OptionValue {
  /// A function that parses an option's value and stores the result in the settings.
  typealias Setter = (inout Settings, String) throws(UsageError) -> Void

  private static let maxTasksPerPeriod: Int = 1_000_000
  private static let secondsPerDay: Int = 86_400

  /// Returns the setter for an option whose value is a duration.
  static func duration(
    aboveZero: Bool = false, atMost maximum: Duration? = nil,
    set: @escaping (inout Settings, Duration) -> Void
  ) -> Setter {
    { (settings, value) throws(UsageError) in
      let duration = try parseDuration(value, atMost: maximum)
      try throwUsageError(
        if: aboveZero && duration == .zero, reason: "the time is 0", advice: "use more than 0")
      set(&settings, duration)
    }
  }

  /// Returns the setter for an option whose value is an integer in a range.
  static func integer<Number: FixedWidthInteger>(
    in range: ClosedRange<Number>, set: @escaping (inout Settings, Number) -> Void
  ) -> Setter {
    { (settings, value) throws(UsageError) in
      guard let number = Number(value), range.contains(number) else {
        let isUnbounded = range.upperBound == Number.max && Number.bitWidth == Int64.bitWidth
        let upperLimit = isUnbounded ? "or more" : "to \(range.upperBound)"
        throw UsageError(
          "invalid number '\(Quoted.escaped(value))'", advice: "use \(range.lowerBound) \(upperLimit)")
      }
      set(&settings, number)
    }
  }

  /// Returns the setter for an option whose value is one of several words.
  ///
  /// `choices` is evaluated only if the option is given, because the table of options is built at every start of the
  /// program.
  static func choice<Choice>(
    _ choices: @autoclosure @escaping () -> [(word: String, choice: Choice)],
    set: @escaping (inout Settings, Choice) -> Void
  ) -> Setter {
    { (settings, value) throws(UsageError) in set(&settings, try parseChoice(value, among: choices())) }
  }

  /// Parses a duration such as `500ms` or `5m`, and checks its limits.
  static func parseDuration(
    _ text: String, atLeast minimum: Duration = .zero, atMost maximum: Duration? = nil
  ) throws(UsageError) -> Duration {
    guard let duration = Duration(argument: text) else {
      throw UsageError("invalid duration '\(Quoted.escaped(text))'", advice: "use 500ms, 30s, 5m, 2h or 1d")
    }
    guard duration >= minimum else {
      throw UsageError("'\(text)' is too short", advice: "use \(minimum.formatted) or more")
    }
    if let maximum, duration > maximum {
      let days = Int(maximum / .seconds(secondsPerDay))
      throw UsageError("'\(text)' is too long", advice: "use \(days) days at most")
    }
    return duration
  }

  /// Returns the choice whose word is `text`.
  static func parseChoice<Choice>(
    _ text: String, among choices: [(word: String, choice: Choice)]
  ) throws(UsageError) -> Choice {
    if let found = choices.first(where: { $0.word == text }) { return found.choice }
    let list = Quoted.list(choices.map(\.word), conjunction: "or")
    throw UsageError("invalid value '\(Quoted.escaped(text))'", advice: "use \(list)")
  }

  /// Parses a rate such as `10/s`, `90/m` or `5/h`.
  static func parseRate(_ text: String) throws(UsageError) -> Throttle.Rate {
    let parts = text.split(separator: "/", omittingEmptySubsequences: false)
    let units: [Substring: Duration] = ["s": .seconds(1), "m": .seconds(60), "h": .seconds(3600)]
    guard parts.count == 2, let taskCount = Int(parts[0]), (1...maxTasksPerPeriod).contains(taskCount),
      let period = units[parts[1]]
    else { throw UsageError("invalid rate '\(Quoted.escaped(text))'", advice: "use 10/s, 90/m or 5/h") }
    return Throttle.Rate(taskCount, in: period)
  }

  /// Parses a number of bytes such as `512`, `64k`, `16M` or `2G`, whose units are powers of 1024.
  static func parseByteCount(_ text: String) throws(UsageError) -> Int64 {
    let number = text.lowercased()
    let shift = ["k": 10, "m": 20, "g": 30][number.suffix(1)] ?? 0
    let digits = shift > 0 ? number.dropLast() : number[...]
    guard digits.utf8.allSatisfy(\.isASCIIDigit), let size = Int64(digits), size <= .max >> shift
    else { throw UsageError("invalid size '\(Quoted.escaped(text))'", advice: "use 512, 64k, 16M or 2G") }
    return size << shift
  }

  /// Parses an entry of a field table, in which `K=V` and `K: V` give text, and `K:=V` gives a number or a Boolean.
  static func parseTableEntry(
    _ text: String, acceptedForms forms: String
  ) throws(UsageError) -> FieldTable.Entry {
    // The text is parsed as bytes, because a value need not be UTF-8.
    let bytes = text.octets
    guard let separator = bytes.firstIndex(where: { "=:".utf8.contains($0) }),
      (1...ShortString.maxLength).contains(separator),
      let name = String(validating: bytes[..<separator], as: UTF8.self),
      let value = parseFieldValue(bytes[separator...])
    else { throw UsageError("invalid value '\(Quoted.escaped(text))'", advice: "use \(forms)") }
    return FieldTable.Entry(name: name, value: value)
  }

  /// Parses the separator and the value that follow an entry's name.
  private static func parseFieldValue(_ text: ArraySlice<UInt8>) -> FieldValue? {
    if text.starts(with: ":=".utf8) {
      return parseNumberOrBool(String(decoding: text.dropFirst(2), as: UTF8.self))
    }
    let isHeader = text.starts(with: ": ".utf8)
    guard isHeader || text.starts(with: "=".utf8) else { return nil }
    let value = isHeader ? text.dropFirst().drop { $0 == UInt8(ascii: " ") } : text.dropFirst()
    return String(validating: value, as: UTF8.self).map { .text($0) } ?? .octets(Array(value))
  }

  private static func parseNumberOrBool(_ text: String) -> FieldValue? {
    if let number = Int64(text) { return .int64(number) }
    if let truth = Bool(text) { return .boolean(truth) }
    // An integer that does not fit into `Int64` is refused, because a floating-point number would change its value, and
    // RabbitMQ has no wider integer type (see `JSONValue.asFieldValue()`).
    guard text.utf8.contains(where: { ".eE".utf8.contains($0) }),
      text.utf8.allSatisfy({ $0.isASCIIDigit || ".-+eE".utf8.contains($0) }),
      let number = Double(text), number.isFinite
    else { return nil }
    return .double(number)
  }

  /// Returns the setter for an option whose value is a path.
  ///
  /// The path is used byte for byte, except that a leading `~` is the home directory. If a file exists at the
  /// literal path, that file is used, as it would be by any other program.
  static func path(_ set: @escaping (inout Settings, FilePath) -> Void) -> Setter {
    { (settings, value) in
      var path = FilePath(bytes: value.octets)
      if let expanded = path.expandingTilde {
        let literalPathExists = unsafe access(path.cString, F_OK) == 0
        if literalPathExists {
          settings.terminalNotes.append("using './\(path)', because it exists, and not '\(expanded)'")
        } else {
          path = expanded
        }
      }
      set(&settings, path)
    }
  }

  /// Returns the text if it can be sent as an AMQP short string, which is UTF-8 of at most 255 bytes.
  static func parseShortString(_ text: String) throws(UsageError) -> String {
    guard !text.containsEscapedOctets else { throw UsageError("the value is not valid UTF-8") }
    guard text.utf8.count <= ShortString.maxLength else {
      throw UsageError("the value is longer than \(ShortString.maxLength) bytes")
    }
    return text
  }
}
