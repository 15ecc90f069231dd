/// Applies the arguments to the settings one by one, and then checks the rules that involve several arguments.
struct CommandLineParser {
  private let arguments: [String]
  /// The scanner of the remaining arguments, which is replaced when the subcommand and its options are known.
  private var scanner: OptionScanner
  private(set) var subcommand: Subcommand?
  private var settings: Settings = Settings()
  private var givenOptions: [Option] = []
  /// The queue that is named before the `--` of a worker's command.
  private var queueOperand: String?
  private var hasScannedAllArguments: Bool = false

  /// Creates a parser that accepts `options` until it has found the subcommand.
  init(arguments: [String], options: [Option]) {
    self.arguments = arguments
    scanner = OptionScanner(arguments: arguments[...], options: options)
  }

  private var acceptsTaskWords: Bool { if case .taskWords = subcommand?.operands { true } else { false } }

  /// Parses the arguments up to the end, or up to the first one that requests a text such as the help.
  mutating func parse() throws(UsageError) -> Invocation {
    while let token = try nextToken() {
      switch token {
      case .option(let option, let value, let isShort):
        try applyOption(option, value: value, isShort: isShort)
        if let text = settings.textToPrint { return .print(text) }
      case .word("help") where subcommand == nil:
        if scanner.remainingArguments.first == "tutorial" { return .print(Help.tutorial) }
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
    try Option.validateCombination(givenOptions, settings: settings)
    try subcommand.validate(&settings)
    reportReplacedQueues(in: subcommand)
    if acceptsTaskWords {
      TaskWordAdvice.reportOptionsInTask(&settings)
      TaskWordAdvice.reportSplitDurations(&settings)
    }
    // Whoever writes `--` has put the task behind it.
    if acceptsTaskWords, !scanner.isPastOptions { TaskWordAdvice.reportIDsReadAsOptions(&settings) }
    return .run(subcommand, settings)
  }

  /// Scans the next option or word, and records its position in the layout.
  private mutating func nextToken() throws(UsageError) -> OptionScanner.Token? {
    guard !scanner.isPastOptions else { return try scanner.next() }
    let token = try scanner.next()
    settings.layout.record(token, followsWord: !settings.operands.isEmpty, scanner: scanner)
    return token
  }

  /// Applies an option to the settings.
  ///
  /// An option such as `--help` sets `Settings.textToPrint`, after which the caller must stop parsing.
  private mutating func applyOption(_ option: Option, value: String?, isShort: Bool) throws(UsageError) {
    // In `publish df -h` or `publish -hello`, printing the help would exit with 0 although nothing was published.
    let mayBelongToTask =
      acceptsTaskWords && isShort && (!settings.operands.isEmpty || scanner.hasRemainingShortOptions)
    if mayBelongToTask, ["help", "version"].contains(option.longName) {
      let argument = Quoted.escaped(scanner.currentArgument)
      throw UsageError("'\(argument)' is an option of workq", advice: "put -- before the task")
    }
    if option.longName == "help" {
      settings.textToPrint = Help.text(for: subcommand, isShort: isShort)
      return
    }
    do throws(UsageError) { try option.apply(&settings, value) } catch {
      throw UsageError("--\(option.longName): \(error.reason)", advice: error.advice)
    }
    givenOptions.append(option)
  }

  /// Handles an argument that is not an option, which is the subcommand or one of its operands.
  private mutating func handleWord(_ word: String) throws(UsageError) {
    switch subcommand?.operands {
    case nil:
      guard let found = Subcommand.named(word) else { throw Suggestion.unknownSubcommand(word) }
      subcommand = found
      scanner = OptionScanner(arguments: scanner.remainingArguments, options: found.options)
    case .workerCommand where !scanner.isPastOptions:
      if let error = PlaceholderAdvice.error(forOperandAt: scanner.currentIndex, in: arguments) {
        throw error
      }
      if let queueOperand {
        let queues: String = "\(Quoted.shellWord(queueOperand)) --also \(Quoted.shellWord(word))"
        throw UsageError(
          "unexpected argument '\(Quoted.escaped(word))'",
          advice: "for a second queue, write: work \(queues); for a command, put -- before it")
      }
      // The word names the queue only if a command follows, or if `--shell` or `--fake` makes a command unnecessary.
      // Otherwise, the word may be a command that lacks its `--`.
      guard ["--", "--shell", "--fake"].contains(where: arguments.contains) else {
        throw MissingSeparatorAdvice(arguments: arguments)
          .error(after: scanner, hasQueue: settings.connection.queue != nil)
      }
      queueOperand = word
    case .queuesAndCommand where scanner.isPastOptions: settings.control.pauseCommand.append(word)
    default: settings.operands.append(word)
    }
  }

  /// Checks the number of operands, and moves each operand that stands for an option into that option's setting.
  private mutating func resolveOperands(of subcommand: Subcommand) throws(UsageError) {
    let name = subcommand.name
    let words = settings.operands
    let lacksCommand = scanner.isPastOptions && settings.control.pauseCommand.isEmpty
    switch subcommand.operands {
    case .list(let noun, let limit?) where words.count > limit:
      let given = words.map { "'\(Quoted.escaped($0))'" }.joined(separator: " and ")
      let choosesTasks: Bool = subcommand.options.contains { $0.longName == "grep" }
      let values: [String] = words.dropFirst(limit).map { Quoted.escaped(Quoted.shellWord($0)) }
      let idOptions: String = values.map { "--id \($0)" }.joined(separator: " ")
      let advice: String? =
        choosesTasks
        ? "to choose tasks by their text, write --grep \(values[0]); by their ids, \(idOptions)" : nil
      throw UsageError("\(name) takes \(limit) \(noun), not \(given)", advice: advice)
    case .queueAndTaskID where words.count > 2:
      throw UsageError("\(name) takes a queue and the id of a task")
    case .sourceAndDestination where words.count != 2:
      throw UsageError("\(name) needs two queues", advice: "workq \(name) FROM TO")
    // `-- $COMMAND` with an empty variable must neither make `work` simulate its tasks nor make `pause` last forever.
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
      throw UsageError(
        "two queues were given, '\(Quoted.escaped(other))' and '\(Quoted.escaped(queue))'",
        advice: "to serve both, put --also before the second")
    }
    settings.connection.queue = queue
  }

  /// Adds a message to the settings if a later `--queue` has replaced another queue.
  private mutating func reportReplacedQueues(in subcommand: Subcommand) {
    guard let queue = settings.connection.queue else { return }
    let otherQueues = settings.replacedQueues.filter {
      $0 != queue && !settings.work.additionalQueues.contains($0)
    }
    guard let firstQueue = otherQueues.first else { return }
    let message = "--queue was given twice; using the last one, '\(queue)'"
    guard case .workerCommand = subcommand.operands else { return settings.terminalNotes.append(message) }
    // A worker's log needs the message, too, because the tasks of the other queues would wait unnoticed.
    let laterOptions = (otherQueues.dropFirst() + [queue]).map { " --also \(Quoted.shellWord($0))" }.joined()
    settings.warnings.append(
      "\(message) (to serve each queue: -q \(Quoted.shellWord(firstQueue))\(laterOptions))")
  }

  /// The advice for a usage error that has no advice of its own.
  var defaultAdvice: String {
    let hasBegunTask = !settings.operands.isEmpty || scanner.currentArgument.utf8.contains(UInt8(ascii: " "))
    let mayConcernTask = hasScannedAllArguments ? !settings.layout.optionsBetweenWords.isEmpty : hasBegunTask
    if acceptsTaskWords, mayConcernTask { return "if this is part of the task, put -- before the task" }
    return "see '\(subcommand.map { "workq \($0.name)" } ?? "workq") --help'"
  }
}
