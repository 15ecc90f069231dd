/// Finds comments and shell syntax in the variables of a service's file, for which systemd has no such syntax.
///
/// The worker's environment has the variables with their quotes, which show whether a word is meant. A variable counts
/// only if the worker's arguments contain all of its words, because a nested workq inherits the variable.
enum ServiceFileAdvice {
  private static let commentAdvice: String = "a comment needs its own line"

  /// Returns the slip if a comment in `value`, which is that of WORKQ_OPTIONS, has become an operand of the worker.
  static func slip(inOptions value: [UInt8], arguments: [String], of subcommand: Subcommand) -> Slip? {
    let words: [ServiceWord] = ServiceWord.split(value)
    guard words.contains(where: \.beginsComment), let range = arguments.firstRange(of: words.map(\.text))
    else { return nil }
    let operandIndices: [Int] = OptionScanner.wordIndices(in: arguments, options: subcommand.options)
    guard let (_, word) = zip(range, words).first(where: { operandIndices.contains($0) && $1.beginsComment })
    else { return nil }
    // A service may really be running on a queue such as `#general`.
    let mayBeQueue: Bool = word.text.first { $0 != "#" }.map { $0 != "-" } == true
    return Slip(
      reason: "WORKQ_OPTIONS: '\(Quoted.escaped(word.text))' does not begin a comment, but names a queue",
      advice: "\(commentAdvice); if the queue is meant, put it in quotes", isFatal: !mayBeQueue)
  }

  /// Returns a warning about the first word of `value`, which is that of WORKQ_COMMAND, that only a shell would interpret.
  ///
  /// The command is not refused, because one such as `cut -d | -f 2` works.
  static func warning(aboutCommand value: [UInt8], command: [String]) -> String? {
    let words: [ServiceWord] = ServiceWord.split(value)
    guard let word = words.first(where: { $0.beginsComment || $0.isShellSyntax }),
      command.contains(words.map(\.text))
    else { return nil }
    let advice: String = word.beginsComment ? commentAdvice : "use a script, or sh -c '…'"
    // The rest of the word may be a password.
    let syntax: Substring = word.text.prefix(1) + word.text.dropFirst().prefix { "<>|&".contains($0) }
    let omission: String = syntax == word.text ? "" : "..."
    return "WORKQ_COMMAND: the command gets '\(syntax)\(omission)' as an argument, "
      + "because no shell reads the line (\(advice); if the argument is meant, put it in quotes)"
  }

  /// Returns a warning if the queue that WORKQ_QUEUE names seems to end with a comment.
  static func warning(aboutQueue name: String) -> String? {
    // systemd drops the space after a closing quote, so `"mail" # note` becomes `mail# note`.
    guard name.contains(" #") || name.contains("# ") else { return nil }
    return "WORKQ_QUEUE: the '#' is part of the queue's name, '\(Quoted.escaped(name).withoutPasswords)' "
      + "(\(commentAdvice); if the name is meant, use --queue)"
  }

  /// Returns the warnings about those variables of the environment that a worker with these settings uses.
  static func warnings(for settings: Settings) -> [String] {
    let queue: String? = settings.connection.queue == nil ? Environment["WORKQ_QUEUE"] : nil
    let command: [UInt8]? = Environment.path("WORKQ_COMMAND")?.bytes
    return [
      queue.flatMap { warning(aboutQueue: $0) },
      command.flatMap { warning(aboutCommand: $0, command: settings.operands) },
    ].compactMap { $0 }
  }
}
