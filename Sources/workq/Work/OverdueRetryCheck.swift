internal import AMQP
internal import SystemSupport
internal import WorkQueue

/// Decides for `--fail-on-retry` whether a limit such as `--max-time` has left a due retry behind the backlog.
///
/// The worker cannot tell whether another worker has run such a retry. Only a work queue without ready tasks shows
/// that, so the check counts the tasks once the worker has disconnected, and has requeued those that it had prefetched.
enum OverdueRetryCheck {
  static func throwIfRetryMayWait(counts: TaskCounts, settings: Settings) throws(Failure) {
    guard settings.work.failsOnRetry, !counts.overdueRetriesByQueue.isEmpty else { return }
    var doubtfulRetries: [String: Int] = counts.overdueRetriesByQueue
    do {
      try settings.withConnectionAfterRun { connection in
        doubtfulRetries = try doubtfulRetries.filter { queue, _ in
          let status: Queue.Status? = try Connection.verifiedStatus(ofQueue: queue, on: &connection)
          return (status?.readyCount ?? 0) > 0
        }
      }
    } catch {
      let reason: String = (error as? Failure)?.message ?? "\(error)"
      throw Failure(.tasksFailed, message: "\(message(about: doubtfulRetries)): \(reason)")
    }
    guard !doubtfulRetries.isEmpty else { return }
    throw Failure(.tasksFailed, message: message(about: doubtfulRetries))
  }

  private static func message(about retriesByQueue: [String: Int]) -> String {
    let count: Int = retriesByQueue.values.reduce(0, +)
    return
      "\(NumberFormat.taskCount(count)) failed, and \(count == 1 ? "its retry" : "their retries") may still be waiting"
  }
}
