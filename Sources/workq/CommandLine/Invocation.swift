internal import AMQP
internal import SystemSupport

/// A parsed command line.
enum Invocation {
  case print(String)
  case run(Subcommand, Settings)

  /// The options of all subcommands, which can also precede the subcommand.
  static var commonOptionGroups: [OptionGroup] { [.connection, .output] }

  /// Parses the arguments after the program's name.
  ///
  /// - Throws: `usage`, in one line that says what is accepted or which help to read.
  static func parse(_ arguments: [String]) throws(Failure) -> Invocation {
    guard let first = arguments.first else { return .print(Help.text(for: nil, isShort: true)) }
    if first == ShellCompletions.hiddenSubcommand {
      return .print(ShellCompletions.candidates(for: arguments.dropFirst()))
    }
    let options = (commonOptionGroups + [.program]).flatMap(\.options)
    var parser = CommandLineParser(
      arguments: arguments, scanner: OptionScanner(arguments: arguments[...], options: options))
    do throws(UsageError) { return try parser.parse() } catch {
      throw Failure(.usage, message: "\(error.reason) (\(error.advice ?? parser.defaultAdvice))")
    }
  }
}

/// Takes the arguments one by one, and then checks what only all of them together say.
private struct CommandLineParser {
  let arguments: [String]
  var scanner: OptionScanner
  var subcommand: Subcommand?
  var settings = Settings()
  var givenOptions: [Option] = []
  /// The queue before the `--` of a command.
  var queueOperand: String?
  var hasScannedAllArguments = false

  var acceptsTaskWords: Bool { if case .taskWords = subcommand?.operands { true } else { false } }

  mutating func parse() throws(UsageError) -> Invocation {
    while let token = try nextToken() {
      switch token {
      case .option(let option, let value, let isShort):
        if let answer = try applyOption(option, value: value, isShort: isShort) { return .print(answer) }
      case .word("help") where subcommand == nil:
        if let word = scanner.remainingArguments.first, word.utf8.first != UInt8(ascii: "-"), word != "help" {
          try handleWord(word)
        }
        return .print(Help.text(for: subcommand, isShort: false))
      case .word(let word): try handleWord(word)
      }
    }
    hasScannedAllArguments = true
    guard let subcommand else { throw UsageError("no subcommand was given") }
    try resolveOperands(of: subcommand)
    try Option.validateCombination(givenOptions)
    try subcommand.validate(&settings)
    if acceptsTaskWords { TaskWordAdvice.reportOptionsInTask(&settings) }
    return .run(subcommand, settings)
  }

  /// Scans the next option or word, and records its position in the layout.
  mutating func nextToken() throws(UsageError) -> OptionScanner.Token? {
    guard !scanner.isPastOptions else { return try scanner.next() }
    let token = try scanner.next()
    let followsWord = !settings.operands.isEmpty
    if scanner.isPastOptions {
      if followsWord { settings.layout.recordLateEndOfOptions() }
    } else if case .option(let option, let value, let isShort) = token {
      settings.layout.record(
        option, value: value, isShort: isShort, followsWord: followsWord, scanner: scanner)
    } else if case .word = token {
      settings.layout.recordWord()
    }
    return token
  }

  /// Applies an option to the settings.
  ///
  /// - Returns: what it prints instead of running the subcommand.
  mutating func applyOption(_ option: Option, value: String?, isShort: Bool) throws(UsageError) -> String? {
    let mayBeOfTask =
      acceptsTaskWords && isShort && (!settings.operands.isEmpty || scanner.hasRemainingShortOptions)
    if mayBeOfTask, ["help", "version"].contains(option.longName) {
      throw UsageError(
        "'\(Quoted.escaped(scanner.currentArgument))' is an option of workq", advice: "put -- before the task"
      )
    }
    if option.longName == "help" { return Help.text(for: subcommand, isShort: isShort) }
    do throws(UsageError) { try option.apply(&settings, value) } catch {
      throw UsageError("--\(option.longName): \(error.reason)", advice: error.advice)
    }
    givenOptions.append(option)
    return settings.textToPrint
  }

  /// Takes the subcommand, or a word behind it.
  mutating func handleWord(_ word: String) throws(UsageError) {
    switch subcommand?.operands {
    case nil:
      guard let found = Subcommand.named(word) else { throw Suggestion.unknownSubcommand(word) }
      (subcommand, scanner) = (
        found, OptionScanner(arguments: scanner.remainingArguments, options: found.options)
      )
    case .workerCommand where !scanner.isPastOptions:
      // If none follows, and none is needed, it may be a command that lacks its '--'.
      guard queueOperand == nil, ["--", "--shell", "--fake"].contains(where: arguments.contains) else {
        throw UsageError(
          "unexpected argument '\(Quoted.escaped(word))'",
          advice:
            "for a queue, add a command: work \(Quoted.shellWord(word)) -- COMMAND; for a command, put -- before it"
        )
      }
      queueOperand = word
    case .queuesAndCommand where scanner.isPastOptions: settings.control.pauseCommand.append(word)
    default: settings.operands.append(word)
    }
  }

  /// Checks the number of words, and takes those for options that stand for one.
  mutating func resolveOperands(of subcommand: Subcommand) throws(UsageError) {
    let (name, words) = (subcommand.name, settings.operands)
    let lacksCommand = scanner.isPastOptions && settings.control.pauseCommand.isEmpty
    switch subcommand.operands {
    case .list(let noun, let limit?) where words.count > limit:
      let given = words.map { "'\(Quoted.escaped($0))'" }.joined(separator: " and ")
      throw UsageError("\(name) takes \(limit) \(noun), not \(given)")
    case .queueAndTaskID where words.count > 2:
      throw UsageError("\(name) takes a queue and the id of a task")
    case .sourceAndDestination where words.count != 2:
      throw UsageError("\(name) needs two queues", advice: "workq \(name) FROM TO")
    // "-- $COMMAND" with an empty variable must neither fake the work nor pause without end.
    case .workerCommand where words.isEmpty && lacksCommand, .queuesAndCommand where lacksCommand:
      throw UsageError("there is no command after '--'")
    // A single dash is stdin, as for cat(1), unless `--` makes it a word.
    case .taskWords where words == ["-"] && !scanner.isPastOptions:
      settings.operands = []
      settings.publish.input.files.append("-")
    default: break
    }
    guard let queue = queueOperand else { return }
    if let other = settings.connection.queue, other != queue {
      throw UsageError("two queues were given, '\(Quoted.escaped(other))' and '\(Quoted.escaped(queue))'")
    }
    settings.connection.queue = queue
  }

  /// What to do about an error that does not say it itself.
  var defaultAdvice: String {
    let hasBegunTask = !settings.operands.isEmpty || scanner.currentArgument.utf8.contains(UInt8(ascii: " "))
    let mayConcernTask = hasScannedAllArguments ? !settings.layout.optionsBetweenWords.isEmpty : hasBegunTask
    if acceptsTaskWords, mayConcernTask { return "if this is part of the task, put -- before the task" }
    return "see '\(subcommand.map { "workq \($0.name)" } ?? "workq") --help'"
  }
}
