internal import AMQP
internal import WorkQueue

/// `workq purge` with `--id`, `--grep` or `--match`: removes the chosen tasks, and leaves the others in their order.
///
/// Each reading of a quorum queue counts towards its delivery limit, so no queue is read more than twice. The first reading
/// resolves abbreviated IDs and counts the tasks for the question, and is skipped if neither is needed.
struct FilteredPurge {
  let settings: Settings
  private(set) var search: TaskSearch

  private var console: Console { settings.output.console }
  private var idSelection: IDSelection { search.idSelection }
  /// The queues to search, each with its filter, whose IDs are not resolved.
  private var sources: [QueueBrowser.Options] { search.queues.map { $0.browserOptions(for: .look()) } }
  private var isDryRun: Bool { settings.purge.isDryRun }
  private var asksFirst: Bool { settings.purge.asksFirst }

  /// Purges some families, which `readAgain` reads once more after the question, because tasks may have failed meanwhile.
  mutating func run(
    _ families: [FamilySnapshot], on connection: inout Connection,
    readAgain: (inout Connection) throws -> [FamilySnapshot]
  ) throws {
    try chooseQueues(among: families)
    var outcome = SearchOutcome()
    if asksFirst {
      let counts = try countChosenTasks(on: &connection, outcome: &outcome)
      guard counts.contains(where: { $0 > 0 }) else { return try reportUnmatchedFilter(outcome) }
      guard console.promptYesOrNo(question(counts: counts, at: connection.address.location)) else { return }
      try chooseQueues(among: readAgain(&connection))
    } else {
      outcome = try search.resolveAbbreviations(in: sources, on: &connection)
    }
    outcome += try isDryRun ? listTasks(on: &connection) : removeTasks(on: &connection)
    try reportUnmatchedFilter(outcome)
  }

  private mutating func chooseQueues(among families: [FamilySnapshot]) throws(AMQPError) {
    search.chooseQueues(
      among: settings.purge.includesRelatedQueues ? families : families.map { FamilySnapshot(work: $0.work) })
    // Nothing is removed, because the queue that cannot be searched may have the task that an abbreviation means.
    if let error = search.queues.compactMap(\.snapshot.error).first { throw error }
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
  private func countChosenTasks(on connection: inout Connection, outcome: inout SearchOutcome) throws -> [Int]
  {
    var idsBySource: [[String?]] = []
    for source in sources {
      var ids: [String?] = []
      let summary = try search.look(source, on: &connection) { task, _ in
        ids.append(task.message.properties.messageID)
      }
      idsBySource.append(ids)
      outcome += summary.outcome(matchCount: 0)
      try reportUnsearchedTasks(summary, of: source.source, on: connection)
    }
    try idSelection.resolveAmongCollectedIDs()
    return idsBySource.map { $0.count(where: idSelection.includes) }
  }

  /// Prints the chosen tasks below the names of their queues.
  private func listTasks(on connection: inout Connection) throws -> SearchOutcome {
    var outcome = SearchOutcome()
    let bufferedConsole = console.deferringOutput()
    var list = TaskList(printLine: bufferedConsole.print)
    var results: [(queue: String, chosenCount: Int, otherCount: Int)] = []
    for source in resolvedSources {
      var chosenCount = 0
      let summary = try search.look(source, on: &connection) { task, _ in
        idSelection.record(task, filter: source.filter)
        if !console.isJSON, !console.isQuiet { list.add(task, section: source.source) }
        chosenCount += 1
      }
      outcome += summary.outcome(matchCount: chosenCount)
      results.append((source.source, chosenCount, max(0, summary.keptCount - chosenCount)))
      try reportUnsearchedTasks(summary, of: source.source, on: connection)
    }
    list.flush()
    bufferedConsole.flush()
    for result in results {
      printResult(result.queue, count: result.chosenCount, otherCount: result.otherCount)
    }
    return outcome
  }

  /// Removes the chosen tasks; a signal ends the process after the other tasks are requeued.
  private func removeTasks(on connection: inout Connection) throws -> SearchOutcome {
    var outcome = SearchOutcome()
    for var source in resolvedSources {
      source.purpose = .remove
      let browser = try QueueBrowser(source, on: &connection) { [name = source.source] event in
        if event == .waitingForLock { ReportingBrowser.reportWait(for: name, to: console) }
      }
      let exitReason: QueueBrowser.ExitReason
      do throws(AMQPError) {
        exitReason = try browser.run { [filter = source.filter] in idSelection.record($0, filter: filter) }
      } catch {
        let count = browser.summary.movedCount
        if count > 0 { console.alwaysWarn("removed up to \(count) from '\(source.source)' before an error") }
        throw error
      }
      let summary = browser.summary
      outcome += summary.outcome(matchCount: summary.movedCount)
      switch exitReason {
      case .complete, .publishFailed:
        printResult(source.source, count: summary.movedCount, otherCount: summary.keptCount)
        search.browser.report(summary, queue: source.source)
        if !asksFirst { try reportUnsearchedTasks(summary, of: source.source, on: browser.sourceConnection) }
      case .stopped(let signal), .killed(let signal):
        console.warning(
          "stopped: removed up to \(NumberFormat.taskCount(outcome.matchCount)); chosen tasks may remain")
        Signals.die(by: signal)
      }
      // The channels of this scan would count towards the user's limit during the next one.
      browser.sourceConnection.close(within: Move.closeTimeout)
      connection = try connection.openAnother()
    }
    return outcome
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

  /// Says that the tasks of other queues and consumers were not searched, and how to keep workers from starting the chosen tasks.
  private func reportUnsearchedTasks(
    _ summary: QueueBrowser.Summary, of queue: String, on connection: Connection
  ) throws(AMQPError) {
    ReportingBrowser.reportTasksOfOtherQueues(summary, queue: queue, to: console)
    guard summary.otherConsumerCount > 0, !console.isQuiet else { return }
    let warning = "tasks of '\(queue)' that its consumers have received are not searched"
    guard !RelatedQueueNames.isRelatedQueue(queue) else { return console.warning(warning) }
    // A pause cancels the consumers, after which the broker may delete a temporary queue.
    do throws(AMQPError) {
      let declaration = try QueueLifetimeProbe.learnDeclaration(of: queue, on: connection)
      guard declaration.isComplete, !declaration.queue.isTemporary else { return console.warning(warning) }
    } catch  where connection.survivedUnencodableReply(error) {
      return console.warning(warning)
    }
    let pause = settings.connection.suggestedCommand("pause", Quoted.queueArgument(queue))
    console.warning("\(warning) (to keep workers from starting tasks meanwhile: \(pause) -- workq purge ...)")
  }

  /// Names the IDs that were not found, or says that no task matches; `--quiet` hides neither.
  private func reportUnmatchedFilter(_ outcome: SearchOutcome) throws(Failure) {
    try outcome.checkIsConclusive(for: settings.filter)
    let places = sources.isEmpty ? "these queues" : Quoted.names(sources.map(\.source))
    var remedies = [settings.overviewRemedy(for: search.queues.first?.workQueue ?? "QUEUE")]
    if !settings.purge.includesRelatedQueues {
      remedies.insert("to search retries, delayed and parked tasks, too, add --all", at: 0)
    }
    if !settings.filter.messageIDs.isEmpty {
      idSelection.warnAboutUnmatchedIDs(
        in: places, filter: settings.filter,
        remedies: remedies + ["to stop a running task, use workq cancel"],
        console: console)
    } else if outcome.matchCount == 0 {
      console.alwaysWarn("no task in \(places) matches" + idSelection.advice(with: remedies))
    }
  }
}
