import Foundation

/// A task executor whose threads only run tests, and block while they are idle.
final class ThreadPool: TaskExecutor {
  static let shared = ThreadPool(width: Turns.widths.values.reduce(0, +))

  private let condition = NSCondition()
  /// The jobs that wait for a thread; guarded by the lock of `condition`.
  nonisolated(unsafe) private var jobs: [UnownedJob] = []

  init(width: Int) {
    for _ in 0..<width { Thread.detachNewThread { self.serve() } }
  }

  func enqueue(_ job: consuming ExecutorJob) {
    let job = UnownedJob(job)
    condition.withLock { jobs.append(job) }
    condition.signal()
  }

  private func serve() {
    while true {
      let job = condition.withLock {
        while jobs.isEmpty { condition.wait() }
        return jobs.removeFirst()
      }
      job.runSynchronously(on: asUnownedTaskExecutor())
    }
  }
}
