internal import AMQP
internal import SystemSupport
internal import WorkQueue

/// `workq purge` with `--id`, `--grep` or `--match`: removes the chosen tasks, and leaves the others in their order.
///
/// Each reading of a quorum queue counts towards its delivery limit, so no queue is read more than twice. The first reading
/// resolves abbreviated IDs and counts the tasks for the question, and is skipped if neither is needed.
struct FilteredPurge {
  private let settings: Settings
  private let console: Console
  private let idSelection: IDSelection
  /// The queues to search, each with its filter, whose IDs are not resolved.
  private var sources: [QueueBrowser.Options] = []
  /// The first queue that is not searched because its tasks cannot be counted.
  private var firstError: AMQPError?

  /// Creates the purge for the readings of some families, of which only the work queues are searched without `--all`.
  init(_ settings: Settings, readingsByFamily: [FamilyReading]) {
    self.settings = settings
    console = settings.output.console
    idSelection = IDSelection(settings.filter.messageIDs)
    for readings in readingsByFamily {
      let queue = readings.work
      let related = settings.purge.includesRelatedQueues ? readings.related.filter(\.mayHoldTasks) : []
      // The queues are searched in the order in which tasks pass through them, so that a due task is not missed.
      let ordered =
        related.filter { $0.member.role != .failed } + [queue] + related.filter { $0.member.role == .failed }
      for reading in ordered where !reading.isMissing { addSource(reading, of: queue.member.name) }
    }
  }

  private mutating func addSource(_ reading: QueueReading, of workQueue: String) {
    let name = reading.member.name
    guard reading.error == nil else {
      firstError = firstError ?? reading.error
      return
    }
    let isFailedQueue = reading.member.role == .failed || RelatedQueueNames.isFailedQueue(name)
    var source = QueueBrowser.Options(.look(), from: name, isFailedQueue: isFailedQueue)
    source.filter = settings.filter
    // A failed queue with another name than `QUEUE.failed` may also have the tasks of other work queues.
    if reading.member.role == .failed, name != RelatedQueueNames(of: workQueue).failedQueue {
      source.filter.workQueue = workQueue
      source.filter.includesUnknownOrigin = name == settings.queueFamily.failedQueue
    }
    let isRepeated = sources.contains { $0.source == name && $0.filter == source.filter }
    if !isRepeated { sources.append(source) }
  }

  private var isDryRun: Bool { settings.purge.isDryRun }
  private var asksFirst: Bool { !isDryRun && !settings.purge.skipsConfirmation }

  func run(on connection: inout Connection) throws {
    // Nothing is removed, because the queue that cannot be searched may have the task that an abbreviation means.
    if let firstError { throw firstError }
    if asksFirst {
      let counts = try countChosenTasks(on: &connection)
      guard counts.contains(where: { $0 > 0 }) else { return reportUnmatchedFilter(chosenCount: 0) }
      guard console.promptYesOrNo(question(counts: counts, at: connection.address.location)) else { return }
    } else {
      try idSelection.resolveAbbreviations(in: sources, on: &connection, console: console)
    }
    let chosenCount = try isDryRun ? listTasks(on: &connection) : removeTasks(on: &connection)
    reportUnmatchedFilter(chosenCount: chosenCount)
  }

  private var resolvedSources: [QueueBrowser.Options] {
    sources.map { source in
      var source = source
      source.filter.messageIDs = idSelection.messageIDs
      return source
    }
  }

  // MARK: Reading the queues

  /// Resolves the IDs, and returns the number of chosen tasks in each source; no task is held afterwards.
  private func countChosenTasks(on connection: inout Connection) throws -> [Int] {
    var idsBySource: [[String?]] = []
    for var source in sources {
      source.filter.messageIDs = []
      var ids: [String?] = []
      let summary = try QueueBrowser.browse(source, on: &connection) { [filter = source.filter] task in
        idSelection.collectID(of: task)
        if filter.includes(task.message) { ids.append(task.message.properties.messageID) }
      }
      idsBySource.append(ids)
      reportUnseenTasks(summary, of: source)
    }
    try idSelection.resolveAmongCollectedIDs()
    let chosenIDs = idSelection.messageIDs
    return idsBySource.map { ids in ids.count { chosenIDs.isEmpty || $0.map(chosenIDs.contains) == true } }
  }

  /// Prints the chosen tasks below the names of their queues, and returns their number.
  private func listTasks(on connection: inout Connection) throws -> Int {
    // The output is buffered, because a slow reader, such as less(1), must not delay the requeue of the tasks.
    let bufferedConsole = console.buffered()
    var list = TaskList(printLine: bufferedConsole.print)
    var results: [(queue: String, chosenCount: Int, otherCount: Int)] = []
    for source in resolvedSources {
      var chosenCount = 0
      let summary = try QueueBrowser.browse(source, on: &connection) { [source] task in
        idSelection.record(task, filter: source.filter)
        guard source.filter.includes(task.message) else { return }
        if !console.isJSON, !console.isQuiet { list.add(task, section: source.source) }
        chosenCount += 1
      }
      results.append((source.source, chosenCount, max(0, summary.keptCount - chosenCount)))
      reportUnseenTasks(summary, of: source)
    }
    list.flush()
    bufferedConsole.flush()
    for result in results {
      printResult(result.queue, count: result.chosenCount, otherCount: result.otherCount)
    }
    return results.reduce(0) { $0 + $1.chosenCount }
  }

  /// Removes the chosen tasks, and returns their number; a signal ends the process after the other tasks are requeued.
  private func removeTasks(on connection: inout Connection) throws -> Int {
    var removedCount = 0
    for var source in resolvedSources {
      source.purpose = .remove
      let browser = try QueueBrowser(source, on: &connection)
      let exitReason: QueueBrowser.ExitReason
      do throws(AMQPError) {
        exitReason = try browser.run { [filter = source.filter] in idSelection.record($0, filter: filter) }
      } catch {
        let count = browser.summary.movedCount
        if count > 0 { console.alwaysWarn("removed up to \(count) from '\(source.source)' before an error") }
        throw error
      }
      let summary = browser.summary
      removedCount += summary.movedCount
      switch exitReason {
      case .complete, .publishFailed:
        printResult(source.source, count: summary.movedCount, otherCount: summary.keptCount)
        reportUnseenTasks(summary, of: source, mentionsConsumers: !asksFirst)
      case .stopped(let signal), .killed(let signal):
        console.warning(
          "stopped: removed up to \(NumberFormat.taskCount(removedCount)); chosen tasks may remain")
        Signals.die(by: signal)
      }
      // The channels of this scan would count towards the user's limit during the next one.
      browser.sourceConnection.close(within: Move.closeTimeout)
      connection = try Connection.open(to: connection.address, options: connection.options)
    }
    return removedCount
  }

  // MARK: Messages

  private func question(counts: [Int], at location: String) -> String {
    let places = zip(sources, counts).filter { $0.1 > 0 }.map { "\($1) in '\($0.source)'" }
    let total = NumberFormat.taskCount(counts.reduce(0, +))
    return "Remove \(total) at \(location) (\(places.joined(separator: ", ")))?"
  }

  private func printResult(_ queue: String, count: Int, otherCount: Int) {
    let object: JSONObject = [
      .queue: queue, .deleted: false, .removed: isDryRun ? 0 : count, .wouldRemove: isDryRun ? count : nil,
      .left: isDryRun ? count + otherCount : otherCount,
    ]
    let remainder = otherCount > 0 ? ", \(otherCount) left" : ""
    console.print(
      json: object, orText: "\(queue): \(count) \(isDryRun ? "would be " : "")removed\(remainder)")
  }

  /// Reports the replacements of a reading, and that the tasks of other consumers were not searched.
  private func reportUnseenTasks(
    _ summary: QueueBrowser.Summary, of source: QueueBrowser.Options, mentionsConsumers: Bool = true
  ) {
    ReadingReport.report(summary, queue: source.source, to: console)
    guard mentionsConsumers, summary.otherConsumerCount > 0 else { return }
    console.warning("tasks of '\(source.source)' that its consumers have received are not searched")
  }

  /// Names the IDs that were not found, or says that no task matches; `--quiet` hides neither.
  private func reportUnmatchedFilter(chosenCount: Int) {
    let places = sources.isEmpty ? "these queues" : Quoted.names(sources.map(\.source))
    let remedies =
      settings.purge.includesRelatedQueues
      ? [] : ["to search retries, delayed and parked tasks, too, add --all"]
    if !settings.filter.messageIDs.isEmpty {
      idSelection.warnAboutUnmatchedIDs(
        in: places, filter: settings.filter,
        remedies: remedies + ["to stop a running task, use workq cancel"],
        console: console)
    } else if chosenCount == 0 {
      console.alwaysWarn("no task in \(places) matches" + remedies.map { " (\($0))" }.joined())
    }
  }
}
