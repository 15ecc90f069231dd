internal import AMQP
internal import WorkQueue

/// Formats the body of a task for a message or a table, on one line.
///
/// `BodyExcerpt` chooses the parts of the body, and this type fits them into a width.
enum TaskName {
  /// The number of characters of a task that logs show, which is small because many people can read logs.
  static let logWidth: Int = 40
  private static let maxBytesPerScalar: Int = 4

  /// Returns both ends of the body, without a final newline and without quotation marks, unless it is not UTF-8.
  static func plain(_ body: [UInt8], width: Int) -> String {
    plainText(of: body, width: width).ellipsizedKeepingEnd(toWidth: width)
  }

  /// Returns the beginning of the body, and its end only if that is a path or a URL.
  ///
  /// Paths and URLs differ at their end, but a JSON record or a command line often ends with a password.
  static func forLog(_ body: [UInt8]) -> String {
    let text = plainText(of: body, width: logWidth)
    guard text.displayWidth > logWidth, let path = finalPathOrURL(in: text) else {
      return text.ellipsizedAtEnd(toWidth: logWidth)
    }
    guard path.displayWidth < logWidth * 2 / 3 else { return text.ellipsizedKeepingEnd(toWidth: logWidth) }
    return "\(text.prefix(fittingWidth: logWidth - 1 - path.displayWidth))…\(path)"
  }

  /// Returns whether a name lacks a part of its body, so that other tasks may have the same name.
  static func isShortened(_ name: String) -> Bool { name.unicodeScalars.contains("…") }

  private static func plainText(of body: [UInt8], width: Int) -> String {
    let body = body.last == UInt8(ascii: "\n") ? Array(body.dropLast()) : body
    guard !body.isEmpty else { return "(empty)" }
    let bytes = excerpt(of: body, width: width)
    return String(validating: bytes, as: UTF8.self).map(Quoted.escaped) ?? Quoted.bytes(bytes)
  }

  /// Returns the last word of a text if that word is a URL, a path, or the end of a path with spaces.
  private static func finalPathOrURL(in text: String) -> String? {
    guard let word = text.split(separator: " ").last, let name = word.split(separator: "/").last else {
      return nil
    }
    // These characters separate the fields of a record.
    guard !word.contains(where: #""'{}\,;&|"#.contains) else { return nil }
    // These characters separate a password from its key, but also occur in URLs and in the names of directories.
    let isAbsolute = OutputFileName.isRooted(word) || word.drop(while: \.isLetter).hasPrefix("://")
    guard !(isAbsolute ? name : word).contains(where: ":=".contains) else { return nil }
    if isAbsolute { return String(word) }
    let hasExtension = OutputFileName.hasExtension(name)
    let isPath =
      word == text
      ? hasExtension || name != word
      : hasExtension && OutputFileName.isRooted(text) && !OutputFileName.looksLikeCode(text)
    return isPath ? String(word) : nil
  }

  /// Returns the body in quotation marks, which count towards `width`.
  static func quoted(_ body: [UInt8], width: Int) -> String {
    Quoted.bytes(excerpt(of: body, width: width)).ellipsizedKeepingEnd(toWidth: width)
  }

  private static func excerpt(of body: [UInt8], width: Int) -> [UInt8] {
    BodyExcerpt.make(of: body, maxBytesPerEnd: width * maxBytesPerScalar)
  }

  /// Returns the value of the key `body_start`, which is the first 40 characters, or nil if they are not UTF-8.
  static func start(of body: [UInt8]) -> String? {
    let bytes = BodyExcerpt.beginning(of: body, maxBytes: logWidth * maxBytesPerScalar)
    return String(validating: bytes, as: UTF8.self).map { String($0.prefix(logWidth)) }
  }
}

/// The body of a task, with the line of stderr that says why its command has failed.
struct TaskPreview {
  private static let separator: String = ": "

  private let body: String
  private var errorLine: String?
  /// A long body gets at least the width divided by this number.
  private var bodyDivisor: Int = 2

  /// Creates the preview of a task, with at most `maxBodyWidth` columns of its body.
  init(_ task: Message, maxBodyWidth: Int) {
    body = TaskName.quoted(task.body, width: maxBodyWidth)
    errorLine = TaskHeaders.errorLine(in: task.properties.headers).map(Quoted.escaped)
  }

  /// Creates the preview of a task that stands for others with its error, and so gives that error most of `width`.
  init(ofCause task: Message, maxBodyWidth: Int, width: Int?) {
    self.init(task, maxBodyWidth: maxBodyWidth)
    guard let width, let line = TaskHeaders.errorLine(in: task.properties.headers) else { return }
    bodyDivisor = 4
    let room = width - Self.separator.count - min(body.displayWidth, width / bodyDivisor)
    if line.displayWidth > room {
      errorLine = Quoted.escaped(ErrorPattern.abbreviate(line, ofTask: task.body))
    }
  }

  /// Returns the preview in `width` columns; nil means no limit.
  func text(width: Int?) -> String {
    let width = width ?? .max
    guard let errorLine else { return body.ellipsizedKeepingEnd(toWidth: width) }
    let room = max(0, width - Self.separator.count)
    let shownBody = body.ellipsizedKeepingEnd(
      toWidth: max(room / bodyDivisor + min(1, room % bodyDivisor), room - errorLine.displayWidth))
    return shownBody + Self.separator
      + errorLine.ellipsizedInMiddle(toWidth: room - shownBody.displayWidth)
  }
}
