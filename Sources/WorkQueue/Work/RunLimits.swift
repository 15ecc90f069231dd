/// The conditions under which a worker exits by itself; the first one that is met ends the run.
package struct RunLimits: Equatable, Sendable {
  /// The number of tasks after which the worker exits (`--count`).
  package var maxTaskCount: Int?
  /// Whether the worker exits when its queues are empty and no task is running (`--drain`).
  package var drains: Bool = false
  /// The time without a task after which the worker exits.
  package var idleTimeout: Duration?
  /// The time after its start at which the worker begins to shut down.
  package var maxTime: Duration?
  /// Whether a drain also waits for its own retries, and for those of other runs if it is the last consumer.
  package var waitsForRetries: Bool = false

  /// Whether any limit is set; the exit code of such a bounded run says whether its tasks have succeeded.
  package var isBounded: Bool { maxTaskCount != nil || drains || idleTimeout != nil || maxTime != nil }

  /// Whether the user has asked for an amount of work, so that a run which a signal cuts short is incomplete.
  package var hasGoal: Bool { drains || maxTaskCount != nil }

  /// Whether the run ends when the queues have no tasks, and so needs every queue to be reachable.
  package var stopsWhenIdle: Bool { drains || idleTimeout != nil }

  /// Returns `prefetch`, reduced so that the worker receives no more tasks than it will start; zero means no limit.
  func limitedPrefetch(_ prefetch: UInt16) -> UInt16 {
    guard let maxTaskCount, maxTaskCount > 0, let limit = UInt16(exactly: maxTaskCount) else {
      return prefetch
    }
    return prefetch == 0 ? limit : min(prefetch, limit)
  }
}
