internal import AMQP
internal import Glibc
internal import SystemSupport
internal import WorkQueue

/// The options of `workq wait`.
struct WaitSettings: Equatable {
  var timeout: Duration?
  /// Whether the wait succeeds although tasks may be where no count shows them (`--force`).
  var ignoresDoubts: Bool = false
}

/// `workq wait`: returns when no task of some queues is waiting, running or scheduled for retry.
struct Wait {
  let settings: Settings
  private let startTime: Instant = .now
  private var output: OutputSettings { settings.output }
  private var deadline: Instant { settings.wait.timeout.map { startTime + $0 } ?? .never }
  private var elapsed: String { (Instant.now - startTime).formatted }

  func run() throws {
    var queues: [String] = []
    for name in try settings.connection.queueNames(settings.operands) where !queues.contains(name) {
      queues.append(name)
    }
    let console = output.console
    let brokers = try settings.connection.resolveBrokers(console: console)
    let location = brokers.locations
    var options = settings.connection.connectionOptions(for: "wait", to: brokers, console: console)
    options.deadline = deadline
    DefaultQueueAdvice(settings, for: .wait).report(at: brokers, options: options)
    let waiter = QueueWaiter(
      workQueues: queues, brokers: brokers, options: options, awaitsHiddenTasks: !settings.wait.ignoresDoubts,
      resolveFamilies: { [queues] registry in
        let names = settings.queueFamily.registeredNames(in: registry)
        return queues.map { settings.queueFamily.family(of: $0, registeredNames: names[$0] ?? []) }
      }, report: WaitReport(output: output).report)

    switch try runUntilSignal(waiter, at: brokers) {
    case .idle(let allDoubts, let registry):
      let doubts = settings.wait.ignoresDoubts ? [] : allDoubts
      if doubts.isEmpty, registry == nil { reportGuessedDelays(of: queues) }
      if let registry { reportDelayedTasks(of: queues, registry: registry) }
      try finish(waiter.workloads, doubts: doubts, at: location)
    case .timedOut:
      throw Failure(.temporaryFailure, message: "\(location): after \(elapsed), \(remainder(of: waiter))")
    case .stopped(let signal):
      Publish.terminate(bySignal: signal, at: location, summary: remainder(of: waiter), output: output)
    case .missingQueues(let names, let conversions):
      let list = names.map { "'\($0)'" }.joined(separator: ", ")
      let isTemporary: Bool = conversions.count == names.count && !settings.wait.ignoresDoubts
      let advice: String =
        conversions.isEmpty ? " (check the name)" : conversions.map { "; \($0.message)" }.joined()
      throw Failure(
        isTemporary ? .temporaryFailure : .configuration,
        message: "\(location): no such queue: \(list)\(advice)")
    }
  }

  /// Runs the waiter while stop signals are caught, so that the progress line can be erased.
  private func runUntilSignal(_ waiter: QueueWaiter, at brokers: BrokerList) throws -> QueueWaiter.ExitReason
  {
    let signals = try Signals(stopSignals: [SIGINT, SIGTERM, SIGHUP], interruptRequestsAfter: 1)
    defer {
      ProgressLine.remove()
      // This call keeps `signals` alive until here, because its deinitializer removes the handlers.
      _ = signals.readSignals()
    }
    return try settings.withBrokerLocationInErrors(brokers, body: waiter.run)
  }

  /// Says what is left when the wait has ended early.
  private func remainder(of waiter: QueueWaiter) -> String {
    if let error = waiter.outageError ?? waiter.workloads.lazy.compactMap(\.countError).first {
      return "the tasks cannot be counted: \(error.detail)"
    }
    let busyWorkloads = waiter.workloads.filter(\.hasTasks)
    guard !busyWorkloads.isEmpty else {
      return waiter.queueWithReader.map(WaitReport.readerText)
        ?? "it is not certain yet whether tasks are left"
    }
    let counts = busyWorkloads.map { "\(WaitReport.counts(of: $0)) in '\($0.workQueue)'" }
    return "tasks are left: \(counts.joined(separator: "; "))"
  }

  // MARK: The result

  /// Says which retries a wait without the registry has seen.
  ///
  /// The default queue is left out, because it has no registry until a task fails.
  private func reportGuessedDelays(of queues: [String]) {
    guard settings.connection.usesRegistry, queues != [ConnectionSettings.defaultQueue] else { return }
    output.console.warning(
      "without a list of queues, workq has looked only for the retries of running workers, and for those of "
        + "--retry-delay \(settings.queueFamily.retryDelay.optionValue) (if workers have used another delay, give that)"
    )
  }

  /// Says how many delayed tasks were not waited for; an error in counting them does not change the wait's result.
  private func reportDelayedTasks(of queues: [String], registry: RegistryContents) {
    let advice = DelayedTaskAdvice(workQueues: queues, registry: registry)
    guard advice.isApplicable, !settings.queueFamily.includesListedDelays, !output.isQuiet else { return }
    let remedy = "to wait for them, too, add --delay all"
    do {
      try settings.withConnection(for: "wait", by: deadline) { connection, console in
        try advice.report(remedy: remedy, on: &connection, console: console)
      }
    } catch {
      output.console.warning("delayed tasks may remain, and cannot be counted now (\(remedy))")
    }
  }

  /// Reports the end of the wait, and throws if tasks are parked or may be left.
  private func finish(_ workloads: [Workload], doubts: [WaitDoubt], at location: String) throws {
    guard doubts.isEmpty else {
      let reasons = doubts.map(WaitReport.description).joined(separator: "; ")
      throw Failure(
        .temporaryFailure,
        message:
          "\(location): no task is in sight, but some may be left: \(reasons) (to ignore that, use --force)")
    }
    var parkedSummaries: [String] = []
    for workload in workloads {
      let queue = workload.workQueue
      let parkedCount = try countParkedTasks(of: workload)
      if output.isJSON {
        output.console.print([.event: "ended", .queue: queue, .parked: parkedCount, .time: WallClock.iso8601])
      }
      guard parkedCount > 0 else { continue }
      let option = settings.queueFamily.failedQueue.map { " --failed-queue \(Quoted.shellWord($0))" } ?? ""
      let command = settings.connection.suggestedCommand("failed", Quoted.queueArgument(queue) + option)
      parkedSummaries.append(
        "\(NumberFormat.taskCount(parkedCount)) of '\(queue)' \(parkedCount == 1 ? "is" : "are") parked "
          + "(to see why: \(command))")
    }
    guard parkedSummaries.isEmpty else {
      throw Failure(.tasksFailed, message: "\(location): \(parkedSummaries.joined(separator: "; "))")
    }
    if output.showsProgress { output.console.info("no task is left, after \(elapsed)") }
  }

  /// Returns the number of parked tasks that `workq failed` shows for a work queue.
  ///
  /// A failed queue with another name than `QUEUE.failed` may be shared, so its tasks are browsed for their origin.
  private func countParkedTasks(of workload: Workload) throws -> Int {
    var parkedCount = 0
    for snapshot in workload.snapshots.related where snapshot.member.role == .failed {
      let readyCount = Int(snapshot.status?.readyCount ?? 0)
      let name = snapshot.member.name
      if readyCount == 0 || name == RelatedQueueNames(of: workload.workQueue).failedQueue {
        parkedCount += readyCount
      } else {
        let failedQueue = SearchedQueue(snapshot, of: workload.workQueue, settings: settings)
        try settings.withBrowser {
          parkedCount += try countTasks(in: failedQueue, readyCount: readyCount, with: $0)
        }
      }
    }
    return parkedCount
  }

  private func countTasks(in failedQueue: SearchedQueue, readyCount: Int, with browser: ReportingBrowser)
    throws -> Int
  {
    var count = 0
    try settings.withConnection(for: "wait", by: deadline) { connection, _ in
      count = 0
      let options = failedQueue.browserOptions(for: .look())
      let summary = try browser.browse(options, on: &connection) { task in
        if options.filter.includes(task.message) { count += 1 }
      }
      guard count > 0 || summary.visitedCount >= readyCount else {
        throw AMQPError(
          .unavailable, operation: "count the parked tasks in '\(failedQueue.name)'",
          detail: "somebody else reads the queue, too")
      }
    }
    // One parked task decides the exit code.
    if count > 0 { browser.didFindEnough() }
    return count
  }
}

extension Wait {
  static var subcommand: Subcommand {
    Subcommand(
      name: "wait", summary: "Wait until all tasks of a queue have ended",
      operands: .list("queue", atMost: nil),
      examples: """
        $ workq wait pictures && ./merge
        $ workq retry pictures && workq wait pictures && ./merge
        $ workq wait resize upload --timeout 1h
        """,
      description: """
        workq returns when it counts no task of the queues as waiting, running or scheduled for retry, whoever has \
        published it.
        The exit code is 0, or 1 if any task is parked. It is 75 if workq finds that it cannot count the tasks.
        To wait for delayed tasks, too, add --delay all. No count shows a retry that the broker hides, as it does if \
        the work queue is full, or that it delays (--retry-by broker), so `wait` can exit with 0 before such a retry. \
        `workq publish --wait` has none of these limits.
        Without a queue, `wait` uses that of --queue or WORKQ_QUEUE; --url or WORKQ_URL names the broker.
        """,
      optionGroups: { [optionGroup, QueueFamilySettings.optionGroup] }, run: { try Wait(settings: $0).run() })
  }

  private static var optionGroup: OptionGroup {
    OptionGroup(
      title: "Wait options",
      options: [
        .value(
          "timeout", valueName: "duration", common: true, summary: "Exit with 75 after this time",
          details: "Even for empty queues, the wait takes two seconds. The default is no limit.",
          apply: OptionValue.duration { $0.wait.timeout = $1 }),
        .flag(
          "force", short: "f", common: true, summary: "Ignore readers and silent consumers",
          details: """
            These are commands such as `peek`, and other programs, whose running tasks workq cannot see. \
            `wait` then also ignores the retries that it cannot count, because their queues are unknown, or because \
            RabbitMQ hides them after a restart, and the tasks of an interrupted `declare --recreate`.
            """
        ) { $0.wait.ignoresDoubts = true },
      ])
  }
}
