internal import AMQP
internal import SystemSupport
internal import WorkQueue

/// Decides for `--fail-on-retry` whether a limit such as `--max-time` has left a due retry behind the backlog.
///
/// The worker cannot tell whether another worker has run such a retry. Only a work queue without ready tasks shows
/// that, so the check counts the tasks once the worker has disconnected, and has requeued those that it had prefetched.
enum OverdueRetryCheck {
  /// How long the count may delay the worker's exit; this outlasts the verification of a quorum queue's count of zero.
  private static let timeout: Duration = .seconds(5)

  static func throwIfRetryMayWait(in queues: [String], counts: TaskCounts, settings: Settings) throws(Failure)
  {
    guard settings.work.failsOnRetry, counts.overdueRetryCount > 0 else { return }
    let message: String =
      counts.overdueRetryCount == 1
      ? "1 task failed, and its retry may still be waiting"
      : "\(NumberFormat.taskCount(counts.overdueRetryCount)) failed, and their retries may still be waiting"
    do {
      guard try hasReadyTasks(in: queues, settings: settings) else { return }
    } catch {
      let reason: String = (error as? Failure)?.message ?? "\(error)"
      throw Failure(.tasksFailed, message: "\(message): \(reason)")
    }
    throw Failure(.tasksFailed, message: message)
  }

  private static func hasReadyTasks(in queues: [String], settings: Settings) throws -> Bool {
    var result: Bool = false
    try settings.withConnection(for: "work", by: .after(timeout)) { connection, _ in
      result = try queues.contains { queue in
        let status: Queue.Status? = try Connection.verifiedStatus(ofQueue: queue, on: &connection)
        return (status?.readyCount ?? 0) > 0
      }
    }
    return result
  }
}
