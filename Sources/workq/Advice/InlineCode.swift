/// Which word of a command line is code for a shell or an interpreter.
enum InlineCode {
  /// The shells whose syntax `ShellParser` understands.
  static let posixShells: [String] = ["sh", "bash", "dash", "ash", "ksh", "mksh", "zsh"]
  static let shells: [String] = posixShells + ["fish", "csh", "tcsh"]
  /// Other programs that run an argument as code, by the option before it.
  private static let optionLetters: [String: Character] = [
    "flock": "c", "node": "e", "perl": "e", "php": "r", "python": "c", "ruby": "e", "runuser": "c",
    "su": "c",
  ]

  /// The letter of the option before a program's code; nil when it takes none.
  static func optionLetter(of name: String) -> Character? {
    // "python3.11" is python.
    shells.contains(name) ? "c" : optionLetters[String(name.prefix { !$0.isNumber })]
  }

  /// A program's arguments up to the code that follows this option; empty when there is none.
  static func argumentsThroughCode(
    of name: String, optionLetter letter: Character, in arguments: ArraySlice<String>
  ) -> ArraySlice<String> {
    // Their command comes after a file or a user.
    let isBehind = ["flock", "runuser", "su"].contains(name)
    let first = isBehind ? arguments.firstIndex(of: "-c") ?? arguments.endIndex : arguments.startIndex
    var (index, hasScript) = (first, false)
    while index < arguments.endIndex, let sign = arguments[index].first, sign == "-" || sign == "+" {
      let option = arguments[index]
      index += 1
      if option == "--" || option == "-" { break }
      let isLong = option.hasPrefix("--")
      hasScript = hasScript || (isLong ? option.hasPrefix("--command") : option.contains(letter))
      // "-o pipefail", "--rcfile FILE", and fish's "-C COMMAND" have an argument.
      let takesArgument =
        isLong
        ? ["--rcfile", "--init-file", "--init-command"].contains(option)
        : option.contains { name == "fish" ? $0 == "C" : $0 == "o" || $0 == "O" }
      if takesArgument { index += 1 }
    }
    return hasScript ? arguments[..<min(index + 1, arguments.endIndex)] : []
  }
}
