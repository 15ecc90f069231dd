/// Flattens a POSIX shell script into its simple commands.
///
/// Like `ShellLexer`, the parser accepts any text. It reads the head of a `for` loop and the patterns of
/// `case` as commands, which keeps their parameter expansions.
struct ShellParser {
  /// The word that ends a compound command, by the word that begins it.
  private static let terminators: [String: String] = [
    "(": ")", "{": "}", "case": "esac", "for": "done", "if": "fi", "select": "done", "until": "done",
    "while": "done",
  ]
  /// The reserved words after which a command begins.
  private static let connectives: Set<String> = ["!", "do", "elif", "else", "then"]

  private var tokens: ArraySlice<ShellLexer.Token>
  /// The number of compound commands and substitutions that enclose the current position.
  private var depth: Int

  static func commands(of script: [UInt8]) -> [ShellCommand] {
    var parser = ShellParser(tokens: ShellLexer.tokens(of: script)[...], depth: 0)
    return parser.parseList(until: nil)
  }

  /// The text of the next word or control operator.
  private var nextText: String? {
    switch tokens.first {
    case .word(let word): word.text
    case .control(let text): text
    case .redirection, .ampersandOfRedirection, nil: nil
    }
  }

  /// Parses commands up to and including the word `terminator`, or up to the last token.
  private mutating func parseList(until terminator: String?, keyword: String? = nil) -> [ShellCommand] {
    var commands: [ShellCommand] = []
    var lastOperator: String?
    var followsNegation = false
    var negatedIndex: Int?
    // Where the commands begin that a following `&` would put into the background.
    var listStart = 0
    while let token = tokens.first {
      if let terminator, nextText == terminator {
        tokens.removeFirst()
        break
      }
      if case .control(let text) = token, text != "(" {
        tokens.removeFirst()
        if text == "&" {
          for index in listStart..<commands.count { commands[index].isInBackground = true }
        }
        if text == "&" || text == ";" || (text == "\n" && lastOperator == nil) { listStart = commands.count }
        // A line can be continued after an operator.
        if text != "\n" { lastOperator = text }
        continue
      }
      let isNegation = nextText == "!"
      var parsed = parseCommand()
      if lastOperator == "|", commands.last?.copiesInput != true { Self.replaceInput(of: &parsed) }
      if let previous = commands.indices.last {
        if lastOperator == "||" || previous == negatedIndex {
          commands[previous].fallbackCommandName = parsed.last?.name ?? ""
        }
        if lastOperator == "&&" { commands[previous].isFollowedByAnd = true }
      } else if keyword == "while" || keyword == "if", let condition = parsed.indices.last {
        parsed[condition].testedBy = keyword
      }
      commands += parsed
      if followsNegation { negatedIndex = commands.indices.last }
      followsNegation = isNegation
      lastOperator = nil
    }
    return commands
  }

  /// Parses one command of any kind, and consumes at least one token unless none is left.
  private mutating func parseCommand() -> [ShellCommand] {
    if depth >= ShellLexer.maxDepth { tokens = [] }
    depth += 1
    defer { depth -= 1 }
    guard let text = nextText else { return parseSimpleCommand() }
    if Self.connectives.contains(text) {
      tokens.removeFirst()
      return []
    }
    if let terminator = Self.terminators[text] {
      tokens.removeFirst()
      return parseCompoundCommand(keyword: text, terminator: terminator)
    }
    guard let name = parseFunctionHead() else { return parseSimpleCommand() }
    var body = parseCommand()
    for index in body.indices where body[index].enclosingFunction == nil {
      body[index].enclosingFunction = name
    }
    return body
  }

  private mutating func parseCompoundCommand(keyword: String, terminator: String) -> [ShellCommand] {
    // `for name; do` and `for name do` iterate over "$@".
    let iteratesOverArguments = keyword == "for" && nextText != "(" && word(at: 1) != "in"
    let position: Int = tokens.startIndex
    var commands = parseList(until: terminator, keyword: keyword)
    if terminator == "done" {
      for index in commands.indices where commands[index].enclosingLoop == nil {
        commands[index].enclosingLoop = position
      }
    }
    if iteratesOverArguments { commands.insert(ShellCommand(parameters: ["@"]), at: 0) }
    let hasRedirection = !tokens.isEmpty && nextText == nil
    guard hasRedirection else { return commands }
    // The redirections of a compound command have the syntax of a simple command without words.
    let redirections = parseSimpleCommand()
    if redirections.last?.inheritsInput == false { Self.replaceInput(of: &commands) }
    return redirections + commands
  }

  /// Consumes `name()`, `function name` or `function name()`, and returns the name.
  private mutating func parseFunctionHead() -> String? {
    let hasKeyword = word(at: 0) == "function"
    let head = tokens.dropFirst(hasKeyword ? 1 : 0)
    // `name=()` assigns an empty array, and does not define a function.
    guard case .word(let name) = head.first, !name.text.contains("=") else { return nil }
    let afterName = head.dropFirst()
    let hasParentheses = afterName.starts(with: [.control("("), .control(")")])
    guard hasKeyword || hasParentheses else { return nil }
    tokens = afterName.dropFirst(hasParentheses ? 2 : 0).drop { $0 == .control("\n") }
    return name.text
  }

  /// Returns the commands of the command's substitutions, followed by the command itself.
  private mutating func parseSimpleCommand() -> [ShellCommand] {
    var command = ShellCommand()
    var substituted: [ShellCommand] = []
    var isRedirectionTarget = false
    var isOutputRedirection = false
    while let token = tokens.first {
      switch token {
      case .control("(") where isRedirectionTarget:
        // In a process substitution, the commands of `>(…)` read a pipe, and those of `<(…)` the script's stdin.
        var inner = parseProcessSubstitution()
        if isOutputRedirection { Self.replaceInput(of: &inner) }
        substituted += inner
        isRedirectionTarget = false
        continue
      case .control:
        return substituted + [command]
      case .redirection(let replacesStandardInput):
        // `<&0`, `</dev/stdin` and `<"${1:-/dev/stdin}"` keep the input.
        let keepsInput = word(at: 1) == "0" || word(at: 1)?.contains("/dev/stdin") == true
        if replacesStandardInput, !keepsInput { command.inheritsInput = false }
        isRedirectionTarget = true
        isOutputRedirection = !replacesStandardInput
      case .ampersandOfRedirection:
        command.hasAmpersandRedirection = true
      case .word(let word):
        let isAssignment = command.words.isEmpty && word.text.contains("=")
        if !isRedirectionTarget, !isAssignment { command.words.append(word.text) }
        isRedirectionTarget = false
        command.parameters += word.parameters
        for substitution in word.substitutions {
          var parser = ShellParser(tokens: substitution[...], depth: depth)
          for var inner in parser.parseList(until: nil) {
            inner.isInSubstitution = true
            substituted.append(inner)
          }
        }
      }
      tokens.removeFirst()
    }
    return substituted + [command]
  }

  /// Parses a list in parentheses; the redirections after it belong to the enclosing command.
  private mutating func parseProcessSubstitution() -> [ShellCommand] {
    tokens.removeFirst()
    depth += 1
    defer { depth -= 1 }
    return parseList(until: ")")
  }

  private func word(at offset: Int) -> String? {
    guard case .word(let word) = tokens.dropFirst(offset).first else { return nil }
    return word.text
  }

  private static func replaceInput(of commands: inout [ShellCommand]) {
    for index in commands.indices { commands[index].inheritsInput = false }
  }
}
