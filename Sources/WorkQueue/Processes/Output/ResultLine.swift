internal import SystemSupport

/// One line that a command has written to its `ResultChannel`, with the result or the progress of a task.
///
/// A result is `[#TASK ]STATUS[ retry-in=DURATION][ REASON…]`, or a JSON object with `exit_status` and any of `task`,
/// `retry_in_seconds`, `error` and `body` (or `body_base64`).
///
/// The progress of a running task is `[#TASK ]progress=TEXT`, or an object with `progress` and optionally `task`.
struct ResultLine: Equatable {
  /// The number of the task; nil means the oldest task without a result.
  var taskNumber: Int?
  /// The result, which is treated like a command's exit status; meaningless if `progress` is set.
  var exitStatus: Int32 = 0
  /// The minimum delay before the next attempt.
  var retryDelay: Duration?
  /// Why the task has failed, as text for messages.
  var reason: String?
  /// The task's output, for `--reply` and `--then`.
  var output: [UInt8]?
  /// The progress of a task that still runs; a line that has this value is not a result.
  var progress: String?
}

extension ResultLine {
  /// A line of text with more bytes than this, not counting its newline, is malformed.
  private static let maxLineLength: Int = 4096
  /// The limit for a JSON object, which allows for a body in which each letter of two bytes is escaped, as in `\u043f`.
  private static let maxJSONLineLength: Int = 3 * CommandOutput.maxCapturedStdoutSize + maxLineLength
  /// The number of bytes to which a reason is truncated.
  private static let maxReasonLength: Int = 1024
  /// The number of bytes to which a progress text is truncated.
  private static let maxProgressLength: Int = 100
  private static let maxExitStatus: Int = 255
  /// The keys that a JSON object may have.
  static let jsonKeys: Set<String> = [
    "task", "exit_status", "retry_in_seconds", "error", "body", "body_base64", "progress",
  ]

  private static let space: UInt8 = UInt8(ascii: " ")
  private static let replacementCharacter: Unicode.Scalar = "\u{fffd}"
  private static let retryPrefix: [UInt8] = Array("retry-in=".utf8)
  private static let progressPrefix: [UInt8] = Array("progress=".utf8)

  /// Parses a line without its newline; fails if the line is malformed.
  init?(_ line: ArraySlice<UInt8>) {
    guard line.count <= Self.maxLength(of: line) else { return nil }
    // Most lines consist of a status alone.
    if let status = Self.parseExitStatus(line) {
      self.init(exitStatus: status)
    } else if line.first == UInt8(ascii: "{") {
      self.init(jsonLine: line)
    } else {
      self.init(textLine: line)
    }
  }

  private init?(textLine line: ArraySlice<UInt8>) {
    var remainder = line
    // The line may have ended with CR LF.
    if remainder.last == UInt8(ascii: "\r") { remainder.removeLast() }
    var taskNumber: Int?
    if remainder.first == UInt8(ascii: "#") {
      let digits = Self.popWord(from: &remainder).dropFirst()
      guard let number = Self.parseNumber(digits), number > 0 else { return nil }
      taskNumber = number
    }
    if remainder.starts(with: Self.progressPrefix) {
      let text = remainder.dropFirst(Self.progressPrefix.count)
      self.init(taskNumber: taskNumber, progress: Self.sanitised(text, upTo: Self.maxProgressLength))
      return
    }
    let statusWord = Self.popWord(from: &remainder)
    guard let status = Self.parseExitStatus(statusWord) else { return nil }
    self.init(taskNumber: taskNumber, exitStatus: status)
    if remainder.starts(with: Self.retryPrefix) {
      let text = Self.popWord(from: &remainder).dropFirst(Self.retryPrefix.count)
      guard let delay = Duration(argument: String(decoding: text, as: UTF8.self)) else { return nil }
      retryDelay = delay
    }
    reason = Self.parseReason(remainder)
  }

  private init?(jsonLine line: ArraySlice<UInt8>) {
    guard case .object(var members)? = try? JSONParser.parse(Array(line)) else { return nil }
    let statusValue = members.removeValue(forKey: "exit_status")
    // A failure that names its status by the wrong key must not pass for progress, or the task would count as done.
    if statusValue == nil, members["status"] == nil, let progress = members["progress"] {
      self.init(progress: Self.sanitised(Self.bytes(of: progress)[...], upTo: Self.maxProgressLength))
      if case .integer(let number)? = members["task"] { taskNumber = Int(number) }
      return
    }
    guard case .integer(let status)? = statusValue, status >= 0, status <= Self.maxExitStatus else {
      return nil
    }
    self.init(exitStatus: Int32(status))
    for (key, value) in members {
      switch (key, value) {
      case (_, .null): break
      case ("task", .integer(let number)) where number > 0: taskNumber = Int(number)
      case ("error", .text(let text)): reason = Self.parseReason(Array(text.utf8)[...])
      case ("body", .text(let text)): output = Array(text.utf8)
      case ("body_base64", .text(let text)):
        guard let bytes = Base64.decoded(text) else { return nil }
        output = bytes
      case ("retry_in_seconds", _):
        let text = String(decoding: Self.bytes(of: value), as: UTF8.self)
        guard let delay = Duration(argument: text) else { return nil }
        retryDelay = delay
      default: return nil
      }
    }
  }

  /// Returns the content of a JSON string, or the JSON encoding of any other value.
  private static func bytes(of value: JSONValue) -> [UInt8] {
    if case .text(let text) = value { Array(text.utf8) } else { value.encodedBytes }
  }

  /// Returns the length limit for a line, which depends on whether the line begins like a JSON object.
  static func maxLength(of line: ArraySlice<UInt8>) -> Int {
    line.first == UInt8(ascii: "{") ? maxJSONLineLength : maxLineLength
  }

  /// Removes the first word and the spaces after it, and returns the word.
  private static func popWord(from text: inout ArraySlice<UInt8>) -> ArraySlice<UInt8> {
    let word = text.prefix { $0 != space }
    text = text.dropFirst(word.count).drop { $0 == space }
    return word
  }

  private static func parseExitStatus(_ digits: ArraySlice<UInt8>) -> Int32? {
    guard let number = parseNumber(digits), number <= maxExitStatus else { return nil }
    return Int32(number)
  }

  private static func parseNumber(_ digits: ArraySlice<UInt8>) -> Int? {
    // The digits are checked first, because `Int.init` would also accept a sign.
    guard digits.allSatisfy(\.isASCIIDigit) else { return nil }
    return Int(String(decoding: digits, as: UTF8.self))
  }

  private static func parseReason(_ bytes: ArraySlice<UInt8>) -> String? {
    let text = sanitised(bytes, upTo: maxReasonLength)
    return text.isEmpty ? nil : text
  }

  /// Returns a command's text as one line of at most `maxLength` bytes, truncated between Unicode scalars.
  ///
  /// Control characters and invalid UTF-8 become U+FFFD.
  static func sanitised(_ bytes: ArraySlice<UInt8>, upTo maxLength: Int) -> String {
    var text = String.UnicodeScalarView()
    var length = 0
    for scalar in String(decoding: bytes.prefix(maxLength), as: UTF8.self).unicodeScalars {
      let safeScalar = isControl(scalar) ? replacementCharacter : scalar
      length += UTF8.width(safeScalar)
      if length > maxLength { break }
      text.append(safeScalar)
    }
    // Truncating the bytes may have split the last scalar, which was then decoded as U+FFFD.
    if bytes.count > maxLength, text.last == replacementCharacter { text.removeLast() }
    return String(text)
  }

  private static func isControl(_ scalar: Unicode.Scalar) -> Bool {
    if scalar.isASCII { return scalar < " " || scalar == "\u{7f}" }
    return switch scalar.properties.generalCategory {
    case .control, .format, .lineSeparator, .paragraphSeparator: true
    default: false
    }
  }
}
