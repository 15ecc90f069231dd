internal import AMQP
internal import WorkQueue

/// The output of `workq ps`, which is a table or JSON, and with `--watch` at a terminal a screen.
struct ProcessReport: WatchReport {
  /// A task in the table, with the worker that runs it.
  private struct Entry {
    let queue: String
    let worker: ControlReply
    let task: ControlTaskInfo
  }

  private static let minIDLength: Int = 8
  /// The length of a UUID, to which longer ids are cut.
  private static let maxIDLength: Int = 36

  /// Whether the report covers all queues, in which case the table has a QUEUE column.
  let showsQueues: Bool
  /// The last reading of `--watch`.
  var workersByQueue: [QueueWorkers] = []
  /// The first line of the screen, which is empty before the first reading.
  var title: String = ""
  var connectionWarning: String?

  /// Prints one reading as a table with a summary, or as JSON.
  func report(_ workersByQueue: [QueueWorkers], to console: Console) {
    if console.isJSON {
      for object in workersByQueue.flatMap(Self.jsonObjects) { console.print(object) }
    } else {
      let table = tableLines(workersByQueue, width: Terminal.stdoutWidth)
      let hasTasks = table.count > 1
      if hasTasks { table.forEach(console.print) }
      console.info(Self.summary(workersByQueue))
    }
    for warning in workersByQueue.compactMap(\.unresponsiveConsumersWarning) { console.warning(warning) }
  }

  mutating func record(_ workersByQueue: [QueueWorkers], at time: Duration, from address: Address) {
    self.workersByQueue = workersByQueue
    let subject = showsQueues ? "All queues" : "'\(workersByQueue.first?.queue ?? "")'"
    title = "\(subject) at \(address.location)  \(WallClock.localTimeOfDay)"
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

  // MARK: Text

  /// Returns the heading, and a line for each running task, the oldest first.
  ///
  /// `width` is the width of the terminal, or nil if stdout is not a terminal.
  private func tableLines(_ workersByQueue: [QueueWorkers], width: Int?) -> [String] {
    var entries: [Entry] = []
    for workers in workersByQueue {
      for worker in workers.replies {
        for task in worker.tasks where task.state != .prefetched {
          entries.append(Entry(queue: workers.queue, worker: worker, task: task))
        }
      }
    }
    entries.sort { $0.task.elapsed > $1.task.elapsed }
    let ids = entries.map { $0.task.messageID.map(Quoted.escaped) ?? "-" }
    let idLength = width == nil ? Self.maxIDLength : Self.distinguishingLength(of: ids)
    var rows = [["QUEUE", "TASK", "HOST", "PID", "SINCE", "ATTEMPT", "PROGRESS", "BODY"]]
    for (id, entry) in zip(ids, entries) {
      let task = entry.task
      let elapsed = task.elapsed.formatted + (task.state == .orphaned ? " (stale)" : "")
      rows.append([
        Quoted.escaped(entry.queue), String(id.prefix(idLength)), Quoted.escaped(entry.worker.host),
        "\(task.commandPID ?? entry.worker.pid)", elapsed, "\(task.attempt)",
        task.progress.map(Quoted.escaped) ?? "-",
        TaskLineFormatter.displayName(forBody: Array(task.bodyPrefix.utf8)),
      ])
    }
    if !showsQueues { rows = rows.map { Array($0.dropFirst()) } }
    // The columns PID, SINCE and ATTEMPT are aligned to the right.
    let pidColumn = showsQueues ? 3 : 2
    let lines = Table.lines(rows, rightAligned: pidColumn..<pidColumn + 3)
    return lines.map { $0.ellipsizedAtEnd(toWidth: width) }
  }

  /// Returns how many characters are needed to tell the ids apart, which `workq cancel` accepts for a UUID.
  private static func distinguishingLength(of ids: [String]) -> Int {
    let distinctCount = Set(ids).count
    let length = (minIDLength...maxIDLength).first { length in
      Set(ids.map { $0.prefix(length) }).count == distinctCount
    }
    return length ?? maxIDLength
  }

  /// Returns the line below the table, such as "8 workers on 3 hosts, 23 tasks run".
  private static func summary(_ workersByQueue: [QueueWorkers]) -> String {
    let replies = workersByQueue.flatMap(\.replies)
    let workerCount = Set(replies.map(\.workerID)).count
    guard workerCount > 0 else {
      guard let workers = workersByQueue.first else { return "no worker is running" }
      return workers.unresponsiveConsumerCount > 0
        ? "no worker answers" : "no worker takes tasks from '\(workers.queue)'"
    }
    let hostCount = Set(replies.map(\.host)).count
    let pausedCount = Set(replies.filter(\.isPaused).map(\.workerID)).count
    let runningCount = replies.reduce(0) { $0 + $1.runningCount }
    let prefetchedCount = replies.reduce(0) { $0 + $1.prefetchedCount }
    // `pendingCompletionCount` includes all tasks that a worker holds, so the rest have finished but are not settled.
    let finishedCount = replies.reduce(0) {
      $0 + max(0, ($1.pendingCompletionCount ?? 0) - $1.runningCount - $1.prefetchedCount)
    }
    let workerNoun = workerCount == 1 ? "worker" : "workers"
    let hostNoun = hostCount == 1 ? "host" : "hosts"
    let verb = runningCount == 1 ? "runs" : "run"
    var parts = ["\(workerCount) \(workerNoun) on \(hostCount) \(hostNoun)"]
    if pausedCount > 0 { parts.append("\(pausedCount) paused") }
    parts.append(runningCount == 0 ? "no task runs" : "\(NumberFormat.taskCount(runningCount)) \(verb)")
    if prefetchedCount > 0 { parts.append("\(prefetchedCount) prefetched") }
    if finishedCount > 0 { parts.append("\(finishedCount) ended and waiting for the broker") }
    return parts.joined(separator: ", ")
  }

  // MARK: JSON

  /// Returns an object for each task that the workers have listed, including the prefetched tasks.
  private static func jsonObjects(for workers: QueueWorkers) -> [JSONObject] {
    workers.replies.flatMap { worker in
      worker.tasks.map { jsonObject(for: $0, worker: worker, queue: workers.queue) }
    }
  }

  /// Returns the object that `ps` and `cancel` print for a task.
  static func jsonObject(for task: ControlTaskInfo, worker: ControlReply, queue: String) -> JSONObject {
    [
      .time: WallClock.iso8601, .queue: queue, .host: worker.host, .pid: worker.pid,
      .commandPID: task.commandPID, .messageID: task.messageID, .state: task.state.rawValue,
      .seconds: task.elapsed, .attempt: task.attempt, .redelivered: task.isRedelivered,
      .progress: task.progress, .bodyStart: TaskLineFormatter.textPrefix(of: Array(task.bodyPrefix.utf8)),
    ]
  }
}

extension QueueWorkers {
  /// The warning about consumers of the queue that have not replied, or nil if there are none.
  var unresponsiveConsumersWarning: String? {
    guard unresponsiveConsumerCount > 0 else { return nil }
    let consumers =
      unresponsiveConsumerCount == 1
      ? "1 consumer does not answer" : "\(unresponsiveConsumerCount) consumers do not answer"
    return "\(consumers) (another program, a worker that has just started, --no-control, "
      + "or no permission for '\(queue).worker.*')"
  }
}
