internal import SystemSupport
internal import WorkQueue

/// Which tasks `workq work` takes, how the command gets them, and when the worker exits.
struct WorkSettings: Equatable {
  /// What the options say about the worker itself.
  var worker = Worker.Options()
  /// The same about its command.
  var command = Command.Options()
  /// More queues, in their order.
  var additionalQueues: [String] = []
  /// nil means the default, which depends on the jobs.
  var prefetch: UInt16?
  /// Whether faked work is requested, by `--fake`.
  var hasFakeOption = false
  /// nil is 1 s.
  var durationPerDot: Duration?
  var runsTasksInShell = false
  var passesURL = false
  /// The format in which a resident command reads its tasks; nil means one run per task.
  var residentFormat: TaskFormat?
  var residentWindowSize = 1
  /// After how many tasks a resident command is replaced; nil means never.
  var maxTasksPerResident: Int?
  /// Maximum tasks per run; nil means one run per task.
  var batchSize: Int?
  var batchTimeout = Duration.seconds(1)
  var batchFormat = TaskFormat.lines
  /// nil means passthrough for one job, else grouped.
  var outputMode: OutputMode?
  /// The file for metrics; nil means none.
  var metricsPath: FilePath?
  /// The worker's name in the metrics; nil means the host's and the file's.
  var workerName: String?
  /// Whether a task that is left scheduled for retry makes the exit code 1.
  var failsOnRetry = false

  /// Refuses options that contradict each other.
  static func validate(_ settings: Settings) throws(UsageError) {
    let (work, worker, command) = (settings.work, settings.work.worker, settings.operands)
    let isFake = command.isEmpty && !work.runsTasksInShell
    try throwUsageError(
      if: work.runsTasksInShell && !command.isEmpty,
      reason: "--shell runs the task itself: it takes no command")
    try throwUsageError(
      if: work.hasFakeOption && !isFake,
      reason: "--fake cannot be used with \(work.runsTasksInShell ? "--shell" : "a command")")
    if isFake, !work.isSimulationRequested, let option = work.firstOptionRequiringCommand {
      throw UsageError(
        "\(option) needs a command, after '--'", advice: "to simulate work, add --fake instead")
    }
    let options = [
      ("--argument", work.command.passesBodyAsArgument), ("--replace", work.command.replacesPlaceholders),
      ("--resident", work.residentFormat != nil), ("--batch", work.batchSize != nil),
      ("--reply", isFake && worker.outputRouting.sendsReplies),
      ("--then", isFake && worker.outputRouting.nextQueue != nil),
    ]
    if command.isEmpty, let option = options.first(where: { $0.1 }) {
      throw UsageError("\(option.0) needs a command, after '--'")
    }
    if work.command.replacesPlaceholders { try checkPlaceholders(command) }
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

  /// Whether faked work is what the user wants, in whatever queue.
  var isSimulationRequested: Bool { hasFakeOption || durationPerDot != nil }

  /// The first option that is given and means nothing without a command; nil when there is none.
  private var firstOptionRequiringCommand: String? {
    let (usual, policy, usualPolicy) = (Command.Options(), worker.retryPolicy, RetryPolicy())
    let options = [
      ("--argument", command.passesBodyAsArgument), ("--replace", command.replacesPlaceholders),
      ("--stdin", command.alsoPassesBodyOnStdin), ("--timeout", command.timeout != nil),
      ("--kill-after", command.killAfter != usual.killAfter), ("--output", outputMode != nil),
      ("--pass-url", passesURL), ("--on-exit", !policy.actionsByExitStatus.isEmpty),
      ("--on-failure", policy.failureAction != usualPolicy.failureAction),
      ("--max-attempts", policy.maxAttempts != usualPolicy.maxAttempts),
      ("--retry-delay", policy.initialDelay != usualPolicy.initialDelay),
      ("--retry-max-delay", policy.maxDelay != usualPolicy.maxDelay),
      ("--retry-by", policy.retriesByBroker), ("--pause-after", worker.failuresBeforePause != nil),
      ("--max-failures", worker.maxFailures != nil), ("--fail-on-retry", failsOnRetry),
      ("--wait-for-retries", worker.limits.waitsForRetries),
    ]
    return options.first { $0.1 }?.0
  }

  static func ineffectiveOptionWarnings(for settings: Settings) -> [String] {
    let (work, command) = (settings.work, settings.operands)
    guard work.runsTasksInShell || !command.isEmpty else {
      return work.firstOptionRequiringCommand.map {
        ["\($0) has no effect: no command was given, after '--'"]
      } ?? []
    }
    var reports: [String] = []
    if work.durationPerDot != nil {
      reports.append("--dot has no effect with \(work.runsTasksInShell ? "--shell" : "a command")")
    }
    if work.command.replacesPlaceholders, !command.contains(where: { Placeholders.occur(in: $0) }) {
      reports.append("--replace has no effect: no argument contains {}")
    }
    if let prefetch = work.prefetch, prefetch > 0, Int(prefetch) < work.worker.concurrency {
      reports.append(
        "--prefetch \(prefetch) lets only \(prefetch) of \(work.worker.concurrency) jobs run at a time")
    }
    return reports
  }

  private func checkRetriesByBroker() throws(UsageError) {
    let (policy, usual, most) = (worker.retryPolicy, RetryPolicy(), RetryPolicy.maxAttemptsByBroker)
    try throwUsageError(
      if: !(1...most).contains(policy.maxAttempts),
      reason: "--retry-by broker is limited by the queue's delivery limit",
      advice: "use --max-attempts 1 to \(most)")
    try throwUsageError(if: !worker.acksAfterRun, reason: "--retry-by broker cannot be used with --no-ack")
    try throwUsageError(
      if: policy.mayRequeue,
      reason: "--retry-by broker cannot be used with 'requeue': the queue would delay requeued tasks, too")
    try throwUsageError(
      if: policy.initialDelay != usual.initialDelay || policy.maxDelay != usual.maxDelay,
      reason: "with --retry-by broker, the queue sets the delays", advice: "use workq declare --retry-delay")
    try throwUsageError(
      if: worker.limits.waitsForRetries || failsOnRetry,
      reason:
        "--retry-by broker cannot be used with --wait-for-retries or --fail-on-retry: a worker does not know "
        + "when the queue delivers a retry")
  }

  /// Refuses to put a body into code, as after `sh -c`; the arguments behind the code are data.
  private static func checkPlaceholders(_ command: [String]) throws(UsageError) {
    if !command.contains(where: { Placeholders.occur(in: $0) }),
      let other = command.lazy.compactMap({ $0.firstMatch(of: #/\{([#%]|[0-9]+)\}/#) }).first
    {
      throw UsageError("--replace does not know '\(other.0)'", advice: "use {}, {/}, {//}, {.} or {/.}")
    }
    for (index, word) in command.enumerated() {
      let name = FilePath(bytes: word.octets).lastComponent
      let isShell = InlineCode.shells.contains(name)
      guard let letter = InlineCode.optionLetter(of: name) else { continue }
      let code = InlineCode.argumentsThroughCode(of: name, optionLetter: letter, in: command[(index + 1)...])
      guard !code.contains(where: { Placeholders.occur(in: $0) }) else {
        let example = ": \(name) -c 'convert \"$1\" out/' \(name) {}"
        throw UsageError(
          "--replace would let \(name) -\(letter) run the task as code",
          advice: "put {} after the code, where it is data\(isShell ? example : "")")
      }
    }
  }

  /// The options of a worker for this queue.
  func workerOptions(for queue: String, settings: Settings) throws(Failure) -> Worker.Options {
    var options = worker
    options.queues = [queue] + additionalQueues
    options.consumerTag = "workq-\(ConnectionSettings.hostAndPID)"
    options.host = ConnectionSettings.hostName
    let running = options.concurrency * (batchSize ?? residentWindowSize)
    options.prefetch =
      prefetch ?? UInt16(clamping: options.acksAfterRun || !additionalQueues.isEmpty ? running : 10 * running)
    if let rate = options.rate {
      // No task is held for more than a minute.
      let most = UInt16(
        clamping: max(rate.maxUsefulPrefetch, batchTimeout > .seconds(60) ? batchSize ?? 1 : 1))
      options.prefetch = options.prefetch == 0 ? most : min(options.prefetch, most)
    }
    if let dot = durationPerDot { options.timePerDot = dot }
    options.retryPolicy.maxDelay = max(options.retryPolicy.maxDelay, options.retryPolicy.initialDelay)
    try checkQueueNames(in: options)
    options.newQueueType = try settings.connection.newQueueType()
    if runsTasksInShell || !settings.operands.isEmpty { options.command = commandOptions(settings) }
    return options
  }

  private func commandOptions(_ settings: Settings) -> Command.Options {
    var command = command
    command.program = runsTasksInShell ? .shell : .arguments(settings.operands.map(\.octets))
    command.environment = passesURL ? Environment.all : settings.connection.environmentWithoutURL
    let (isJSON, isParallel) = (settings.output.isJSON, worker.concurrency > 1)
    if let resident = residentFormat {
      command.mode = .resident(resident, window: residentWindowSize, maxTasks: maxTasksPerResident)
      // Nothing is kept until a task's end, because it is unknown which task the output belongs to.
      command.outputMode = outputMode ?? (isJSON || isParallel ? .tagged : .passthrough)
    } else {
      if let batch = batchSize { command.mode = .batch(batchFormat, size: batch, wait: batchTimeout) }
      command.outputMode = outputMode ?? (isParallel ? .grouped : .passthrough)
      // The output is in the task's event.
      if isJSON, outputMode == nil || outputMode == .grouped { command.outputMode = .captured }
    }
    if let directory = Environment["TMPDIR"] { command.temporaryDirectory = directory }
    // Who opens it again has a place of their own in it.
    let opensInput = settings.operands.contains { $0.contains("/dev/stdin") || $0.contains("/dev/fd/0") }
    command.detectsUnreadStdin = Console.stderrIsTerminal && !settings.output.isQuiet && !opensInput
    return command
  }

  /// Refuses names of queues that the worker would mix up.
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
      guard failedQueue.utf8.count <= 255, !options.queues.contains(failedQueue) else {
        throw Failure(.usage, message: "--failed-queue needs another name, of 255 bytes at most")
      }
    }
  }
}
