internal import AMQP
internal import WorkQueue

/// `workq failed`: shows the tasks that are parked or wait for a retry, and why they have failed.
struct Failed {
  /// The final message names at most this number of failed queues, and only counts them if there are more.
  private static let maxNamedQueues: Int = 3

  let settings: Settings
  let browser: ReportingBrowser
  private var output: OutputSettings { settings.output }

  func run() throws {
    var bufferedConsole = output.console.deferringOutput()
    try settings.withConnection(for: "failed", isRepeatable: !bufferedConsole.hasFlushed) {
      connection, console in
      bufferedConsole = console.deferringOutput()
      let selection = try settings.selectQueues(on: connection, console: console)
      DefaultQueueAdvice(settings, for: .failed).report(near: connection, registry: selection.registry)
      let families = selection.families.map { $0.filtered(byRoles: .work, .retry, .failed) }
      let conversions = try UnfinishedConversion.find(
        in: families.map { $0.filtered(byRoles: .failed) }, registry: selection.contents, on: &connection)
      for conversion in conversions { console.warning(conversion.message) }
      let search = try settings.findFailedTaskSources(
        in: families, on: &connection, console: console, subcommand: .failed)
      var list = TaskList(
        layout: Terminal.stdoutWidth == nil ? TaskList.usualLayout : TaskList.layoutWithState,
        printLine: bufferedConsole.print)
      var summariesByWorkQueue: [String: FailureSummary] = [:]
      var parkedCounts: [String: Int] = [:]
      var retryCount = 0
      func browseSources(withRole role: QueueFamily.Role) throws -> Failure? {
        let matchingSources = search.sources.filter { $0.role == role }
        return try settings.forEachContinuingOnFailure(matchingSources, on: &connection) {
          source, connection in
          if let error = source.snapshot.error { throw error }
          var summary = summariesByWorkQueue[source.workQueue] ?? FailureSummary()
          let count = try browse(
            source, summary: &summary, list: &list, on: &connection, console: bufferedConsole)
          summariesByWorkQueue[source.workQueue] = summary
          if role == .retry {
            retryCount += count
          } else if count > 0 {
            parkedCounts[source.name, default: 0] += count
          }
        }
      }
      let failure = try browseSources(withRole: .failed)
      // A failure of a retry queue is only a warning, because some users are permitted to read only the failed queue.
      let retryFailure = try browseSources(withRole: .retry)
      if let retryFailure { console.warning(retryFailure.message) }
      let summaries = families.compactMap { family in
        summariesByWorkQueue[family.workQueue].map { (queue: family.workQueue, summary: $0) }
      }
      if !settings.listsTasks { printSummaries(summaries, to: bufferedConsole) }
      list.flush()
      bufferedConsole.flush()
      if failure == nil { try browser.checkForMissedTasks() }
      if failure == nil || !parkedCounts.isEmpty {
        let hint = try parkedCounts.isEmpty ? fetchNoWorkerHint(for: families, on: &connection) : nil
        let result =
          parkedCounts.isEmpty && retryCount == 0
          ? noFailuresText(for: families, search: search, hasSeenRetries: retryFailure == nil)
          : retryAdvice(for: families, parkedCounts: parkedCounts, retryCount: retryCount)
        console.info(result + (hint ?? ""))
      }
      if families.count > 1 { reportUnservedQueues(search.unservedWorkQueues, to: console) }
      selection.reportMissingRegistry(to: console)
      search.reportForbiddenQueues(to: console)
      reportLongerErrors(in: summaries.map(\.summary), to: console)
      if let failure { throw failure }
    }
  }

  /// Adds the failed tasks of one source to the summary or the list, or prints them as JSON, and returns their number.
  private func browse(
    _ source: SearchedQueue, summary: inout FailureSummary, list: inout TaskList,
    on connection: inout Connection,
    console bufferedConsole: Console
  ) throws -> Int {
    let member = source.snapshot.member
    var matchingCount = 0
    let options = source.browserOptions(for: .look())
    let result = try TaskSearch(settings, browser: browser).look(options, on: &connection) { task, position in
      if !settings.listsTasks {
        summary.add(task, in: member)
      } else if output.isJSON {
        bufferedConsole.print(PeekReport.json(task, queue: member.name, position: position))
      } else {
        list.add(
          task, state: ListedState(member.role), section: settings.targetsAllQueues ? member.name : nil)
      }
      matchingCount += 1
    }
    if member.role == .failed, result.visitedCount < result.initialReadyCount {
      output.console.warning(
        "saw only \(result.visitedCount) of \(result.initialReadyCount) tasks in '\(member.name)': "
          + "somebody else reads it, too")
    } else if member.role == .failed, result.otherConsumerCount > 0 {
      output.console.warning("somebody else reads '\(member.name)', too, and may hold more of its tasks")
    }
    if !settings.targetsAllQueues {
      ReportingBrowser.reportTasksOfOtherQueues(result, queue: member.name, to: output.console)
    }
    return matchingCount
  }

  private func printSummaries(_ summaries: [(queue: String, summary: FailureSummary)], to console: Console) {
    if output.isJSON {
      for (queue, summary) in summaries {
        let failedQueue = settings.queueFamily.failedQueue ?? RelatedQueueNames(of: queue).failedQueue
        summary.jsonObjects(failedQueue: failedQueue).forEach(console.print)
      }
    } else {
      FailureSummary.lines(summaries, showsQueues: settings.targetsAllQueues, width: Terminal.stdoutWidth)
        .forEach(console.print)
    }
  }

  /// Returns an addition to the final message if the only work queue has ready tasks and no worker.
  ///
  /// Some of these tasks may have failed. A retry that is due waits in the work queue, where this command does not see
  /// it.
  private func fetchNoWorkerHint(for families: [QueueFamily], on connection: inout Connection) throws
    -> String?
  {
    guard families.count == 1, !settings.hasOnlyFailedQueueName else { return nil }
    guard let status = try connection.status(ofQueue: families[0].workQueue) else { return nil }
    guard status.readyCount > 0, status.consumerCount == 0 else { return nil }
    let workers = try settings.askWorkersIfPermitted(of: status.name, on: &connection)
    guard workers?.replies.isEmpty != false else { return nil }
    return "; '\(status.name)' has no worker, and \(NumberFormat.taskCount(status.readyCount)) waiting, "
      + "perhaps for a retry (to see them: \(settings.connection.suggestedCommand("peek", Quoted.queueArgument(status.name))))"
  }

  /// Gives a person the hint of `fetchNoWorkerHint(for:on:)` for several queues, without further requests.
  private func reportUnservedQueues(_ queues: [String], to console: Console) {
    guard let first = queues.first else { return }
    let command = settings.connection.suggestedCommand("peek", Quoted.queueArgument(first), "--all")
    console.terminalNote(
      "tasks wait in \(Quoted.names(queues)), perhaps for a retry (to see them: \(command))")
  }

  /// Tells a person who reads the table that `peek` shows more of stderr, and names the table's first such task.
  ///
  /// The line in the table can be useless, such as ffmpeg's "Conversion failed!". The command needs the task's id, because the
  /// table has the latest tasks, and `peek` would show only the oldest.
  private func reportLongerErrors(in summaries: [FailureSummary], to console: Console) {
    guard Console.stdoutIsTerminal, !output.isJSON, !settings.listsTasks else { return }
    let parkedGroups: [FailureSummary.Group] = summaries.flatMap(\.groups).filter { $0.queue.role == .failed }
    for group in parkedGroups {
      guard let sample = group.causes.mostFrequent.map(\.sample).first(where: \.hasSeveralStderrLines) else {
        continue
      }
      var arguments: String = Quoted.queueArgument(group.queue.name)
      if let id = sample.task.message.properties.messageID, !id.isEmpty {
        arguments += " --id \(Quoted.escaped(Quoted.shellWord(id)))"
      }
      let command: String = settings.connection.suggestedCommand("peek", arguments)
      return console.terminalNote("only one line of each error is shown (to see more: \(command))")
    }
  }

  /// Says which queues have no failed tasks.
  private func noFailuresText(for families: [QueueFamily], search: FailedTaskSearch, hasSeenRetries: Bool)
    -> String
  {
    let onlyFailedQueue: String? = settings.hasOnlyFailedQueueName ? settings.queueFamily.failedQueue : nil
    let names = families.count == 1 ? [onlyFailedQueue ?? families[0].workQueue] : search.existingWorkQueues
    guard !names.isEmpty else { return "no queue was found" }
    return
      "no \(hasSeenRetries ? "failed" : "parked") tasks in \(names.count == 1 ? Quoted.names(names) : "\(names.count) queues")"
  }

  /// Says how many tasks have failed, and which command retries them.
  private func retryAdvice(for families: [QueueFamily], parkedCounts: [String: Int], retryCount: Int)
    -> String
  {
    let parkedCount = parkedCounts.values.reduce(0, +)
    var parts: [String] = []
    if parkedCount > 0 {
      let names = parkedCounts.keys.sorted().map { "'\($0)'" }
      let queues = names.count > Self.maxNamedQueues ? "\(names.count) queues" : names.joined(separator: ", ")
      parts.append("\(NumberFormat.taskCount(parkedCount)) parked in \(queues)")
    }
    if retryCount > 0 { parts.append("\(NumberFormat.taskCount(retryCount)) scheduled for retry") }
    var command = [settings.connection.suggestedCommand("retry")]
    if settings.targetsAllQueues {
      command.append("--all-queues")
    } else {
      command.append(settings.hasOnlyFailedQueueName ? "QUEUE" : Quoted.queueArgument(families[0].workQueue))
      if let failedQueue = settings.queueFamily.failedQueue {
        command += ["--failed-queue", Quoted.shellWord(failedQueue)]
      }
      if retryCount > 0 { command.append("--now") }
    }
    let pronoun = parkedCount + retryCount == 1 ? "it" : "them"
    return "\(parts.joined(separator: ", ")) (to retry \(pronoun): \(command.joined(separator: " ")))"
  }
}

extension Failed {
  static var subcommand: Subcommand {
    Subcommand(
      name: "failed", summary: "Show which tasks have failed, and why", operands: .list("queue", atMost: 1),
      examples: """
        $ workq failed                   all queues; in a pipe, only task_queue
        $ workq failed mail --list       a line for each task
        $ workq failed mail --list --json | jq -r .message_id
        """,
      description: """
        workq counts the tasks in the failed queue by reason. For each reason it prints the times of the \
        first and the last failure, and the five most frequent errors, each with its count and its latest task. \
        Errors count as one if they differ only in the task's body, file name or fields, in a timestamp, in a \
        number before a unit, or in a number or hexadecimal id of more than three digits. An error is \
        usually the last line of stderr; blank lines and the end of a stack trace are skipped, and so are the \
        closing remarks of some programs, such as tar, git and psql. If the first attempt of the task that is shown has failed in \
        another way than its last, the line 'first attempt' shows how. --list omits that line. To see each parked \
        task's first error, and more of its stderr, run `workq peek QUEUE.failed -c all`. Failed tasks that are \
        scheduled for retry are shown, too.
        To read the tasks, workq receives them all, and requeues them in the same order. For 100,000 tasks, \
        this takes some seconds. Up to RabbitMQ 4.2, the user must also be permitted to publish; see \
        workq-peek(1).
        --url or WORKQ_URL names the broker, --queue or WORKQ_QUEUE the queue.
        """,
      optionGroups: { [optionGroup, QueueFamilySettings.optionGroup(adding: [])] },
      validate: { (settings) throws(UsageError) in try settings.validateAllQueuesOption() },
      run: { settings in try settings.withBrowser { try Failed(settings: settings, browser: $0).run() } })
  }

  private static var optionGroup: OptionGroup {
    OptionGroup(title: "What to show", options: [TaskList.option, Settings.allQueuesOption])
  }
}
