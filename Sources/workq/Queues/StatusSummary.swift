internal import AMQP
internal import WorkQueue

/// The output of `status --summary`, which has one row for each work queue.
struct StatusSummary {
  static let headings: [String] = [
    "QUEUE", "WAITING", "RUNNING", "RETRY", "DELAYED", "PARKED", "CONSUMERS",
  ]

  let settings: Settings
  /// Whether the broker has refused to ask the workers, which it would refuse and log again each time.
  private(set) var isAskingRefused: Bool = false

  /// Asks the workers of the families for their running tasks, and returns the rows.
  ///
  /// An alarm blocks the connection afterwards. Without a connection, the running tasks are unknown.
  mutating func summarize(
    _ snapshotsByFamily: [FamilySnapshot], of selection: QueueSelection, askingOn connection: Connection?
  ) throws(AMQPError) -> [QueueSummary] {
    let families = snapshotsByFamily.map(withoutRefusedLegacyNames).filter(isVisible)
    var repliesByQueue: [String: [ControlReply]]?
    do throws(AMQPError) {
      let consumerCounts = families.map { ($0.workQueue, Int($0.work.status?.consumerCount ?? 0)) }
      if let connection {
        repliesByQueue = try QueueWorkers.collectStates(
          consumerCountsByQueue: Dictionary(consumerCounts, uniquingKeysWith: max), on: connection)
      }
    } catch  where error.kind != .interrupted {
      if error.kind == .accessRefused { isAskingRefused = true }
      settings.output.console.debug("cannot ask the workers: \(error.detail)")
    }
    return families.map { snapshots in
      QueueSummary(
        snapshots: snapshots, replies: repliesByQueue.map { $0[snapshots.workQueue] ?? [] },
        knowsRegistry: selection.contents != nil)
    }
  }

  static func print(_ summaries: [QueueSummary], to console: Console) {
    if console.isJSON {
      for summary in summaries { console.print(Self.jsonObject(for: summary)) }
    } else {
      Table.lines([Self.headings] + summaries.map(Self.cells), rightAligned: 1..<Self.headings.count)
        .forEach(console.print)
    }
  }

  /// Leaves out the refused guesses with names of workq 1.0, which the documented permissions do not cover.
  ///
  /// Other refused guesses stay, so that their count is a question mark instead of a zero that may be wrong.
  private func withoutRefusedLegacyNames(_ snapshots: FamilySnapshot) -> FamilySnapshot {
    let related = snapshots.related.filter { !($0.isRefusedGuess && $0.member.hasLegacyName) }
    return FamilySnapshot(work: snapshots.work, related: related)
  }

  /// Returns whether a family gets a row, for which a queue that the user has not named must exist or have left tasks.
  private func isVisible(_ snapshots: FamilySnapshot) -> Bool {
    guard settings.targetsAllQueues else { return true }
    let queue = snapshots.work
    if !queue.isMissing, !settings.shouldHide(queue) { return true }
    return snapshots.related.contains { $0.mayHoldTasks && !settings.shouldHide($0) }
  }

  static func cells(for summary: QueueSummary) -> [String] {
    let isMissing = summary.snapshot.isMissing
    let counts = [summary.runningCount, summary.retryCount, summary.delayedCount, summary.parkedCount]
    let consumerCount = summary.snapshot.status.map { Int($0.consumerCount) }
    return [Quoted.escaped(summary.snapshot.member.name), isMissing ? "missing" : cell(summary.waitingCount)]
      + counts.map(cell) + [isMissing ? "-" : cell(consumerCount)]
  }

  private static func cell(_ count: Int?) -> String { count.map(String.init) ?? "?" }

  private static func jsonObject(for summary: QueueSummary) -> JSONObject {
    let snapshot = summary.snapshot
    var object: JSONObject = [
      .time: WallClock.iso8601, .queue: snapshot.member.name, .exists: !snapshot.isMissing,
      .error: snapshot.error?.detail,
    ]
    let counts: KeyValuePairs<JSONKey, Int?> = [
      .waiting: summary.waitingCount, .running: summary.runningCount, .scheduled: summary.retryCount,
      .delayed: summary.delayedCount, .parked: summary.parkedCount,
      .consumers: snapshot.status.map { Int($0.consumerCount) },
    ]
    for (key, count) in counts { object[key] = count?.json ?? JSONValue.null }
    return object
  }
}
