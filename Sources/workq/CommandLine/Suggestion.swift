internal import SystemSupport

/// Suggestions for a subcommand or an option that does not exist.
enum Suggestion {
  /// The workq equivalents of other programs' subcommands.
  private static let subcommandSynonyms: [String: String] = [
    "add": "publish", "enqueue": "publish", "push": "publish", "send": "publish", "submit": "publish",
    "consume": "work", "exec": "work", "run": "work", "start": "work", "worker": "work",
    "await": "wait", "join": "wait",
    "list": "status", "ls": "status", "ping": "status",
    "errors": "failed", "requeue": "retry", "show": "peek",
    "create": "declare", "delete": "purge --delete",
    "jobs": "ps", "top": "ps --watch", "kill": "cancel", "stop": "pause",
    "tutorial": "help tutorial", "version": "--version",
  ]

  /// The workq equivalents of other programs' options, each with its value if it needs a particular value.
  private static let optionSynonyms: [String: String] = [
    "--max-retries": "--max-attempts", "--retries": "--max-attempts", "--tries": "--max-attempts",
    "-P": "--jobs", "--concurrency": "--jobs", "--max-procs": "--jobs",
    "--halt": "--max-failures", "--help-hidden": "--help", "--once": "--count 1",
    "--stop-when-empty": "--drain", "--colsep": "--csv",
  ]

  /// There is no option for a time of day, because each different delay needs a queue.
  static let timeOfDayAdvice: String =
    "for a time of day, let cron or at(1) publish the task; see 'Run a task at a time of day' in docs/recipes.md"

  static let bindingAdvice: String =
    "to bind a queue to an exchange, use 'workq declare QUEUE --bind EXCHANGE:KEY'"

  /// Returns the error for an unknown subcommand, with a synonym or a similar name if there is any.
  static func unknownSubcommand(_ word: String) -> UsageError {
    let reason = "there is no subcommand '\(Quoted.escaped(word))'"
    let advice: String? =
      switch word.lowercased() {
      case "log", "logs":
        "for a file with each task's output, use 'workq work --output-dir DIR'; for errors, 'workq failed'"
      case "save", "backup", "dump", "export", "restore": "see 'Save a queue to a file' in docs/recipes.md"
      case let name: subcommandSynonyms[name].map { "use 'workq \($0)'" }
      }
    if let advice { return UsageError(reason, advice: advice) }
    let hint =
      Spelling.nearest(to: word, among: Subcommand.names + ["help"]).map { "; did you mean '\($0)'?" } ?? ""
    return UsageError("\(reason)\(hint)")
  }

  /// Returns the error for an unknown option, whose `name` includes its dashes.
  static func unknownOption(_ name: String, among options: [Option]) -> UsageError {
    let reason = "unknown option '\(Quoted.escaped(name))'"
    if let advice = advice(forUnknownOption: name, among: options) {
      return UsageError(reason, advice: advice)
    }
    guard name.hasPrefix("--") else { return UsageError(reason) }
    let word = String(name.dropFirst(2))
    let names = options.flatMap { [$0.longName] + $0.aliases }
    guard let similar = Spelling.nearest(to: word, among: names) else { return UsageError(reason) }
    let looksLikeFilter: Bool = names.contains("if-empty") && ["failed-queue", "delay"].contains(similar)
    return UsageError(
      "\(reason); did you mean '--\(similar)'?",
      advice: looksLikeFilter ? "that option does not choose the tasks to remove" : nil)
  }

  /// Returns what to write instead of an option that users know from other programs, or from other subcommands.
  private static func advice(forUnknownOption name: String, among options: [Option]) -> String? {
    func accepts(_ option: String) -> Bool { options.contains { $0.names.contains(option) } }
    if let synonym = optionSynonyms[name], accepts(String(synonym.prefix { $0 != " " })) {
      return "use \(synonym)"
    }
    if accepts("--if-empty"), let advice = adviceOnPurging(for: name) { return advice }
    let isWorkOrDeclare: Bool = accepts("--drain") || accepts("--bind")
    // These are the options by which amqp-consume binds its queue.
    if isWorkOrDeclare, ["-e", "--exchange", "--routing-key"].contains(name) { return bindingAdvice }
    return switch name {
    // The equivalent of these options of GNU parallel is the output of a worker.
    case "--joblog", "--results": "use 'workq work --json >>FILE'"
    case "--colsep": "use 'workq publish --csv', and then 'workq work --fields'"
    case "--ack", "--manual-ack":
      "leave it out: 'workq work' acknowledges each task after its work, unless you add --no-ack"
    case "--expiration" where accepts("--ttl"):
      "use --ttl, which is in seconds; milliseconds need their unit, as in 500ms"
    case "--delivery-mode", "--delivery_mode":
      "leave it out: 'workq publish' makes tasks persistent, unless you add --transient"
    case "--at" where accepts("--once-per"): timeOfDayAdvice
    case "--grep" where accepts("--list"), "--id" where accepts("--list"):
      "use 'workq peek QUEUE.failed \(name) ...'; with retries, 'workq peek QUEUE --all \(name) ...'"
    // In `publish gunicorn --bind :80`, the option is part of the task.
    case "--bind" where accepts("--lines"):
      "if this is part of the task, put -- before the task; \(bindingAdvice)"
    case "--bind": bindingAdvice
    default: nil
    }
  }

  /// Returns the right command if an unknown option of `purge` asks for only the tasks in one state.
  ///
  /// The similar options `--failed-queue` and `--delay` do not choose tasks, so they must not be suggested.
  private static func adviceOnPurging(for name: String) -> String? {
    switch name {
    case "--failed", "--parked", "--dead":
      "to remove only the parked tasks, use 'workq purge QUEUE.failed'"
    case "--delayed", "--delays", "--retry", "--retries", "--scheduled":
      "to remove only some tasks, find their ids with 'workq peek QUEUE --all', "
        + "and use 'workq purge QUEUE --all --id ID'"
    default: nil
    }
  }

  /// Returns what to write instead of an option that lacks the option which it needs, or nil if there is no such advice.
  static func replacement(forLone option: Option, settings: Settings) -> String? {
    // Other clients name a queue by the routing key for the default exchange.
    guard option.longName == "routing-key", let key = settings.publish.routingKey, !key.isEmpty else {
      return nil
    }
    // In `publish rm -r old`, the option is part of the task.
    guard !settings.layout.optionsAfterFirstWord.contains("-r") else { return nil }
    guard settings.connection.queue == nil else { return "to publish to the queue, leave it out" }
    return "to publish to a queue, write -q \(Quoted.escaped(Quoted.shellWord(key)))"
  }
}
