internal import Glibc
internal import SystemSupport
internal import WorkQueue

/// Counters and gauges of a worker in a file for Prometheus (text format 0.0.4, read by the textfile collector of its
/// node exporter).
///
/// The file is replaced as a whole, so a reader never sees a part of it. A lock file beside it prevents two workers
/// from writing the same file.
final class MetricsFile: WorkerObserver {
  /// How often the file is written.
  let progressInterval = Duration.seconds(15)

  private let file: FilePath
  private let workerName: String
  private var nextWriteTime = Instant.now
  private var reconnectCount = 0
  private var lastWriteFailed = false

  /// Starts to write metrics, for this worker alone.
  ///
  /// - Throws: exit status 73, when the file cannot be written, or another worker writes it.
  init(path file: FilePath, queues: [String], workerName: String) throws(Failure) {
    let file = try Self.createAndResolve(file)
    (self.file, self.workerName) = (file, workerName)
    let lockFile = file + ".lock"
    // It stays open, and locked, until the process ends.
    let lock = unsafe open(lockFile.cString, O_CREAT | O_RDWR | O_CLOEXEC, 0o644)
    guard lock >= 0 else {
      throw Self.writeFailure(path: lockFile, reason: Self.describe(errorNumber: errno))
    }
    guard flock(lock, LOCK_EX | LOCK_NB) == 0 else {
      throw Self.writeFailure(
        path: file, reason: "another worker writes to it (use a different file for each worker)")
    }
    try write(queues.map { (TaskQueue($0), 0, 0) }, isConnected: false)
  }

  /// The file that a symbolic link names, because replacing the link would help nobody; nor would replacing a device.
  private static func createAndResolve(_ file: FilePath) throws(Failure) -> FilePath {
    var status = stat()
    if unsafe stat(file.cString, &status) == 0, status.st_mode & S_IFMT != S_IFREG {
      throw writeFailure(path: file, reason: "it is not a regular file")
    }
    let isNew = unsafe access(file.cString, F_OK) != 0
    let descriptor = unsafe open(file.cString, O_CREAT | O_WRONLY | O_CLOEXEC, 0o644)
    guard descriptor >= 0 else { throw writeFailure(path: file, reason: describe(errorNumber: errno)) }
    // Another user reads it, whatever the umask is.
    if isNew { fchmod(descriptor, 0o644) }
    close(descriptor)
    guard let target = unsafe realpath(file.cString, nil) else {
      throw writeFailure(path: file, reason: describe(errorNumber: errno))
    }
    defer { unsafe free(target) }
    return FilePath(unsafe String(cString: target))
  }

  func handle(_ event: WorkerEvent) {
    switch event {
    case .reconnected: reconnectCount += 1
    case .progress(let state):
      guard nextWriteTime.hasPassed else { return }
      nextWriteTime = .after(progressInterval)
      update(state)
    case .stopped(let state): update(state)
    default: break
    }
  }

  /// Writes the file; a failure that lasts, such as a full disk, is reported once.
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
    let draft = file + ".new"
    let descriptor = unsafe open(draft.cString, O_CREAT | O_TRUNC | O_WRONLY | O_CLOEXEC, 0o644)
    guard descriptor >= 0 else {
      throw Self.writeFailure(path: draft, reason: Self.describe(errorNumber: errno))
    }
    // Those who read the file keep that right, as far as we may give it.
    var present = stat()
    if unsafe stat(file.cString, &present) == 0 {
      _ = (fchown(descriptor, .max, present.st_gid), fchmod(descriptor, present.st_mode & 0o777))
    }
    let code = StandardStreams.write(Array(text(for: queues, isConnected: isConnected).utf8), to: descriptor)
    close(descriptor)
    guard code == 0 else { throw Self.writeFailure(path: draft, reason: Self.describe(errorNumber: code)) }
    guard unsafe rename(draft.cString, file.cString) == 0 else {
      throw Self.writeFailure(path: file, reason: Self.describe(errorNumber: errno))
    }
  }

  private static func describe(errorNumber code: Int32) -> String { unsafe String(cString: strerror(code)) }

  private static func writeFailure(path file: FilePath, reason: String) -> Failure {
    Failure(.cannotCreate, message: "cannot write metrics to '\(Quoted.escaped("\(file)"))': \(reason)")
  }

  // MARK: Format

  /// The file's text.
  private func text(for queues: [WorkerState.QueueState], isConnected: Bool) -> String {
    var lines: [String] = []
    typealias Sample = (suffix: String, labels: [(String, String)], value: String)
    func add(_ name: String, _ type: String, _ help: String, _ samples: (WorkerState.QueueState) -> [Sample])
    {
      lines += ["# HELP workq_\(name) \(help)", "# TYPE workq_\(name) \(type)"]
      for queue in queues {
        for (suffix, labels, value) in samples(queue) {
          let labels = ([("queue", queue.results.name), ("worker", workerName)] + labels)
            .map { "\($0)=\"\(Self.escapedLabelValue($1))\"" }
          lines.append("workq_\(name)\(suffix){\(labels.joined(separator: ","))} \(value)")
        }
      }
    }
    func add(_ name: String, _ type: String, _ help: String, _ value: (WorkerState.QueueState) -> Int) {
      add(name, type, help) { [("", [], "\(value($0))")] }
    }
    add("tasks_total", "counter", "Tasks by outcome.") { queue in
      let outcomes = TaskCounts.Counter.allCases.filter(\.isMetricOutcome)
      return outcomes.map { ("", [("outcome", $0.rawValue)], "\(queue.results.counts[$0])") }
    }
    add("attempts_total", "counter", "Attempts started.") { $0.results.attemptCounts.startedCount }
    add("redelivered_total", "counter", "Attempts of tasks that were redelivered.") {
      $0.results.attemptCounts.redeliveredCount
    }
    add("reconnects_total", "counter", "Reconnections to a broker.") { _ in reconnectCount }
    add("run_seconds", "histogram", "Run times of tasks.") { queue in
      let attempts = queue.results.attemptCounts
      var (samples, sum) = ([Sample](), 0)
      for (index, count) in attempts.bucketCounts.enumerated() {
        sum += count
        let isLast = index == AttemptCounts.bucketUpperBounds.count
        let bound = isLast ? "+Inf" : "\(AttemptCounts.bucketUpperBounds[index] / .seconds(1))"
        samples.append(("_bucket", [("le", bound)], "\(sum)"))
      }
      return samples + [
        ("_sum", [], "\(attempts.totalDuration / .seconds(1))"), ("_count", [], "\(sum)"),
      ]
    }
    add("running_tasks", "gauge", "Tasks that are running.") { $0.running }
    add("prefetched_tasks", "gauge", "Tasks that were received but not started.") { $0.prefetched }
    add("connected", "gauge", "Whether the worker is connected to a broker.") { _ in
      isConnected ? 1 : 0
    }
    return lines.joined(separator: "\n") + "\n"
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
