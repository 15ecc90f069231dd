internal import WorkQueue

/// Finds out whether a worker's command would succeed without seeing its tasks, which would lose them.
///
/// `CommandScript` finds the command's script, and `ShellScript` says how that script expects its input. A mistake that the
/// command line proves is refused, and one that only a task or a run can show parks that task. `--stdin` says that the
/// command is right, except where the cure does no harm to a right command.
struct CommandAdvice {
  /// The end of the advice on a mistake that may be none.
  static let overrideAdvice: String = "if the command is right, add --stdin"
  /// Without `|| exit`, only the last task would decide the status of a batch.
  private static let batchLoopAdvice: String = "loop over \"$@\": for task in \"$@\"; do ... || exit; done"

  private let work: WorkSettings
  private let command: [String]
  private let script: CommandScript?

  init(_ settings: Settings) {
    work = settings.work
    command = settings.operands
    script = CommandScript(command: settings.operands)
  }

  /// Returns the notes about a worker's options, which are shown at a terminal.
  static func notes(for settings: Settings) -> [String] {
    settings.work.worker.limits.maxTime == .zero
      ? ["--max-time 0 ends the worker before its first task: leave it out for no limit"] : []
  }

  /// Why the command would miss every task, or nil if no reason is known.
  var reasonForLoss: String? {
    if let reason = PlaceholderAdvice(work: work, command: command, script: script).reasonForLoss {
      return reason
    }
    // A resident command has to report a result for each task, so it cannot miss one silently.
    guard work.residentFormat == nil else { return nil }
    if passesTaskAsArgument {
      return taskAsArgumentZeroReason ?? emptyInputReason ?? ignoredArgumentReason ?? ignoredBatchReason
    }
    return taskAsKeystrokesReason ?? missingArgumentReason
  }

  /// The newlines without which the script would miss a line of its task; nil if it needs none.
  var newlineRequirement: Command.Options.NewlineRequirement? {
    guard hasTaskOnInput, work.residentFormat == nil, let shell = script?.shellScript,
      shell.skipsUnterminatedLine
    else { return nil }
    // A newline does not end a record of `read -d`, and another program would take the newline for a part of its data.
    guard shell.readsToOtherDelimiter || shell.mayLeaveInputToOtherProgram else {
      return Command.Options.NewlineRequirement(coversAllLines: shell.hasReadLoop, remedy: .append)
    }
    guard isStdinInDoubt else { return nil }
    let problem = shell.hasReadLoop ? "'while read' skips a last line" : "'read' fails on a last line"
    let cure = "write: \(shell.hasReadLoop ? "while " : "")read -r line || [ -n \"$line\" ]"
    let reason =
      "the task has no final newline, and the script's \(problem) without one (\(cure); \(Self.overrideAdvice))"
    return Command.Options.NewlineRequirement(
      coversAllLines: shell.hasReadLoop, remedy: .park(reason: reason))
  }

  /// Why a task is not done if the script succeeds without reading its stdin; nil if the script may ignore its task.
  ///
  /// Only the run can judge a script that takes whatever arguments there are, because many such scripts are wrappers.
  var unreadStdinReason: String? {
    guard isStdinInDoubt, let script, case .all(let arguments) = script.missingArgument else { return nil }
    return
      "the script uses \(arguments), and has not read the task on its stdin; it has succeeded, so a retry "
      + "repeats its work (\(argumentAdvice(for: script)); \(Self.overrideAdvice))"
  }

  /// Why a worker in an interactive shell has stopped after a command had succeeded without reading its task.
  var reasonForStopAtUnreadTask: String {
    // Behind a wrapper, `ignoredBatchReason` does not see a script that uses only its first argument.
    var cure: String =
      work.batchSize == nil
      ? "to pass it as an argument, use --argument"
      : "if the command handles all its arguments, and not only the first, use --argument"
    if let script, script.missingArgument != nil {
      cure = argumentAdvice(for: script)
    } else if let script, script.isInline, script.shellScript != nil {
      cure += " -- sh -c '... \"\(work.batchSize == nil ? "$1" : "$@")\"' sh"
    }
    let fate: String = work.worker.acksAfterRun ? "requeued" : "parked"
    return "the command has run without reading its task from stdin, so the task is \(fate) "
      + "(\(cure); \(Self.overrideAdvice))"
  }

  private var passesTaskAsArgument: Bool {
    work.command.passesBodyAsArgument || work.command.replacesPlaceholders
  }
  /// Whether a process gets its task only on stdin, and neither `--stdin` nor `--resident` says that it is read there.
  var isStdinInDoubt: Bool {
    !passesTaskAsArgument && !work.command.alsoPassesBodyOnStdin && work.residentFormat == nil
      && !work.runsTasksInShell
  }
  private var hasTaskOnInput: Bool { !passesTaskAsArgument || work.command.alsoPassesBodyOnStdin }

  // MARK: The task is on stdin

  /// The mistake of a script that needs its first argument, and gets none.
  private var missingArgumentReason: String? {
    guard isStdinInDoubt, let script, case .first(let argument) = script.missingArgument else { return nil }
    return "the script uses \(argument), but the task is on its stdin "
      + "(if the script reads it there, add --stdin; \(argumentAdvice(for: script)))"
  }

  /// Returns how to give a script its task as an argument.
  ///
  /// The script may also pass its stdin to a program, which `--argument` alone would leave without a task.
  private func argumentAdvice(for script: CommandScript) -> String {
    let isShellCode = script.isInline && script.shellScript != nil
    let code = isShellCode ? " -- sh -c '...' sh" : ""
    // This advice leaves out `--stdin`, which would lift `ignoredBatchReason`.
    if missesRestOfBatch(script) {
      return "to pass a batch as arguments, use --argument\(code), and \(Self.batchLoopAdvice)"
    }
    let readsKeystrokes = script.shellScript?.commands.contains { Self.readsKeystrokes($0.words) } == true
    let options = readsKeystrokes ? "--argument" : "--argument --stdin"
    return "to pass it as an argument, use \(options)\(code)"
  }

  private var taskAsKeystrokesReason: String? {
    Self.readsKeystrokes(command) ? "ffmpeg reads the task on its stdin as keystrokes (add -nostdin)" : nil
  }

  /// Returns whether a command is an ffmpeg that takes its stdin for a keyboard.
  private static func readsKeystrokes(_ command: [String]) -> Bool {
    let words = CommandScript.withoutLaunchers(command)
    guard words.first.map(CommandScript.basename(of:)) == "ffmpeg", !words.contains("-nostdin") else {
      return false
    }
    return !zip(words, words.dropFirst()).contains { option, value in
      option == "-i" && ["-", "pipe:", "pipe:0", "fd:", "/dev/stdin"].contains(value)
    }
  }

  // MARK: The task is an argument

  /// The mistake of a task that is the first word after the code of `sh -c`.
  ///
  /// That word becomes `$0`, which neither `$1` nor `$@` includes.
  private var taskAsArgumentZeroReason: String? {
    guard let script, script.isInline, let shell = script.shellScript else { return nil }
    guard shell.requiredArgument != nil, !shell.usesArgumentZero else { return nil }
    let words = script.trailingWords
    let placeholder = words.first.flatMap(work.firstPlaceholder)
    // With `-I`, a part of the task may serve as the script's name. A field in that place shifts all other fields.
    let isPlaceholderLost =
      placeholder != nil && (words.count == 1 || work.command.replacement == .bodyAndFields)
    let isTaskFirst = work.command.passesBodyAsArgument ? words.isEmpty : isPlaceholderLost
    guard isTaskFirst else { return nil }
    let example = "... -c '...' sh" + (placeholder.map { " \($0)" } ?? "")
    return "the code gets the task as $0: to have it as $1, add a word after the code (\(example))"
  }

  /// The mistake of a script that reads lines from stdin and uses no argument, although the task is only an argument.
  private var emptyInputReason: String? {
    guard !hasTaskOnInput, let shell = script?.shellScript, shell.skipsUnterminatedLine,
      !shell.usesAnyArgument
    else { return nil }
    let replaceOption = work.command.replacement == .bodyAndFields ? "--fields" : "-I"
    let option = work.command.passesBodyAsArgument ? "--argument" : replaceOption
    return "the script reads its stdin, which is empty with \(option) "
      + "(use \"$1\" in the script; \(Self.overrideAdvice))"
  }

  /// The mistake of the code of `sh -c` that never looks at its task.
  ///
  /// The usual causes are code in double quotes, whose `$1` the user's own shell has replaced with nothing, and
  /// `sh -c ./job`, where the task becomes an unused `$0`.
  private var ignoredArgumentReason: String? {
    guard !hasTaskOnInput, let script, script.isInline, let shell = script.shellScript, !shell.mayFindTask
    else { return nil }
    let wordsThroughCode = command.dropLast(script.trailingWords.count)
    // In `--argument -- bash -c`, the task is the code. In `env FILE={} sh -c CODE`, the task is in a variable.
    guard let code = wordsThroughCode.last, !code.hasPrefix("-"),
      wordsThroughCode.allSatisfy({ work.firstPlaceholder(in: $0) == nil })
    else { return nil }
    return "the code uses no argument, so it never sees the task "
      + "(use \"$1\", inside single quotes: ... -c '... \"$1\"' sh; \(Self.overrideAdvice))"
  }

  /// The mistake of a script that takes a single task from its arguments, although it gets a batch there.
  private var ignoredBatchReason: String? {
    guard !hasTaskOnInput, let script, missesRestOfBatch(script) else { return nil }
    return "the script takes a fixed argument such as $1, so it would miss the other tasks of each batch "
      + "(leave out --batch, or \(Self.batchLoopAdvice); \(Self.overrideAdvice))"
  }

  private func missesRestOfBatch(_ script: CommandScript) -> Bool {
    guard (work.batchSize ?? 1) > 1, let shell = script.shellScript, !shell.mayReachAllArguments else {
      return false
    }
    let isFirstTaskArgumentZero: Bool = script.isInline && script.trailingWords.isEmpty
    return shell.usesArgumentOne || (isFirstTaskArgumentZero && shell.usesArgumentZero)
  }
}
