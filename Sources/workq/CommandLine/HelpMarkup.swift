/// Renders the markup of the option tables' texts as plain text.
///
/// Backticks enclose literals, `<n>` is a value, and each line is a paragraph. The generator of the manual turns this
/// markup into mdoc macros, and also the names of options and variables, and references such as workq-work(1).
enum HelpMarkup {
  static let lineWidth: Int = 80

  /// Returns the paragraphs of a text as wrapped and indented lines for a terminal.
  static func lines(_ text: String, indent: Int) -> [String] {
    text.utf8.split(separator: UInt8(ascii: "\n")).flatMap { paragraph in
      wrapped(plainText(String(Substring(paragraph))), indent: indent)
    }
  }

  /// Returns the text with single quotation marks in place of backticks.
  static func plainText(_ text: String) -> String {
    let backtick = UInt8(ascii: "`")
    let quote = UInt8(ascii: "'")
    guard text.utf8.contains(backtick) else { return text }
    return String(decoding: text.utf8.map { $0 == backtick ? quote : $0 }, as: UTF8.self)
  }

  /// Breaks a paragraph into lines of at most `lineWidth` columns.
  ///
  /// The option tables are ASCII, so this counts bytes, which takes a tenth of the time of counting characters.
  private static func wrapped(_ paragraph: String, indent: Int) -> [String] {
    let space = UInt8(ascii: " ")
    let margin = [UInt8](repeating: space, count: indent)
    var lines: [String] = []
    var line = margin
    for word in paragraph.utf8.split(separator: space) {
      if line.count > indent, line.count + 1 + word.count > lineWidth {
        lines.append(String(decoding: line, as: UTF8.self))
        line = margin
      }
      if line.count > indent { line.append(space) }
      line.append(contentsOf: word)
    }
    return lines + [String(decoding: line, as: UTF8.self)]
  }
}
