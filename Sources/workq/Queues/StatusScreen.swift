internal import AMQP
internal import WorkQueue

/// The screen of `status --watch`, as a function of the counts and the size of the terminal.
struct StatusScreen: WatchReport {
  static let footnote = "not counted: running tasks (see workq ps), and delayed tasks without --delay"

  var location = ""
  var timeText = ""
  let interval: Duration
  var readings: [QueueReading] = []
  /// Those of the present queues, by their names.
  var histories: [String: RateEstimator] = [:]
  /// Why the numbers are out of date.
  var connectionWarning: String?

  mutating func record(_ readings: [QueueReading], at time: Duration, from address: Address) {
    (self.readings, location, timeText) = (readings, address.location, WallClock.localTimeOfDay)
    let former = histories
    histories = [:]
    for reading in readings {
      guard let status = reading.status else { continue }
      histories[reading.member.name] = former[reading.member.name] ?? RateEstimator()
      histories[reading.member.name]?.addSample(status.readyCount, at: time)
    }
  }

  func lines(columns: Int, rows: Int) -> [ScreenLine] {
    guard !location.isEmpty else { return [] }
    // The counts keep their places in a narrow terminal.
    let table = readings.map { reading in
      [Self.rowLabel(for: reading).ellipsizedInMiddle(toWidth: max(12, columns - 32))]
        + countCells(for: reading)
    }
    return ScreenLine.layOutScreen(
      title: "\(location)  \(timeText), every \(interval.formatted), Ctrl-C ends",
      table: Table.lines([["QUEUE", "WAITING", "CHANGE", "CONSUMERS"]] + table, rightAligned: 1..<4),
      notes: notes(),
      footer: [Self.footnote], columns: columns, rows: rows)
  }

  private func notes() -> [String] {
    var notes = connectionWarning.map { [$0] } ?? []
    for reading in readings {
      if let error = reading.error { notes.append("\(reading.member.name): \(error.detail)") }
      guard let status = reading.status else { continue }
      switch reading.member.role {
      case .work where status.readyCount > 0 && status.consumerCount == 0:
        notes.append("'\(reading.member.name)' has no consumers")
      case .failed where status.readyCount > 0:
        let tasks =
          status.readyCount == 1 ? "1 task is" : "\(NumberFormat.grouped(status.readyCount)) tasks are"
        notes.append("\(tasks) parked (to see why: workq peek \(Quoted.shellWord(reading.member.name)))")
      case .work, .retry, .delay, .failed: break
      }
    }
    return notes
  }

  private static func rowLabel(for reading: QueueReading) -> String {
    let variant = reading.member.variant.map { " (\($0))" } ?? ""
    let delay = reading.member.delay?.formatted ?? ""
    return switch reading.member.role {
    case .work: reading.member.name
    case .retry: "  retried in \(delay)\(variant)"
    case .delay: "  delayed by \(delay)\(variant)"
    case .failed: "  failed"
    }
  }

  private func countCells(for reading: QueueReading) -> [String] {
    guard let status = reading.status else { return [reading.isMissing ? "missing" : "unknown", "", ""] }
    let rate = histories[reading.member.name]?.ratePerSecond.map(NumberFormat.signedRate) ?? ""
    let consumers = reading.member.role == .work || status.consumerCount > 0 ? "\(status.consumerCount)" : ""
    return [NumberFormat.grouped(status.readyCount), rate, consumers]
  }
}
