internal import SystemSupport
internal import WorkQueue

/// Rewrites a quoted command line with placeholders, as GNU parallel takes it, into the operands of `sh -c`.
///
/// The worker refuses a placeholder in a shell's code, so each one becomes a positional parameter.
enum QuotedLineAdvice {
  /// Returns the code and its arguments, such as `'wc "$1"' sh {}`; nil if the worker would fill no placeholder in the line.
  static func shellOperands(for line: String, work: WorkSettings) -> String? {
    guard let replacement = work.command.replacement else { return nil }
    let placeholders: [String] = Placeholders(in: line.octets, withFields: replacement == .bodyAndFields).all
    var arguments: [String] = []
    var code: String = ""
    var openQuote: Character?
    var remainder: Substring = line[...]
    while let character = remainder.first {
      if let placeholder = placeholders.first(where: remainder.hasPrefix) {
        let index: Int = arguments.firstIndex(of: placeholder) ?? arguments.count
        if index == arguments.count { arguments.append(placeholder) }
        code += expansion(ofParameter: index + 1, inside: openQuote)
        remainder = remainder.dropFirst(placeholder.count)
        continue
      }
      let isEscape: Bool = character == "\\" && openQuote != "'"
      if character == openQuote {
        openQuote = nil
      } else if openQuote == nil, "'\"".contains(character) {
        openQuote = character
      }
      code += remainder.prefix(isEscape ? 2 : 1)
      remainder = remainder.dropFirst(isEscape ? 2 : 1)
    }
    guard !arguments.isEmpty else { return nil }
    return Quoted.escaped(([code, "sh"] + arguments).map(Quoted.shellWord).joined(separator: " "))
  }

  /// Returns the code that inserts a positional parameter without splitting it, at a place with or without an open quote.
  private static func expansion(ofParameter number: Int, inside quote: Character?) -> String {
    if quote == "\"" { return "${\(number)}" }
    let quoted: String = number < 10 ? "\"$\(number)\"" : "\"${\(number)}\""
    return quote == nil ? quoted : "'\(quoted)'"
  }
}
