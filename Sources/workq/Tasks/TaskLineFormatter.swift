internal import AMQP
internal import WorkQueue

/// Formats each task as one line, for `failed --list`, `peek --list` and a dry run of `move` and `retry`.
struct TaskLineFormatter {
  private static let maxBodyCharacters: Int = 40
  private static let maxBytesPerScalar: Int = 4
  /// The width of the ID column in a wide terminal, which is the length of a UUID.
  private static let fullIDWidth: Int = 36
  private static let shortIDWidth: Int = 9
  private static let ageWidth: Int = 7
  private static let reasonWidth: Int = 22
  private static let minLineWidthForAge: Int = 50
  private static let minLineWidthForFullID: Int = 80
  private static let minLineWidthForAttempts: Int = 100

  /// The width of the terminal, to which lines are cut, or nil if stdout is not a terminal and nothing is cut.
  private let width: Int?
  /// The time from which ages are computed, in seconds since 1970.
  private let now: Int
  private var availableWidth: Int { width ?? .max }
  private var idWidth: Int {
    availableWidth < Self.minLineWidthForFullID ? Self.shortIDWidth : Self.fullIDWidth
  }

  init(width: Int? = Terminal.stdoutWidth, now: Int = WallClock.secondsSince1970) {
    self.width = width
    self.now = now
  }

  var heading: String { line(id: "ID", age: "AGE", attempts: "ATTEMPTS", reason: "REASON", body: "BODY") }

  func line(for task: Delivery) -> String {
    let properties = task.message.properties
    let failure = LastFailure(headers: properties.headers)
    let age = (failure.lastFailureTime ?? properties.timestamp).map { time in
      Duration.seconds(max(0, now - Int(clamping: time))).formatted
    }
    return line(
      id: shortened(properties.messageID, to: idWidth), age: age ?? "-", attempts: "\(failure.attemptCount)",
      reason: shortened(failure.reason, to: Self.reasonWidth), body: Self.preview(of: task))
  }

  /// Escapes the text of a cell, and at a terminal shortens it to the width of its column.
  private func shortened(_ text: String?, to columnWidth: Int) -> String {
    (text.map(Quoted.escaped) ?? "-").ellipsizedInMiddle(toWidth: width == nil ? .max : columnWidth)
  }

  private func line(id: String, age: String, attempts: String, reason: String, body: String) -> String {
    var cells = [id.padded(to: idWidth)]
    if availableWidth >= Self.minLineWidthForAge { cells.append(age.paddedLeft(to: Self.ageWidth)) }
    if availableWidth >= Self.minLineWidthForAttempts {
      cells.append(attempts.paddedLeft(to: "ATTEMPTS".count))
    }
    cells += [reason.padded(to: Self.reasonWidth), body]
    return cells.joined(separator: "  ").ellipsizedAtEnd(toWidth: width)
  }

  /// The option `--list` of `failed` and `peek`.
  static var listOption: Option {
    .flag(
      "list", common: true, summary: "Print a line for each task",
      details:
        "AGE is the time since the last failure, or since publishing. A narrow terminal gets fewer columns."
    ) { $0.listsTasks = true }
  }

  // MARK: Bodies

  /// Returns the start of the body, followed by the last line that a failed command has written to stderr.
  static func preview(of task: Delivery) -> String {
    let body = quotedPrefix(of: task.message.body)
    guard let stderrLine = TaskHeaders.lastStderrLine(in: task.message.properties.headers) else {
      return body
    }
    return "\(body): \(Quoted.escaped(String(stderrLine)))"
  }

  /// Returns the body's first 40 characters, or nil if the start of the body is not UTF-8.
  static func textPrefix(of body: [UInt8]) -> String? {
    let maxBytes = maxBodyCharacters * maxBytesPerScalar
    let bytes = body.count > maxBytes ? PeekReport.droppingIncompleteCharacter(body.prefix(maxBytes)) : body
    return String(validating: bytes, as: UTF8.self).map { String($0.prefix(maxBodyCharacters)) }
  }

  /// Returns the body's first 40 characters, in quotation marks.
  static func quotedPrefix(of body: [UInt8]) -> String {
    prefix(of: body) { Quoted.bytes(Array($0.utf8)) }
  }

  /// Returns a name for a task in messages, which is the body's first 40 characters without a final newline.
  static func displayName(forBody body: [UInt8]) -> String {
    let body = body.last == UInt8(ascii: "\n") ? Array(body.dropLast()) : body
    return body.isEmpty ? "(empty)" : prefix(of: body, formattedBy: Quoted.escaped)
  }

  /// Formats the body's first 40 characters, or quotes its first 40 bytes if it is not UTF-8, and marks a cut with "…".
  private static func prefix(of body: [UInt8], formattedBy format: (String) -> String) -> String {
    guard let text = textPrefix(of: body) else {
      return Quoted.bytes(Array(body.prefix(maxBodyCharacters))) + (body.count > maxBodyCharacters ? "…" : "")
    }
    return format(text) + (text.utf8.count < body.count ? "…" : "")
  }
}
