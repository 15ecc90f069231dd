internal import Glibc
internal import SystemSupport

/// One line that a command has written to its result channel: `[#TASK ]STATUS[ retry-in=DURATION][ REASON…]`, or an
/// object of JSON with `exit_status` and any of `task`, `retry_in_seconds`, `error` and `body`.
///
/// `status`, `retry_in`, `reason` and `reply` are other names for the same. A line about a task that still runs is
/// `[#TASK ]progress=TEXT`, or an object with `progress` and maybe `task`.
struct ResultLine: Equatable {
  /// The number of the task; nil means the oldest without a result.
  var taskNumber: Int?
  /// Has the meaning of a command's exit status.
  var exitStatus: Int32 = 0
  /// Minimum delay of the next attempt.
  var retryDelay: Duration?
  /// Why it failed, for messages.
  var reason: String?
  /// The answer to the task.
  var output: [UInt8]?
  /// How far the task is, if it still runs: the line is then no result.
  var progress: String?
}

extension ResultLine {
  /// A longer line is malformed; in bytes, without its newline.
  private static let maxLineLength = 4096
  /// A longer reason is cut; in bytes.
  private static let maxReasonLength = 1024
  private static let maxProgressLength = 100
  /// The same for an object, whose reply may be escaped: `\u043f` is a letter of two bytes.
  private static let maxJSONLineLength = 3 * CommandOutput.maxCapturedStdoutSize + maxLineLength

  private static let space = UInt8(ascii: " ")
  private static let retryPrefix = Array("retry-in=".utf8)
  private static let progressPrefix = Array("progress=".utf8)

  /// Parses a line without its newline; nil when it is malformed.
  init?(_ line: ArraySlice<UInt8>) {
    guard line.count <= Self.maxLength(of: line) else { return nil }
    // Most lines are a status alone.
    if let status = Self.parseExitStatus(line) {
      self.init(exitStatus: status)
      return
    }
    if line.first == UInt8(ascii: "{") {
      self.init(jsonLine: line)
      return
    }
    var rest = line
    // A carriage return before the newline.
    if rest.last == UInt8(ascii: "\r") { rest.removeLast() }
    var task: Int?
    if rest.first == UInt8(ascii: "#") {
      guard let number = Self.parseNumber(Self.popWord(from: &rest).dropFirst()), number > 0 else {
        return nil
      }
      task = number
    }
    if rest.starts(with: Self.progressPrefix) {
      let text = rest.dropFirst(Self.progressPrefix.count)
      self.init(taskNumber: task, progress: Self.sanitised(text, upTo: Self.maxProgressLength))
      return
    }
    guard let status = Self.parseExitStatus(Self.popWord(from: &rest)) else { return nil }
    self.init(taskNumber: task, exitStatus: status)
    if rest.starts(with: Self.retryPrefix) {
      let text = Self.popWord(from: &rest).dropFirst(Self.retryPrefix.count)
      guard let span = Duration(argument: String(decoding: text, as: UTF8.self)) else { return nil }
      retryDelay = span
    }
    reason = Self.parseReason(rest)
  }

  private init?(jsonLine line: ArraySlice<UInt8>) {
    guard case .object(var values)? = try? JSONParser.parse(Array(line)) else { return nil }
    let given = values.removeValue(forKey: "exit_status") ?? values.removeValue(forKey: "status")
    if given == nil, let progress = values["progress"] {
      self.init(progress: Self.sanitised(Self.bytes(of: progress)[...], upTo: Self.maxProgressLength))
      if case .integer(let number)? = values["task"] { taskNumber = Int(number) }
      return
    }
    guard case .integer(let status)? = given, (0...255).contains(status) else { return nil }
    self.init(exitStatus: Int32(status))
    for (key, value) in values {
      switch (key, value) {
      case (_, .null): break
      case ("task", .integer(let number)) where number > 0: taskNumber = Int(number)
      case ("error", .text(let text)), ("reason", .text(let text)):
        reason = Self.parseReason(Array(text.utf8)[...])
      case ("body", .text(let text)), ("reply", .text(let text)): output = Array(text.utf8)
      case ("body_base64", .text(let text)), ("reply_base64", .text(let text)):
        guard let bytes = Base64.decoded(text) else { return nil }
        output = bytes
      case ("retry_in_seconds", _), ("retry_in", _):
        guard let span = Duration(argument: String(decoding: Self.bytes(of: value), as: UTF8.self))
        else { return nil }
        retryDelay = span
      default: return nil
      }
    }
  }

  /// A text without its quotation marks, and other values as they are written.
  private static func bytes(of value: JSONValue) -> [UInt8] {
    if case .text(let text) = value { Array(text.utf8) } else { value.encodedBytes }
  }

  /// The maximum length of a line that begins like this one.
  static func maxLength(of line: ArraySlice<UInt8>) -> Int {
    line.first == UInt8(ascii: "{") ? maxJSONLineLength : maxLineLength
  }

  /// Takes the next word, and the blanks after it.
  private static func popWord(from rest: inout ArraySlice<UInt8>) -> ArraySlice<UInt8> {
    let word = rest.prefix { $0 != space }
    rest = rest.dropFirst(word.count).drop { $0 == space }
    return word
  }

  private static func parseExitStatus(_ digits: ArraySlice<UInt8>) -> Int32? {
    parseNumber(digits).flatMap { $0 <= 255 ? Int32($0) : nil }
  }

  private static func parseNumber(_ digits: ArraySlice<UInt8>) -> Int? {
    // Int() also accepts a sign.
    digits.allSatisfy { (0x30...0x39).contains($0) } ? Int(String(decoding: digits, as: UTF8.self)) : nil
  }

  private static func parseReason(_ bytes: ArraySlice<UInt8>) -> String? {
    let text = sanitised(bytes, upTo: maxReasonLength)
    return text.isEmpty ? nil : text
  }

  /// The command's text as one line: sanitized, and cut between characters.
  fileprivate static func sanitised(_ bytes: ArraySlice<UInt8>, upTo limit: Int) -> String {
    var (text, size) = (String.UnicodeScalarView(), 0)
    for scalar in String(decoding: bytes.prefix(limit), as: UTF8.self).unicodeScalars {
      let scalar = isControl(scalar) ? "\u{fffd}" : scalar
      size += UTF8.width(scalar)
      if size > limit { break }
      text.append(scalar)
    }
    // The last character may have been cut.
    if bytes.count > limit, text.last == "\u{fffd}" { text.removeLast() }
    return String(text)
  }

  private static func isControl(_ scalar: Unicode.Scalar) -> Bool {
    if scalar.isASCII { return scalar.value < 0x20 || scalar.value == 0x7f }
    return switch scalar.properties.generalCategory {
    case .control, .format, .lineSeparator, .paragraphSeparator: true
    default: false
    }
  }
}

/// The pipe to which a command writes its results, one per line.
///
/// We keep both of its ends open, so that there is no end of file to wait for, and background processes may keep it
/// open.
final class ResultChannel {
  /// The command's descriptor, and the variable that names it.
  static let childDescriptor: Int32 = 3
  static let environmentEntry = Array("WORKQ_RESULT_FD=3".utf8)
  /// Maximum bytes per read.
  private static let maxBytesPerRead = 65_536

  let readEnd: Int32
  let writeEnd: Int32
  /// The beginning of a line whose end is not read yet.
  private var partialLine: [UInt8] = []
  /// Whether a line was refused: what follows it is not read.
  private(set) var hasRejectedLine = false

  init() throws(SystemError) {
    (readEnd, writeEnd) = try Files.makePipe()
  }

  deinit {
    close(readEnd)
    close(writeEnd)
  }

  /// Reads the lines that are available, a bounded part in each turn, until `take` refuses one.
  ///
  /// - Parameters:
  ///   - turns: the maximum number of reads; 16 get all that a command has left in the pipe.
  ///   - takesRest: whether the last line needs no newline, because the command has ended.
  ///   - take: gets each line, and tells whether it belongs to a task.
  /// - Returns: the reason, if a line was malformed or refused.
  func readLines(
    maxReads turns: Int, includingPartialLine takesRest: Bool = false, accept take: (ResultLine) -> Bool
  ) -> String? {
    guard !hasRejectedLine else { return nil }
    for _ in 0..<turns {
      var searched = partialLine.count
      partialLine += Files.read(Self.maxBytesPerRead, from: readEnd)
      guard partialLine.count > searched else { break }
      var start = 0
      while let end = partialLine[searched...].firstIndex(of: UInt8(ascii: "\n")) {
        if let complaint = process(line: partialLine[start..<end], accept: take) { return complaint }
        (start, searched) = (end + 1, end + 1)
      }
      partialLine.removeFirst(start)
      if partialLine.count > ResultLine.maxLength(of: partialLine[...]) {
        return process(line: partialLine[...], accept: take)
      }
    }
    return takesRest && !partialLine.isEmpty ? process(line: partialLine[...], accept: take) : nil
  }

  private func process(line: ArraySlice<UInt8>, accept take: (ResultLine) -> Bool) -> String? {
    if let line = ResultLine(line), take(line) { return nil }
    hasRejectedLine = true
    return Self.errorMessage(forMalformedLine: line)
  }

  /// The reason for a malformed line, which quotes it.
  static func errorMessage(forMalformedLine line: ArraySlice<UInt8>) -> String {
    let quoted = ResultLine.sanitised(line, upTo: 80)
    let longest = ResultLine.maxLength(of: line)
    let what = line.count > longest ? "a line of more than \(longest) bytes on" : "no result on"
    return "\(what) descriptor \(childDescriptor): '\(quoted)\(line.count > 80 ? "…" : "")'"
  }
}
