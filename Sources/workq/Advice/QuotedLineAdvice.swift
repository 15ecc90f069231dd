internal import SystemSupport
internal import WorkQueue

/// Rewrites a quoted command line with placeholders, as GNU parallel takes it, into the operands of `sh -c`.
///
/// The worker refuses a placeholder in a shell's code, so each one becomes a positional parameter.
enum QuotedLineAdvice {
  /// Returns the code and its arguments, such as `'wc "$1"' sh {}`; nil if the command's first word has no placeholder.
  static func shellOperands(for command: [String], work: WorkSettings) -> String? {
    guard let line = command.first, let replacement = work.command.replacement else { return nil }
    var placeholders: [String] = []
    for placeholder in Placeholders(in: line.octets, withFields: replacement == .bodyAndFields).all
    where !placeholders.contains(placeholder) {
      placeholders.append(placeholder)
    }
    guard !placeholders.isEmpty else { return nil }
    // Further words may be passwords, so a command with such words is shown only as a pattern.
    let code: String? = command.count == 1 ? code(for: line, placeholders: placeholders) : nil
    let pattern: String = "... " + placeholders.indices.map(parameter(at:)).joined(separator: " ... ")
    return Quoted.escaped(
      ([code ?? pattern, "sh"] + placeholders).map(Quoted.shellWord).joined(separator: " "))
  }

  private static func parameter(at index: Int) -> String {
    index < 9 ? "\"$\(index + 1)\"" : "\"${\(index + 1)}\""
  }

  /// Returns the line with a parameter for each placeholder.
  ///
  /// The result is nil if a placeholder shares its quotes with other text, which may be JSON or another program's code.
  private static func code(for line: String, placeholders: [String]) -> String? {
    var code: String = ""
    // A piece is a string in quotes, an escaped character, or the text between them.
    for piece in line.matches(of: #/'[^']*'|"(?:[^"\\]|\\.)*"|\\.|[^'"\\]+|./#.dotMatchesNewlines()).map(\.0)
    {
      let isQuoted: Bool = piece.first == "'" || piece.first == "\""
      var text: String = String(piece)
      for (index, placeholder) in placeholders.enumerated() where piece.contains(placeholder) {
        guard !isQuoted || piece.dropFirst().dropLast() == placeholder else { return nil }
        text = isQuoted ? parameter(at: index) : text.replacing(placeholder, with: parameter(at: index))
      }
      code += text
    }
    return code
  }
}
