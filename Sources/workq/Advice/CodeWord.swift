internal import SystemSupport
internal import WorkQueue

/// A word of a command line that a shell or an interpreter runs as code.
///
/// The interpreter can be anywhere in the command line, because any program may be a launcher like sudo(8).
struct CodeWord {
  /// Programs that launch no other program, and whose options resemble those that introduce code.
  private static let nonLaunchers: Set<String> = ["grep", "rg", "tar"]
  /// The options of `docker run` and `podman run` whose value often has the name of an interpreter, as in `-u node`.
  private static let containerNameOptions: Set<String> = ["-u", "--user", "--name"]

  /// The name of the program that gets the code, such as "sh".
  let program: String
  /// The option that introduces the code, such as "-c".
  let option: String
  let text: String

  static func all(in command: [String]) -> [CodeWord] {
    command.indices.flatMap { index -> [CodeWord] in
      let words = code(ofProgramAt: index, in: command)
      return words.isEmpty || mayBeProgram(command[index], after: Array(command[..<index])) ? words : []
    }
  }

  private static func code(ofProgramAt index: Int, in command: [String]) -> [CodeWord] {
    let program = CommandScript.basename(of: command[index])
    if let code = InlineCode(program: program, arguments: command[(index + 1)...]) {
      return code.arguments.map { CodeWord(program: program, option: code.option, text: $0) }
    }
    return WrappedCode.all(ofProgramAt: index, in: command).map {
      CodeWord(program: program, option: $0.option, text: $0.word)
    }
  }

  /// Returns false if a word with the name of an interpreter is evidently data, as in `docker run -w /app/nodejs`.
  private static func mayBeProgram(_ word: String, after earlierWords: [String]) -> Bool {
    let callerWords = CommandScript.withoutLaunchers(earlierWords)
    guard let caller = callerWords.first, let previous = callerWords.last else { return true }
    if nonLaunchers.contains(CommandScript.basename(of: caller)) { return false }
    let name = CommandScript.basename(of: word)
    if InlineCode.posixShells.contains(name) { return true }
    if word.hasPrefix("-") { return false }
    let mayBeOptionValue = previous.hasPrefix("-") && previous != "--" && !previous.contains("=")
    guard mayBeOptionValue else { return true }
    // The option may also be a flag, as in `sudo -E /usr/bin/node`.
    if word.hasPrefix("/") || word.hasPrefix(".") {
      return word.hasSuffix("bin/\(name)") || (try? ProgramPath.checkExecutable(word.octets)) != nil
    }
    let runsContainer = callerWords.contains {
      ["docker", "podman"].contains(CommandScript.basename(of: $0))
    }
    return !(runsContainer && containerNameOptions.contains(previous))
  }
}
