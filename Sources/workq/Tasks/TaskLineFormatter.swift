internal import AMQP
internal import WorkQueue

/// Tasks as one line each: for `failed --list`, `peek --list` and a dry run of `move` and `retry`.
struct TaskLineFormatter {
  private static let maxBodyCharacters = 40
  private static let reasonWidth = 22

  /// The width that lines are cut to; nil means in full.
  private let width: Int?
  /// Seconds since 1970.
  private let now: Int
  private var idWidth: Int { width ?? .max < 80 ? 9 : 36 }

  /// `width` is that of the terminal, nil without one; `now` is in seconds since 1970.
  init(width: Int? = Terminal.stdoutWidth, now: Int = WallClock.secondsSince1970) {
    (self.width, self.now) = (width, now)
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

  /// At a terminal, all columns must fit; elsewhere the text is in full.
  private func shortened(_ text: String?, to columnWidth: Int) -> String {
    (text.map(Quoted.escaped) ?? "-").ellipsizedInMiddle(toWidth: width == nil ? .max : columnWidth)
  }

  private func line(
    id: String, age: String, attempts: String, reason: String, body: String
  ) -> String {
    var cells = [id.padded(to: idWidth)]
    if width ?? .max >= 50 { cells.append(age.paddedLeft(to: 7)) }
    if width ?? .max >= 100 { cells.append(attempts.paddedLeft(to: "ATTEMPTS".count)) }
    cells += [reason.padded(to: Self.reasonWidth), body]
    return cells.joined(separator: "  ").ellipsizedAtEnd(toWidth: width)
  }

  /// For `failed` and `peek`.
  static var listOption: Option {
    .flag(
      "list", common: true, summary: "Print a line for each task",
      details:
        "AGE is the time since the last failure, or since publishing. A narrow terminal gets fewer columns."
    ) { $0.listsTasks = true }
  }

  // MARK: Bodies

  /// The beginning of the body, and the last line that a failed command has written to stderr.
  static func preview(of task: Delivery) -> String {
    let body = quotedPrefix(of: task.message.body)
    return TaskHeaders.lastStderrLine(in: task.message.properties.headers).map {
      "\(body): \(Quoted.escaped(String($0)))"
    } ?? body
  }

  /// The body's first 40 characters; nil if it is not UTF-8.
  static func textPrefix(of body: [UInt8]) -> String? {
    // A scalar has at most four bytes.
    let most = maxBodyCharacters * 4
    let bytes = body.count > most ? PeekReport.droppingIncompleteCharacter(body.prefix(most)) : body
    return String(validating: bytes, as: UTF8.self).map { String($0.prefix(maxBodyCharacters)) }
  }

  /// The body's first 40 characters, in quotes.
  static func quotedPrefix(of body: [UInt8]) -> String {
    prefix(of: body) { Quoted.bytes(Array($0.utf8)) }
  }

  /// The body's first 40 characters as the task's name, without a newline at the end.
  static func displayName(forBody body: [UInt8]) -> String {
    let body = body.last == UInt8(ascii: "\n") ? Array(body.dropLast()) : body
    return body.isEmpty ? "(empty)" : prefix(of: body, formattedBy: Quoted.escaped)
  }

  /// The first 40 characters in this form, or as many bytes if the body is not UTF-8.
  private static func prefix(of body: [UInt8], formattedBy form: (String) -> String) -> String {
    guard let text = textPrefix(of: body) else {
      return Quoted.bytes(Array(body.prefix(maxBodyCharacters))) + (body.count > maxBodyCharacters ? "…" : "")
    }
    return form(text) + (text.utf8.count < body.count ? "…" : "")
  }
}
