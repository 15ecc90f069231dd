internal import Glibc
internal import SystemSupport
internal import WorkQueue

/// Writes a worker's metrics to a file for the textfile collector of Prometheus's node exporter (text format 0.0.4).
///
/// The file is replaced with rename(2), so a reader never sees a partly written file. A lock file beside it prevents
/// two workers from writing the same file.
final class MetricsFile: WorkerObserver {
  /// One line of a metric.
  private struct Sample {
    /// What follows the metric's name, such as `_bucket` in a histogram.
    var suffix: String = ""
    /// The labels in addition to `queue` and `worker`.
    var labels: [Label] = []
    let value: String
  }

  private struct Label {
    let name: String
    let value: String
  }

  private enum MetricType: String {
    case counter, gauge, histogram
  }

  /// The mode of new files, which everybody may read.
  private static let fileMode: mode_t = 0o644

  /// How often the file is written.
  let progressInterval: Duration = .seconds(15)

  private let path: FilePath
  private let workerName: String
  private var nextWriteTime: Instant = .now
  private var reconnectCount: Int = 0
  private var lastWriteFailed: Bool = false

  /// Locks the file, and writes metrics that are all zero.
  ///
  /// - Throws: A failure with exit status 73 if the file cannot be written, or another worker has locked it.
  init(path: FilePath, queues: [String], workerName: String) throws(Failure) {
    let resolvedPath = try Self.createAndResolve(path)
    self.path = resolvedPath
    self.workerName = workerName
    let lockPath = resolvedPath + ".lock"
    // The descriptor is never closed, so that the lock lasts until the process exits.
    let lock = unsafe open(lockPath.cString, O_CREAT | O_RDWR | O_CLOEXEC, Self.fileMode)
    guard lock >= 0 else { throw Self.writeFailure(path: lockPath, errorNumber: errno) }
    guard flock(lock, LOCK_EX | LOCK_NB) == 0 else {
      throw Self.writeFailure(
        path: resolvedPath, reason: "another worker writes to it (use a different file for each worker)")
    }
    try write(queues.map { WorkerState.QueueState(taskQueue: TaskQueue($0)) }, isConnected: false)
  }

  /// Creates the file if it is missing, and returns its path with all symbolic links resolved.
  ///
  /// rename(2) would replace a symbolic link or a device itself. So a link is resolved, and a device is refused.
  private static func createAndResolve(_ path: FilePath) throws(Failure) -> FilePath {
    var status = stat()
    let hasStatus = unsafe stat(path.cString, &status) == 0
    if hasStatus, status.st_mode & S_IFMT != S_IFREG {
      throw writeFailure(path: path, reason: "it is not a regular file")
    }
    let isNew = unsafe access(path.cString, F_OK) != 0
    let descriptor = unsafe open(path.cString, O_CREAT | O_WRONLY | O_CLOEXEC, fileMode)
    guard descriptor >= 0 else { throw writeFailure(path: path, errorNumber: errno) }
    // The node exporter runs as another user, and must be able to read the file whatever the umask is.
    if isNew { fchmod(descriptor, fileMode) }
    close(descriptor)
    guard let target = unsafe realpath(path.cString, nil) else {
      throw writeFailure(path: path, errorNumber: errno)
    }
    defer { unsafe free(target) }
    return FilePath(unsafe String(cString: target))
  }

  func handle(_ event: WorkerEvent) {
    switch event {
    case .reconnected: reconnectCount += 1
    case .progress(let state):
      // The event comes more often than `progressInterval` if another observer has a shorter interval.
      guard nextWriteTime.hasPassed else { return }
      nextWriteTime = .after(progressInterval)
      update(state)
    case .stopped(let state): update(state)
    default: break
    }
  }

  /// Writes the file, and warns only about the first of consecutive failures, as on a full disk.
  private func update(_ state: WorkerState) {
    do throws(Failure) {
      try write(state.queues, isConnected: state.brokerAddress != nil)
      lastWriteFailed = false
    } catch {
      if !lastWriteFailed { Console().warning(error.message) }
      lastWriteFailed = true
    }
  }

  private func write(_ queues: [WorkerState.QueueState], isConnected: Bool) throws(Failure) {
    let temporaryPath = path + ".new"
    let descriptor = unsafe open(
      temporaryPath.cString, O_CREAT | O_TRUNC | O_WRONLY | O_CLOEXEC, Self.fileMode)
    guard descriptor >= 0 else { throw Self.writeFailure(path: temporaryPath, errorNumber: errno) }
    copyPermissions(to: descriptor)
    let bytes = Array(text(for: queues, isConnected: isConnected).utf8)
    let errorNumber = StandardStreams.writeAll(bytes, to: descriptor)
    close(descriptor)
    if let errorNumber { throw Self.writeFailure(path: temporaryPath, errorNumber: errorNumber) }
    guard unsafe rename(temporaryPath.cString, path.cString) == 0 else {
      throw Self.writeFailure(path: path, errorNumber: errno)
    }
  }

  /// Gives a new file the group and mode of the current file, so that the current readers keep their access.
  ///
  /// Errors are ignored, because this user may not be allowed to set the group.
  private func copyPermissions(to descriptor: Int32) {
    var status = stat()
    guard unsafe stat(path.cString, &status) == 0 else { return }
    let unchangedOwner = uid_t.max
    _ = fchown(descriptor, unchangedOwner, status.st_gid)
    _ = fchmod(descriptor, status.st_mode & 0o777)
  }

  private static func writeFailure(path: FilePath, errorNumber: Int32) -> Failure {
    writeFailure(path: path, reason: SystemError(code: errorNumber).description)
  }

  private static func writeFailure(path: FilePath, reason: String) -> Failure {
    Failure(.cannotCreate, message: "cannot write metrics to '\(Quoted.escaped("\(path)"))': \(reason)")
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
        return Sample(
          labels: [Label(name: "outcome", value: outcome)], value: "\(queue.taskQueue.counts[counter])")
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
    return lines.joined(separator: "\n") + "\n"
  }

  /// Returns the histogram of run times, in which each bucket also counts the attempts of all lower buckets.
  private static func histogramSamples(of attempts: AttemptCounts) -> [Sample] {
    var samples: [Sample] = []
    var cumulativeCount = 0
    for (index, count) in attempts.bucketCounts.enumerated() {
      cumulativeCount += count
      let isLast = index == AttemptCounts.bucketUpperBounds.count
      let upperBound = isLast ? "+Inf" : "\(AttemptCounts.bucketUpperBounds[index] / .seconds(1))"
      samples.append(
        Sample(suffix: "_bucket", labels: [Label(name: "le", value: upperBound)], value: "\(cumulativeCount)")
      )
    }
    samples.append(Sample(suffix: "_sum", value: "\(attempts.totalDuration / .seconds(1))"))
    samples.append(Sample(suffix: "_count", value: "\(cumulativeCount)"))
    return samples
  }

  private func line(for sample: Sample, metric: String, queue: String) -> String {
    let labels =
      [Label(name: "queue", value: queue), Label(name: "worker", value: workerName)] + sample.labels
    let labelList = labels.map { "\($0.name)=\"\(Self.escapedLabelValue($0.value))\"" }.joined(separator: ",")
    return "workq_\(metric)\(sample.suffix){\(labelList)} \(sample.value)"
  }

  /// Escapes a label value for the text format.
  static func escapedLabelValue(_ value: String) -> String {
    value.escapingScalars { scalar in
      switch scalar {
      case "\\": "\\\\"
      case "\"": "\\\""
      case "\n": "\\n"
      default: nil
      }
    }
  }
}
