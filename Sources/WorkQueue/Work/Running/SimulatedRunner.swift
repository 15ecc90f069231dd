internal import SystemSupport

/// Simulates work as RabbitMQ's tutorial does: a task takes time for each dot in its body, and needs no process.
final class SimulatedRunner: TaskRunner {
  private let concurrency: Int
  private let timePerDot: Duration
  /// Takes the results of tasks, which the scheduler then settles.
  private let log: AttemptLog
  /// The running tasks, in the order of their starts.
  private var running: [(task: HeldTask, deadline: Instant)] = []

  init(concurrency: Int, timePerDot: Duration, log: AttemptLog) {
    self.concurrency = concurrency
    self.timePerDot = timePerDot
    self.log = log
  }

  /// Returns how long the simulated work on a task takes.
  static func duration(of body: [UInt8], timePerDot: Duration) -> Duration {
    let dotCount = body.count { $0 == UInt8(ascii: ".") }
    // Multiplying a `Duration` is 128-bit arithmetic, and would cost more than the rest of an empty task.
    return dotCount == 0 ? .zero : timePerDot * dotCount
  }

  var capacity: Int { concurrency - running.count }
  var canStartAtOnce: Bool { capacity > 0 }
  var nextDeadline: Instant { running.reduce(.never) { min($0, $1.deadline) } }

  func start(_ task: HeldTask) {
    log.recordStart(of: task)
    let duration = Self.duration(of: task.message.body, timePerDot: timePerDot)
    guard duration > .zero else { return log.record(AttemptResult(of: task, runResult: .simulated)) }
    running.append((task, task.startTime + duration))
  }

  func advance(to now: Instant) {
    guard nextDeadline <= now else { return }
    let finished = running.filter { $0.deadline <= now }.sorted { $0.deadline < $1.deadline }
    running.removeAll { $0.deadline <= now }
    for (task, _) in finished {
      log.record(AttemptResult(of: task, runResult: .simulated, duration: now - task.startTime))
    }
  }

  func cancel(_ task: HeldTask) {
    running.removeAll { $0.task === task }
    log.recordEndingNow(.cancelled, for: task)
  }

  func interrupt() {
    for (task, _) in running { log.recordEndingNow(.interrupted, for: task) }
    running = []
  }
}
