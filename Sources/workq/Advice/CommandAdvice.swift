internal import WorkQueue

/// Finds out whether a worker's command would succeed without seeing its tasks, which would lose them.
///
/// `CommandScript` finds the command's script, and `ShellScript` says how that script expects its input. Whether
/// `while read` misses a task depends on the task's last byte, so `NewlineGuard` gives that warning in the worker.
struct CommandAdvice {
  /// The warning before the first task that has no newline at its end, if `skipsUnterminatedLine` is true.
  static let unterminatedLineWarning: String =
    "the script's 'while read' skips a last line without a newline, and this task ends without one "
    + "(write: while read -r line || [ -n \"$line\" ])"

  /// The programs that have placeholders of their own, or other uses for `{}`.
  private static let programsWithBraces: Set<String> = [
    "curl", "fd", "fdfind", "find", "jq", "parallel", "xargs",
  ]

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
    if let reason = unreplacedPlaceholderWarning { return reason }
    // A resident command has to report a result for each task, so it cannot miss one silently.
    guard work.residentFormat == nil else { return nil }
    if passesTaskAsArgument { return taskAsArgumentZeroWarning ?? emptyInputWarning }
    return taskAsKeystrokesWarning ?? missingArgumentWarning
  }

  /// Whether the command would miss a task on its stdin that does not end with a newline.
  var skipsUnterminatedLine: Bool {
    hasTaskOnInput && script?.shellScript?.skipsUnterminatedLine == true
  }

  private var passesTaskAsArgument: Bool {
    work.command.passesBodyAsArgument || work.command.replacesPlaceholders
  }
  private var hasTaskOnInput: Bool { !passesTaskAsArgument || work.command.alsoPassesBodyOnStdin }

  // MARK: The task is on stdin

  /// The warning for a script that uses arguments and gets none, unless `--stdin` says that the script reads its task.
  ///
  /// The script may be right, and pass its stdin to a program. `--argument` alone would leave that program without a task.
  private var missingArgumentWarning: String? {
    guard !work.command.alsoPassesBodyOnStdin, let script, let argument = script.missingArgument else {
      return nil
    }
    let problem = "the script uses \(argument), but the task is on its stdin"
    let isShellCode = script.isInline && script.shellScript != nil
    let code = isShellCode ? " -- sh -c '...' sh" : ""
    let readsKeystrokes = script.shellScript?.commands.contains { Self.readsKeystrokes($0.words) } == true
    let options = readsKeystrokes ? "--argument" : "--argument --stdin"
    return
      "\(problem) (if the script reads it there, add --stdin; to pass it as an argument, use \(options)\(code))"
  }

  private var taskAsKeystrokesWarning: String? {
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

  private var unreplacedPlaceholderWarning: String? {
    guard !work.command.replacesPlaceholders else { return nil }
    if let word = Self.placeholder(in: command) {
      return "the command gets '\(word)' as it is: -I replaces {} with the task"
    }
    guard let script, script.isInline, let shell = script.shellScript else { return nil }
    // A script that prints `{}` probably prints JSON.
    let commands = shell.commands.filter { !["echo", "printf"].contains($0.name) }
    guard commands.contains(where: { Self.placeholder(in: $0.words) != nil }) else { return nil }
    return "the script gets {} as it is (to have the task as $1, use -I -- sh -c '... \"$1\"' sh {})"
  }

  /// Returns the first word that is `{}` or a path with `{}`, unless the program has its own use for braces.
  private static func placeholder(in words: [String]) -> String? {
    guard !words.contains(where: { programsWithBraces.contains(CommandScript.basename(of: $0)) }) else {
      return nil
    }
    return words.first { $0.contains("{}") && $0.wholeMatch(of: #/[\w.\/+=,@%~\{\}\-]+/#) != nil }
  }

  // MARK: The task is an argument

  /// The warning for a task that is the first word after the code of `sh -c`.
  ///
  /// That word becomes `$0`, which neither `$1` nor `$@` includes.
  private var taskAsArgumentZeroWarning: String? {
    guard let script, script.isInline, let shell = script.shellScript else { return nil }
    guard shell.requiredArgument != nil, !shell.usesArgumentZero else { return nil }
    let words = script.trailingWords
    let isTaskInOnlyWord = words.count == 1 && Placeholders.insertsTask(into: words[0])
    let isTaskFirst = work.command.passesBodyAsArgument ? words.isEmpty : isTaskInOnlyWord
    guard isTaskFirst else { return nil }
    let example = work.command.passesBodyAsArgument ? "... -c '...' sh" : "... -c '...' sh {}"
    return "the code gets the task as $0: to have it as $1, add a word after the code (\(example))"
  }

  /// The warning for a script that reads lines from stdin and uses no argument, although the task is only an argument.
  private var emptyInputWarning: String? {
    guard !hasTaskOnInput, let shell = script?.shellScript, shell.skipsUnterminatedLine,
      !shell.usesAnyArgument
    else { return nil }
    let option = work.command.passesBodyAsArgument ? "--argument" : "-I"
    return "the script reads its stdin, which is empty with \(option) (use \"$1\" in the script)"
  }
}
