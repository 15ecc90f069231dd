internal import AMQP
internal import SystemSupport
internal import WorkQueue

/// `workq status`: counts the tasks and the consumers of queues.
struct Status {
  /// How often `--watch` reads the registry again.
  private static let registryRefreshInterval: Duration = .seconds(10)
  /// The most names that the advice about stale names puts into its command.
  private static let maxSuggestedNames: Int = 10

  let settings: Settings
  private var thresholds: StatusSettings { settings.status }
  private var output: OutputSettings { settings.output }

  /// Whether each work queue gets one row, which a person at a terminal need not ask for.
  private var showsSummary: Bool {
    if thresholds.requestsSummary { return true }
    guard Console.stdoutIsTerminal, !output.isJSON, !thresholds.hasThresholds else { return false }
    // A terminal that cannot show a screen gets the lines of a pipe.
    guard settings.watchInterval == nil || Console.stdoutSupportsRedraw else { return false }
    let names = (try? settings.connection.queueNames(settings.operands)) ?? []
    return !names.contains(where: RelatedQueueNames.isRelatedQueue)
  }

  func run() throws {
    guard let interval = settings.watchInterval else { return try reportOnce() }
    try watch(every: interval)
  }

  private func watch(every interval: Duration) throws {
    var selection = QueueSelection(families: [], contents: nil, lacksRegistry: false)
    var conversions: [UnfinishedConversion] = []
    try settings.withConnection(for: "status") { connection, console in
      selection = try selectQueues(on: connection, console: console)
      DefaultQueueAdvice(settings, for: .status).report(near: connection, registry: selection.registry)
      if settings.selectsAllQueues { selection.reportMissingRegistry(to: console) }
      conversions = try UnfinishedConversion.find(
        in: selection.families, registry: selection.contents, on: &connection)
    }
    let names = try settings.workQueueNames()
    var reader = QueueStatusReader(families: selection.families, reportsAccessErrors: showsSummary)
    var summary = StatusSummary(settings: settings)
    var workerConnection: Connection?
    defer { workerConnection?.close() }
    var nextRefreshTime = Instant.after(Self.registryRefreshInterval)
    try settings.watch(for: "status", every: interval, report: StatusScreen(interval: interval)) {
      (connection) throws(AMQPError) in
      // Workers add queues to the registry while the command is watching.
      if nextRefreshTime.hasPassed {
        nextRefreshTime = .after(Self.registryRefreshInterval)
        if let registry = try? QueueRegistry.read(at: connection.address, options: connection.options) {
          let families = settings.families(of: names, registry: registry, includingListedDelays: showsSummary)
          if families != selection.families {
            selection = QueueSelection(families: families, contents: registry, lacksRegistry: false)
            reader = QueueStatusReader(families: families, reportsAccessErrors: showsSummary)
          }
          conversions = try UnfinishedConversion.find(in: families, registry: registry, on: &connection)
        }
      }
      let snapshotsByFamily = try reader.readFamilies(on: &connection)
      var snapshots = visibleSnapshots(
        among: QueueStatusReader.distinctSnapshots(in: snapshotsByFamily.flatMap(\.all)))
      guard showsSummary else { return (snapshots, nil, conversions) }
      // The summary has a question mark for a forbidden queue, guessed or not, so the screen needs no note.
      snapshots.removeAll { $0.member.role != .work && $0.error?.kind == .accessRefused }
      if !summary.isAskingRefused { try refresh(&workerConnection, near: connection) }
      let usableConnection = workerConnection?.blockedReason == nil ? workerConnection : nil
      let summaries = try summary.summarize(snapshotsByFamily, of: selection, askingOn: usableConnection)
      if summary.isAskingRefused { workerConnection.take()?.close() }
      return (snapshots, summaries, conversions)
    }
  }

  /// Keeps a second connection open for asking the workers, because an alarm blocks a connection that publishes.
  ///
  /// The connection is nil while the broker refuses it. Reading its events drops late replies, and notices an alarm's end.
  private func refresh(_ workerConnection: inout Connection?, near connection: Connection) throws(AMQPError) {
    let wasOpen = workerConnection != nil
    do throws(AMQPError) {
      if !wasOpen { workerConnection = try connection.openAnother() }
      while try workerConnection?.nextEvent(within: .zero) != nil {}
    } catch  where error.kind != .interrupted {
      output.console.debug("cannot ask the workers: \(error.detail)")
      workerConnection = nil
      // During a long interval, the connection misses its heartbeats.
      if wasOpen { try refresh(&workerConnection, near: connection) }
    }
  }

  private func reportOnce() throws {
    try settings.withConnection(for: "status") { connection, console in
      try settings.queueFamily.warnIfFailedQueueIsMissing(on: connection, console: console)
      let selection = try selectQueues(on: connection, console: console)
      DefaultQueueAdvice(settings, for: .status).report(near: connection, registry: selection.registry)
      let conversions = try UnfinishedConversion.find(
        in: selection.families, registry: selection.contents, on: &connection)
      for conversion in conversions { console.warning(conversion.message) }
      var reader = QueueStatusReader(
        families: selection.families, reportsAccessErrors: thresholds.hasThresholds || showsSummary)
      let snapshotsByFamily = try reader.readFamilies(on: &connection)
      let allSnapshots = QueueStatusReader.distinctSnapshots(in: snapshotsByFamily.flatMap(\.all))
      let snapshots = visibleSnapshots(among: allSnapshots)
      if output.isJSON || (!output.isQuiet && !thresholds.hasThresholds) {
        if showsSummary {
          var summary = StatusSummary(settings: settings)
          let summaries = try summary.summarize(snapshotsByFamily, of: selection, askingOn: connection)
          StatusSummary.print(summaries, to: console)
        } else {
          report(snapshots, to: console)
        }
      }
      // Somebody who follows RabbitMQ's tutorial has no registry, and does not miss it.
      if settings.selectsAllQueues || snapshots.isEmpty { selection.reportMissingRegistry(to: console) }
      if settings.targetsAllQueues, !settings.hasScriptingOptions {
        reportStaleNames(among: allSnapshots, selection: selection, to: console)
      }
      if settings.selectsAllQueues, thresholds.hasThresholds {
        try checkHiddenQueues(among: allSnapshots, selection: selection)
      }
      try check(snapshots, selection: selection, on: &connection)
    }
  }

  /// Selects the queues; with thresholds only those to which these apply, and without the registry if they are named.
  ///
  /// Monitoring runs the command every minute, perhaps as a user with few permissions, and the broker logs each passive
  /// declare of a missing queue.
  private func selectQueues(on connection: Connection, console: Console) throws -> QueueSelection {
    guard thresholds.hasThresholds else {
      return try settings.selectQueues(on: connection, console: console, includingListedDelays: showsSummary)
    }
    var selection: QueueSelection
    if settings.selectsAllQueues {
      selection = try settings.selectQueues(on: connection, console: console)
      let owners = selection.contents?.ownersOfCreatedFailedQueues ?? []
      for index in selection.families.indices where owners.contains(selection.families[index].workQueue) {
        selection.families[index].addGuessedFailedQueue()
      }
    } else {
      let families = try settings.connection.queueNames(settings.operands).map {
        settings.queueFamily.family(of: $0)
      }
      selection = QueueSelection(families: families, contents: nil, lacksRegistry: false)
    }
    selection.families = selection.families.map {
      thresholds.maxParkedCount == nil ? $0.filtered(byRoles: .work) : $0.filtered(byRoles: .work, .failed)
    }
    return selection
  }

  /// Returns the snapshots that the command shows.
  ///
  /// If all queues are selected, this leaves out the queues that the user may not inspect, the missing work queues, and
  /// the empty queues whose work queue is missing.
  private func visibleSnapshots(among snapshots: [QueueSnapshot]) -> [QueueSnapshot] {
    guard settings.targetsAllQueues else { return snapshots }
    var visibleSnapshots: [QueueSnapshot] = []
    var workQueueExists = false
    // Each work queue comes before its related queues.
    for snapshot in snapshots {
      if snapshot.member.role == .work { workQueueExists = !snapshot.isMissing }
      guard !settings.shouldHide(snapshot) else { continue }
      if workQueueExists || snapshot.mayHoldTasks { visibleSnapshots.append(snapshot) }
    }
    return visibleSnapshots
  }

  /// Tells a person how to remove the names of work queues that no longer exist, and have left no tasks behind.
  private func reportStaleNames(
    among snapshots: [QueueSnapshot], selection: QueueSelection, to console: Console
  ) {
    let delayQueues = selection.contents?.delayQueueNames(at: WallClock.secondsSince1970) ?? [:]
    let queuesWithTasks = Set(snapshots.filter(\.mayHoldTasks).map(\.member.name))
    let staleNames = snapshots.filter(\.isMissing).map(\.member.name).filter { name in
      let relatedNames = selection.registry[name]?.union([RelatedQueueNames(of: name).failedQueue])
        .union(delayQueues[name] ?? [])
      return relatedNames?.isDisjoint(with: queuesWithTasks) == true
    }
    guard !staleNames.isEmpty else { return }
    let subject =
      staleNames.count == 1
      ? "1 listed queue no longer exists" : "\(staleNames.count) listed queues no longer exist"
    let operands = Quoted.queueOperands(staleNames.prefix(Self.maxSuggestedNames))
    let command = settings.connection.suggestedCommand("purge", "--delete --all", operands)
    console.terminalNote("\(subject) (to remove names from the list: \(command))")
  }

  /// Prints the snapshots as a table, or as one JSON object for each queue.
  private func report(_ snapshots: [QueueSnapshot], to console: Console) {
    if output.isJSON {
      for snapshot in snapshots { console.print(snapshot.statusJSON) }
      return
    }
    let rows = snapshots.map { [$0.member.name] + $0.statusCells }
    Table.lines([["QUEUE", "WAITING", "CONSUMERS"]] + rows, rightAligned: 1..<3).forEach(console.print)
    if Console.stderrIsTerminal { console.info(StatusScreen.footnote) }
  }

  /// Throws a refusal that leaves the thresholds of `--all-queues` unchecked for all listed queues, or for a failed queue.
  ///
  /// Other refusals are normal, because the registry also has the queues of other users.
  private func checkHiddenQueues(among snapshots: [QueueSnapshot], selection: QueueSelection)
    throws(AMQPError)
  {
    let countedNames = Set(snapshots.filter { $0.status != nil }.map(\.member.name))
    let neededNames =
      countedNames.isEmpty
      ? Set(selection.registry.keys)
      : Set(selection.families.filter { countedNames.contains($0.workQueue) }.flatMap(\.members).map(\.name))
    let hidden = snapshots.first {
      settings.shouldHide($0) && !$0.isRefusedGuess && neededNames.contains($0.member.name)
    }
    if let error = hidden?.error { throw error }
  }

  /// Throws a failure if a queue is missing, cannot be counted, or violates a threshold.
  private func check(_ snapshots: [QueueSnapshot], selection: QueueSelection, on connection: inout Connection)
    throws
  {
    let location = connection.address.location
    let missing = snapshots.filter(\.isMissing).map { "'\($0.member.name)'" }
    guard missing.isEmpty else {
      throw Failure(.configuration, message: "\(location): no such queue: \(missing.joined(separator: ", "))")
    }
    let thresholdCheck = ThresholdCheck(settings: settings, selection: selection)
    // Some users may inspect only the work queue. Without thresholds, "unknown" in the table is enough for the others.
    // With thresholds, even a refused guess is an error, because monitoring must not pass a check that was not made.
    let neededSnapshots = snapshots.filter {
      thresholds.hasThresholds || $0.member.role == .work || $0.error?.kind != .accessRefused
    }
    if let error = neededSnapshots.filter(thresholdCheck.applies).compactMap(\.error).first {
      throw Failure(error, at: location)
    }
    let violations = try snapshots.flatMap { try thresholdCheck.violations(of: $0, on: &connection) }
    guard violations.isEmpty else {
      throw Failure(.temporaryFailure, message: "\(location): \(violations.joined(separator: "; "))")
    }
  }
}

extension QueueSnapshot {
  /// The cells for the ready count and the number of consumers in the plain output of `status`.
  var statusCells: [String] {
    guard let status else { return [isMissing ? "missing" : "unknown", "-"] }
    return ["\(status.readyCount)", "\(status.consumerCount)"]
  }

  /// The object that `status --json` prints for the queue, with the current time.
  var statusJSON: JSONObject {
    [
      .time: WallClock.iso8601, .queue: member.name, .exists: !isMissing, .role: member.role.rawValue,
      .waiting: status?.readyCount, .consumers: status?.consumerCount, .delaySeconds: member.delay,
      .error: error?.detail,
    ]
  }
}

extension Status {
  static var subcommand: Subcommand {
    Subcommand(
      name: "status", summary: "Count the tasks and consumers of queues",
      operands: .list("queue", atMost: nil),
      examples: """
        $ workq status                   all queues; in a pipe, only task_queue
        $ workq status mail pdf --watch  every two seconds, until Ctrl-C
        $ workq status mail pdf --max-waiting 1000 --min-consumers 1 --max-failed 0
                                         for monitoring: exit code 0 or 75
        """,
      description: """
        At a terminal, and with --summary, each work queue gets one row: its tasks that are waiting, running, \
        scheduled for retry, delayed and parked, and its consumers. `?` is a count that cannot be known.
        In a pipe, the work queue, its retry queues and its failed queue each get a row with the waiting \
        tasks and the consumers; to add the delay queues, use --delay all. `unknown` means that the broker \
        cannot count a queue's tasks at the moment (75).
        --url or WORKQ_URL names the broker, --queue or WORKQ_QUEUE the queue.
        """,
      optionGroups: { [optionGroup, QueueFamilySettings.optionGroup] },
      validate: { (settings) throws(UsageError) in
        try settings.validateAllQueuesOption()
        guard settings.watchInterval == nil || !settings.status.hasThresholds else {
          throw UsageError("--max-waiting, --min-consumers and --max-failed check once: leave out --watch")
        }
      },
      run: { try Status(settings: $0).run() })
  }

  private static var optionGroup: OptionGroup {
    OptionGroup(
      title: "Status options",
      introduction: """
        For monitoring, --max-waiting, --min-consumers and --max-failed check once, and print nothing on success, \
        except with --json. If you name no queue, they check `task_queue`.
        """,
      options: [
        Settings.allQueuesOption,
        .flag(
          "summary", common: true, summary: "Print one row for each work queue",
          details: """
            This is the default at a terminal, unless you add --json or name a retry, delay or failed queue.
            """, excludes: ["max-waiting": "", "min-consumers": "", "max-failed": ""]
        ) { $0.status.requestsSummary = true },
        Settings.watchOption(atLeast: .milliseconds(100)),
        .value(
          "max-waiting", valueName: "n", common: true, summary: "Exit with 75 if more tasks wait in a queue",
          apply: OptionValue.integer(in: 0...UInt32.max) { $0.status.maxReadyCount = $1 }),
        .value(
          "min-consumers", valueName: "n", common: true,
          summary: "Exit with 75 if a queue has fewer consumers",
          details: """
            A worker that is busy with another of its queues counts, too. With --all-queues, this checks only \
            `task_queue` and the queues that have a retry queue or a failed queue; to check another queue, name \
            it.
            """,
          apply: OptionValue.integer(in: 0...UInt32.max) { $0.status.minConsumerCount = $1 }),
        .value(
          "max-failed", valueName: "n", common: true, summary: "Exit with 75 if more tasks are parked",
          details: """
            If you name a queue, this checks `QUEUE.failed`. If its workers park tasks elsewhere, add \
            --failed-queue. --all-queues checks only the failed queues that workq has recorded; for others, name the \
            work queue.
            """,
          apply: OptionValue.integer(in: 0...UInt32.max) { $0.status.maxParkedCount = $1 }),
      ])
  }
}
