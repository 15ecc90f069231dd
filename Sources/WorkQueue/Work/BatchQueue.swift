internal import AMQP
internal import SystemSupport

/// The tasks that no process has, in the order of their runs: neighbours run together.
///
/// A batch is complete when it has its size, when it has waited long enough, or when no more tasks are expected.
struct BatchQueue {
  /// A batch whose bodies have this many bytes is complete, and no more tasks are taken while that many wait.
  private static let mostBytes = 16 << 20
  /// The maximum wait for tasks that arrive at once, if at all: of a drain, and after a run.
  private static let shortWait = Duration.milliseconds(20)

  let size: Int
  private let wait: Duration
  /// Whether no more tasks are expected.
  private var expectsNone: Bool
  /// Each with the size of its batch, and until when it waits for others; `past` if it does not.
  private var tasks = Fifo<(job: Job, size: Int, end: Instant)>()
  private var bytes = 0
  /// Until when tasks wait in any case.
  private var pause = Instant.past

  init(size: Int = 1, wait: Duration = .zero, expectsNone: Bool = false) {
    (self.size, self.wait, self.expectsNone) = (size, wait, expectsNone)
  }

  var count: Int { tasks.count }
  var isFull: Bool { bytes >= Self.mostBytes }
  /// When a batch is complete, if no task arrives before.
  var nextDeadline: Instant {
    guard let first = tasks.first else { return .never }
    let isComplete = first.end == .past || tasks.count >= size || isFull
    return isComplete ? .past : max(first.end, pause)
  }
  var hasComplete: Bool { nextDeadline == .past }

  mutating func append(_ job: Job, _ now: Instant) {
    tasks.append((job, size, now + (expectsNone ? min(wait, Self.shortWait) : wait)))
    bytes += job.message.body.count
  }

  /// Adds tasks before those that wait for others, or before all; at most `size` of them run together.
  mutating func insert(_ jobs: [Job], size: Int, isFirst: Bool = true) {
    let others = isFirst ? [] : tasks.remove { $0.end == .past }
    tasks.prepend(others + jobs.map { ($0, min(size, self.size), .past) })
    bytes += jobs.reduce(0) { $0 + $1.message.body.count }
  }

  /// The broker delivers more tasks when it hears of those of a run: an incomplete batch waits for them.
  mutating func runEnded(_ now: Instant = .now) { pause = now + min(wait, Self.shortWait) }

  /// No more tasks are expected: those that wait for others do so no longer.
  mutating func stop() {
    expectsNone = true
    tasks = Fifo(tasks.remove { _ in true }.map { ($0.job, $0.size, .past) })
  }

  /// Takes out the next complete batch.
  mutating func popFirst(_ now: Instant) -> [Job]? {
    guard nextDeadline <= now, let first = tasks.first else { return nil }
    var (batch, bytes) = ([Job](), 0)
    // The command learns of one queue.
    while let next = tasks.first, next.size == first.size, next.job.queue === first.job.queue,
      batch.count < first.size, bytes < Self.mostBytes
    {
      batch.append(next.job)
      bytes += next.job.message.body.count
      _ = tasks.popFirst()
    }
    self.bytes -= bytes
    return batch
  }

  mutating func remove(where isWanted: (Job) -> Bool = { _ in true }) -> [Job] {
    let jobs = tasks.remove { isWanted($0.job) }.map(\.job)
    bytes -= jobs.reduce(0) { $0 + $1.message.body.count }
    return jobs
  }
}
