internal import Glibc
internal import SystemSupport
internal import WorkQueue

/// The status line of a worker at a terminal, such as "12 done, 1 failed, 4 running, 230 waiting, 4.1/s, 56 s left".
final class WorkerProgressLine: WorkerObserver {
  /// The importance of a part of the line; on a narrow terminal, the parts of later cases are omitted first.
  private enum Rank: Comparable {
    case essential
    case failuresAndTimeLeft
    case waitingCount
    case retryCount
    case rate
    case runningCount
    case taskProgress
  }

  private struct Part {
    let text: String
    let rank: Rank
  }

  /// How often the worker gets the ready count of its queues from the broker.
  static let readyCountInterval: Duration = .seconds(2)
  /// A rate is shown only when its samples span this time.
  private static let minSampledDuration: Duration = .seconds(1)

  /// How often the line is drawn.
  let progressInterval: Duration = .milliseconds(250)
  /// Whether the worker has `--drain`, so that the line estimates when it will exit.
  private let drains: Bool
  /// Whether the worker has reached a broker, before which there is nothing to show.
  private var hasConnected: Bool = false
  /// Whether the worker takes no more tasks, so that waiting tasks are not shown.
  private var isStopping: Bool = false
  /// Samples of the number of tasks that have ended.
  private var finishedHistory: RateEstimator = RateEstimator()
  /// Samples of the number of tasks that are ready, prefetched or running.
  private var remainingHistory: RateEstimator = RateEstimator()

  init(drains: Bool) {
    self.drains = drains
  }

  func handle(_ event: WorkerEvent) {
    switch event {
    case .consuming: hasConnected = true
    case .progress(let state) where hasConnected:
      recordSample(state)
      ProgressLine.draw(text(for: state, columns: Terminal.size(of: STDERR_FILENO).columns))
    case .stopping: isStopping = true
    case .stopped, .exitingNow: ProgressLine.remove()
    default: break
    }
  }

  /// Adds a state to the samples from which the rate and the remaining time are estimated.
  func recordSample(_ state: WorkerState) {
    finishedHistory.addSample(UInt32(clamping: state.counts.finishedCount), at: state.uptime)
    if let count = remainingCount(in: state) {
      remainingHistory.addSample(UInt32(clamping: count), at: state.uptime)
    }
  }

  /// Returns the line for a terminal of this width; call `recordSample(_:)` with the state first.
  ///
  /// The last column stays free, because a character there would make the cursor wrap to the next line.
  func text(for state: WorkerState, columns: Int) -> String {
    var parts: [Part] = []
    func addCount(_ count: Int, _ label: String, rank: Rank) {
      parts.append(Part(text: "\(NumberFormat.grouped(count)) \(label)", rank: rank))
    }
    let counts = state.counts
    if state.brokerAddress == nil { parts.append(Part(text: "not connected", rank: .essential)) }
    addCount(counts[.done], "done", rank: .essential)
    let failureCount = counts.finalFailureCount
    if failureCount > 0 { addCount(failureCount, "failed", rank: .failuresAndTimeLeft) }
    if counts.scheduledRetryCount > 0 { addCount(counts.scheduledRetryCount, "to retry", rank: .retryCount) }
    addCount(state.runningCount, "running", rank: .runningCount)
    if state.runningCount == 1, let progress = state.oldestRunningTasks.first?.progress {
      parts.append(Part(text: progress, rank: .taskProgress))
    }
    if let count = waitingCount(in: state) { addCount(count, "waiting", rank: .waitingCount) }
    if let rate = Self.rate(of: finishedHistory), rate > 0 {
      parts.append(Part(text: NumberFormat.rate(rate), rank: .rate))
    }
    if drains, let text = timeLeftText(for: state) {
      parts.append(Part(text: text, rank: .failuresAndTimeLeft))
    }
    return Self.fit(parts, in: columns - 1)
  }

  /// Returns the number of ready and prefetched tasks; nil if it is unknown, or the worker will not run these tasks.
  private func waitingCount(in state: WorkerState) -> Int? {
    isStopping ? nil : state.readyCount.map { $0 + state.prefetchedCount }
  }

  /// Returns the number of waiting and running tasks.
  private func remainingCount(in state: WorkerState) -> Int? {
    waitingCount(in: state).map { $0 + state.runningCount }
  }

  /// Estimates when the queue will be empty or, if it is, says when the next retry is due.
  private func timeLeftText(for state: WorkerState) -> String? {
    guard let count = remainingCount(in: state) else { return nil }
    guard count > 0 else { return state.timeUntilNextRetry.map { "next retry in \($0.formatted)" } }
    // The estimate uses how fast the queue shrinks and not this worker's rate, because other workers take tasks, too,
    // and publishers add tasks.
    guard let growthRate = Self.rate(of: remainingHistory), growthRate < 0 else { return nil }
    let seconds = (Double(count) / -growthRate).rounded(.up)
    return "\(Duration.seconds(seconds).formatted) left"
  }

  /// Joins the parts, omitting the least important ones until the line fits; a single part is truncated instead.
  private static func fit(_ parts: [Part], in width: Int) -> String {
    let line = parts.map(\.text).joined(separator: ", ")
    let leastImportantRank = parts.map(\.rank).max()
    guard line.displayWidth > width, parts.count > 1,
      let index = parts.firstIndex(where: { $0.rank == leastImportantRank })
    else { return String(line.prefix(max(width, 0))) }
    var remainingParts = parts
    remainingParts.remove(at: index)
    return fit(remainingParts, in: width)
  }

  /// Returns the growth per second; nil while there are too few samples.
  private static func rate(of history: RateEstimator) -> Double? {
    history.sampledDuration < minSampledDuration ? nil : history.ratePerSecond
  }
}
