internal import AMQP
internal import SystemSupport
internal import WorkQueue

/// Limits for `workq status`.
struct StatusSettings: Equatable {
  var maxReadyCount: UInt32?
  var minConsumerCount: UInt32?
  /// The limit for the failed queue of each queue.
  var maxParkedCount: UInt32?

  var hasThresholds: Bool { maxReadyCount != nil || minConsumerCount != nil || maxParkedCount != nil }
}

/// `workq status`: shows how many tasks wait, and who consumes them.
struct Status {
  /// How often `--watch` reads the list of queues again.
  private static let registryRefreshInterval = Duration.seconds(10)

  let settings: Settings
  private var thresholds: StatusSettings { settings.status }
  private var output: OutputSettings { settings.output }

  func run() throws {
    if let interval = settings.watchInterval {
      var all: [QueueFamily] = []
      try settings.withConnection(for: "status") { link, console in
        all = try settings.discoverFamilies(on: link, console: console)
      }
      let names = try settings.workQueueNames()
      var (probe, nextList) = (QueueStatusReader(families: all), Instant.after(Self.registryRefreshInterval))
      return try settings.watch(for: "status", every: interval, report: StatusScreen(interval: interval)) {
        (link) throws(AMQPError) in
        // Workers add queues to the list meanwhile.
        if nextList.hasPassed {
          nextList = .after(Self.registryRefreshInterval)
          let present = (try? QueueRegistry.read(at: link.address, options: link.options)).map {
            settings.families(of: names, registry: $0)
          }
          if let present, present != all { (all, probe) = (present, QueueStatusReader(families: present)) }
        }
        return try readVisibleQueues(using: &probe, on: &link)
      }
    }
    try settings.withConnection(for: "status") { link, console in
      try settings.queueFamily.warnIfFailedQueueIsMissing(on: link, console: console)
      let families =
        try thresholds.hasThresholds
        ? familiesToCheck(on: link, console: console) : settings.discoverFamilies(on: link, console: console)
      var probe = QueueStatusReader(families: families, reportsAccessErrors: thresholds.hasThresholds)
      let readings = try readVisibleQueues(using: &probe, on: &link)
      if output.isJSON || !output.isQuiet && !thresholds.hasThresholds { report(readings, to: console) }
      try check(readings, workQueues: families.map(\.workQueue), location: link.address.location)
    }
  }

  /// The queues that conditions are about: monitoring looks every minute, perhaps as a user with few permissions.
  private func familiesToCheck(on link: Connection, console: Console) throws -> [QueueFamily] {
    let families =
      try settings.selectsAllQueues
      ? settings.discoverFamilies(on: link, console: console)
      : settings.resolveQueueNames().map { settings.queueFamily.family(of: $0) }
    return families.map {
      thresholds.maxParkedCount == nil ? $0.filtered(byRoles: .work) : $0.filtered(byRoles: .work, .failed)
    }
  }

  /// The present queues; of all queues, none that holds nothing and belongs to no work queue any more.
  private func readVisibleQueues(using probe: inout QueueStatusReader, on link: inout Connection)
    throws(AMQPError)
    -> [QueueReading]
  {
    let readings = try probe.readQueues(on: &link)
    guard settings.targetsAllQueues else { return readings }
    var isPresent = false
    return readings.filter { reading in
      if reading.member.role == .work { isPresent = !reading.isMissing }
      return !settings.shouldHide(reading) && (isPresent || reading.mayHoldTasks)
    }
  }

  /// Prints a table or JSON.
  private func report(_ readings: [QueueReading], to console: Console) {
    if output.isJSON {
      for reading in readings { console.print(reading.json) }
      return
    }
    let rows = readings.map { [$0.member.name] + $0.countCells }
    Table.lines([["QUEUE", "WAITING", "CONSUMERS"]] + rows, rightAligned: 1..<3).forEach(console.print)
    if Console.stderrIsTerminal { console.info(StatusScreen.footnote) }
  }

  /// Fails when a queue is missing, cannot be counted or exceeds a limit.
  private func check(_ readings: [QueueReading], workQueues names: [String], location: String) throws {
    let missing = readings.filter(\.isMissing).map { "'\($0.member.name)'" }
    guard missing.isEmpty else {
      throw Failure(.configuration, message: "\(location): no such queue: \(missing.joined(separator: ", "))")
    }
    if let error = readings.compactMap(\.error).first { throw Failure(error, at: location) }
    let complaints = readings.flatMap { self.thresholdViolations(of: $0, workQueues: names) }
    guard complaints.isEmpty else {
      throw Failure(.temporaryFailure, message: "\(location): \(complaints.joined(separator: "; "))")
    }
  }

  /// The limits that a queue exceeds; a queue can be named by the user and be the failed queue of another.
  private func thresholdViolations(of reading: QueueReading, workQueues names: [String]) -> [String] {
    guard let status = reading.status else { return [] }
    let (isNamed, waiting, consumers) = (names.contains(status.name), status.readyCount, status.consumerCount)
    let isFailed =
      reading.member.role == .failed || status.name.hasSuffix(".failed")
      || status.name == settings.queueFamily.failedQueue
    var complaints: [String] = []
    if isNamed, let most = thresholds.maxReadyCount, waiting > most {
      complaints.append("\(waiting) waiting \(waiting == 1 ? "task" : "tasks"), more than \(most)")
    }
    if isNamed, let least = thresholds.minConsumerCount, consumers < least {
      complaints.append("\(consumers) \(consumers == 1 ? "consumer" : "consumers"), fewer than \(least)")
    }
    if isFailed, let most = thresholds.maxParkedCount, waiting > most {
      complaints.append("\(waiting) parked \(waiting == 1 ? "task" : "tasks"), more than \(most)")
    }
    return complaints.map { "'\(status.name)' has \($0)" }
  }
}

extension StatusScreen {
  func printReading(to console: Console) {
    for reading in readings {
      let rate = histories[reading.member.name]?.ratePerSecond
      if console.isJSON {
        var object = reading.json
        object[.changePerSecond] = rate.map { ($0 * 1000).rounded() / 1000 }
        console.print(object)
      } else {
        let cells = [WallClock.localTimeOfDay, reading.member.name] + reading.countCells
        console.print((cells + [rate.map(NumberFormat.signedRate) ?? "-"]).joined(separator: "  "))
      }
    }
  }
}

extension QueueReading {
  fileprivate var countCells: [String] {
    guard let status else { return [isMissing ? "missing" : "unknown", "-"] }
    return ["\(status.readyCount)", "\(status.consumerCount)"]
  }

  fileprivate var json: JSONObject {
    let object: JSONObject = [
      .time: WallClock.iso8601, .queue: member.name, .exists: !isMissing, .role: member.role.rawValue,
      .waiting: status?.readyCount, .consumers: status?.consumerCount, .delaySeconds: member.delay,
      .error: error?.detail,
    ]
    return object.addingLegacyKeys(of: .status)
  }
}

extension Status {
  static var subcommand: Subcommand {
    Subcommand(
      name: "status", summary: "Count waiting tasks and consumers",
      operands: .list("queue", atMost: nil),
      examples: """
        $ workq status                   task_queue, its retries, its parked tasks
        $ workq status mail pdf --watch  every two seconds, until Ctrl-C
        $ workq status --max-waiting 1000 --min-consumers 1 --max-failed 0
                                         for monitoring: exit code 0 or 75
        """,
      description: """
        workq counts the waiting tasks and the consumers of a queue, of its retry queues and of its failed \
        queue. It does not count running tasks; `workq ps` shows them.
        AMQP cannot list queues, so `status` tries the names that workq uses, and the broker logs those that \
        are missing. To include delayed tasks, give their delay with --delay. `unknown` means that the \
        broker cannot count a queue's tasks at the moment (75).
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
        For monitoring, --max-waiting, --min-consumers and --max-failed check once, and print nothing on \
        success, except with --json. Without a queue, they check `task_queue`.
        """,
      options: [
        Settings.allQueuesOption,
        Settings.watchOption(atLeast: .milliseconds(100)),
        .value(
          "max-waiting", valueName: "n", common: true, summary: "Exit with 75 if more tasks wait in a queue",
          apply: OptionValue.integer(in: 0...UInt32.max) { $0.status.maxReadyCount = $1 }),
        .value(
          "min-consumers", valueName: "n", common: true,
          summary: "Exit with 75 if a queue has fewer consumers",
          apply: OptionValue.integer(in: 0...UInt32.max) { $0.status.minConsumerCount = $1 }),
        .value(
          "max-failed", valueName: "n", common: true, summary: "Exit with 75 if more tasks are parked",
          apply: OptionValue.integer(in: 0...UInt32.max) { $0.status.maxParkedCount = $1 }),
      ])
  }
}
