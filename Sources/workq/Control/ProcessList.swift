internal import AMQP
internal import WorkQueue

/// `workq ps`: shows which tasks run, on which machines.
struct ProcessList {
  let settings: Settings

  func run() throws {
    let report = ProcessReport(showsQueues: settings.targetsAllQueues)
    let queue = try settings.targetsAllQueues ? nil : settings.connection.queueNames(settings.operands)[0]
    if let interval = settings.watchInterval {
      return try settings.watch(for: "ps", every: interval, report: report) { (link) throws(AMQPError) in
        try collectWorkers(forQueue: queue, on: &link)
      }
    }
    try settings.withConnection(for: "ps") { link, console in
      settings.printAllQueuesHint(to: console)
      let fleets = try collectWorkers(forQueue: queue, on: &link)
      if let worker = settings.control.workerFilter, fleets.allSatisfy(\.replies.isEmpty) {
        throw Failure(
          .tasksFailed, message: "\(link.address.location): no worker '\(Quoted.escaped(worker))' answers")
      }
      report.report(fleets, to: console)
    }
  }

  /// The workers of one queue, or of all.
  private func collectWorkers(forQueue queue: String?, on link: inout Connection) throws(AMQPError)
    -> [QueueWorkers]
  {
    var fleets = try QueueWorkers.collect(forQueue: queue, on: &link)
    if let worker = settings.control.workerFilter {
      for index in fleets.indices {
        fleets[index].keepReplies { $0.matches(workerFilter: worker) }
      }
    }
    return fleets
  }
}

/// The output of `ps`: a table or JSON; with `--watch` a screen at a terminal.
struct ProcessReport: WatchReport {
  /// Whether the fleets are those of all queues.
  let showsQueues: Bool
  var workersByQueue: [QueueWorkers] = []
  var title = ""
  var connectionWarning: String?

  func report(_ fleets: [QueueWorkers], to console: Console) {
    if console.isJSON {
      for object in fleets.flatMap(Self.jsonObjects) { console.print(object) }
    } else {
      let table = tableLines(fleets, width: Terminal.stdoutWidth)
      if table.count > 1 { table.forEach(console.print) }
      console.info(Self.summary(fleets))
    }
    for note in fleets.compactMap(\.unresponsiveConsumersWarning) { console.warning(note) }
  }

  mutating func record(_ fleets: [QueueWorkers], at time: Duration, from address: Address) {
    let name = showsQueues ? "All queues" : "'\(fleets.first?.queue ?? "")'"
    (self.workersByQueue, title) = (fleets, "\(name) at \(address.location)  \(WallClock.localTimeOfDay)")
  }

  func printReading(to console: Console) { report(workersByQueue, to: console) }

  func lines(columns: Int, rows: Int) -> [ScreenLine] {
    guard !title.isEmpty else { return [] }
    let notes =
      [connectionWarning, Self.summary(workersByQueue)].compactMap(\.self)
      + workersByQueue.compactMap(\.unresponsiveConsumersWarning)
    return ScreenLine.layOutScreen(
      title: title, table: tableLines(workersByQueue, width: columns), notes: notes, columns: columns,
      rows: rows)
  }

  // MARK: Parts

  /// The heading, and a line for each running task, the oldest first; `width` is nil without a terminal.
  private func tableLines(_ fleets: [QueueWorkers], width: Int?) -> [String] {
    var tasks: [(queue: String, worker: ControlReply, task: ControlTaskInfo)] = []
    for fleet in fleets {
      for worker in fleet.replies { tasks += worker.tasks.map { (fleet.queue, worker, $0) } }
    }
    tasks = tasks.filter { $0.task.state != .prefetched }.sorted { $0.task.elapsed > $1.task.elapsed }
    let ids = tasks.map { $0.task.messageID.map(Quoted.escaped) ?? "-" }
    // As many characters as tell the tasks from each other, which is what `cancel` needs.
    let length =
      width == nil
      ? 36 : (8...36).first { count in Set(ids.map { $0.prefix(count) }).count == Set(ids).count }
    let rows: [[String]] = zip(ids, tasks).map { id, entry in
      let (queue, answer, task) = entry
      return (showsQueues ? [Quoted.escaped(queue)] : []) + [
        String(id.prefix(length ?? 36)), Quoted.escaped(answer.host), "\(task.commandPID ?? answer.pid)",
        task.elapsed.formatted + (task.state == .orphaned ? " (stale)" : ""), "\(task.attempt)",
        task.progress.map(Quoted.escaped) ?? "-",
        TaskLineFormatter.displayName(forBody: Array(task.bodyPrefix.utf8)),
      ]
    }
    let heading = ["TASK", "HOST", "PID", "SINCE", "ATTEMPT", "PROGRESS", "BODY"]
    let first = showsQueues ? 3 : 2
    let lines = Table.lines(
      [(showsQueues ? ["QUEUE"] : []) + heading] + rows, rightAligned: first..<first + 3)
    return lines.map { $0.ellipsizedAtEnd(toWidth: width) }
  }

  /// "8 workers on 3 hosts, 23 tasks run".
  private static func summary(_ fleets: [QueueWorkers]) -> String {
    let answers = fleets.flatMap(\.replies)
    let workers = Set(answers.map(\.workerID)).count
    guard workers > 0 else {
      guard let fleet = fleets.first else { return "no worker is running" }
      return fleet.unresponsiveConsumerCount > 0
        ? "no worker answers" : "no worker takes tasks from '\(fleet.queue)'"
    }
    let hosts = Set(answers.map(\.host)).count
    let running = answers.reduce(0) { $0 + $1.runningCount }
    let waiting = answers.reduce(0) { $0 + $1.prefetchedCount }
    let ended = answers.reduce(0) {
      $0 + max(0, ($1.pendingCompletionCount ?? 0) - $1.runningCount - $1.prefetchedCount)
    }
    let paused = Set(answers.filter(\.isPaused).map(\.workerID)).count
    let parts = [
      "\(workers) \(workers == 1 ? "worker" : "workers") on \(hosts) \(hosts == 1 ? "host" : "hosts")",
      paused > 0 ? "\(paused) paused" : nil,
      running == 0 ? "no task runs" : "\(NumberFormat.taskCount(running)) \(running == 1 ? "runs" : "run")",
      waiting > 0 ? "\(waiting) prefetched" : nil,
      ended > 0 ? "\(ended) ended and waiting for the broker" : nil,
    ]
    return parts.compactMap { $0 }.joined(separator: ", ")
  }

  /// An object for each task that a worker has.
  private static func jsonObjects(for fleet: QueueWorkers) -> [JSONObject] {
    fleet.replies.flatMap { answer in
      answer.tasks.map { jsonObject(for: $0, worker: answer, queue: fleet.queue) }
    }
  }

  static func jsonObject(for task: ControlTaskInfo, worker answer: ControlReply, queue: String) -> JSONObject
  {
    [
      .time: WallClock.iso8601, .queue: queue, .host: answer.host, .pid: answer.pid,
      .commandPID: task.commandPID,
      .messageID: task.messageID, .state: task.state.rawValue, .seconds: task.elapsed, .attempt: task.attempt,
      .redelivered: task.isRedelivered,
      .progress: task.progress, .bodyStart: TaskLineFormatter.textPrefix(of: Array(task.bodyPrefix.utf8)),
    ]
  }
}

extension ControlReply {
  /// Whether `worker` is its host or its process, or a number that the table shows: also that of a command.
  fileprivate func matches(workerFilter worker: String) -> Bool {
    [host, "\(host):\(pid)", "\(pid)"].contains(worker)
      || tasks.contains { $0.commandPID.map(String.init) == worker }
  }
}

extension ProcessList {
  static var subcommand: Subcommand {
    Subcommand(
      name: "ps", summary: "Show which tasks are running, and where", operands: .list("queue", atMost: 1),
      examples: """
        $ workq ps                       tasks of task_queue, on all machines
        $ workq ps pictures --watch      every two seconds, until Ctrl-C
        $ workq ps --json | jq -r 'select(.seconds > 600) | .message_id'
        """,
      description: """
        workq asks the workers for their running tasks, and prints a line for each. To show its progress \
        here, a command can write a line like `progress=40%` to file descriptor 3.
        Without a queue, `ps` shows the tasks of --queue or WORKQ_QUEUE, and at a terminal those of all \
        queues; --url or WORKQ_URL names the broker.
        """,
      optionGroups: { [optionGroup] },
      validate: { (settings) throws(UsageError) in try settings.validateAllQueuesOption() },
      run: { try ProcessList(settings: $0).run() })
  }

  private static var optionGroup: OptionGroup {
    OptionGroup(
      title: "Ps options",
      options: [
        Settings.watchOption(atLeast: .milliseconds(500)),
        .flag(
          "all-queues", common: true, summary: "Show the workers of all queues",
          details: "Without a queue, this is the default at a terminal."
        ) { $0.selectsAllQueues = true },
        .value(
          "worker", valueName: "host[:pid]",
          summary: "Show only this worker; exit with 1 if it does not answer",
          details: "Kubernetes can use it as a probe. You can also give only a process id from the table."
        ) { $0.control.workerFilter = $1 },
      ])
  }
}
