internal import AMQP
internal import WorkQueue

/// `workq failed`: shows which tasks failed, and why: those that are parked, and those that wait for a retry.
struct Failed {
  let settings: Settings
  private var output: OutputSettings { settings.output }

  func run() throws {
    // A slow reader, such as less(1), must not delay the requeue of the tasks.
    var held = output.console.buffered()
    try settings.withConnection(for: "failed", isRepeatable: !held.hasFlushed) { link, console in
      held = console.buffered()
      let families = try settings.discoverFamilies(on: link, console: console).map {
        $0.filtered(byRoles: .work, .retry, .failed)
      }
      let found = try settings.findFailedTaskSources(
        in: families, on: &link, console: console, subcommand: "failed")
      var (summaries, parked, retries) = ([String: FailureSummary](), [String: Int](), 0)
      func show(_ role: QueueFamily.Role) throws -> Failure? {
        try settings.forEachContinuingOnFailure(
          found.filter { $0.member.role == role }, on: &link, console: console
        ) { queue, link in
          if let error = queue.error { throw error }
          var summary = summaries[queue.workQueue] ?? FailureSummary()
          let count = try browse(queue, summary: &summary, on: link, console: held)
          summaries[queue.workQueue] = summary
          if role == .retry {
            retries += count
          } else if count > 0 {
            parked[queue.member.name, default: 0] += count
          }
        }
      }
      let failure = try show(.failed)
      // Some users may only see the parked tasks.
      if let failure = try show(.retry) { console.warning(failure.message) }
      if !settings.listsTasks {
        printSummaries(
          families.compactMap { family in summaries[family.workQueue].map { (family.workQueue, $0) } },
          to: held)
      }
      held.flush()
      let others = try parked.isEmpty && failure == nil ? noWorkerHint(for: families, on: link) : ""
      if failure == nil || !parked.isEmpty {
        console.info(retryAdvice(for: families, parkedCounts: parked, retryCount: retries) + others)
      }
      if let failure { throw failure }
    }
  }

  /// Prints the tasks of a queue or adds them to the summary, and returns their number.
  private func browse(
    _ queue: FailedTaskSource, summary: inout FailureSummary, on link: Connection, console held: Console
  ) throws -> Int {
    let (member, line) = (queue.member, TaskLineFormatter())
    let options = QueueBrowser.Options(
      from: member.name, maxVisitCount: .max, isFailedQueue: member.role == .failed)
    var (seen, others) = (0, 0)
    let result = try QueueBrowser.browse(options, on: link) { task in
      guard queue.filter.includes(task.message) else {
        others += 1
        return
      }
      if !settings.listsTasks {
        summary.add(task, in: member)
      } else if output.isJSON {
        held.print(PeekReport.json(task, queue: member.name))
      } else {
        if seen == 0 {
          held.print(settings.targetsAllQueues ? "\(member.name):\n\(line.heading)" : line.heading)
        }
        held.print(line.line(for: task))
      }
      seen += 1
    }
    ReplacementReport.report(result, queue: member.name, to: output.console)
    if member.role == .failed, result.visitedCount < result.initialReadyCount {
      output.console.warning(
        "saw only \(result.visitedCount) of \(result.initialReadyCount) tasks in '\(member.name)': somebody else reads it, too"
      )
    }
    if others > 0, !settings.targetsAllQueues {
      output.console.info(
        "'\(member.name)' also has \(NumberFormat.taskCount(others)) from other queues"
      )
    }
    return seen
  }

  private func printSummaries(_ summaries: [(queue: String, summary: FailureSummary)], to console: Console) {
    if output.isJSON {
      for (queue, summary) in summaries {
        summary.jsonObjects(failedQueue: settings.queueFamily.failedQueue ?? "\(queue).failed").forEach(
          console.print)
      }
    } else {
      FailureSummary.lines(summaries, showsQueues: settings.targetsAllQueues, width: Terminal.stdoutWidth)
        .forEach(console.print)
    }
  }

  /// A retry that is due waits in the work queue, where it looks like any other task.
  private func noWorkerHint(for families: [QueueFamily], on link: Connection) throws -> String {
    guard families.count == 1, !settings.hasOnlyFailedQueueName,
      let status = try link.status(ofQueue: families[0].workQueue), status.readyCount > 0,
      status.consumerCount == 0
    else { return "" }
    return
      "; '\(status.name)' has no worker, and \(NumberFormat.taskCount(status.readyCount)) waiting, perhaps for a retry "
      + "(to see them: workq peek \(Quoted.shellWord(status.name)))"
  }

  /// How many tasks have failed, and what brings them back; or where there is none.
  private func retryAdvice(
    for families: [QueueFamily], parkedCounts parked: [String: Int], retryCount retries: Int
  ) -> String {
    let count = parked.values.reduce(0, +)
    guard count + retries > 0 else {
      let queue = settings.hasOnlyFailedQueueName ? settings.queueFamily.failedQueue : families[0].workQueue
      return "no failed tasks in \(families.count == 1 ? "'\(queue ?? "")'" : "\(families.count) queues")"
    }
    var parts: [String] = []
    if count > 0 {
      let places = parked.keys.sorted().map { "'\($0)'" }
      parts.append(
        "\(NumberFormat.taskCount(count)) parked in "
          + (places.count > 3 ? "\(places.count) queues" : places.joined(separator: ", ")))
    }
    if retries > 0 { parts.append("\(NumberFormat.taskCount(retries)) waiting for a retry") }
    var command = ["workq", "retry"]
    if settings.targetsAllQueues {
      command.append("--all-queues")
    } else {
      command.append(settings.hasOnlyFailedQueueName ? "QUEUE" : Quoted.shellWord(families[0].workQueue))
      if let failed = settings.queueFamily.failedQueue {
        command += ["--failed-queue", Quoted.shellWord(failed)]
      }
      if retries > 0 { command.append("--now") }
    }
    let tasks = count + retries == 1 ? "it" : "them"
    return "\(parts.joined(separator: ", ")) (to retry \(tasks): \(command.joined(separator: " ")))"
  }
}

/// Reports what inspecting a queue did to the tasks that stay in it.
enum ReplacementReport {
  static func report(_ result: QueueBrowser.Summary, queue: String, to console: Console) {
    if result.replacedCount > 0 {
      let note =
        "replaced \(NumberFormat.taskCount(result.replacedCount)) with copies at the end of '\(queue)', so that its "
        + "delivery limit does not drop any"
      if result.keepsOrder { console.debug(note) } else { console.info(note) }
    }
    if let reason = result.replacementFailureReason {
      console.alwaysWarn(
        "cannot replace redelivered tasks of '\(queue)' with copies: \(reason); a delivery limit may drop "
          + "them"
      )
    }
  }
}

/// Failed tasks by reason, as a table or as JSON.
extension FailureSummary {
  private static let noReasonLabel = "no reason recorded"
  private static let otherReasonsLabel = "other reasons"

  /// A row per reason, and below it a sample: the start of a body, and the last line of stderr.
  ///
  /// A narrow terminal gets no column for the first time; `width` is nil without a terminal.
  static func lines(
    _ summaries: [(queue: String, summary: FailureSummary)], showsQueues: Bool = false, width: Int?
  ) -> [String] {
    var (rows, samples) = ([["QUEUE", "TASKS", "REASON", "FIRST", "LAST"]], [""])
    for (queue, summary) in summaries {
      for group in summary.groups {
        rows.append([
          Quoted.escaped(queue), NumberFormat.grouped(group.taskCount), reasonText(of: group),
          group.firstFailureTime.map(PeekReport.formattedDate) ?? "-",
          group.lastFailureTime.map(PeekReport.formattedDate) ?? "-",
        ])
        samples.append(TaskLineFormatter.preview(of: group.sample))
      }
      guard summary.ungroupedCount > 0 else { continue }
      rows.append([
        Quoted.escaped(queue), NumberFormat.grouped(summary.ungroupedCount), otherReasonsLabel, "-", "-",
      ])
      samples.append("")
    }
    guard rows.count > 1 else { return [] }
    if !showsQueues { rows = rows.map { Array($0.dropFirst()) } }
    let count = showsQueues ? 1 : 0
    var table = Table.lines(rows, rightAligned: count..<count + 1)
    if let width, table.contains(where: { $0.displayWidth > width }) {
      table = Table.lines(rows.map { $0.dropLast(2) + $0.suffix(1) }, rightAligned: count..<count + 1)
    }
    let indent = String(
      repeating: " ", count: showsQueues ? 2 : (rows.map { $0[0].displayWidth }.max() ?? 0) + 2)
    let lines = zip(table, samples).flatMap { $1.isEmpty ? [$0] : [$0, indent + $1] }
    return lines.map { $0.ellipsizedAtEnd(toWidth: width) }
  }

  static func reasonText(of group: Group) -> String {
    (group.failure.reason.map(Quoted.escaped) ?? noReasonLabel)
      + (group.queue.delay.map { " (retry within \($0.formatted))" } ?? "")
  }

  // MARK: As JSON

  /// An object for each reason; `queue` is the failed queue.
  func jsonObjects(failedQueue queue: String) -> [JSONObject] {
    let rest: JSONObject = [.queue: queue, .error: Self.otherReasonsLabel, .tasks: ungroupedCount]
    return groups.map { Self.json($0) } + (ungroupedCount > 0 ? [rest] : [])
  }

  private static func json(_ group: Group) -> JSONObject {
    [
      .queue: group.queue.name, .error: group.failure.reason ?? noReasonLabel, .tasks: group.taskCount,
      .exitStatus: group.failure.exitStatus, .signal: group.failure.signal,
      .firstTime: group.firstFailureTime.map(PeekReport.formattedDate),
      .lastTime: group.lastFailureTime.map(PeekReport.formattedDate),
      .sample: json(sample: group.sample),
    ]
  }

  /// The task that failed last for this reason.
  private static func json(sample task: Delivery) -> JSONObject {
    let properties = task.message.properties
    var object: JSONObject = [
      .messageID: properties.messageID, .attempt: LastFailure(headers: properties.headers).attemptCount,
      .stderr: properties.headers?[TaskHeaders.stderr]?.scalarText,
    ]
    object.setBytes(task.message.body, textKey: .body, base64Key: .bodyBase64)
    return object
  }
}

extension Failed {
  static var subcommand: Subcommand {
    Subcommand(
      name: "failed", summary: "Show which tasks have failed, and why", operands: .list("queue", atMost: 1),
      examples: """
        $ workq failed                   tasks of task_queue, counted by reason
        $ workq failed mail --list       a line for each task
        $ workq failed mail --list --json | jq -r .message_id
        """,
      description: """
        workq counts the tasks in the failed queue by reason. For each reason it prints the times of the \
        first and the last failure, and the task that failed last: the start of its body, and the last line \
        of stderr. Failed tasks that wait for a retry are shown, too.
        To read the tasks, workq receives them all, and requeues them in the same order. For 100,000 tasks, \
        this takes some seconds. Up to RabbitMQ 4.2, the user must also be permitted to publish; see \
        workq-peek(1).
        --url or WORKQ_URL names the broker, --queue or WORKQ_QUEUE the queue.
        """,
      optionGroups: {
        let names = [QueueFamilySettings.failedQueueOption] + QueueFamilySettings.retryOptions
        return [optionGroup, QueueFamilySettings.optionGroup(with: names)]
      },
      validate: { (settings) throws(UsageError) in try settings.validateAllQueuesOption() },
      run: { try Failed(settings: $0).run() })
  }

  private static var optionGroup: OptionGroup {
    OptionGroup(
      title: "Failed options",
      options: [
        TaskLineFormatter.listOption,
        Settings.allQueuesOption,
      ])
  }
}
