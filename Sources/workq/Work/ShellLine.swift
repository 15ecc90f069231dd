internal import SystemSupport

/// Writes a command and its stdin as one line that can be pasted into a shell.
enum ShellLine {
  /// Returns the line for a program and its arguments, with a pipe from printf(1) unless `stdin` is nil.
  static func text(arguments: [[UInt8]], stdin: [UInt8]?) -> String {
    let words = arguments.enumerated().map { index, bytes in
      let text = String(octets: bytes)
      // At the start of a command, a shell would take these words for an assignment or for its own keyword.
      let isShellSyntax = index == 0 && (text.contains("=") || text == "time")
      // zsh replaces `=ls` with the path of that program.
      let isPlain = Quoted.shellWord(text) == text && bytes.first != UInt8(ascii: "=")
      return isPlain && !isShellSyntax ? text : quoted(bytes)
    }
    let command = words.joined(separator: " ")
    return stdin.map { "\(printfCommand(writing: $0)) | \(command)" } ?? command
  }

  /// Returns a command that writes the bytes; its format supplies each NUL, because no argument can contain one.
  private static func printfCommand(writing bytes: [UInt8]) -> String {
    let parts = bytes.split(separator: 0, omittingEmptySubsequences: false).map { quoted(Array($0)) }
    if bytes.last == 0 { return #"printf '%s\0' "# + parts.dropLast().joined(separator: " ") }
    let format = parts.map { _ in "%s" }.joined(separator: #"\0"#)
    return "printf \(Quoted.shellWord(format)) \(parts.joined(separator: " "))"
  }

  /// Returns a word in single quotes, with `$'\xHH'` for the bytes that cannot be copied from a terminal.
  private static func quoted(_ bytes: [UInt8]) -> String {
    var word = ""
    var remainder = Array(String(octets: bytes).unicodeScalars)[...]
    while let first = remainder.first {
      let isEscaped = needsEscape(first)
      let run = remainder.prefix { needsEscape($0) == isEscaped }
      remainder.removeFirst(run.count)
      let text = String(String.UnicodeScalarView(run))
      if isEscaped {
        let escapes = text.octets.map { ($0 < 0x10 ? #"\x0"# : #"\x"#) + String($0, radix: 16) }
        word += "$'\(escapes.joined())'"
      } else {
        word += "'\(text.escapingScalars { $0 == "'" ? #"'\''"# : nil })'"
      }
    }
    return word.isEmpty ? "''" : word
  }

  private static func needsEscape(_ scalar: Unicode.Scalar) -> Bool {
    scalar.escapedOctet != nil || scalar.properties.generalCategory == .control
      || scalar.properties.isBidiControl
  }
}
