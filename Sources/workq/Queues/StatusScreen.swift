internal import AMQP
internal import WorkQueue

/// The output of `status --watch`, which is a screen at a terminal and a line for each snapshot elsewhere.
struct StatusScreen: WatchReport {
  static let footnote: String = "not counted: running tasks (see workq ps), and delayed tasks without --delay"
  /// The columns that a narrow terminal may lack, from the most to the least important.
  private static let optionalHeadings: [String] = [
    "PARKED", "RUNNING", "RETRY", "DELAYED", "CONSUMERS", "CHANGE",
  ]
  private static let minLabelWidth: Int = 12

  /// The broker's address, which is empty before the first snapshot.
  var location: String = ""
  /// The time of day of the last snapshot.
  var timeText: String = ""
  let interval: Duration
  var snapshots: [QueueSnapshot] = []
  /// The rows of `--summary`, which take the place of those for `snapshots`.
  var summaries: [QueueSummary]?
  /// The recent ready counts of each queue that could be counted in the last snapshot, by the queue's name.
  var histories: [String: RateEstimator] = [:]
  /// The reason why the numbers are out of date, if they are.
  var connectionWarning: String?
  var conversions: [UnfinishedConversion] = []
  /// The `conversions` that the previous snapshot did not have in the same state.
  var newConversions: [UnfinishedConversion] = []

  mutating func record(
    _ snapshot: (queues: [QueueSnapshot], summaries: [QueueSummary]?, conversions: [UnfinishedConversion]),
    at time: Duration,
    from address: Address
  ) {
    snapshots = snapshot.queues
    summaries = snapshot.summaries
    newConversions = snapshot.conversions.filter { conversion in
      !conversions.contains { $0.queue == conversion.queue && $0.state == conversion.state }
    }
    conversions = snapshot.conversions
    location = address.location
    timeText = WallClock.localTimeOfDay
    let previousHistories = histories
    histories = [:]
    for snapshot in snapshots {
      guard let status = snapshot.status else { continue }
      histories[snapshot.member.name] = previousHistories[snapshot.member.name] ?? RateEstimator()
      histories[snapshot.member.name]?.addSample(status.readyCount, at: time)
    }
  }

  func printSnapshot(to console: Console) {
    for conversion in newConversions { console.warning(conversion.message) }
    if let summaries { return StatusSummary.print(summaries, to: console) }
    for snapshot in snapshots {
      let rate = histories[snapshot.member.name]?.ratePerSecond
      if console.isJSON {
        var object = snapshot.statusJSON
        // The rate is rounded to three decimal places.
        object[.changePerSecond] = rate.map { ($0 * 1000).rounded() / 1000 }
        console.print(object)
      } else {
        let cells = [WallClock.localTimeOfDay, snapshot.member.name] + snapshot.statusCells
        console.print((cells + [rate.map(NumberFormat.signedRate) ?? "-"]).joined(separator: "  "))
      }
    }
  }

  func lines(columns: Int, rows: Int) -> [ScreenLine] {
    guard !location.isEmpty else { return [] }
    return ScreenLine.layOutScreen(
      title: "\(location)  \(timeText), every \(interval.formatted), \(Console.stopKeyOrCommand) ends",
      table: summaries.map { summaryTable($0, columns: columns) } ?? queueTable(columns: columns),
      notes: notes(), footer: summaries == nil ? [Self.footnote] : [], columns: columns, rows: rows)
  }

  /// Returns the table of `status`, with a last column for the change of the waiting tasks.
  private func summaryTable(_ summaries: [QueueSummary], columns: Int) -> [String] {
    let rows = summaries.map { StatusSummary.cells(for: $0) + [rateCell(for: $0.snapshot)] }
    return Self.fit([StatusSummary.headings + ["CHANGE"]] + rows, into: columns)
  }

  /// Lays out a table that begins with QUEUE and WAITING, and drops its other columns before it shortens a name.
  private static func fit(_ rows: [[String]], into width: Int) -> [String] {
    let widths = Table.widths(of: rows)
    let labelWidth = max(minLabelWidth, width - Table.gap.count - widths[1])
    let candidates = optionalHeadings.compactMap(rows[0].firstIndex).map { column in
      (column: column, width: widths[column], cells: rows.dropFirst().map { $0[column] })
    }
    let countColumns = [1] + Table.fittingColumns(candidates, into: labelWidth - widths[0]).sorted()
    let fittedRows = rows.map { row in
      [row[0].ellipsizedInMiddle(toWidth: labelWidth)] + countColumns.map { row[$0] }
    }
    return Table.lines(fittedRows, rightAligned: 1..<widths.count)
  }

  private func rateCell(for snapshot: QueueSnapshot) -> String {
    histories[snapshot.member.name]?.ratePerSecond.map(NumberFormat.signedRate) ?? ""
  }

  private func queueTable(columns: Int) -> [String] {
    let rows = snapshots.map { [Self.rowLabel(for: $0)] + countCells(for: $0) }
    return Self.fit([["QUEUE", "WAITING", "CHANGE", "CONSUMERS"]] + rows, into: columns)
  }

  /// Returns the warnings below the table, about the connection, errors, missing consumers and parked tasks.
  private func notes() -> [String] {
    var notes = connectionWarning.map { [$0] } ?? []
    notes += conversions.flatMap { [$0.finding, $0.remedy].compactMap(\.self) }
    if snapshots.isEmpty {
      notes.append("no queue is in the list of queues (for another queue, give its name)")
    }
    // Each work queue comes before its related queues, unless it is missing.
    var workQueue: String?
    for snapshot in snapshots {
      if snapshot.member.role == .work { workQueue = snapshot.member.name }
      if let error = snapshot.error { notes.append("\(snapshot.member.name): \(error.detail)") }
      guard let status = snapshot.status else { continue }
      switch snapshot.member.role {
      case .work where status.readyCount > 0 && status.consumerCount == 0:
        notes.append("'\(snapshot.member.name)' has no consumers")
      case .failed where status.readyCount > 0:
        let tasks =
          status.readyCount == 1 ? "1 task is" : "\(NumberFormat.grouped(status.readyCount)) tasks are"
        let command =
          if let workQueue, snapshot.member.name == RelatedQueueNames(of: workQueue).failedQueue {
            "failed \(Quoted.queueArgument(workQueue))"
          } else {
            "peek \(Quoted.queueArgument(snapshot.member.name))"
          }
        notes.append("\(tasks) parked (to see why: workq \(command))")
      case .work, .retry, .delay, .failed: break
      }
    }
    return notes
  }

  private static func rowLabel(for snapshot: QueueSnapshot) -> String {
    let variant = snapshot.member.variant.map { " (\($0))" } ?? ""
    let delay = snapshot.member.delay?.formatted ?? ""
    return switch snapshot.member.role {
    case .work: snapshot.member.name
    case .retry: "  retried in \(delay)\(variant)"
    case .delay: "  delayed by \(delay)\(variant)"
    case .failed: "  failed"
    }
  }

  private func countCells(for snapshot: QueueSnapshot) -> [String] {
    guard let status = snapshot.status else { return [snapshot.isMissing ? "missing" : "unknown", "", ""] }
    let consumers = snapshot.member.role == .work || status.consumerCount > 0 ? "\(status.consumerCount)" : ""
    return [NumberFormat.grouped(status.readyCount), rateCell(for: snapshot), consumers]
  }
}
