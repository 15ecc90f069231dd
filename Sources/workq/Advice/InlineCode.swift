/// Finds the word of a command line that is code for a shell or an interpreter.
enum InlineCode {
  /// The shells whose syntax `ShellParser` understands.
  static let posixShells: [String] = ["sh", "bash", "dash", "ash", "ksh", "mksh", "zsh"]
  static let shells: [String] = posixShells + ["fish", "csh", "tcsh"]
  /// The other programs that run an argument as code, each with the letter of the option that precedes the code.
  private static let optionLetters: [String: Character] = [
    "flock": "c", "node": "e", "perl": "e", "php": "r", "python": "c", "ruby": "e", "runuser": "c",
    "su": "c",
  ]

  /// Returns the letter of the option that precedes a program's code, or nil if the program takes no code.
  static func optionLetter(of name: String) -> Character? {
    // A version at the end of the name is ignored, as in "python3.11".
    shells.contains(name) ? "c" : optionLetters[String(name.prefix { !$0.isNumber })]
  }

  /// Returns a program's arguments up to and including its code, which are empty if no option introduces code.
  static func argumentsThroughCode(
    of name: String, optionLetter letter: Character, in arguments: ArraySlice<String>
  ) -> ArraySlice<String> {
    // These programs take a file or a user before the option `-c`.
    let takesOperandFirst = ["flock", "runuser", "su"].contains(name)
    var index = arguments.startIndex
    if takesOperandFirst { index = arguments.firstIndex(of: "-c") ?? arguments.endIndex }
    var hasCodeOption = false
    while index < arguments.endIndex, let sign = arguments[index].first, "-+".contains(sign) {
      let option = arguments[index]
      index += 1
      if option == "--" || option == "-" { break }
      let isCodeOption = option.hasPrefix("--") ? option.hasPrefix("--command") : option.contains(letter)
      if isCodeOption { hasCodeOption = true }
      if takesValue(option, of: name) { index += 1 }
    }
    return hasCodeOption ? arguments[..<min(index + 1, arguments.endIndex)] : []
  }

  /// Returns whether the next word is the option's value, as in `-o pipefail`, `--rcfile FILE` and fish's `-C COMMAND`.
  private static func takesValue(_ option: String, of program: String) -> Bool {
    if option.hasPrefix("--") { return ["--rcfile", "--init-file", "--init-command"].contains(option) }
    let letters: [Character] = program == "fish" ? ["C"] : ["o", "O"]
    return option.contains(where: letters.contains)
  }
}
