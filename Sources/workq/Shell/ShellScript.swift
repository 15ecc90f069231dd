/// Finds out how a POSIX shell script expects its input, and whether it leaves work in the background.
///
/// The properties are heuristics by which the worker keeps tasks. Where the text is inconclusive, the script runs.
struct ShellScript {
  private static let testCommands: Set<String> = ["[", "[[", "test"]

  let commands: [ShellCommand]
  private let text: [UInt8]
  /// The options with which the shell is started, on the command line or after `#!`.
  private let shellOptions: [String]

  init(_ text: [UInt8], shellOptions: [String] = []) {
    commands = ShellParser.commands(of: text)
    self.text = text
    self.shellOptions = shellOptions
  }

  // MARK: Arguments

  /// `$1` if the script uses it without a default value, or else the first of `$@` and `$*` that the script uses so.
  var requiredArgument: String? {
    let bodies = Dictionary(grouping: commands, by: \.enclosingFunction)
    let arguments: [String] = (bodies[nil] ?? []).flatMap { command -> [String] in
      let passed: [String] = Self.requiredArguments(of: command)
      guard !passed.isEmpty, let body = bodies[command.name] else { return passed }
      // `main "$@"` is an idiom, and says only as much as `main` says by using its arguments.
      let used: [String] = body.flatMap(Self.requiredArguments(of:))
      return used.isEmpty ? [] : passed + used
    }
    return arguments.contains("$1") ? "$1" : arguments.first
  }

  /// Whether the script may work without arguments, although it uses them.
  var mayRunWithoutArguments: Bool {
    let countsArguments = usedParameters.contains("#")
    let setsArguments = commands.contains { $0.name == "set" && $0.words.contains("--") }
    // A wrapper such as zcat(1) passes its arguments and its stdin on to another program.
    let isWrapper = commands.contains { $0.name == "exec" && $0.parameters.contains { $0.contains("@") } }
    return countsArguments || setsArguments || isWrapper || readsInput
  }

  /// Whether the script uses `$0`, which is the first word after the code of `sh -c`.
  var usesArgumentZero: Bool { usedParameters.contains { $0.hasPrefix("0") } }

  /// Whether the script uses any positional parameter in any way.
  var usesAnyArgument: Bool { usedParameters.compactMap(\.first).contains(where: "0123456789@*#!".contains) }

  private var usedParameters: [String] { commands.flatMap(\.parameters) }

  /// Whether the script may find its task in an argument or in a variable of workq.
  ///
  /// The text is searched, too, because the parser skips here-documents, nested expansions and the code of `trap`.
  var mayFindTask: Bool {
    if usesAnyArgument || commands.contains(where: { [".", "source", "eval", "getopts"].contains($0.name) }) {
      return true
    }
    let parameters: [String] = "0123456789@*".flatMap { ["$\($0)", "${\($0)"] }
    return (["WORKQ_", "ARGV", "argv"] + parameters).contains { text.contains($0.utf8) }
  }

  /// Whether the script uses `$1` in any way.
  var usesArgumentOne: Bool { usedParameters.contains { $0.prefix(while: \.isNumber) == "1" } }

  /// Whether the script may reach any number of arguments; as for `mayFindTask`, the text is searched, too.
  var mayReachAllArguments: Bool {
    // The parser records a `for` without `in` as a use of `$@`.
    usedParameters.contains("@")
      || commands.contains { ["shift", ".", "source", "eval"].contains($0.name) }
      || ["$@", "${@", "$*", "${*", "$#", "${#}", "${!", "ARGV", "argv"].contains { text.contains($0.utf8) }
  }

  private static func requiredArguments(of command: ShellCommand) -> [String] {
    // A test such as `[ "$1" = --verbose ]` checks for an option, which may be absent.
    guard !testCommands.contains(command.name) else { return [] }
    return command.parameters.compactMap { parameter in
      guard let name = parameter.first, "1@*".contains(name) else { return nil }
      // `${1:-x}`, `${1=x}` and `${1+x}` expect that `$1` may be unset, and `${1:?}` fails if it is.
      let modifier = parameter.dropFirst().first { $0 != ":" }
      return modifier.map("-=+?0123456789".contains) == true ? nil : "$\(name)"
    }
  }

  // MARK: Background processes

  /// Whether the script's last command runs in the background, also at the end of a function that the script calls last.
  var endsInBackground: Bool {
    var bodies = Dictionary(grouping: commands, by: \.enclosingFunction)
    var function: String?
    while let last = bodies.removeValue(forKey: function)?.last {
      if last.isInBackground { return true }
      function = last.name
    }
    return false
  }

  /// Whether a command has `&>` although it is meant to run in the foreground, where only bash and its like leave it.
  var hasAmpersandRedirectionInForeground: Bool {
    commands.contains { $0.hasAmpersandRedirection && !$0.isInBackground }
  }

  // MARK: Standard input

  /// Whether the script ignores a last line of stdin that has no newline, or fails because of that line.
  ///
  /// POSIX `read` returns 1 at the end of the input, even if it has read part of a line.
  var skipsUnterminatedLine: Bool { hasReadLoop || dependsOnStatusOfLastRead }

  /// Whether the script has a loop that ends as soon as a `read` of stdin fails.
  var hasReadLoop: Bool { !readsThatEndLoops.isEmpty }

  /// Whether a `read` of stdin has the option `-d`, which replaces the newline as its delimiter.
  var readsToOtherDelimiter: Bool {
    commandsWithScriptInput.filter(Self.isReadOfStandardInput).contains { $0.hasOption(anyOf: "d") }
  }

  /// Whether the end of stdin may reach another program instead of a loop over its lines.
  var mayLeaveInputToOtherProgram: Bool {
    readsThatEndLoops.contains(where: mayEndEarly) || copiesInputElsewhere
  }

  /// Returns whether the loop of a `read` can end before its input does, as a loop over the lines of a header can.
  private func mayEndEarly(loopOf read: ShellCommand) -> Bool {
    let exitCount: Int = commands.count { command in
      // `break 2` may stand in an inner loop.
      command.leavesLoop && (command.enclosingLoop == read.enclosingLoop || command.words == ["break", "2"])
    }
    // The `break` of `read line || break` runs only at the end of the input.
    return read.isFollowedByAnd || exitCount > (read.fallbackCommandName == "break" ? 1 : 0)
  }

  /// Whether a `cat` copies stdin to anything but a `read`, so that the script's loop may serve other input.
  private var copiesInputElsewhere: Bool {
    let readers: [ShellCommand] = commandsWithScriptInput
    return readers.indices.contains { readers[$0].copiesInput && readers[($0 + 1)...].first?.name != "read" }
  }

  private var readsThatEndLoops: [ShellCommand] {
    commandsWithScriptInput.filter(Self.needsNewline).filter { command in
      guard let fallback = command.fallbackCommandName else { return command.testedBy == "while" }
      return fallback == "break"
    }
  }

  /// Only the last reader matters, because an earlier `read` gets a line that further lines follow.
  private var dependsOnStatusOfLastRead: Bool {
    let lastReader = commandsWithScriptInput.last { $0.copiesInput || Self.isReadOfStandardInput($0) }
    guard let read = lastReader, read.name == "read", Self.needsNewline(read) else { return false }
    // Such a script may read only at a terminal, which a worker's command does not have as its stdin.
    guard !testsForTerminal else { return false }
    guard let fallback = read.fallbackCommandName else {
      // bash turns `-e` off in a command substitution.
      return read.testedBy != nil || read.isFollowedByAnd
        || (exitsOnErrorAtLastRead && !read.isInSubstitution)
    }
    let callsExitingFunction = commands.contains { $0.enclosingFunction == fallback && $0.name == "exit" }
    return ["exit", "return"].contains(fallback) || callsExitingFunction
  }

  private var testsForTerminal: Bool {
    commands.contains { Self.testCommands.contains($0.name) && $0.words.contains(["-t", "0"]) }
  }

  /// Whether the shell's option `-e` is turned on before the last `read`, and not turned off.
  private var exitsOnErrorAtLastRead: Bool {
    let earlierCommands: [ShellCommand] = commandsWithScriptInput.reversed().drop { $0.name != "read" }
      .reversed()
    let words =
      shellOptions + earlierCommands.filter { $0.name == "set" }.flatMap { $0.words.prefix { $0 != "--" } }
    let switches = zip(words, Array(words.dropFirst()) + [""]).filter { word, nextWord in
      !word.hasPrefix("--") && (word.contains("e") || nextWord == "errexit")
    }
    return switches.contains { $0.0.hasPrefix("-") } && !switches.contains { $0.0.hasPrefix("+") }
  }

  private static func needsNewline(_ command: ShellCommand) -> Bool {
    // With -n or -N, `read` returns after a number of characters, and needs no newline.
    isReadOfStandardInput(command) && !command.hasOption(anyOf: "nN")
  }

  private var readsInput: Bool {
    commandsWithScriptInput.contains { $0.copiesInput || Self.isReadOfStandardInput($0) }
  }

  /// Whether the script names its stdin, as one does that reads either the file `$1` or /dev/stdin.
  var namesStandardInput: Bool { ["/dev/stdin", "/fd/0", "<&0"].contains { text.contains($0.utf8) } }

  /// The commands whose stdin is the script's, including those in functions that are called with it.
  private var commandsWithScriptInput: [ShellCommand] {
    let replacesOwnInput = commands.contains { $0.words == ["exec"] && !$0.inheritsInput }
    guard !replacesOwnInput else { return [] }
    var bodies = Dictionary(grouping: commands.filter(\.inheritsInput), by: \.enclosingFunction)
    var reached = bodies.removeValue(forKey: nil) ?? []
    var index = 0
    while index < reached.count {
      reached += bodies.removeValue(forKey: reached[index].name) ?? []
      index += 1
    }
    return reached
  }

  private static func isReadOfStandardInput(_ command: ShellCommand) -> Bool {
    // The option -u names another descriptor.
    ["read", "mapfile", "readarray"].contains(command.name) && !command.hasOption(anyOf: "u")
  }
}
