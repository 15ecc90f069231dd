internal import SystemSupport
internal import WorkQueue

/// Writes a worker's metrics to a file for the textfile collector of Prometheus's node exporter (text format 0.0.4).
final class MetricsFile: WorkerObserver {
  /// One line of a metric.
  private struct Sample {
    /// What follows the metric's name, such as `_bucket` in a histogram.
    var suffix: String = ""
    /// The labels in addition to `queue` and `worker`.
    var labels: KeyValuePairs<String, String> = [:]
    let value: String
  }

  private enum MetricType: String {
    case counter, gauge, histogram
  }

  /// How often the file is written.
  let progressInterval: Duration = .seconds(15)

  /// Makes all system calls for the file, so that a stalled mount delays no task.
  let thread: FileThread = FileThread()
  private let path: FilePath
  private let workerName: String
  /// Nil until the file is locked.
  private var lockedFile: LockedMetricsFile?
  private var nextWriteTime: Instant
  private var reconnectCount: Int = 0
  /// Why the last write has failed; nil if it has succeeded.
  private var lastFailure: Failure?
  /// False during the first write, whose failure is thrown instead.
  private var warnsOfFailures: Bool = false

  /// Locks the file, and writes metrics that are all zero; if that stalls, the worker starts all the same.
  ///
  /// - Throws: A failure with exit status 73 if the file cannot be written, or another worker has locked it.
  init(path: FilePath, queues: [String], workerName: String) throws(Failure) {
    self.path = path
    self.workerName = workerName
    nextWriteTime = .after(progressInterval)
    thread.reportStall = { path, isStalled in
      let state =
        isStalled ? "stalls: until its file system responds, the metrics are out of date" : "no longer stalls"
      Console().warning("'\(Quoted.escaped("\(path)"))' \(state)")
    }
    let states = queues.map { WorkerState.QueueState(taskQueue: TaskQueue($0)) }
    write(Array(text(for: states, isConnected: false).utf8))
    thread.waitUnlessStalled()
    if let lastFailure { throw lastFailure }
    warnsOfFailures = true
  }

  func handle(_ event: WorkerEvent) {
    switch event {
    case .consuming: nextWriteTime = .past
    case .reconnected: reconnectCount += 1
    case .progress(let state):
      // The event comes more often than `progressInterval` if another observer has a shorter interval.
      guard nextWriteTime.hasPassed else { return }
      nextWriteTime = .after(progressInterval)
      update(state)
    case .stopped(let state):
      thread.waitUnlessStalled()
      update(state)
      thread.waitUnlessStalled()
    default: break
    }
  }

  /// Begins to write the file, unless the previous write is still under way.
  private func update(_ state: WorkerState) {
    guard thread.isIdle else { return }
    write(Array(text(for: state.queues, isConnected: state.brokerAddress != nil).utf8))
  }

  private func write(_ bytes: [UInt8]) {
    thread.submit(on: path) { [path, lockedFile] () -> (LockedMetricsFile?, Failure?) in
      var file = lockedFile
      do throws(Failure) {
        if file == nil { file = try LockedMetricsFile(path) }
        try file?.replaceContents(with: bytes)
        return (file, nil)
      } catch {
        return (file, error)
      }
    } completion: { [self] file, failure in
      lockedFile = file
      // Only the first of consecutive failures, as on a full disk, is reported.
      if let failure, lastFailure == nil, warnsOfFailures { Console().warning(failure.message) }
      lastFailure = failure
    }
  }

  // MARK: Format

  /// Returns the content of the file, in which each metric has samples for each queue.
  private func text(for queues: [WorkerState.QueueState], isConnected: Bool) -> String {
    var lines: [String] = []
    func addSamples(
      _ name: String, type: MetricType, help: String, samples: (WorkerState.QueueState) -> [Sample]
    ) {
      lines += ["# HELP workq_\(name) \(help)", "# TYPE workq_\(name) \(type.rawValue)"]
      for queue in queues {
        lines += samples(queue).map { line(for: $0, metric: name, queue: queue.taskQueue.name) }
      }
    }
    func addValue(_ name: String, type: MetricType, help: String, value: (WorkerState.QueueState) -> Int) {
      addSamples(name, type: type, help: help) { [Sample(value: "\(value($0))")] }
    }

    addSamples("tasks_total", type: .counter, help: "Tasks by outcome.") { queue in
      TaskCounts.Counter.allCases.compactMap { counter in
        guard let outcome = counter.metricOutcome else { return nil }
        return Sample(labels: ["outcome": outcome], value: "\(queue.taskQueue.counts[counter])")
      }
    }
    addValue("attempts_total", type: .counter, help: "Attempts started.") {
      $0.taskQueue.attemptCounts.startedCount
    }
    addValue("redelivered_total", type: .counter, help: "Attempts of tasks that were redelivered.") {
      $0.taskQueue.attemptCounts.redeliveredCount
    }
    addValue("reconnects_total", type: .counter, help: "Reconnections to a broker.") { _ in reconnectCount }
    addSamples("run_seconds", type: .histogram, help: "Run times of tasks.") {
      Self.histogramSamples(of: $0.taskQueue.attemptCounts)
    }
    addValue("running_tasks", type: .gauge, help: "Tasks that are running.") { $0.runningCount }
    addValue("prefetched_tasks", type: .gauge, help: "Tasks that were received but not started.") {
      $0.prefetchedCount
    }
    addValue("connected", type: .gauge, help: "Whether the worker is connected to a broker.") { _ in
      isConnected ? 1 : 0
    }
    addValue("last_update_timestamp_seconds", type: .gauge, help: "When the worker wrote these metrics.") {
      _ in
      WallClock.secondsSince1970
    }
    return lines.joined(separator: "\n") + "\n"
  }

  /// Returns the histogram of run times, in which each bucket also counts the attempts of all lower buckets.
  private static func histogramSamples(of attempts: AttemptCounts) -> [Sample] {
    var samples: [Sample] = []
    var cumulativeCount = 0
    let upperBounds = AttemptCounts.bucketUpperBounds.map { "\($0 / .seconds(1))" } + ["+Inf"]
    for (upperBound, count) in zip(upperBounds, attempts.bucketCounts) {
      cumulativeCount += count
      samples.append(Sample(suffix: "_bucket", labels: ["le": upperBound], value: "\(cumulativeCount)"))
    }
    samples.append(Sample(suffix: "_sum", value: "\(attempts.totalDuration / .seconds(1))"))
    samples.append(Sample(suffix: "_count", value: "\(cumulativeCount)"))
    return samples
  }

  private func line(for sample: Sample, metric: String, queue: String) -> String {
    let labels = [(key: "queue", value: queue), (key: "worker", value: workerName)] + sample.labels
    let labelList = labels.map { "\($0.key)=\"\(Self.escapedLabelValue($0.value))\"" }.joined(separator: ",")
    return "workq_\(metric)\(sample.suffix){\(labelList)} \(sample.value)"
  }

  /// Escapes a label value for the text format.
  static func escapedLabelValue(_ value: String) -> String {
    let escapes: [Unicode.Scalar: String] = ["\\": "\\\\", "\"": "\\\"", "\n": "\\n"]
    return value.escapingScalars { escapes[$0] }
  }
}
