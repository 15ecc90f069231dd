internal import SystemSupport

/// Splits a POSIX shell script into words and operators.
///
/// The tokens only serve to find mistakes in a script, so the lexer accepts any text and never fails. It skips
/// comments and the bodies of here-documents.
struct ShellLexer {
  enum Token: Equatable {
    case word(Word)
    /// A control operator: `;`, `&`, `&&`, `|`, `||`, a parenthesis or a newline.
    case control(String)
    /// A redirection operator. The next token is its target.
    case redirection(replacesStandardInput: Bool)
    /// The `&` of `&>`, which bash reads as part of the redirection that follows, and a POSIX shell as a control operator.
    case ampersandOfRedirection
  }

  struct Word: Equatable {
    /// The word without its quotation marks and command substitutions.
    var bytes: [UInt8] = []
    /// The parameter expansions without `$` and braces: "1" for `$1`, and "1:-none" for `${1:-none}`.
    var parameters: [String] = []
    /// The tokens of each command substitution.
    var substitutions: [[Token]] = []

    var text: String { String(decoding: bytes, as: UTF8.self) }
  }

  /// The depth of nesting at which the rest of a script is ignored, so that recursion cannot overflow the stack.
  static let maxDepth: Int = 64

  private var remaining: ArraySlice<UInt8>
  /// The number of command substitutions that enclose the current position.
  private var depth: Int = 0
  /// The delimiters of the here-documents whose bodies begin after the next newline.
  private var hereDocumentDelimiters: [[UInt8]] = []

  static func tokens(of script: [UInt8]) -> [Token] {
    var lexer = ShellLexer(remaining: script[...])
    return lexer.scanTokens()
  }

  /// Scans to the end of the script or, inside `$(`, to the matching parenthesis.
  private mutating func scanTokens() -> [Token] {
    var tokens: [Token] = []
    var openParentheses = 0
    while let byte = remaining.first {
      switch Unicode.Scalar(byte) {
      case " ", "\t":
        remaining.removeFirst()
      case "\\" where remaining.starts(with: "\\\n".utf8):
        remaining.removeFirst(2)
      case "#":
        _ = scan(upTo: "\n")
      case "\n":
        tokens.append(scanControlOperator())
        skipHereDocuments()
      case "(":
        openParentheses += 1
        tokens.append(scanControlOperator())
      case ")" where depth > 0 && openParentheses == 0:
        remaining.removeFirst()
        return tokens
      case ")":
        openParentheses = max(0, openParentheses - 1)
        tokens.append(scanControlOperator())
      case "&" where remaining.starts(with: "&>".utf8):
        remaining.removeFirst()
        tokens.append(.ampersandOfRedirection)
      case ";", "&", "|":
        tokens.append(scanControlOperator())
      case _ where isAtRedirection:
        tokens += scanRedirection()
      default:
        tokens.append(.word(scanWord()))
      }
    }
    return tokens
  }

  // MARK: Operators

  private mutating func scanControlOperator() -> Token {
    if skip("&&") { return .control("&&") }
    if skip("||") { return .control("||") }
    // In bash, `|&` is a pipe that also carries stderr.
    if skip("|&") { return .control("|") }
    return .control(String(Unicode.Scalar(remaining.removeFirst())))
  }

  /// Whether `<` or `>` comes next, with or without the number of a descriptor before it.
  private var isAtRedirection: Bool {
    guard let byte = remaining.first(where: { !$0.isASCIIDigit }) else { return false }
    return "<>".utf8.contains(byte)
  }

  private mutating func scanRedirection() -> [Token] {
    let descriptor = scan(while: \.isASCIIDigit)
    let symbol = String(decoding: scan { "<>&".utf8.contains($0) }, as: UTF8.self)
    assert(!symbol.isEmpty, "a redirection has an operator")
    let isDescriptorZero = descriptor.isEmpty || descriptor.elementsEqual("0".utf8)
    let token = Token.redirection(replacesStandardInput: isDescriptorZero && symbol.hasPrefix("<"))
    guard symbol == "<<" else { return [token] }
    _ = scan { "- \t".utf8.contains($0) }
    let delimiter = scanWord()
    hereDocumentDelimiters.append(delimiter.bytes)
    return [token, .word(delimiter)]
  }

  private mutating func skipHereDocuments() {
    for delimiter in hereDocumentDelimiters {
      while !remaining.isEmpty {
        let line = scan(through: "\n").drop { $0 == UInt8(ascii: "\t") }
        if line.elementsEqual(delimiter) { break }
      }
    }
    hereDocumentDelimiters = []
  }

  // MARK: Words

  private mutating func scanWord() -> Word {
    var word = Word()
    var isInDoubleQuotes = false
    while let byte = remaining.first {
      if !isInDoubleQuotes, " \t\n;&|()<>".utf8.contains(byte) { break }
      remaining.removeFirst()
      switch Unicode.Scalar(byte) {
      case "\"":
        isInDoubleQuotes.toggle()
      case "'" where !isInDoubleQuotes:
        word.bytes += scan(through: "'")
      case "\\":
        if let escaped = remaining.popFirst() { word.bytes.append(escaped) }
      case "`":
        word.substitutions.append(Self.tokens(of: Array(scan(through: "`"))))
      case "$":
        scanExpansion(into: &word)
      default:
        word.bytes.append(byte)
      }
    }
    return word
  }

  /// Scans what follows a dollar sign.
  private mutating func scanExpansion(into word: inout Word) {
    word.bytes.append(UInt8(ascii: "$"))
    if skip("(") {
      if depth == Self.maxDepth { remaining = [] }
      depth += 1
      word.substitutions.append(scanTokens())
      depth -= 1
    } else if skip("{") {
      let parameter = scan(through: "}")
      word.bytes += parameter
      word.parameters.append(String(decoding: parameter, as: UTF8.self))
    } else if let byte = remaining.first, byte.isASCIIDigit || "@*#".utf8.contains(byte) {
      word.bytes.append(remaining.removeFirst())
      word.parameters.append(String(Unicode.Scalar(byte)))
    }
  }

  // MARK: Bytes

  /// Consumes `text` if it comes next, and returns whether it did.
  private mutating func skip(_ text: String) -> Bool {
    guard remaining.starts(with: text.utf8) else { return false }
    remaining.removeFirst(text.utf8.count)
    return true
  }

  private mutating func scan(while isIncluded: (UInt8) -> Bool) -> ArraySlice<UInt8> {
    let bytes = remaining.prefix(while: isIncluded)
    remaining.removeFirst(bytes.count)
    return bytes
  }

  private mutating func scan(upTo terminator: Unicode.Scalar) -> ArraySlice<UInt8> {
    scan { $0 != UInt8(ascii: terminator) }
  }

  /// Returns the bytes before `terminator`, and consumes the terminator, too.
  private mutating func scan(through terminator: Unicode.Scalar) -> ArraySlice<UInt8> {
    let bytes = scan(upTo: terminator)
    remaining = remaining.dropFirst()
    return bytes
  }
}
