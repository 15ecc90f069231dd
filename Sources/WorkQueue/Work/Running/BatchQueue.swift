internal import SystemSupport

/// Groups tasks into batches, in the order in which they will run.
///
/// A batch is complete when it has its size, when its first task has waited long enough, or when no more tasks are
/// expected.
struct BatchQueue {
  private struct Entry {
    let task: HeldTask
    /// The size of the batch that the task may run in, which is smaller after a failed batch was split.
    let batchSize: Int
    /// Until when the task waits for its batch to fill; `past` if it does not wait.
    let fillDeadline: Instant
  }

  /// A batch is complete when its bodies have this many bytes, and the queue is full when all its bodies do.
  private static let maxBytes: Int = 16 << 20
  /// How long a batch waits for tasks that arrive at once or not at all, as in a drain.
  private static let shortFillTimeout: Duration = .milliseconds(20)

  let batchSize: Int
  private let fillTimeout: Duration
  /// Whether only tasks that are already in the broker will come, so that batches wait for `shortFillTimeout` at most.
  private var expectsNoMoreTasks: Bool
  private var entries: Fifo<Entry> = Fifo()
  private var byteCount: Int = 0
  /// Until when an incomplete batch waits even if its own deadline has passed.
  private var minFillDeadline: Instant = .past

  init(batchSize: Int = 1, fillTimeout: Duration = .zero, expectsNoMoreTasks: Bool = false) {
    self.batchSize = batchSize
    self.fillTimeout = fillTimeout
    self.expectsNoMoreTasks = expectsNoMoreTasks
  }

  /// Returns whether a batch for at most `size` tasks takes no further task.
  static func isComplete(taskCount: Int, byteCount: Int, size: Int) -> Bool {
    taskCount >= size || byteCount >= maxBytes
  }

  var count: Int { entries.count }
  var isFull: Bool { byteCount >= Self.maxBytes }
  /// When the first batch may start unless more tasks arrive; `past` if it has no reason to wait.
  var nextDeadline: Instant {
    guard let first = entries.first else { return .never }
    let isComplete =
      first.fillDeadline == .past
      || Self.isComplete(taskCount: entries.count, byteCount: byteCount, size: batchSize)
    return isComplete ? .past : max(first.fillDeadline, minFillDeadline)
  }
  var hasCompleteBatch: Bool { nextDeadline == .past }

  mutating func append(_ task: HeldTask, at now: Instant) {
    let timeout = expectsNoMoreTasks ? min(fillTimeout, Self.shortFillTimeout) : fillTimeout
    entries.append(Entry(task: task, batchSize: batchSize, fillDeadline: now + timeout))
    byteCount += task.message.body.count
  }

  /// Adds tasks that do not wait for others, and that run in batches of at most `maxBatchSize`.
  ///
  /// They go before the tasks that wait for their batch to fill and, with `atFront`, before all other tasks, too.
  mutating func insert(_ tasks: [HeldTask], batchSize maxBatchSize: Int, atFront: Bool = true) {
    let earlierEntries = atFront ? [] : entries.remove { $0.fillDeadline == .past }
    let newEntries = tasks.map {
      Entry(task: $0, batchSize: min(maxBatchSize, batchSize), fillDeadline: .past)
    }
    entries.prepend(earlierEntries + newEntries)
    byteCount += Self.byteCount(of: tasks)
  }

  /// Lets an incomplete batch wait a moment longer, because the acks of a finished run let the broker deliver more
  /// tasks.
  mutating func recordFinishedRun(at now: Instant) {
    minFillDeadline = now + min(fillTimeout, Self.shortFillTimeout)
  }

  /// Completes all batches, because no more tasks will come.
  mutating func stopFilling() {
    expectsNoMoreTasks = true
    let allEntries = entries.remove { _ in true }
    entries = Fifo(allEntries.map { Entry(task: $0.task, batchSize: $0.batchSize, fillDeadline: .past) })
  }

  /// Returns the tasks that `popBatch(at:)` would remove.
  func peekBatch(at now: Instant) -> [HeldTask] {
    var copy = self
    return copy.popBatch(at: now) ?? []
  }

  /// Removes and returns the first batch if it may start.
  mutating func popBatch(at now: Instant) -> [HeldTask]? {
    guard nextDeadline <= now, let first = entries.first else { return nil }
    var batch: [HeldTask] = []
    var batchBytes = 0
    while !Self.isComplete(taskCount: batch.count, byteCount: batchBytes, size: first.batchSize),
      let next = entries.first
    {
      // The command's environment names one queue, so a batch does not mix queues.
      guard next.batchSize == first.batchSize, next.task.queue === first.task.queue else { break }
      batch.append(next.task)
      batchBytes += next.task.message.body.count
      _ = entries.popFirst()
    }
    byteCount -= batchBytes
    assert(byteCount >= 0, "each task's bytes were added")
    return batch
  }

  /// Removes and returns the matching tasks.
  mutating func remove(where predicate: (HeldTask) -> Bool = { _ in true }) -> [HeldTask] {
    let removed = entries.remove { predicate($0.task) }.map(\.task)
    byteCount -= Self.byteCount(of: removed)
    return removed
  }

  private static func byteCount(of tasks: [HeldTask]) -> Int {
    tasks.reduce(0) { $0 + $1.message.body.count }
  }
}
