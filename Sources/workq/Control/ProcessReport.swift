internal import AMQP
internal import WorkQueue

/// The output of `workq ps`, which is a table or JSON, and with `--watch` at a terminal a screen.
struct ProcessReport: WatchReport {
  /// A task, with the worker that has it.
  private struct Entry {
    let queue: String
    let worker: ControlReply
    let task: ControlTaskInfo

    var jsonObject: JSONObject { ProcessReport.jsonObject(for: task, worker: worker, queue: queue) }
  }

  /// The columns of the table, without the last column, which has the bodies.
  private enum Column: String, CaseIterable {
    case queue = "QUEUE"
    case task = "TASK"
    case host = "HOST"
    case pid = "PID"
    case since = "SINCE"
    case attempt = "ATTEMPT"
    case progress = "PROGRESS"

    var isRightAligned: Bool { [.pid, .since, .attempt].contains(self) }
  }

  private typealias Row = [Column: String]

  /// The room for bodies below which a terminal gets fewer or narrower columns.
  private static let preferredBodyWidth: Int = 30
  /// The room for bodies below which a terminal also loses columns that say something.
  private static let minBodyWidth: Int = 16
  /// The width of the queue, the host and the progress in a narrow terminal.
  private static let narrowCellWidth: Int = 12
  /// The width of the longest body in a pipe, which is more than workers send.
  private static let maxBodyWidth: Int = 1000
  /// After an outage, each worker may have such a note, which must leave room for the table of `--watch`.
  private static let maxKeeperNotesOnScreen: Int = 3

  /// Whether the report covers all queues, in which case the table has a QUEUE column.
  let showsQueues: Bool
  /// The last snapshot of `--watch`.
  var workersByQueue: [QueueWorkers] = []
  /// The first line of the screen, which is empty before the first snapshot.
  var title: String = ""
  var connectionWarning: String?

  /// Prints one snapshot as a table with a summary, or as JSON.
  func report(_ workersByQueue: [QueueWorkers], to console: Console) {
    if console.isJSON {
      for object in Self.entries(of: workersByQueue).map(\.jsonObject) { console.print(object) }
    } else {
      let table = tableLines(workersByQueue, width: Terminal.stdoutWidth)
      let hasTasks = table.count > 1
      if hasTasks { table.forEach(console.print) }
      console.info(Self.summary(workersByQueue))
      for note in Self.keeperNotes(workersByQueue) { console.info(note) }
    }
    for warning in workersByQueue.compactMap(\.unresponsiveConsumersWarning) { console.warning(warning) }
  }

  mutating func record(_ workersByQueue: [QueueWorkers], at time: Duration, from address: Address) {
    self.workersByQueue = workersByQueue
    let subject = showsQueues ? "All queues" : "'\(workersByQueue.first?.queue ?? "")'"
    title = "\(subject) at \(address.location)  \(WallClock.localTimeOfDay)"
  }

  func printSnapshot(to console: Console) { report(workersByQueue, to: console) }

  func lines(columns: Int, rows: Int) -> [ScreenLine] {
    guard !title.isEmpty else { return [] }
    let notes =
      [connectionWarning, Self.summary(workersByQueue)].compactMap(\.self)
      + workersByQueue.compactMap(\.unresponsiveConsumersWarning)
      + Self.keeperNotes(workersByQueue).prefix(Self.maxKeeperNotesOnScreen)
    return ScreenLine.layOutScreen(
      title: title, table: tableLines(workersByQueue, width: columns), notes: notes, columns: columns,
      rows: rows)
  }

  /// Returns each task that the workers have listed, including the prefetched tasks.
  private static func entries(of workersByQueue: [QueueWorkers]) -> [Entry] {
    workersByQueue.flatMap { workers in
      workers.replies.flatMap { worker in
        worker.tasks.map { Entry(queue: workers.queue, worker: worker, task: $0) }
      }
    }
  }

  // MARK: Text

  /// Returns the heading, and a line for each running task, the oldest first.
  ///
  /// `width` is the width of the terminal, or nil if stdout is not a terminal.
  private func tableLines(_ workersByQueue: [QueueWorkers], width: Int?) -> [String] {
    var entries = Self.entries(of: workersByQueue).filter { $0.task.state != .prefetched }
    entries.sort { $0.task.elapsed > $1.task.elapsed }
    let uuidLength = width == nil ? .max : Self.distinguishingLength(of: entries.compactMap(\.task.messageID))
    var rows = entries.map { Self.row(for: $0, uuidLength: uuidLength) }
    var columns = Column.allCases.filter { showsQueues || $0 != .queue }
    var bodyWidth = Self.maxBodyWidth
    if let width {
      let widestBody = entries.map { $0.task.name(width: Self.preferredBodyWidth).displayWidth }.max() ?? 0
      Self.narrow(&columns, rows: &rows, toFit: width, widestBody: max(widestBody, "BODY".count))
      bodyWidth = max(1, width - Self.totalWidth(of: columns, rows: rows))
    }
    let heading = columns.map(\.rawValue) + ["BODY"]
    let cells = zip(rows, entries).map { row, entry in
      columns.map { row[$0] ?? "" } + [entry.task.name(width: bodyWidth)]
    }
    let rightAlignedStart = columns.firstIndex(where: \.isRightAligned) ?? 0
    let rightAligned = rightAlignedStart..<rightAlignedStart + columns.count(where: \.isRightAligned)
    return Table.lines([heading] + cells, rightAligned: rightAligned).map {
      $0.ellipsizedAtEnd(toWidth: width)
    }
  }

  private static func row(for entry: Entry, uuidLength: Int) -> Row {
    let task = entry.task
    // Only a UUID is abbreviated, because `--id` accepts no other abbreviation.
    let id = task.messageID.map { TypedID.isUUID($0) ? String($0.prefix(uuidLength)) : Quoted.escaped($0) }
    return [
      .queue: Quoted.escaped(entry.queue), .task: id ?? "-", .host: Quoted.escaped(entry.worker.host),
      .pid: "\(task.commandPID ?? entry.worker.pid)",
      .since: task.elapsed.formatted + (task.state == .orphaned ? " (stale)" : ""),
      .attempt: "\(task.attempt)",
      .progress: task.progress.map(Quoted.escaped) ?? "-",
    ]
  }

  /// Makes room for the bodies: first omits the columns that say nothing, then shortens long cells, then omits more.
  ///
  /// The names of queues are shortened last, because different queues could then look the same.
  private static func narrow(_ columns: inout [Column], rows: inout [Row], toFit width: Int, widestBody: Int)
  {
    func bodyRoom() -> Int { width - totalWidth(of: columns, rows: rows) }
    let usualCells: KeyValuePairs<Column, String> = [.progress: "-", .attempt: "1"]
    for (column, usualCell) in usualCells where bodyRoom() < widestBody {
      if rows.allSatisfy({ $0[column] == usualCell }) { columns.removeAll { $0 == column } }
    }
    func shorten(_ column: Column) {
      for index in rows.indices {
        rows[index][column] = rows[index][column]?.ellipsizedInMiddle(toWidth: narrowCellWidth)
      }
    }
    for column in [Column.host, .progress] where bodyRoom() < widestBody { shorten(column) }
    for column in [Column.attempt, .pid, .progress, .host] where bodyRoom() < min(widestBody, minBodyWidth) {
      columns.removeAll { $0 == column }
    }
    if bodyRoom() < min(widestBody, minBodyWidth) { shorten(.queue) }
  }

  /// Returns the width of the columns, each with the two spaces that follow it.
  private static func totalWidth(of columns: [Column], rows: [Row]) -> Int {
    columns.reduce(0) { total, column in
      total + 2 + max(column.rawValue.count, rows.map { $0[column]?.displayWidth ?? 0 }.max() ?? 0)
    }
  }

  /// Returns how many characters are needed to tell the UUIDs among the ids apart.
  private static func distinguishingLength(of ids: [String]) -> Int {
    let uuids = Set(ids.filter(TypedID.isUUID))
    var length = TypedID.minAbbreviationLength
    while Set(uuids.map { $0.prefix(length) }).count < uuids.count { length += 1 }
    return length
  }

  /// Returns the line below the table, such as "8 workers on 3 hosts, 23 tasks running".
  private static func summary(_ workersByQueue: [QueueWorkers]) -> String {
    let replies = workersByQueue.flatMap(\.replies)
    let workerCount = Set(replies.map(\.workerID)).count
    guard workerCount > 0 else {
      // The consumers of all queues cannot be counted, so silent workers may be running.
      guard let workers = workersByQueue.first else { return "no worker answers" }
      return workers.unresponsiveConsumerCount > 0
        ? "no worker answers" : "no worker takes tasks from '\(workers.queue)'"
    }
    let hostCount = Set(replies.map(\.host)).count
    let pausedCount = Set(replies.filter(\.isPaused).map(\.workerID)).count
    let runningCount = replies.reduce(0) { $0 + $1.runningCount }
    let prefetchedCount = replies.reduce(0) { $0 + $1.prefetchedCount }
    // `pendingCompletionCount` includes all tasks that a worker holds, so the rest have finished but are not settled.
    let finishedCount = replies.reduce(0) {
      $0 + max(0, $1.pendingCompletionCount - $1.runningCount - $1.prefetchedCount - $1.keptCount)
    }
    let workerNoun = workerCount == 1 ? "worker" : "workers"
    let hostNoun = hostCount == 1 ? "host" : "hosts"
    var parts = ["\(workerCount) \(workerNoun) on \(hostCount) \(hostNoun)"]
    if pausedCount > 0 { parts.append("\(pausedCount) paused") }
    parts.append(runningCount == 0 ? "no task running" : "\(NumberFormat.taskCount(runningCount)) running")
    let surplusKeptCount = replies.reduce(0) { $0 + $1.keptCount } - runningCount
    if surplusKeptCount > 0 { parts.append("\(surplusKeptCount) redelivered and possibly running") }
    if prefetchedCount > 0 { parts.append("\(prefetchedCount) prefetched") }
    if finishedCount > 0 { parts.append("\(finishedCount) ended and waiting for the broker") }
    return parts.joined(separator: ", ")
  }

  /// Returns a line for each worker that keeps redeliveries for another worker, and so takes fewer tasks itself.
  private static func keeperNotes(_ workersByQueue: [QueueWorkers]) -> [String] {
    workersByQueue.flatMap(\.replies).flatMap { claimant in
      Dictionary(grouping: claimant.tasks.compactMap(\.keeper), by: \.self).map { keeper, tasks in
        "\(Quoted.escaped(keeper)) keeps \(NumberFormat.taskCount(tasks.count)) for "
          + "\(Quoted.escaped(claimant.host)):\(claimant.pid), which had lost its connection"
      }
    }.sorted()
  }

  // MARK: JSON

  /// Returns the object that `ps` and `cancel` print for a task.
  static func jsonObject(for task: ControlTaskInfo, worker: ControlReply, queue: String) -> JSONObject {
    [
      .time: WallClock.iso8601, .queue: queue, .host: worker.host, .pid: worker.pid,
      .commandPID: task.commandPID, .messageID: task.messageID, .state: task.state.rawValue,
      .seconds: task.elapsed, .attempt: task.attempt, .redelivered: task.isRedelivered,
      .progress: task.progress, .outputFile: task.outputFile, .keptBy: task.keeper,
      .bodyStart: TaskName.start(of: Array(task.bodyPrefix.utf8)),
    ]
  }
}

extension ControlTaskInfo {
  /// Returns the task's body as `TaskName` shortens it.
  func name(width: Int) -> String { TaskName.plain(knownBody, width: width) }

  /// The body, with an ellipsis for each part that the worker has left out.
  var knownBody: [UInt8] { Array((bodyExcerpt ?? bodyPrefix).utf8) }
}

extension QueueWorkers {
  /// The usual reasons why a consumer does not reply for seconds.
  static var causesOfSilence: String {
    "such as another program, or a worker with --no-control, at a limit of the broker or on a dead node of a cluster"
  }

  /// The warning about consumers of the queue that have not replied, or nil if there are none.
  var unresponsiveConsumersWarning: String? {
    guard unresponsiveConsumerCount > 0 else { return nil }
    let consumers =
      unresponsiveConsumerCount == 1
      ? "1 consumer does not answer" : "\(unresponsiveConsumerCount) consumers do not answer"
    return "\(consumers) (another program, a worker that has just started, --no-control, "
      + "a limit of the broker, a dead node, or no permission for '\(RelatedQueueNames(of: queue).workerPrefix)*')"
  }
}
