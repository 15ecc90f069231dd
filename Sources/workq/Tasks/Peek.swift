internal import AMQP
internal import WorkQueue

/// The options of `workq peek`.
struct PeekSettings: Equatable {
  private static let defaultCount: Int = 10

  /// The value of `--count`, which is `Int.max` for "all".
  var maxCount: Int?
  /// Whether only the body of the first task is written, byte for byte (`--raw`).
  var isRaw: Bool = false
  /// Whether running, scheduled, delayed and parked tasks are shown, too (`--all`).
  var includesAllStates: Bool = false

  /// Returns the highest number of tasks to show, which with `--all` applies to each state.
  func shownCount(hasFilter: Bool) -> Int { isRaw ? 1 : maxCount ?? (hasFilter ? .max : Self.defaultCount) }
}

/// `workq peek`: shows the ready tasks of a queue, and requeues them.
struct Peek {
  let settings: Settings
  let browser: ReportingBrowser
  private var peekSettings: PeekSettings { settings.peek }
  private var console: Console { settings.output.console }

  func run() throws {
    let queue = try settings.connection.queueNames(settings.operands)[0]
    var bufferedConsole = settings.output.console.deferringOutput()
    try settings.withConnection(for: "peek", isRepeatable: !bufferedConsole.hasFlushed) {
      connection, console in
      bufferedConsole = console.deferringOutput()
      DefaultQueueAdvice(settings, for: .peek).report(near: connection)
      if peekSettings.includesAllStates {
        var overview = TaskOverview(settings, of: queue, browser: browser, printingTo: bufferedConsole)
        try overview.run(on: &connection)
      } else {
        try showTasks(of: queue, on: &connection, to: bufferedConsole)
      }
    }
  }

  private func showTasks(of queue: String, on connection: inout Connection, to bufferedConsole: Console)
    throws
  {
    let hasFilter = !settings.filter.includesAll
    let maxCount = peekSettings.shownCount(hasFilter: hasFilter)
    var options = QueueBrowser.Options(.look(maxCount: hasFilter ? .max : maxCount), from: queue)
    options.filter = settings.filter
    let search = TaskSearch(settings, browser: browser)
    var chosenCount = 0
    var rawBody: [UInt8]?
    var list = TaskList(printLine: bufferedConsole.print)
    func flushOutput() {
      list.flush()
      bufferedConsole.flush()
      if let rawBody { console.print(bytes: rawBody) }
    }
    let summary: QueueBrowser.Summary
    do throws(AMQPError) {
      summary = try search.look(options, on: &connection) { task, position in
        search.idSelection.recordShownTask(id: task.message.properties.messageID)
        chosenCount += 1
        guard chosenCount <= maxCount else { return }
        if peekSettings.isRaw {
          rawBody = task.message.body
        } else if settings.output.isJSON {
          bufferedConsole.print(PeekReport.json(task, queue: queue, position: position))
        } else if settings.listsTasks {
          list.add(task)
        } else {
          if chosenCount > 1 { bufferedConsole.print("") }
          PeekReport.lines(task, number: position).forEach(bufferedConsole.print)
        }
      }
    } catch {
      // If the queue has vanished during the reading, the output is all that is left of its tasks.
      if error.kind == .notFound { flushOutput() }
      throw error
    }
    flushOutput()
    if chosenCount >= maxCount { browser.didFindEnough(in: queue) }
    try search.checkForMissedTasks()
    try summary.outcome(matchCount: chosenCount).checkIsConclusive(for: settings.filter)
    if hasFilter { try reportUnmatchedFilter(search.idSelection, chosenCount: chosenCount, in: queue) }
    if peekSettings.isRaw {
      guard rawBody == nil else { return }
      throw Failure(.temporaryFailure, message: "\(connection.address.location): no task waits in '\(queue)'")
    }
    if chosenCount == 0 { console.warning("no task waits in '\(queue)'") }
    // If fewer tasks than --count were shown, workers have taken the rest meanwhile, so the hint would not help.
    let totalCount = hasFilter ? chosenCount : summary.initialReadyCount
    guard totalCount > maxCount, chosenCount >= maxCount else { return }
    let tasks = "\(NumberFormat.grouped(totalCount)) \(hasFilter ? "matching" : "waiting") tasks"
    console.warning("showed \(maxCount) of \(tasks) (for more, use --count)")
  }

  /// Throws if no task matches, and otherwise names the IDs that were not found.
  private func reportUnmatchedFilter(_ idSelection: IDSelection, chosenCount: Int, in queue: String)
    throws(Failure)
  {
    let remedies =
      RelatedQueueNames.isRelatedQueue(queue)
      ? [] : ["to search running, scheduled, delayed and parked tasks, too, add --all"]
    guard chosenCount > 0 else {
      throw Failure(
        .tasksFailed, message: "no task that waits in '\(queue)' matches\(idSelection.advice(with: remedies))"
      )
    }
    idSelection.warnAboutUnmatchedIDs(
      in: "'\(queue)'", filter: settings.filter, remedies: remedies, console: console)
  }
}

extension Peek {
  static var subcommand: Subcommand {
    Subcommand(
      name: "peek", summary: "Show or search tasks without taking them", operands: .list("queue", atMost: 1),
      examples: """
        $ workq peek mail --all                     tasks in every state, and when due
        $ workq peek mail --all --grep bob          where is this task?
        $ workq peek task_queue.failed              why tasks were parked
        $ workq peek -c all --json | jq .body
        $ workq peek -c 100 --list                  a line for each task
        $ workq peek --raw > task                   the next task's body, byte for byte
        """,
      description: """
        workq prints the first waiting tasks of a queue: properties, headers, the start of the body, and why \
        a task failed. To read the tasks, it receives them and requeues them in the same order, so workers \
        see them as redelivered.
        With --all, it lists the first ten tasks of each state: running, waiting, scheduled for retry, delayed \
        and parked. --id, --grep and --match search whole queues; if no task matches, the exit code is 1. \
        Finished tasks are not kept; `workq work --json` is the log of them.
        Up to RabbitMQ 4.2, a quorum queue counts this as a failed delivery. workq replaces tasks with \
        copies before a delivery limit drops them, so the user must be permitted to publish. Long bodies and \
        headers are cut; to see them in full, use --json or --raw.
        --url or WORKQ_URL names the broker, --queue or WORKQ_QUEUE the queue.
        """,
      optionGroups: { [optionGroup, TaskFilter.optionGroup, QueueFamilySettings.optionGroup] },
      validate: { (settings) throws(UsageError) in
        try settings.filter.validateIDs()
        try throwUsageError(
          if: settings.queueFamily != QueueFamilySettings() && !settings.peek.includesAllStates,
          reason: "the names of other queues need --all")
      },
      run: { settings in try settings.withBrowser { try Peek(settings: settings, browser: $0).run() } })
  }

  private static var optionGroup: OptionGroup {
    OptionGroup(
      title: "Peek options",
      options: [
        .flag(
          "all", common: true, summary: "List the tasks in all states, with due times",
          excludes: ["raw": ""]
        ) { $0.peek.includesAllStates = true },
        .value(
          "count", short: "c", valueName: "n", complete: .keyword("all"), common: true,
          summary: "Show <n> tasks instead of 10, or 'all'",
          details:
            "With --all, the number applies to each state. A filter shows all matches unless you give a number."
        ) { (settings, value) throws(UsageError) in
          guard let count = value == "all" ? .max : Int(value), count >= 1 else {
            throw UsageError("invalid number '\(Quoted.escaped(value))'", advice: "use 1 or more, or 'all'")
          }
          settings.peek.maxCount = count
        },
        TaskList.option,
        .flag(
          "raw", common: true, summary: "Write the first body to stdout, unchanged",
          details: "If no task waits, the exit code is 75.", excludes: ["json": "", "list": ""]
        ) { $0.peek.isRaw = true },
      ])
  }
}
