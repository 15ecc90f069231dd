internal import AMQP
internal import WorkQueue

/// `workq peek --all`: prints a line for each task of a work queue, whatever its state is.
///
/// The retry and delay queues are read first, as `TaskSearch` orders them, and their lines are kept to be sorted. All other
/// lines are printed as their tasks arrive, so that the memory does not grow with those queues.
struct TaskOverview {
  private enum Line {
    case row(TaskList.Row)
    case json(String)
  }

  private let settings: Settings
  private let workQueue: String
  private let bufferedConsole: Console
  private var search: TaskSearch
  private var outcome: SearchOutcome = SearchOutcome()
  private var list: TaskList
  private var linesToSort: [ListedState: [(dueTime: Int?, line: Line)]] = [:]
  private var shownCounts: [ListedState: Int] = [:]
  /// The numbers of tasks that `--count` leaves out.
  private var omittedCounts: [ListedState: Int] = [:]
  /// Whether the omitted parked tasks may include those of other work queues.
  private var hasSharedFailedQueue: Bool = false
  /// The tasks that could not be searched, as phrases for the last line.
  private var gaps: [String] = []
  /// The last chosen task that is in a queue, and not in a worker.
  private var lastTask: (queue: String, id: String?)?
  /// The failure of the first queue that could not be read.
  private var failure: Failure?
  private var conversions: [UnfinishedConversion] = []

  init(
    _ settings: Settings, of workQueue: String, browser: ReportingBrowser, printingTo bufferedConsole: Console
  ) {
    self.settings = settings
    self.workQueue = workQueue
    self.bufferedConsole = bufferedConsole
    search = TaskSearch(settings, browser: browser)
    list = TaskList(layout: TaskList.layoutWithDueTime, printLine: bufferedConsole.print)
  }

  private var console: Console { settings.output.console }
  private var hasFilter: Bool { !settings.filter.includesAll }
  private var maxCount: Int { settings.peek.shownCount(hasFilter: hasFilter) }

  mutating func run(on connection: inout Connection) throws {
    guard !RelatedQueueNames.isRelatedQueue(workQueue), workQueue != settings.queueFamily.failedQueue else {
      throw Failure(
        .usage,
        message:
          "--all needs a work queue, not a retry, delay or failed queue (\(settings.overviewRemedy(for: workQueue)))"
      )
    }
    let family = try readFamily(on: &connection)
    search.chooseQueues(among: [family])
    try readQueues(withRoles: [.retry, .delay], on: &connection)
    if !family.work.isMissing { showRunningTasks(near: connection) }
    try readQueues(withRoles: [.work], on: &connection)
    for state in ListedState.allCases {
      let entries = linesToSort[state, default: []].sorted { ($0.dueTime ?? .max) < ($1.dueTime ?? .max) }
      for entry in entries { show(entry.line, state: state) }
    }
    try readQueues(withRoles: [.failed], on: &connection)
    list.flush()
    bufferedConsole.flush()
    reportOmittedTasks()
    suggestDetailsOfOnlyMatch()
    try reportConversions()
    try reportResult()
  }

  // MARK: Reading

  private mutating func readFamily(on connection: inout Connection) throws -> FamilySnapshot {
    let names = settings.queueFamily
    try names.warnIfFailedQueueIsMissing(on: connection, console: console)
    let registry = try settings.readRegistry(on: connection, console: console).contents
    if registry == nil, !names.namesDelays {
      gaps.append("delayed tasks (without the list of queues, give their delays with --delay)")
    }
    let registeredNames = names.registeredNames(in: registry, includingListedDelays: true)
    var family = names.family(of: workQueue, registeredNames: registeredNames[workQueue] ?? [])
    // The broker logs each wrong guess. But the registry can lack a retry queue, which a search or a save must not miss.
    if hasFilter || settings.peek.maxCount != nil || registry == nil {
      family = family.includingAllRetryQueues
    }
    conversions = try UnfinishedConversion.find(in: [family], registry: registry, on: &connection)
    var reader = QueueStatusReader(families: [family], reportsAccessErrors: true)
    var snapshot = try reader.readFamilies(on: &connection)[0]
    // The names of workq 1.0 are no gap, because the documented permissions do not cover them.
    if snapshot.related.contains(where: { $0.isRefusedGuess && !$0.member.hasLegacyName }) {
      gaps.append("the queues for which the user lacks a permission")
    }
    snapshot.related.removeAll(where: \.isRefusedGuess)
    guard !snapshot.all.allSatisfy(\.isMissing) else {
      try reportConversions()
      throw AMQPError(
        .notFound, operation: "get tasks of queue '\(workQueue)'", detail: "there is no such queue")
    }
    return snapshot
  }

  private mutating func readQueues(withRoles roles: [QueueFamily.Role], on connection: inout Connection)
    throws
  {
    let queues = search.queues.filter { roles.contains($0.role) }
    let newFailure = try settings.forEachContinuingOnFailure(queues, on: &connection) {
      try read($0, on: &$1)
    }
    guard let newFailure else { return }
    if failure == nil { failure = newFailure } else { console.warning(newFailure.message) }
    // The broker may have closed the connection, and otherwise the connection still has the queue's lock.
    connection.close()
    connection = try connection.openAnother()
  }

  private mutating func read(_ queue: SearchedQueue, on connection: inout Connection) throws(AMQPError) {
    // A reading would hold tasks that the conversion counts, and so make the conversion fail.
    guard !conversions.contains(where: { $0.queue == queue.name && $0.state == .running }) else { return }
    if let error = queue.snapshot.error { throw error }
    let state = ListedState(queue.role)
    // The head of a failed queue with another name than `QUEUE.failed` may have only the tasks of other work queues.
    let mayBeShared = queue.role == .failed && queue.name != RelatedQueueNames(of: workQueue).failedQueue
    let readsWholeQueue = hasFilter || mayBeShared
    let options = queue.browserOptions(for: .look(maxCount: readsWholeQueue ? .max : maxCount))
    var chosenCount = 0
    let summary: QueueBrowser.Summary
    do throws(AMQPError) {
      summary = try search.look(options, on: &connection) { task, position in
        search.idSelection.recordShownTask(id: task.message.properties.messageID)
        chosenCount += 1
        // The first tasks of a retry or delay queue are due first, so the later ones need not be sorted.
        if chosenCount <= maxCount {
          add(task, at: position, from: queue)
        } else {
          omittedCounts[state, default: 0] += 1
        }
      }
    } catch  where error.reason == .singleActiveConsumer && queue.snapshot.status?.readyCount == 0 {
      // The queue has only refused the `basic.get` that verifies its emptiness.
      return
    }
    let readyCount: Int = Int(queue.snapshot.status?.readyCount ?? 0)
    if !state.hasDueTime, summary.visitedCount < min(readyCount, readsWholeQueue ? .max : maxCount) {
      try findLateConversion(of: queue, on: &connection)
    }
    if chosenCount >= maxCount { search.browser.didFindEnough(in: queue.name) }
    outcome += summary.outcome(matchCount: chosenCount)
    ReportingBrowser.reportTasksOfOtherQueues(summary, queue: queue.name, to: console)
    guard !readsWholeQueue, summary.visitedCount == maxCount else { return }
    omittedCounts[state, default: 0] += max(0, summary.initialReadyCount - maxCount)
    if chosenCount < maxCount { hasSharedFailedQueue = true }
  }

  /// Reads the registry again for a queue that has shrunk since its count, because a conversion may have begun meanwhile.
  private mutating func findLateConversion(of queue: SearchedQueue, on connection: inout Connection)
    throws(AMQPError)
  {
    // A queue with consumers shrinks all the time, so there only a save of all tasks is worth the request.
    guard conversions.isEmpty, !queue.snapshot.hasConsumers || settings.peek.maxCount == .max else { return }
    let registry: RegistryContents? = try settings.readRegistry(on: connection, console: console).contents
    let family = QueueFamily(workQueue: queue.name, relatedNames: [])
    conversions = try UnfinishedConversion.find(in: [family], registry: registry, on: &connection)
  }

  // MARK: Lines

  private mutating func add(_ task: Delivery, at position: Int, from queue: SearchedQueue) {
    lastTask = (queue.name, task.message.properties.messageID)
    let state = ListedState(queue.role)
    let dueTime = queue.snapshot.member.dueTime(of: task.message)
    let line: Line =
      console.isJSON
      ? .json(
        PeekReport.json(task, queue: queue.name, position: position, state: state, dueTime: dueTime)
          .serialized)
      : .row(list.row(for: task.message, state: state, dueTime: dueTime))
    if state.hasDueTime {
      linesToSort[state, default: []].append((dueTime, line))
    } else {
      show(line, state: state)
    }
  }

  private mutating func showRunningTasks(near connection: Connection) {
    let workers = WorkerSearch(
      queue: workQueue, filter: settings.filter, idSelection: search.idSelection, near: connection)
    gaps += workers.gaps
    for task in workers.tasks {
      search.idSelection.recordShownTask(id: task.messageID)
      let line: Line =
        console.isJSON
        ? .json(PeekReport.json(running: task, queue: workQueue).serialized)
        : .row(list.row(forRunning: task))
      show(line, state: .running)
    }
  }

  /// Prints a line, or only counts it if its state has reached `--count`.
  private mutating func show(_ line: Line, state: ListedState) {
    guard shownCounts[state, default: 0] < maxCount else {
      omittedCounts[state, default: 0] += 1
      return
    }
    shownCounts[state, default: 0] += 1
    switch line {
    case .row(let row): list.add(row)
    case .json(let text): bufferedConsole.print(text)
    }
  }

  // MARK: Messages

  private func reportOmittedTasks() {
    let parts: [String] = ListedState.allCases.compactMap { state in
      guard let count = omittedCounts[state], count > 0 else { return nil }
      let bound = state == .parked && hasSharedFailedQueue ? "up to " : ""
      return "\(bound)\(NumberFormat.grouped(count)) more \(count == 1 ? "is" : "are") \(state.phrase)"
    }
    if !parts.isEmpty { console.warning("\(parts.joined(separator: ", ")) (to see them, add --count all)") }
  }

  /// Gives a person the command that shows all of the one task that a filter has found.
  private func suggestDetailsOfOnlyMatch() {
    let matchCount = shownCounts.values.reduce(0, +) + omittedCounts.values.reduce(0, +)
    guard hasFilter, matchCount == 1, !console.isJSON, let lastTask else { return }
    // An ID comes from the publisher, so only a UUID is certain to be unique and fit to paste.
    var filter = settings.filter
    if let id = lastTask.id, TypedID.isUUID(id) {
      filter = TaskFilter()
      filter.messageIDs = [id]
    }
    let command = settings.connection.suggestedCommand(
      "peek", Quoted.queueArgument(lastTask.queue), filter.arguments)
    console.terminalNote("to see all of this task: \(command)")
  }

  /// Names the conversions, and throws if the output may lack their tasks.
  private func reportConversions() throws(Failure) {
    let messages: [String] = conversions.map(\.message)
    let hasEnoughMatches: Bool = hasFilter && shownCounts.values.contains(maxCount)
    let isSatisfied: Bool = hasEnoughMatches || search.idSelection.hasFoundAllIDs
    guard !isSatisfied, conversions.contains(where: { !$0.isUnidentified }) else {
      return messages.forEach(console.alwaysWarn)
    }
    if let failure { console.warning(failure.message) }
    throw Failure(.temporaryFailure, message: "tasks may be missing: \(messages.joined(separator: "; "))")
  }

  /// Says what was not found and what was not searched, and throws unless the exit code is 0.
  private func reportResult() throws(Failure) {
    let gapText =
      gaps.isEmpty ? nil : "not \(hasFilter ? "searched" : "shown"): \(gaps.joined(separator: "; "))"
    if failure == nil { try search.checkForMissedTasks() }
    if failure == nil, hasFilter {
      guard !shownCounts.isEmpty else {
        try outcome.checkIsConclusive(for: settings.filter)
        let message = "found no matching task of '\(workQueue)'\(search.idSelection.advice(with: []))"
        throw Failure(
          .tasksFailed,
          message: [message, gapText, "finished tasks are not kept"].compactMap(\.self).joined(
            separator: "; "))
      }
      search.idSelection.warnAboutUnmatchedIDs(
        in: "the searched places", filter: settings.filter, console: console)
    }
    if let gapText { console.warning(gapText) }
    if let failure { throw failure }
    if shownCounts.isEmpty, omittedCounts.values.allSatisfy({ $0 == 0 }), gaps.isEmpty {
      console.warning("'\(workQueue)' has no tasks")
    }
  }
}

extension Settings {
  /// Returns the remedy for a message that has not found a task in a queue.
  func overviewRemedy(for queue: String) -> String {
    let argument = Quoted.queueArgument(RelatedQueueNames.workQueue(of: queue))
    return "to see all tasks: \(connection.suggestedCommand("peek", argument, "--all"))"
  }
}
