internal import SystemSupport

/// A word of a variable that systemd expands in `ExecStart`, such as `$WORKQ_COMMAND`.
struct ServiceWord: Equatable {
  private static let shellOperators: [String] = ["|", "||", "|&", "&", "&&", ";"]

  /// The argument that the program gets.
  let text: String
  /// The part of the word before its first quotation mark or backslash.
  private let unquotedPrefix: String

  /// Splits a value at whitespace, and removes quotes and backslashes, as systemd does (`replace_env_argv`).
  ///
  /// Unlike in a shell, a backslash also escapes in single quotes, and a quote need not be closed.
  /// `packaging/try-service` compares this with systemd.
  static func split(_ value: [UInt8]) -> [ServiceWord] {
    var words: [ServiceWord] = []
    var remainingBytes: ArraySlice<UInt8> = value.drop(while: isWhitespace)
    while !remainingBytes.isEmpty {
      words.append(ServiceWord(removingFrom: &remainingBytes))
      remainingBytes = remainingBytes.drop(while: isWhitespace)
    }
    return words
  }

  private init(removingFrom bytes: inout ArraySlice<UInt8>) {
    let prefix: ArraySlice<UInt8> = bytes.prefix { !Self.isWhitespace($0) && !#"'"\"#.utf8.contains($0) }
    unquotedPrefix = String(octets: Array(prefix))
    var argument: [UInt8] = []
    var openQuote: UInt8?
    while let byte = bytes.popFirst(), openQuote != nil || !Self.isWhitespace(byte) {
      if byte == UInt8(ascii: "\\") {
        if let escapedByte = bytes.popFirst() { argument.append(escapedByte) }
      } else if byte == openQuote {
        openQuote = nil
      } else if openQuote == nil, #"'""#.utf8.contains(byte) {
        openQuote = byte
      } else {
        argument.append(byte)
      }
    }
    text = String(octets: argument)
  }

  private static func isWhitespace(_ byte: UInt8) -> Bool { " \t\r\n".utf8.contains(byte) }

  /// Whether a shell would take the word for the beginning of a comment.
  var beginsComment: Bool { unquotedPrefix.utf8.first == UInt8(ascii: "#") }

  /// Whether a shell would take the word for an operator between commands, or for a redirection.
  var isShellSyntax: Bool {
    if Self.shellOperators.contains(text) { return unquotedPrefix == text }
    // A POSIX shell need not know descriptors with several digits, and `800>` is a size for ImageMagick.
    let hasDescriptor: Bool = unquotedPrefix.utf8.first.map("0123456789&".utf8.contains) == true
    return unquotedPrefix.utf8.dropFirst(hasDescriptor ? 1 : 0).first.map("<>".utf8.contains) == true
  }
}
