/// The words of a command line that are code for a shell or an interpreter.
struct InlineCode {
  /// What must be known about a program's options to find its code.
  private struct Syntax {
    /// The letters of the options that introduce code.
    let codeLetters: String
    /// Whether the code is the value of such an option, as getopt(3) reads it, and not the first operand as with `sh -c`.
    var isCodeOptionValue: Bool = true
    /// Whether the words after the code are data, even if they begin with a dash.
    var endsAtCode: Bool = false
    /// The letters of the other options with a value, which is the rest of the word or else the next word.
    var valueLetters: String = ""
    /// The letters of the options whose value can only be the rest of the word.
    var attachedValueLetters: String = ""
    /// The letters of the options after which all words are data.
    var finalLetters: String = ""
    var longCodeOptions: [String] = []
    var longValueOptions: [String] = []
  }

  /// The shells whose syntax `ShellParser` understands.
  static let posixShells: [String] = ["sh", "bash", "dash", "ash", "ksh", "mksh", "zsh"]
  static let shells: [String] = posixShells + ["fish", "csh", "tcsh"]
  private static let phpCodeOptions: [String] = [
    "--run", "--process-begin", "--process-code", "--process-end",
  ]

  /// The option that introduces the code, such as "-c".
  let option: String
  /// The program's arguments up to and including the last word of code.
  let arguments: ArraySlice<String>

  /// Finds the code in the arguments of a program; fails if the program is unknown, or no option introduces code.
  init?(program: String, arguments: ArraySlice<String>) {
    guard let syntax = Self.syntax(of: program) else { return nil }
    var remaining = arguments
    var codeOption: String?
    var codeEnd = arguments.startIndex
    var awaitsOperand = false
    while let word = remaining.first, word.hasPrefix("-") || word.hasPrefix("+") {
      remaining.removeFirst()
      guard let role = Self.role(of: word, in: syntax) else { break }
      if role.takesNextWord { remaining = remaining.dropFirst() }
      guard let name = role.codeOption else { continue }
      codeOption = name
      codeEnd = remaining.startIndex
      awaitsOperand = !syntax.isCodeOptionValue && !word.contains("=")
      if syntax.endsAtCode { break }
    }
    guard let codeOption else { return nil }
    if awaitsOperand { codeEnd = remaining.dropFirst().startIndex }
    option = codeOption
    self.arguments = arguments[..<codeEnd]
  }

  /// Returns the option in a word that introduces code, and whether the next word is a value; nil if the options end.
  private static func role(of word: String, in syntax: Syntax) -> (codeOption: String?, takesNextWord: Bool)?
  {
    guard word != "--", word != "-" else { return nil }
    if word.hasPrefix("--") {
      let name = String(word.prefix { $0 != "=" })
      return (syntax.longCodeOptions.contains(name) ? name : nil, syntax.longValueOptions.contains(word))
    }
    var codeOption: String?
    var takesNextWord = false
    // A colon or an equals sign begins a value, as in Perl's `-d:Trace`.
    var letters = word.dropFirst().prefix { !":=".contains($0) }
    while let letter = letters.popFirst() {
      if syntax.finalLetters.contains(letter) { return nil }
      if syntax.attachedValueLetters.contains(letter) { break }
      if syntax.codeLetters.contains(letter) { codeOption = "-\(letter)" }
      guard syntax.isCodeOptionValue else {
        // In `bash -eou pipefail`, the value is the next word although further options follow its letter.
        if syntax.valueLetters.contains(letter) { takesNextWord = true }
        continue
      }
      if codeOption != nil || syntax.valueLetters.contains(letter) {
        return (codeOption, takesNextWord: letters.startIndex == word.endIndex)
      }
    }
    return (codeOption, takesNextWord)
  }

  private static func syntax(of program: String) -> Syntax? {
    if program == "fish" {
      let options = ["--command", "--init-command"]
      return Syntax(
        codeLetters: "cC", valueLetters: "dfop", longCodeOptions: options, longValueOptions: options)
    }
    if shells.contains(program) {
      return Syntax(
        codeLetters: "c", isCodeOptionValue: false, valueLetters: "oO",
        longCodeOptions: ["--command"], longValueOptions: ["--rcfile", "--init-file"])
    }
    // A version at the end of the name is ignored, as in "python3.11".
    return switch program.prefix(while: { !$0.isNumber }) {
    case "node", "nodejs":
      Syntax(
        codeLetters: "ep", isCodeOptionValue: false, valueLetters: "rC",
        longCodeOptions: ["--eval", "--print"],
        longValueOptions: ["--require", "--import", "--input-type"])
    case "perl": Syntax(codeLetters: "eE", valueLetters: "I", attachedValueLetters: "CDFMimx")
    case "php":
      Syntax(
        codeLetters: "BERr", valueLetters: "cd", longCodeOptions: phpCodeOptions,
        longValueOptions: phpCodeOptions + ["--define", "--php-ini"])
    case "python": Syntax(codeLetters: "c", endsAtCode: true, valueLetters: "WX", finalLetters: "m")
    case "ruby": Syntax(codeLetters: "e", valueLetters: "CEIr", attachedValueLetters: "Fix")
    default: nil
    }
  }
}
