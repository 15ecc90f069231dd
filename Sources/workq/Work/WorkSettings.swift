internal import AMQP
internal import SystemSupport
internal import WorkQueue

/// The values of the options of `workq work`, from which `workerOptions(for:advice:settings:)` derives the worker's options.
struct WorkSettings: Equatable {
  /// With `--no-ack`, the default prefetch is this many times the number of tasks that can run at once.
  private static let noAckPrefetchFactor: Int = 10
  /// With `--rate`, the prefetch is limited so that no task waits in the worker for longer than this.
  private static let maxRateLimitedWait: Duration = .seconds(60)

  /// The placeholders of GNU parallel for which a command has a variable instead.
  private static let parallelPlaceholders: KeyValuePairs<String, String> = [
    "{%}": "for the number of the job, read $WORKQ_SLOT in the command",
    "{#}": "for an id of the task, read $WORKQ_MESSAGE_ID in the command",
  ]

  /// The worker's options, as far as the command line sets them directly.
  var worker: Worker.Options = Worker.Options()
  /// The command's options, as far as the command line sets them directly.
  var command: Command.Options = Command.Options()
  /// The queues of `--also`, in descending order of priority.
  var additionalQueues: [String] = []
  /// The value of `--prefetch`; the default depends on how many tasks can run at once.
  var prefetch: UInt16?
  /// Whether `--fake` was given.
  var hasFakeOption: Bool = false
  /// The value of `--dot`; the default is one second.
  var durationPerDot: Duration?
  /// Whether each task is a command line (`--shell`).
  var runsTasksInShell: Bool = false
  /// Whether the command's environment keeps the broker's URL (`--pass-url`).
  var passesURL: Bool = false
  /// The format in which a resident command reads its tasks; nil if the command is not resident.
  var residentFormat: TaskFormat?
  /// How many tasks a resident command may have without a result (`--window`).
  var residentWindowSize: Int = 1
  /// After how many tasks a resident command is replaced; nil means never.
  var maxTasksPerResident: Int?
  /// The maximum number of tasks in a batch; nil if tasks do not run in batches.
  var batchSize: Int?
  /// How long an incomplete batch waits for more tasks (`--batch-wait`).
  var batchTimeout: Duration = .seconds(1)
  var batchFormat: TaskFormat = .lines
  /// The value of `--output`; the default depends on `--jobs`, `--resident` and `--json`.
  var outputMode: OutputMode?
  /// The value of `--output-dir`.
  var outputDirectory: FilePath?
  /// The file for metrics; nil if none are written.
  var metricsPath: FilePath?
  /// The worker's name in the metrics; the default consists of the names of the host and of the metrics file.
  var workerName: String?
  /// Whether a task that is left scheduled for retry makes the exit code 1.
  var failsOnRetry: Bool = false
  /// Whether the commands are only printed (`--dry-run`).
  var isDryRun: Bool = false

  /// The option that makes the worker replace placeholders, for messages.
  private var replaceOption: String { command.replacement == .bodyAndFields ? "--fields" : "--replace" }

  /// Returns the first placeholder in an argument that a task would fill.
  func firstPlaceholder(in argument: String) -> String? {
    command.replacement.flatMap { Placeholders(in: argument.octets, withFields: $0 == .bodyAndFields).first }
  }

  // MARK: Validation

  /// Refuses options that contradict each other.
  static func validate(_ settings: Settings) throws(UsageError) {
    let work = settings.work
    let worker = work.worker
    let command = settings.operands
    let isSimulated = command.isEmpty && !work.runsTasksInShell
    try throwUsageError(
      if: work.runsTasksInShell && !command.isEmpty,
      reason: "--shell runs the task itself: it takes no command")
    try throwUsageError(
      if: work.hasFakeOption && !isSimulated,
      reason: "--fake cannot be used with \(work.runsTasksInShell ? "--shell" : "a command")")
    try throwUsageError(if: work.isDryRun && isSimulated, reason: "--dry-run needs a command, after '--'")
    if isSimulated, !work.isSimulationRequested, let option = work.firstOptionRequiringCommand {
      throw UsageError(
        "\(option) needs a command, after '--'", advice: "to simulate work, add --fake instead")
    }
    // These options need the words of a command. With `--shell`, `--reply` and `--then` work without them.
    let optionsRequiringProgram: [(name: String, isGiven: Bool)] = [
      ("--argument", work.command.passesBodyAsArgument),
      (work.replaceOption, work.command.replacesPlaceholders),
      ("--resident", work.residentFormat != nil),
      ("--batch", work.batchSize != nil),
      ("--reply", isSimulated && worker.outputRouting.sendsReplies),
      ("--then", isSimulated && worker.outputRouting.nextQueue != nil),
    ]
    if command.isEmpty, let option = optionsRequiringProgram.first(where: \.isGiven) {
      throw UsageError("\(option.name) needs a command, after '--'")
    }
    if work.command.replacesPlaceholders { try work.checkPlaceholders(command) }
    try throwUsageError(
      if: work.residentFormat != nil && work.outputMode == .grouped,
      reason:
        "--resident cannot be used with --output grouped: workq cannot tell which task the output belongs to",
      advice: "use --output passthrough or tagged")
    if let size = work.batchSize, let prefetch = work.prefetch, prefetch > 0, prefetch < size {
      throw UsageError(
        "--prefetch \(prefetch) is too low for --batch \(size)", advice: "leave --prefetch out")
    }
    try throwUsageError(
      if: !work.additionalQueues.isEmpty && work.prefetch == 0,
      reason: "--also cannot be used with --prefetch 0: the worker would get all tasks of all queues at once")
    try throwUsageError(
      if: !worker.acksAfterRun && worker.retryPolicy.mayRequeue,
      reason: "--no-ack cannot be used with 'requeue': the broker no longer has the task")
    if worker.retryPolicy.retriesByBroker { try work.checkRetriesByBroker() }
  }

  /// Whether the user has explicitly asked for simulated work, by `--fake` or `--dot`.
  var isSimulationRequested: Bool { hasFakeOption || durationPerDot != nil }

  /// The first option that was given although it has no effect on simulated work.
  private var firstOptionRequiringCommand: String? {
    let defaultCommand = Command.Options()
    let policy = worker.retryPolicy
    let defaultPolicy = RetryPolicy()
    let options: [(name: String, isGiven: Bool)] = [
      ("--argument", command.passesBodyAsArgument),
      (replaceOption, command.replacesPlaceholders),
      ("--stdin", command.alsoPassesBodyOnStdin),
      ("--timeout", command.timeout != nil),
      ("--kill-after", command.killAfter != defaultCommand.killAfter),
      ("--output", outputMode != nil),
      ("--output-dir", outputDirectory != nil),
      ("--pass-url", passesURL),
      ("--on-exit", !policy.actionsByExitStatus.isEmpty),
      ("--on-failure", policy.failureAction != defaultPolicy.failureAction),
      ("--max-attempts", policy.maxAttempts != defaultPolicy.maxAttempts),
      ("--retry-delay", policy.initialDelay != defaultPolicy.initialDelay),
      ("--retry-max-delay", policy.maxDelay != defaultPolicy.maxDelay),
      ("--retry-by", policy.retriesByBroker),
      ("--pause-after", worker.failuresBeforePause != nil),
      ("--max-failures", worker.maxFailures != nil),
      ("--fail-on-retry", failsOnRetry),
      ("--wait-for-retries", worker.limits.waitsForRetries),
    ]
    return options.first(where: \.isGiven)?.name
  }

  /// Returns warnings about options that are valid, but do not have the effect that the user probably expects.
  static func ineffectiveOptionWarnings(for settings: Settings) -> [String] {
    let work = settings.work
    let command = settings.operands
    guard work.runsTasksInShell || !command.isEmpty else {
      guard let option = work.firstOptionRequiringCommand else { return [] }
      return ["\(option) has no effect: no command was given, after '--'"]
    }
    var warnings: [String] = []
    if work.durationPerDot != nil {
      warnings.append("--dot has no effect with \(work.runsTasksInShell ? "--shell" : "a command")")
    }
    if work.command.replacement == .body, !work.command.alsoPassesBodyOnStdin {
      for (placeholder, advice) in parallelPlaceholders
      where command.contains(where: { has(placeholder, in: $0) }) {
        warnings.append("--replace leaves '\(placeholder)' as it is (\(advice))")
      }
    }
    if let prefetch = work.prefetch, prefetch > 0, Int(prefetch) < work.worker.concurrency {
      warnings.append(
        "--prefetch \(prefetch) lets only \(prefetch) of \(work.worker.concurrency) jobs run at a time")
    }
    return warnings
  }

  /// Returns whether an argument has a placeholder that is not part of a shell's parameter, such as `${#}`.
  private static func has(_ placeholder: String, in argument: String) -> Bool {
    argument.replacing("$\(placeholder)", with: "").contains(placeholder)
  }

  /// Refuses the options that cannot be combined with `--retry-by broker`.
  private func checkRetriesByBroker() throws(UsageError) {
    let policy = worker.retryPolicy
    let defaultPolicy = RetryPolicy()
    let maxAttempts = RetryPolicy.maxAttemptsByBroker
    try throwUsageError(
      if: !(1...maxAttempts).contains(policy.maxAttempts),
      reason: "--retry-by broker is limited by the queue's delivery limit",
      advice: "use --max-attempts 1 to \(maxAttempts)")
    try throwUsageError(if: !worker.acksAfterRun, reason: "--retry-by broker cannot be used with --no-ack")
    try throwUsageError(
      if: policy.mayRequeue,
      reason: "--retry-by broker cannot be used with 'requeue': the queue would delay requeued tasks, too")
    try throwUsageError(
      if: policy.initialDelay != defaultPolicy.initialDelay || policy.maxDelay != defaultPolicy.maxDelay,
      reason: "with --retry-by broker, the queue sets the delays", advice: "use workq declare --retry-delay")
    try throwUsageError(
      if: worker.limits.waitsForRetries || failsOnRetry,
      reason:
        "--retry-by broker cannot be used with --wait-for-retries or --fail-on-retry: a worker does not know "
        + "when the queue delivers a retry")
  }

  /// Refuses a command that gets its task in code, such as the argument of `sh -c`, where a task could inject commands.
  ///
  /// The arguments after the code are safe, because they are data. A command whose only placeholders are unsupported,
  /// such as `{#}` or `{1}`, is refused, too, and so is a part of a path such as `{.}` if the task is JSON.
  private func checkPlaceholders(_ words: [String]) throws(UsageError) {
    if command.replacement == .body, words.allSatisfy({ firstPlaceholder(in: $0) == nil }),
      let unsupported = words.joined(separator: " ").firstMatch(of: #/\{([#%]|[0-9]+)\}/#)
    {
      let advice = Self.parallelPlaceholders.first { $0.key == unsupported.0 }?.value
      throw UsageError(
        "--replace does not know '\(unsupported.0)'", advice: advice ?? "use {}, {/}, {//}, {.} or {/.}")
    }
    let suffixes = words.dropFirst().lazy.compactMap {
      Placeholders(in: $0.octets, withFields: true).firstBodyPartSuffix
    }
    if command.replacement == .bodyAndFields, let suffix = suffixes.first {
      throw UsageError(
        "with --fields, '{\(suffix)}' would cut the task's JSON as if it were a path",
        advice: "name the field: {name\(suffix)}; for literal braces, write {{ }}")
    }
    for code in CodeWord.all(in: words) {
      try refusePlaceholder(inCode: code.text, of: code.program, option: code.option)
    }
  }

  private func refusePlaceholder(inCode code: String, of program: String, option: String) throws(UsageError) {
    guard let placeholder = firstPlaceholder(in: code).map(Quoted.escaped) else { return }
    let word = placeholder.contains(" ") ? Quoted.shellWord(placeholder) : placeholder
    var advice = "put \(word) after the code, where it is data"
    if InlineCode.shells.contains(program) {
      advice += ": \(program) -c 'convert \"$1\" out/' \(program) \(word)"
    } else if ["flock", "script"].contains(program) {
      // These programs accept no arguments for their code.
      advice =
        "pass \(word) in a variable, where it is data: "
        + "env TASK=\(word) \(program) ... \(option) 'convert \"$TASK\" out/'"
    }
    if command.replacement == .bodyAndFields { advice += "; for literal braces, write {{ }}" }
    throw UsageError("\(replaceOption) would let \(program) \(option) run the task as code", advice: advice)
  }

  // MARK: The worker's options

  /// Returns the options of a worker for this queue and the additional queues, with all defaults filled in.
  func workerOptions(for queue: String, advice: CommandAdvice, settings: Settings) throws(Failure)
    -> Worker.Options
  {
    var options = worker
    options.queues = [queue] + additionalQueues
    options.consumerTag = "workq-\(ConnectionSettings.hostAndPID)"
    options.host = ConnectionSettings.hostName
    options.prefetch = effectivePrefetch
    options.needsExistingQueue =
      options.limits.drains && options.declaresMissingQueue
      && !options.queues.contains(ConnectionSettings.defaultQueue)
    if let durationPerDot { options.timePerDot = durationPerDot }
    options.retryPolicy.maxDelay = max(options.retryPolicy.maxDelay, options.retryPolicy.initialDelay)
    try checkQueueNames(in: options)
    options.newQueueType = try settings.connection.newQueueType()
    if runsTasksInShell || !settings.operands.isEmpty {
      options.command = try commandOptions(settings, advice: advice)
    }
    options.unreplacedPlaceholders = FieldAdvice(settings).placeholders
    return options
  }

  /// The prefetch count for `basic.qos`, where zero means no limit.
  private var effectivePrefetch: UInt16 {
    let maxRunningTasks = worker.concurrency * (batchSize ?? residentWindowSize)
    let prefetchesAhead = !worker.acksAfterRun && additionalQueues.isEmpty
    let defaultPrefetch = prefetchesAhead ? Self.noAckPrefetchFactor * maxRunningTasks : maxRunningTasks
    let requestedPrefetch = prefetch ?? UInt16(clamping: defaultPrefetch)
    guard let rate = worker.rate else { return requestedPrefetch }
    // A batch that may wait for longer than the limit anyway must still be able to fill up.
    let minPrefetch = batchTimeout > Self.maxRateLimitedWait ? (batchSize ?? 1) : 1
    let maxPrefetch = UInt16(clamping: max(rate.maxUsefulPrefetch, minPrefetch))
    return requestedPrefetch == 0 ? maxPrefetch : min(requestedPrefetch, maxPrefetch)
  }

  private func commandOptions(_ settings: Settings, advice: CommandAdvice) throws(Failure) -> Command.Options
  {
    var command = command
    command.program = runsTasksInShell ? .shell : .arguments(settings.operands.map(\.octets))
    command.environment = passesURL ? Environment.all : settings.connection.environmentWithoutURL
    // A URL that the worker uses as it is stays in its variable, where other programs may read it, too.
    command.needsBrokerURL = passesURL && settings.connection.overridesURL
    if command.needsBrokerURL { command.environment.removeAll { $0.starts(with: "WORKQ_URL=".utf8) } }
    let isJSON = settings.output.isJSON
    let isParallel = worker.concurrency > 1
    if let residentFormat {
      command.mode = .resident(residentFormat, window: residentWindowSize, maxTasks: maxTasksPerResident)
      // The output is not buffered until a task ends, because workq cannot tell which task it belongs to.
      command.outputMode = outputMode ?? (isJSON || isParallel ? .tagged : .passthrough)
    } else {
      if let batchSize { command.mode = .batch(batchFormat, size: batchSize, wait: batchTimeout) }
      command.outputMode = outputMode ?? (isParallel ? .grouped : .passthrough)
      // With `--json`, the output goes into the event for the task's result, unless `--output` asks for passthrough or
      // tagged.
      if isJSON, outputMode == nil || outputMode == .grouped { command.outputMode = .captured }
    }
    if let outputDirectory, !isDryRun {
      command.outputMode = .files(in: try Self.prepare(outputDirectory: outputDirectory))
    }
    if let directory = Environment["TMPDIR"] { command.temporaryDirectory = directory }
    command.unreadStdinReason = advice.unreadStdinReason
    if advice.isStdinInDoubt, Console.stderrIsTerminal {
      let note: Command.Options.UnreadStdinResponse? = settings.output.isQuiet ? nil : .note
      command.unreadStdinResponse = Terminal.isJobOfInteractiveShell ? .stop : note
    }
    command.newlineRequirement = advice.newlineRequirement
    return command
  }

  /// Creates the directory of `--output-dir`, and returns its absolute path.
  private static func prepare(outputDirectory: FilePath) throws(Failure) -> FilePath {
    do throws(SystemError) {
      return try OutputDirectory.prepare(outputDirectory)
    } catch {
      throw Failure(
        .cannotCreate,
        message: "cannot create files in '\(outputDirectory)': \(error.description) (check --output-dir)")
    }
  }

  /// Refuses a queue that has two roles in the worker, and a failed queue whose name is too long.
  private func checkQueueNames(in options: Worker.Options) throws(Failure) {
    guard Set(options.queues).count == options.queues.count else {
      throw Failure(.usage, message: "--also needs other queues: one is given twice")
    }
    for queue in options.queues {
      guard options.outputRouting.nextQueue != queue else {
        throw Failure(
          .usage, message: "--then needs another queue: each task of '\(queue)' would add another one")
      }
      let failedQueue = options.failedQueue(of: queue)
      guard failedQueue.utf8.count <= ShortString.maxLength, !options.queues.contains(failedQueue) else {
        throw Failure(
          .usage, message: "--failed-queue needs another name, of \(ShortString.maxLength) bytes at most")
      }
    }
  }
}
