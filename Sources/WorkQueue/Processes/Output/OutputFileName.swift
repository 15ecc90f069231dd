internal import Glibc

/// Names the files of `--output-dir`, as `TIME-NAME-ID-RANDOM.log`, with the name and the message ID of the task.
///
/// The time sorts the files, and the random part keeps those of all workers and machines apart. Anybody who can list the
/// directory sees the names, so a task is named only if it is a word, a path or a URL, and only by its last component
/// or its host.
package enum OutputFileName {
  /// The limit for the part that names the task, in bytes, which keeps a name far below `NAME_MAX`.
  private static let maxTaskNameSize: Int = 100
  /// The limit for the message ID, in bytes; a UUID fits, so that a pattern finds it whether it is abbreviated or not.
  private static let maxIDSize: Int = 40
  private static let maxPathSize: Int = 4096
  private static let maxExtensionLength: Int = 5

  /// Returns a new name for a file that is created now; `label` must be a safe part of a file's name.
  static func make(label: String?) -> String {
    // The leading 1, which is dropped, keeps the leading zeros.
    let random = String(UInt64.random(in: 1 << 32..<2 << 32), radix: 16).dropFirst()
    return [currentTime, label, "\(random).log"].compactMap(\.self).joined(separator: "-")
  }

  /// The time in the basic format of ISO 8601, in UTC, which has no colons for scp(1) and tar(1) to misread.
  private static var currentTime: String {
    var now = time(nil)
    var parts = unsafe tm()
    unsafe gmtime_r(&now, &parts)
    var text = [CChar](repeating: 0, count: 32)
    let length = unsafe strftime(&text, text.count, "%Y%m%dT%H%M%SZ", &parts)
    return String(decoding: text.prefix(length).map(UInt8.init(bitPattern:)), as: UTF8.self)
  }

  /// Returns the part of a name that has the name and the message ID of a task; nil if neither can be shown.
  static func label(body: [UInt8], messageID: String?) -> String? {
    let parts = [taskName(forBody: body), messageID.flatMap(idPart)].compactMap(\.self)
    return parts.isEmpty ? nil : parts.joined(separator: "-")
  }

  /// Returns the beginning of a message ID; nil if the ID has a character that is not portable in a file's name.
  private static func idPart(of id: String) -> String? {
    let isPortable = id.unicodeScalars.allSatisfy { $0.isASCII && isSafe($0) && $0 != "+" && $0 != "@" }
    return isPortable && !id.isEmpty ? String(id.prefix(maxIDSize)) : nil
  }

  /// Returns the part of a name that shows a task, in which characters that need quoting are "_"; nil if there is none.
  static func taskName(forBody body: [UInt8]) -> String? {
    guard body.count <= maxPathSize else { return nil }
    let text = String(decoding: Placeholders.droppingTrailingNewline(body), as: UTF8.self)
    guard !looksLikeCode(text), let component = lastComponent(of: text) ?? host(in: text) else { return nil }
    var name = String.UnicodeScalarView(component.unicodeScalars.map { isSafe($0) ? $0 : "_" })
    while String(name).utf8.count > maxTaskNameSize { name.removeFirst() }
    return String(name)
  }

  /// Returns whether a text has several lines, a JSON string, or a command's option.
  package static func looksLikeCode(_ text: String) -> Bool {
    text.contains { $0.isNewline || $0 == "\"" }
      || text.split(separator: " ").dropFirst().contains { $0.first == "-" && $0 != "-" }
  }

  /// Returns a word, or the last component of a path or URL; nil if the text may be a record or a command line.
  private static func lastComponent(of text: String) -> Substring? {
    guard let path = path(in: text), let component = path.split(separator: "/").last else { return nil }
    // These characters separate a password from its user, its key or the next field.
    func hasSeparator(_ text: Substring) -> Bool {
      text.contains { $0.isWhitespace || ":=,;&|".contains($0) }
    }
    guard !hasSeparator(component) else { return nil }
    guard component.unicodeScalars.allSatisfy(isSafe) || hasExtension(component) else { return nil }
    // The directories of a path may have such characters, but the slash could also be part of a password.
    guard isRooted(path) else {
      return hasSeparator(path) || (component != path && component.contains("@")) ? nil : component
    }
    return path.contains(where: \.isWhitespace) && !hasExtension(component) ? nil : component
  }

  /// Returns the path of a URL, without its login, host, query and fragment, and any other text as it is.
  ///
  /// The result is nil if a text with a URL has several words, or if the URL may have a password with a slash.
  private static func path(in text: String) -> Substring? {
    guard let separator = text.firstRange(of: "://") else { return text[...] }
    guard !text.contains(where: \.isWhitespace) else { return nil }
    let authority = text[separator.upperBound...].prefix { !"/?#".contains($0) }
    let rest = text[authority.endIndex...]
    guard !(authority.contains(":") && rest.contains("@")) else { return nil }
    return rest.prefix { $0 != "?" && $0 != "#" }
  }

  /// Returns the host of a URL, without its port; nil if the text may have a login or several fields.
  private static func host(in text: String) -> Substring? {
    guard let separator = text.firstRange(of: "://"), !text.contains(where: { $0 == "@" || $0.isWhitespace })
    else { return nil }
    let authority = text[separator.upperBound...].prefix { !"/?#".contains($0) }
    let host = authority.prefix { $0 != ":" }
    let hasValidPort = authority[host.endIndex...].dropFirst().allSatisfy(\.isNumber)
    return hasValidPort && !host.isEmpty && host.unicodeScalars.allSatisfy(isSafe) ? host : nil
  }

  /// Returns whether a text begins like an absolute path, or like a path in the current or the home directory.
  package static func isRooted(_ text: some StringProtocol) -> Bool {
    ["/", "./", "../", "~/"].contains(where: text.hasPrefix)
  }

  /// Returns whether a name ends like that of a file, such as "cat.jpg".
  package static func hasExtension(_ name: Substring) -> Bool {
    let parts = name.split(separator: ".")
    guard parts.count > 1, let last = parts.last else { return false }
    return last.count <= maxExtensionLength && last.allSatisfy { $0.isLetter || $0.isNumber }
  }

  private static func isSafe(_ scalar: Unicode.Scalar) -> Bool {
    scalar.properties.isAlphabetic || "0123456789._+@-".unicodeScalars.contains(scalar)
  }
}
