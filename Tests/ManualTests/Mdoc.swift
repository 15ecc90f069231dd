/// Texts of the option tables, with the markup of `HelpMarkup`, in mdoc(7).
enum Mdoc {
  /// Paragraphs with the markup of `HelpMarkup`, as lines of mdoc with each macro on its own line.
  static func lines(_ text: String) -> [String] {
    let paragraphs = text.split(separator: "\n").map { paragraph(String($0)) }
    return Array(paragraphs.joined(separator: [".Pp"]))
  }

  private static func paragraph(_ text: String) -> [String] {
    var lines: [String] = []
    var line = ""
    func flush() {
      if line.first == "." || line.first == "'" { line = #"\&"# + line }
      if !line.isEmpty { lines.append(line) }
      line = ""
    }
    for word in words(text) {
      if let macro = macro(word) {
        flush()
        lines.append(macro)
        continue
      }
      if line.count + word.count > 76 { flush() }
      line += line.isEmpty ? word : " \(word)"
      if word.hasSuffix(".") { flush() }
    }
    flush()
    return lines
  }

  /// The words of a text, separated by blanks outside of backticks.
  ///
  /// The title of a section, which is in capitals after "see", becomes one word: `[THE~SPOOL]`.
  private static func words(_ text: String) -> [String] {
    let text = text.replacing(/([Ss]ee) ([A-Z][A-Z, ]+[A-Z])\b/) {
      "\($0.1) [\($0.2.replacing(" ", with: "~"))]"
    }
    var words: [String] = []
    var word = ""
    var isLiteral = false
    for character in text {
      if character == "`" { isLiteral.toggle() }
      if character == " " && !isLiteral {
        if !word.isEmpty { words.append(word) }
        word = ""
      } else {
        word.append(character)
      }
    }
    return word.isEmpty ? words : words + [word]
  }

  /// The line for a word that has a macro, with the punctuation around it; nil for other words.
  private static func macro(_ word: String) -> String? {
    // Most words contain none of these characters, and regular expressions are slow in a debug build.
    guard word.contains(where: { "`-<(_[".contains($0) }) else { return nil }
    let opening = word.prefix { $0 == "(" }
    var core = word.dropFirst(opening.count)
    var closing = ""
    while let last = core.last, ".,;:)".contains(last), !isReference(core) {
      closing = " \(last)\(closing)"
      core = core.dropLast()
    }
    let before = opening.isEmpty ? "" : "( "
    if core.hasPrefix("`"), core.hasSuffix("`") {
      return ".Ql \(before)\(literal(core.dropFirst().dropLast()))\(closing)"
    }
    if let title = core.wholeMatch(of: /\[([A-Z,~]+)\]/) {
      return ".Sx \(before)\(title.1.replacing("~", with: " "))\(closing)"
    }
    if let option = core.wholeMatch(of: /-(-?[\w-]+)=<(\w+)>/) {
      return ".Fl \(before)\(option.1) Ns = Ns Ar \(option.2)\(closing)"
    }
    if let option = core.wholeMatch(of: /-(-[\w-]+|\w)/) { return ".Fl \(before)\(option.1)\(closing)" }
    if let value = core.wholeMatch(of: /<([\w-]+)>/) { return ".Ar \(before)\(value.1)\(closing)" }
    if let page = core.wholeMatch(of: /([\w-]+)\((\d)\)/) {
      return ".Xr \(before)\(page.1) \(page.2)\(closing)"
    }
    if core.wholeMatch(of: /[A-Z]+(?:_[A-Z]+)+/) != nil { return ".Ev \(before)\(core)\(closing)" }
    return nil
  }

  private static func isReference(_ word: Substring) -> Bool { word.wholeMatch(of: /[\w-]+\(\d\)/) != nil }

  private static func literal(_ text: Substring) -> String {
    let escaped = text.replacing(#"\"#, with: #"\e"#).replacing("\"", with: #"\(dq"#)
    if escaped.count == 1, "?!.,;:()[]|".contains(escaped) { return #"\&\#(escaped)"# }
    return escaped.contains(" ") ? "\"\(escaped)\"" : String(escaped)
  }
}
