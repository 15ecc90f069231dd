internal import AMQP
internal import Glibc
internal import SystemSupport
internal import WorkQueue

/// Parsers of options' values; their errors say what is accepted.
enum OptionValue {
  typealias Setter = (inout Settings, String) throws(UsageError) -> Void

  /// For an option that sets a duration.
  static func duration(
    aboveZero: Bool = false, atMost most: Duration? = nil, set: @escaping (inout Settings, Duration) -> Void
  ) -> Setter {
    { (settings, value) throws(UsageError) in
      let duration = try parseDuration(value, atMost: most)
      try throwUsageError(
        if: aboveZero && duration == .zero, reason: "the time is 0", advice: "use more than 0")
      set(&settings, duration)
    }
  }

  static func integer<Number: FixedWidthInteger>(
    in range: ClosedRange<Number>, set: @escaping (inout Settings, Number) -> Void
  ) -> Setter {
    { (settings, value) throws(UsageError) in
      guard let number = Number(value), range.contains(number) else {
        let isOpen = range.upperBound == Number.max && Number.bitWidth == 64
        throw UsageError(
          "invalid number '\(Quoted.escaped(value))'",
          advice: "use \(range.lowerBound) \(isOpen ? "or more" : "to \(range.upperBound)")")
      }
      set(&settings, number)
    }
  }

  /// The list is made when it is used: the table of options is made at each start.
  static func choice<Choice>(
    _ choices: @autoclosure @escaping () -> [(word: String, choice: Choice)],
    set: @escaping (inout Settings, Choice) -> Void
  ) -> Setter {
    { (settings, value) throws(UsageError) in set(&settings, try parseChoice(value, among: choices())) }
  }

  static func parseDuration(
    _ text: String, atLeast least: Duration = .zero, atMost most: Duration? = nil
  ) throws(UsageError) -> Duration {
    guard let duration = Duration(argument: text) else {
      throw UsageError("invalid duration '\(Quoted.escaped(text))'", advice: "use 500ms, 30s, 5m, 2h or 1d")
    }
    guard duration >= least else {
      throw UsageError("'\(text)' is too short", advice: "use \(least.formatted) or more")
    }
    if let most, duration > most {
      throw UsageError("'\(text)' is too long", advice: "use \(Int(most / .seconds(86_400))) days at most")
    }
    return duration
  }

  /// One of these words.
  static func parseChoice<Choice>(_ text: String, among choices: [(word: String, choice: Choice)])
    throws(UsageError)
    -> Choice
  {
    if let found = choices.first(where: { $0.word == text }) { return found.choice }
    let values = choices.map(\.word)
    let list = values.dropLast().joined(separator: ", ")
    throw UsageError("invalid value '\(Quoted.escaped(text))'", advice: "use \(list) or \(values.last ?? "")")
  }

  /// "10/s", "90/m", "5/h".
  static func parseRate(_ text: String) throws(UsageError) -> Throttle.Rate {
    let parts = text.split(separator: "/", omittingEmptySubsequences: false)
    let units: [Substring: Duration] = ["s": .seconds(1), "m": .seconds(60), "h": .seconds(3600)]
    guard parts.count == 2, let tasks = Int(parts[0]), (1...1_000_000).contains(tasks),
      let time = units[parts[1]]
    else { throw UsageError("invalid rate '\(Quoted.escaped(text))'", advice: "use 10/s, 90/m or 5/h") }
    return Throttle.Rate(tasks, in: time)
  }

  /// A number of bytes: `512`, `64k`, `16M`, `2G`, each unit 1024 times the one before.
  static func parseByteCount(_ text: String) throws(UsageError) -> Int64 {
    let number = text.lowercased()
    let shift = ["k": 10, "m": 20, "g": 30][number.suffix(1)] ?? 0
    let digits = shift > 0 ? number.dropLast() : number[...]
    guard digits.utf8.allSatisfy({ (0x30...0x39).contains($0) }), let size = Int64(digits),
      size <= .max >> shift
    else { throw UsageError("invalid size '\(Quoted.escaped(text))'", advice: "use 512, 64k, 16M or 2G") }
    return size << shift
  }

  /// A name with a value: `K=V` and `K: V` are text, `K:=V` is a number, true or false.
  static func parseTableEntry(_ text: String, acceptedForms forms: String) throws(UsageError)
    -> FieldTable.Entry
  {
    // As bytes, since a value need not be UTF-8.
    let bytes = text.octets
    guard let mark = bytes.firstIndex(where: { "=:".utf8.contains($0) }), (1...255).contains(mark),
      let name = String(validating: bytes[..<mark], as: UTF8.self),
      let value = parseFieldValue(bytes[mark...])
    else { throw UsageError("invalid value '\(Quoted.escaped(text))'", advice: "use \(forms)") }
    return FieldTable.Entry(name: name, value: value)
  }

  /// The value behind a name, from the mark on.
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
    // RabbitMQ has no integers beyond 64 bits with a sign, and a floating-point number would change the value.
    guard text.utf8.contains(where: { ".eE".utf8.contains($0) }),
      text.utf8.allSatisfy({ (0x30...0x39).contains($0) || ".-+eE".utf8.contains($0) }),
      let number = Double(text), number.isFinite
    else { return nil }
    return .double(number)
  }

  /// For an option that names a file.
  ///
  /// The path is used byte for byte, except that a leading `~` is the home directory. If a file exists at the
  /// literal path, that file is used, as in workq 1.0.
  static func path(_ set: @escaping (inout Settings, FilePath) -> Void) -> Setter {
    { (settings, value) in
      let path = FilePath(bytes: value.octets)
      guard let expanded = path.expandingTilde else { return set(&settings, path) }
      guard unsafe access(path.cString, F_OK) == 0 else { return set(&settings, expanded) }
      settings.terminalNotes.append("using './\(path)', because it exists, and not '\(expanded)'")
      set(&settings, path)
    }
  }

  /// Text that AMQP sends as a short string: UTF-8 of 255 bytes at most.
  static func parseShortString(_ text: String) throws(UsageError) -> String {
    guard !text.containsEscapedOctets else { throw UsageError("the value is not valid UTF-8") }
    guard text.utf8.count <= 255 else {
      throw UsageError("the value is longer than 255 bytes")
    }
    return text
  }
}
