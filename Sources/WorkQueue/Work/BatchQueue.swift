internal import AMQP
internal import SystemSupport

/// The tasks that no process has, in the order of their runs: neighbours run together.
///
/// A batch is complete when it has its size, when it has waited long enough, or when no more tasks are expected.
struct BatchQueue {
  /// A batch whose bodies have this many bytes is complete, and no more tasks are taken while that many wait.
  private static let maxBytes = 16 << 20
  /// The maximum wait for tasks that arrive at once, if at all: of a drain, and after a run.
  private static let shortFillTimeout = Duration.milliseconds(20)

  let batchSize: Int
  private let fillTimeout: Duration
  /// Whether no more tasks are expected.
  private var expectsNoMoreTasks: Bool
  /// Each with the size of its batch, and until when it waits for others; `past` if it does not.
  private var tasks = Fifo<(job: HeldTask, size: Int, end: Instant)>()
  private var byteCount = 0
  /// Until when tasks wait in any case.
  private var minFillDeadline = Instant.past

  init(batchSize: Int = 1, fillTimeout: Duration = .zero, expectsNoMoreTasks: Bool = false) {
    (self.batchSize, self.fillTimeout, self.expectsNoMoreTasks) = (batchSize, fillTimeout, expectsNoMoreTasks)
  }

  var count: Int { tasks.count }
  var isFull: Bool { byteCount >= Self.maxBytes }
  /// When a batch is complete, if no task arrives before.
  var nextDeadline: Instant {
    guard let first = tasks.first else { return .never }
    let isComplete = first.end == .past || tasks.count >= batchSize || isFull
    return isComplete ? .past : max(first.end, minFillDeadline)
  }
  var hasCompleteBatch: Bool { nextDeadline == .past }

  mutating func append(_ job: HeldTask, at now: Instant) {
    tasks.append(
      (job, batchSize, now + (expectsNoMoreTasks ? min(fillTimeout, Self.shortFillTimeout) : fillTimeout)))
    byteCount += job.message.body.count
  }

  /// Adds tasks before those that wait for others, or before all; at most `size` of them run together.
  mutating func insert(_ jobs: [HeldTask], batchSize size: Int, atFront isFirst: Bool = true) {
    let others = isFirst ? [] : tasks.remove { $0.end == .past }
    tasks.prepend(others + jobs.map { ($0, min(size, self.batchSize), .past) })
    byteCount += jobs.reduce(0) { $0 + $1.message.body.count }
  }

  /// The broker delivers more tasks when it hears of those of a run: an incomplete batch waits for them.
  mutating func recordFinishedRun(at now: Instant = .now) {
    minFillDeadline = now + min(fillTimeout, Self.shortFillTimeout)
  }

  /// No more tasks are expected: those that wait for others do so no longer.
  mutating func stopFilling() {
    expectsNoMoreTasks = true
    tasks = Fifo(tasks.remove { _ in true }.map { ($0.job, $0.size, .past) })
  }

  /// Takes out the next complete batch.
  mutating func popBatch(at now: Instant) -> [HeldTask]? {
    guard nextDeadline <= now, let first = tasks.first else { return nil }
    var (batch, bytes) = ([HeldTask](), 0)
    // The command learns of one queue.
    while let next = tasks.first, next.size == first.size, next.job.queue === first.job.queue,
      batch.count < first.size, bytes < Self.maxBytes
    {
      batch.append(next.job)
      bytes += next.job.message.body.count
      _ = tasks.popFirst()
    }
    self.byteCount -= bytes
    return batch
  }

  mutating func remove(where isWanted: (HeldTask) -> Bool = { _ in true }) -> [HeldTask] {
    let jobs = tasks.remove { isWanted($0.job) }.map(\.job)
    byteCount -= jobs.reduce(0) { $0 + $1.message.body.count }
    return jobs
  }
}
