/// A word of a command line that flock(1), su(1), runuser(1) or script(1) passes to `sh -c`.
///
/// Unlike the interpreters of `InlineCode`, these programs accept the option for their code after an operand.
struct WrappedCode {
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
    let ownCode = code(in: arguments.prefix { $0 != "--" }, valueLetters: "gGsuw")
    // In `-c -- CODE`, su takes the dashes for the value, and the shell then runs the next word.
    if ownCode.last?.word == "", let word = arguments.drop(while: { $0 != "--" }).dropFirst().first {
      return ownCode + [WrappedCode(option: "-c", word: word)]
    }
    guard ownCode.isEmpty else { return ownCode }
    // The user's name may come first. A path is the shell's script, and the later words are that script's arguments.
    let shellArguments = arguments.drop { $0 != "--" }.dropFirst()
      .drop { $0 == "-" || !($0.hasPrefix("-") || $0.contains("/")) }
    guard let code = InlineCode(program: "sh", arguments: shellArguments) else { return [] }
    return code.arguments.map { WrappedCode(option: code.option, word: $0) }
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
