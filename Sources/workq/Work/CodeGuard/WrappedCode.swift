/// A word of a command line that flock(1), su(1), runuser(1) or script(1) passes to `sh -c`.
///
/// Unlike the interpreters of `InlineCode`, these programs accept the option for their code after an operand.
struct WrappedCode {
  /// The short options of su and runuser that take a value, apart from `-c`.
  private static let suValueLetters: String = "gGsuw"

  /// The option that introduces the code, such as "--command".
  let option: String
  /// The word that contains the code.
  let word: String

  /// Returns the code of the program at an index of a command line.
  static func all(ofProgramAt index: Int, in command: [String]) -> [WrappedCode] {
    let arguments = command[(index + 1)...]
    switch CommandScript.basename(of: command[index]) {
    case "flock":
      return code(ofFlock: arguments)
    // With a user as an option, runuser starts no shell, and the other options are those of its command.
    case "runuser" where arguments.prefix(while: { $0 != "--" }).contains(where: namesUser):
      return []
    case "su", "runuser":
      return code(ofSu: arguments)
    // Users also give this name to their own files.
    case "script" where ["script", "/usr/bin/script", "/bin/script"].contains(command[index]):
      let caller = CommandScript.withoutLaunchers(Array(command[..<index])).first
      let isProgram = caller.map { CommandScript.basename(of: $0) == "flock" } ?? true
      return isProgram ? code(in: arguments, valueLetters: "BEIOTmot") : []
    default:
      return []
    }
  }

  private static func namesUser(_ word: String) -> Bool { word.hasPrefix("-u") || word.hasPrefix("--user") }

  /// Finds the code directly after flock's file; a later `--command` belongs to the program that flock runs.
  private static func code(ofFlock arguments: ArraySlice<String>) -> [WrappedCode] {
    var remaining = arguments
    while let word = remaining.popFirst(), word.hasPrefix("-") {
      let endsWithValueLetter = !word.hasPrefix("--") && (word.hasSuffix("w") || word.hasSuffix("E"))
      let isLongValueOption = abbreviates(word, anyOf: ["--timeout", "--wait", "--conflict-exit-code"])
      if endsWithValueLetter || isLongValueOption { remaining = remaining.dropFirst() }
    }
    guard let option = remaining.first, ["-c", "--command"].contains(option) else { return [] }
    return remaining.dropFirst().map { WrappedCode(option: option, word: $0) }
  }

  /// Finds the code in the options of su, or else in the words after `--`, which su passes to the shell.
  private static func code(ofSu arguments: ArraySlice<String>) -> [WrappedCode] {
    let ownCode = code(in: arguments.prefix { $0 != "--" }, valueLetters: suValueLetters)
    // In `-c -- CODE`, su takes the dashes for the value, and the shell then runs the next word.
    if ownCode.last?.word == "", let word = arguments.drop(while: { $0 != "--" }).dropFirst().first {
      return ownCode + [WrappedCode(option: "-c", word: word)]
    }
    guard ownCode.isEmpty else { return ownCode }
    // The shell gets the words after the user's name, and takes the first operand among them for its script.
    var shellArguments = operands(ofSu: arguments).drop { $0 == "-" }
    if shellArguments.first?.hasPrefix("-") == false { shellArguments.removeFirst() }
    guard let code = InlineCode(program: "sh", arguments: shellArguments) else { return [] }
    return code.arguments.map { WrappedCode(option: code.option, word: $0) }
  }

  /// Returns the words that are neither options of su nor their values.
  private static func operands(ofSu arguments: ArraySlice<String>) -> [String] {
    var operands: [String] = []
    var remaining = arguments
    while let word = remaining.popFirst(), word != "--" {
      guard word.hasPrefix("-") else {
        operands.append(word)
        continue
      }
      let takesNextWord: Bool =
        word.hasPrefix("--")
        ? abbreviates(word, anyOf: ["--group", "--supp-group", "--shell", "--whitelist-environment"])
        : word.drop { !suValueLetters.contains($0) }.count == 1
      if takesNextWord { remaining = remaining.dropFirst() }
    }
    return operands + remaining
  }

  /// Finds each spelling that getopt_long(3) accepts; `valueLetters` are the other short options with a value.
  private static func code(in arguments: ArraySlice<String>, valueLetters: String) -> [WrappedCode] {
    zip(arguments, Array(arguments.dropFirst()) + [""]).compactMap { word, nextWord in
      if word.hasPrefix("--") {
        let name = String(word.prefix { $0 != "=" })
        guard abbreviates(name, anyOf: ["--command", "--session-command"]) else { return nil }
        return WrappedCode(option: name, word: name == word ? nextWord : word)
      }
      let rest = word.dropFirst().drop { $0.isLetter && $0 != "c" && !valueLetters.contains($0) }
      guard word.hasPrefix("-"), rest.first == "c" else { return nil }
      return WrappedCode(option: "-c", word: rest == "c" ? nextWord : word)
    }
  }

  private static func abbreviates(_ word: String, anyOf options: [String]) -> Bool {
    word.count > "--".count && options.contains { $0.hasPrefix(word) }
  }
}
