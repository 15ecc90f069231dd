internal import AMQP
internal import SystemSupport
internal import WorkQueue

/// The thresholds that `workq status` checks for monitoring.
struct StatusSettings: Equatable {
  var maxReadyCount: UInt32?
  var minConsumerCount: UInt32?
  /// The highest ready count that each failed queue may have.
  var maxParkedCount: UInt32?

  var hasThresholds: Bool { maxReadyCount != nil || minConsumerCount != nil || maxParkedCount != nil }
}

/// `workq status`: shows the ready count and the number of consumers of queues.
struct Status {
  /// How often `--watch` reads the registry again.
  private static let registryRefreshInterval: Duration = .seconds(10)

  let settings: Settings
  private var thresholds: StatusSettings { settings.status }
  private var output: OutputSettings { settings.output }

  func run() throws {
    if let interval = settings.watchInterval {
      try watch(every: interval)
    } else {
      try reportOnce()
    }
  }

  private func watch(every interval: Duration) throws {
    var families: [QueueFamily] = []
    try settings.withConnection(for: "status") { connection, console in
      families = try settings.discoverFamilies(on: connection, console: console)
    }
    let names = try settings.resolveWorkQueueNames()
    var reader = QueueStatusReader(families: families)
    var nextRefreshTime = Instant.after(Self.registryRefreshInterval)
    try settings.watch(for: "status", every: interval, report: StatusScreen(interval: interval)) {
      (connection) throws(AMQPError) in
      // Workers add queues to the registry while the command is watching.
      if nextRefreshTime.hasPassed {
        nextRefreshTime = .after(Self.registryRefreshInterval)
        let registry = try? QueueRegistry.read(at: connection.address, options: connection.options)
        let currentFamilies = registry.map { settings.families(of: names, registry: $0) }
        if let currentFamilies, currentFamilies != families {
          families = currentFamilies
          reader = QueueStatusReader(families: currentFamilies)
        }
      }
      return try readVisibleQueues(using: &reader, on: &connection)
    }
  }

  private func reportOnce() throws {
    try settings.withConnection(for: "status") { connection, console in
      try settings.queueFamily.warnIfFailedQueueIsMissing(on: connection, console: console)
      let families =
        try thresholds.hasThresholds
        ? discoverFamiliesToCheck(on: connection, console: console)
        : settings.discoverFamilies(on: connection, console: console)
      var reader = QueueStatusReader(families: families, reportsAccessErrors: thresholds.hasThresholds)
      let readings = try readVisibleQueues(using: &reader, on: &connection)
      if output.isJSON || (!output.isQuiet && !thresholds.hasThresholds) { report(readings, to: console) }
      try check(readings, workQueues: families.map(\.workQueue), location: connection.address.location)
    }
  }

  /// Finds only the queues to which the thresholds apply, and reads the registry only for `--all-queues`.
  ///
  /// Monitoring runs the command every minute, perhaps as a user with few permissions, and the broker logs each passive
  /// declare of a missing queue.
  private func discoverFamiliesToCheck(on connection: Connection, console: Console) throws -> [QueueFamily] {
    let families =
      try settings.selectsAllQueues
      ? settings.discoverFamilies(on: connection, console: console)
      : settings.resolveQueueNames().map { settings.queueFamily.family(of: $0) }
    return families.map {
      thresholds.maxParkedCount == nil ? $0.filtered(byRoles: .work) : $0.filtered(byRoles: .work, .failed)
    }
  }

  /// Reads the status of the queues that the command shows.
  ///
  /// If all queues are selected, this leaves out the queues that the user may not inspect, the missing work queues, and
  /// the empty queues whose work queue is missing.
  private func readVisibleQueues(
    using reader: inout QueueStatusReader, on connection: inout Connection
  ) throws(AMQPError) -> [QueueReading] {
    let readings = try reader.readQueues(on: &connection)
    guard settings.targetsAllQueues else { return readings }
    var visibleReadings: [QueueReading] = []
    var workQueueExists = false
    // Each work queue comes before its related queues.
    for reading in readings {
      if reading.member.role == .work { workQueueExists = !reading.isMissing }
      guard !settings.shouldHide(reading) else { continue }
      if workQueueExists || reading.mayHoldTasks { visibleReadings.append(reading) }
    }
    return visibleReadings
  }

  /// Prints the readings as a table, or as one JSON object for each queue.
  private func report(_ readings: [QueueReading], to console: Console) {
    if output.isJSON {
      for reading in readings { console.print(reading.statusJSON) }
      return
    }
    let rows = readings.map { [$0.member.name] + $0.statusCells }
    Table.lines([["QUEUE", "WAITING", "CONSUMERS"]] + rows, rightAligned: 1..<3).forEach(console.print)
    if Console.stderrIsTerminal { console.info(StatusScreen.footnote) }
  }

  /// Throws a failure if a queue is missing, cannot be counted, or violates a threshold.
  private func check(_ readings: [QueueReading], workQueues: [String], location: String) throws {
    let missing = readings.filter(\.isMissing).map { "'\($0.member.name)'" }
    guard missing.isEmpty else {
      throw Failure(.configuration, message: "\(location): no such queue: \(missing.joined(separator: ", "))")
    }
    if let error = readings.compactMap(\.error).first { throw Failure(error, at: location) }
    let violations = readings.flatMap { thresholdViolations(of: $0, workQueues: workQueues) }
    guard violations.isEmpty else {
      throw Failure(.temporaryFailure, message: "\(location): \(violations.joined(separator: "; "))")
    }
  }

  /// Describes each threshold that a queue violates.
  ///
  /// All thresholds can apply to one queue, because the user can name a queue that is the failed queue of another.
  private func thresholdViolations(of reading: QueueReading, workQueues: [String]) -> [String] {
    guard let status = reading.status else { return [] }
    let readyCount = status.readyCount
    let consumerCount = status.consumerCount
    let isWorkQueue = workQueues.contains(status.name)
    let isFailedQueue =
      reading.member.role == .failed || status.name.hasSuffix(".failed")
      || status.name == settings.queueFamily.failedQueue
    let taskNoun = readyCount == 1 ? "task" : "tasks"
    var violations: [String] = []
    if isWorkQueue, let maxCount = thresholds.maxReadyCount, readyCount > maxCount {
      violations.append("\(readyCount) waiting \(taskNoun), more than \(maxCount)")
    }
    if isWorkQueue, let minCount = thresholds.minConsumerCount, consumerCount < minCount {
      let consumerNoun = consumerCount == 1 ? "consumer" : "consumers"
      violations.append("\(consumerCount) \(consumerNoun), fewer than \(minCount)")
    }
    if isFailedQueue, let maxCount = thresholds.maxParkedCount, readyCount > maxCount {
      violations.append("\(readyCount) parked \(taskNoun), more than \(maxCount)")
    }
    return violations.map { "'\(status.name)' has \($0)" }
  }
}

extension QueueReading {
  /// The cells for the ready count and the number of consumers in the plain output of `status`.
  var statusCells: [String] {
    guard let status else { return [isMissing ? "missing" : "unknown", "-"] }
    return ["\(status.readyCount)", "\(status.consumerCount)"]
  }

  /// The object that `status --json` prints for the queue, with the current time.
  var statusJSON: JSONObject {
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
      name: "status", summary: "Count waiting tasks and consumers", operands: .list("queue", atMost: nil),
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
