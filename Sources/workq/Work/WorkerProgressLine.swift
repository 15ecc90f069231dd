internal import AMQP
internal import Glibc
internal import SystemSupport
internal import WorkQueue

/// The status line of a worker at a terminal: "12 done, 1 failed, 4 running, 230 waiting, 4.1/s, 56 s left".
final class WorkerProgressLine: WorkerObserver {
  /// How often it is drawn, and how often the broker is asked for the number of waiting tasks.
  let progressInterval = Duration.milliseconds(250)
  static let readyCountInterval = Duration.seconds(2)

  private let drains: Bool
  /// Whether the worker takes no more tasks, so that waiting tasks are not shown.
  private var isStopping = false
  /// The numbers of tasks that have ended, and that are left.
  private var (finishedHistory, remainingHistory) = (RateEstimator(), RateEstimator())

  init(drains: Bool) {
    self.drains = drains
  }

  func handle(_ event: WorkerEvent) {
    switch event {
    case .progress(let state):
      ProgressLine.draw(sampleAndFormat(state, columns: Terminal.size(of: STDERR_FILENO).columns))
    case .stopping: isStopping = true
    case .stopped, .exitingNow: ProgressLine.remove()
    default: break
    }
  }

  /// A part of the line, and how early it is omitted on a narrow terminal.
  private typealias Part = (text: String, rank: Int)

  /// The line for a terminal of this width, in columns; the last column stays free, because the cursor after it would
  /// wrap.
  func sampleAndFormat(_ state: WorkerState, columns: Int) -> String {
    let counts = state.counts
    let failed = counts.finalFailureCount
    let waiting = isStopping ? nil : state.readyCount.map { $0 + state.prefetchedCount }
    let left = waiting.map { $0 + state.runningCount }
    finishedHistory.addSample(UInt32(clamping: counts.finishedCount), at: state.uptime)
    if let left { self.remainingHistory.addSample(UInt32(clamping: left), at: state.uptime) }
    let rate = Self.rateOrZero(of: finishedHistory)
    var parts: [Part] = state.brokerAddress == nil ? [("not connected", 0)] : []
    parts.append(("\(NumberFormat.grouped(counts[.done])) done", 0))
    if failed > 0 { parts.append(("\(NumberFormat.grouped(failed)) failed", 1)) }
    if counts.scheduledRetryCount > 0 {
      parts.append(("\(NumberFormat.grouped(counts.scheduledRetryCount)) to retry", 3))
    }
    parts.append(("\(NumberFormat.grouped(state.runningCount)) running", 5))
    if state.runningCount == 1, let progress = state.oldestRunningTasks.first?.progress {
      parts.append((progress, 6))
    }
    if let waiting { parts.append(("\(NumberFormat.grouped(waiting)) waiting", 2)) }
    if rate > 0 { parts.append((NumberFormat.rate(rate), 4)) }
    if drains, let left {
      // Other workers take tasks, and publishers add some: what counts is how fast the queue shrinks.
      let pace = -Self.rateOrZero(of: self.remainingHistory)
      if left > 0, pace > 0 {
        parts.append(("\(Duration.seconds((Double(left) / pace).rounded(.up)).formatted) left", 1))
      } else if left == 0, let time = state.timeUntilNextRetry {
        parts.append(("next retry in \(time.formatted)", 1))
      }
    }
    return Self.fit(parts, in: columns - 1)
  }

  private static func fit(_ parts: [Part], in width: Int) -> String {
    let (line, ranks) = (parts.map(\.text).joined(separator: ", "), parts.map(\.rank))
    guard line.displayWidth > width, parts.count > 1, let last = ranks.firstIndex(of: ranks.max() ?? 0) else {
      return String(line.prefix(max(width, 0)))
    }
    return fit(Array(parts[..<last] + parts[(last + 1)...]), in: width)
  }

  /// Per second; 0 while it is unknown.
  private static func rateOrZero(of history: RateEstimator) -> Double {
    history.sampledDuration < .seconds(1) ? 0 : history.ratePerSecond ?? 0
  }
}

extension HeldTask {
  /// "[17] resize cat.jpg".
  var title: String { "[\(number)] \(TaskLineFormatter.displayName(forBody: delivery.message.body))" }
  /// How long it runs.
  var elapsedTime: Duration { .now - startTime }
  /// ", 40% page 12", if its command says so.
  var progressSuffix: String { progress.map { ", \($0)" } ?? "" }
}

extension WorkerState {
  /// "connected to mq1:5672/".
  var connectionSummary: String { brokerAddress.map { "connected to \($0.location)" } ?? "not connected" }

  /// "3 running, 120 done, 2 parked".
  var taskSummary: String {
    var phrases = ["\(runningCount) running", "\(counts[.done]) done"]
    if prefetchedCount > 0 { phrases.append("\(prefetchedCount) prefetched") }
    return (phrases + counts.statePhrases).joined(separator: ", ")
  }
}
