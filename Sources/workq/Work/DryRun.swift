internal import AMQP
internal import WorkQueue

/// `workq work --dry-run`: prints the command lines for the first waiting tasks, which it reads as `peek` does.
struct DryRun {
  private typealias Waiting = (tasks: [Delivery], readyCount: Int)

  private static let defaultTaskCount: Int = 10

  let settings: Settings
  private var console: Console { settings.output.console }

  func run() throws {
    let advice = CommandAdvice(settings)
    try WorkerRefusal.throwIfTasksWouldBeLost(advice: advice, settings: settings)
    let queue = try settings.connection.queueName()
    let options = try settings.work.workerOptions(for: queue, advice: advice, settings: settings)
    guard let command = options.command else { preconditionFailure("--dry-run is refused without a command") }
    let preview = CommandPreview(command: command, policy: options.retryPolicy)
    let wantedCount = options.limits.maxTaskCount ?? Self.defaultTaskCount
    var parkedCount = 0
    var shownCount = 0
    var readyCount = 0
    try settings.withBrowser { browser in
      for queue in options.queues where shownCount < wantedCount {
        let (listing, waiting) = try list(
          queue, taskCount: wantedCount - shownCount, with: preview, browser: browser)
        for task in waiting.tasks {
          guard let placeholder = TaskFields.first(of: options.unreplacedPlaceholders, in: task.message.body)
          else { continue }
          throw WorkerRefusal.failure(forUnreplaced: placeholder, settings: settings)
        }
        shownCount += listing.taskCount
        readyCount += waiting.readyCount
        for step in listing.steps { report(step, queue: queue) }
        parkedCount += listing.steps.count { if case .park = $0 { true } else { false } }
      }
      warnIfCommandCannotRun()
    }

    if shownCount == 0 { console.warning("no task waits in \(options.quotedQueueNames)") }
    if shownCount >= wantedCount, readyCount > shownCount {
      console.warning(
        "showed \(shownCount) of \(NumberFormat.grouped(readyCount)) waiting tasks (for more, use --count)")
    }
    guard parkedCount > 0 else { return }
    throw Failure(
      .tasksFailed,
      message: "\(parkedCount) of \(NumberFormat.taskCount(shownCount)) would be parked without a run")
  }

  /// Lists the steps for a queue's first tasks and, without `--count`, for the further tasks that fill the last batch.
  private func list(_ queue: String, taskCount: Int, with preview: CommandPreview, browser: ReportingBrowser)
    throws -> (CommandPreview.Listing, Waiting)
  {
    // With `--count`, the worker starts an incomplete batch, too.
    let fillsBatch = settings.work.worker.limits.maxTaskCount == nil
    let size = fillsBatch ? settings.work.batchSize ?? 1 : 1
    var readCount = ((taskCount - 1) / size + 1) * size
    while true {
      let waiting = try readTasks(of: queue, maxCount: readCount, with: browser)
      let listing = preview.listing(for: waiting.tasks, from: queue, minTaskCount: taskCount)
      let hasMoreTasks = waiting.tasks.count == readCount && waiting.readyCount > readCount
      guard fillsBatch, listing.endsWithIncompleteBatch, hasMoreTasks else { return (listing, waiting) }
      // Some tasks have joined no batch, or a batch was complete by its bytes.
      readCount *= 2
    }
  }

  /// Returns the first tasks of a queue after requeueing them, so that a slow reader of stdout keeps none from a worker.
  private func readTasks(of queue: String, maxCount: Int, with browser: ReportingBrowser) throws -> Waiting {
    var waiting: Waiting = (tasks: [], readyCount: 0)
    try settings.withConnection(for: "work") { connection, _ in
      // The closure runs again if the broker fails and there is another broker to try.
      waiting.tasks = []
      DefaultQueueAdvice(settings, for: .work).report(near: connection)
      let options = QueueBrowser.Options(.look(maxCount: maxCount), from: queue)
      let summary = try browser.browse(options, on: &connection) { waiting.tasks.append($0) }
      waiting.readyCount = summary.initialReadyCount
    }
    return waiting
  }

  private func report(_ step: CommandPreview.Step, queue: String) {
    switch step {
    case .run(let tasks, let arguments, let stdin):
      let line = ShellLine.text(arguments: arguments, stdin: stdin)
      guard settings.output.isJSON else { return console.print(line) }
      let texts = arguments.compactMap { String(validating: $0, as: UTF8.self)?.json }
      var object: JSONObject = [.queue: queue, .command: line, .tasks: tasks.count]
      if texts.count == arguments.count { object[.arguments] = JSONValue.array(texts) }
      if tasks.count == 1 { object[.messageID] = tasks[0].message.properties.messageID }
      console.print(object)
    case .park(let task, let reason):
      let explanation: String = FailureReason.withHint(reason.description, body: task.message.body)
      console.alwaysWarn("would park '\(TaskName.forLog(task.message.body))': \(explanation)")
      guard settings.output.isJSON else { return }
      var object: JSONObject = [.queue: queue, .action: "park", .error: reason.description]
      object[.messageID] = task.message.properties.messageID
      object.setBytes(task.message.body, textKey: .body, base64Key: .bodyBase64)
      console.print(object)
    }
  }

  private func warnIfCommandCannotRun() {
    guard let program = settings.operands.first else { return }
    do throws(Failure) { try Work.checkExecutable(program, console: console) } catch {
      console.alwaysWarn(error.message)
    }
  }
}
