internal import SystemSupport
internal import WorkQueue

/// A word of a command line that a shell or an interpreter runs as code.
///
/// The interpreter can be anywhere in the command line, because any program may be a launcher like sudo(8).
struct CodeWord {
  /// Programs that run another program, which may be in another directory or on another machine.
  private static let launchers: Set<String> = [
    "chroot", "doas", "docker", "env", "flock", "nsenter", "podman", "ssh", "sudo", "systemd-run",
  ]
  /// Programs that launch no other program, and whose options resemble those that introduce code.
  private static let nonLaunchers: Set<String> = ["grep", "rg", "tar"]
  private static let containerPrograms: Set<String> = ["docker", "podman"]
  /// The options of `docker run` and `podman run` whose value often has the name of an interpreter, as in `-u node`.
  private static let containerNameOptions: Set<String> = ["-u", "--user", "--name", "-w", "--workdir"]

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
    let name = CommandScript.basename(of: word)
    guard let previous = earlierWords.last, !InlineCode.posixShells.contains(name) else { return true }
    let callerWords = withoutLocalLaunchers(earlierWords)
    let caller = CommandScript.basename(of: callerWords.first ?? "")
    if nonLaunchers.contains(caller) || word.hasPrefix("-") { return false }
    // The options of `docker run` end at the image, after which they are those of the container's command.
    if containerPrograms.contains(caller), droppingOptions(callerWords.dropFirst(2)).isEmpty {
      return !containerNameOptions.contains(previous)
    }
    let isPath = word.hasPrefix("/") || word.hasPrefix(".")
    let isLaunched = earlierWords.contains { launchers.contains(CommandScript.basename(of: $0)) }
    guard isPath, mayTakeValue(previous), !isLaunched else { return true }
    // The option of an unknown program may also be a flag, before the program that it runs.
    return word.hasSuffix("bin/\(name)") || (try? ProgramPath.checkExecutable(word.octets)) != nil
  }

  /// Removes a prefix such as `nice` or `sudo -u app` from a command, and returns nothing if its end is uncertain.
  private static func withoutLocalLaunchers(_ command: [String]) -> ArraySlice<String> {
    let words = CommandScript.withoutLaunchers(command)[...]
    // In `env -C /data/tar`, the first remaining word is no program.
    if let last = command.dropLast(words.count).last, mayTakeValue(last) { return [] }
    return words.first == "sudo" ? droppingOptions(words.dropFirst()) : words
  }

  /// Removes the leading options from some arguments, each with the word that may be its value.
  private static func droppingOptions(_ arguments: ArraySlice<String>) -> ArraySlice<String> {
    var remaining = arguments
    while let option = remaining.first, option.hasPrefix("-") {
      remaining.removeFirst()
      if mayTakeValue(option), remaining.first?.hasPrefix("-") == false { remaining.removeFirst() }
    }
    return remaining
  }

  private static func mayTakeValue(_ word: String) -> Bool {
    word.hasPrefix("-") && word != "--" && !word.contains("=")
  }
}
