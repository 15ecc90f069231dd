internal import AMQP
internal import SystemSupport

/// How a stopping worker keeps its last acks, on each version of RabbitMQ.
///
/// A channel passes 33 commands to a quorum queue at once, and buffers further acks until the queue has applied some of
/// these commands (`rabbit_fifo_client:send_command`). The buffer is lost when the channel closes. The only request
/// that waits for the buffer is `basic.get`, but its task must be requeued, which can count towards a delivery limit.
///
/// | RabbitMQ | a requeue counts | during the shutdown | at the exit |
/// |---|---|---|---|
/// | 3 | towards a declared limit | plain acks | `basic.get` |
/// | 4.0 to 4.2 | towards the default limit | few commits, which the channel need not buffer | no `basic.get` beside ready tasks |
/// | from 4.3 on, and other brokers | never | plain acks | `basic.get` |
///
/// Finished tasks can still return to the queue in these cases. Up to RabbitMQ 4.2, the broker stalls while a worker with
/// `--also` and more than 32 tasks exits. On 4.0 to 4.2, it stalls while a worker exits that is paused, drops many tasks, or
/// has `--count` and a prefetch far above its jobs; or a worker is killed in the 1.5 seconds between two commits.
///
/// `WorkerExitTests` shows that an exit spares a waiting task, and `StalledExitTests` that the acks outlast a stall.
struct ExitAckStrategy: Equatable {
  /// The number of commits that a channel never buffers; one command is left for a commit that has both acks and nacks.
  private static let maxUnbufferedCommits: Int = 32
  /// The number of commits that follow their predecessors after `shortCommitInterval`.
  private static let earlyCommitCount: Int = 12
  private static let shortCommitInterval: Duration = .milliseconds(250)
  private static let longCommitInterval: Duration = .milliseconds(1500)

  /// Whether many acks are sent in transactions, because all acks of a commit are one command for each consumer tag.
  ///
  /// The count of commands begins at `basic.cancel`, to which the broker responds only after the earlier commands.
  let usesFewCommits: Bool
  /// How the exit waits if the channel may have buffered acks.
  let waitAfterManyAcks: Connection.AckWait
  /// How the exit waits if subscriptions have overlapped, which may be long past, and so justifies no requeue that counts.
  let waitAfterOverlap: Connection.AckWait

  init(on version: BrokerVersion?) {
    let couldGetDropTask: Bool = version?.limitsNacksByDefault == true
    usesFewCommits = couldGetDropTask
    waitAfterManyAcks = couldGetDropTask ? .sparingReadyTasks : .basicGet
    waitAfterOverlap = version?.countsEveryRequeue == true ? .sparingReadyTasks : .basicGet
  }

  /// Returns the time from the last commit to the next, which leaves `unackedCount` tasks for later commits.
  ///
  /// The commits that a channel does not buffer must last as long as an exit waits for a stalled broker. But a lost connection
  /// repeats the tasks whose acks wait, so nothing waits once each remaining task can have a commit of its own.
  static func interval(afterCommitCount commitCount: Int, unackedCount: Int) -> Duration {
    guard commitCount > 0, unackedCount > 0, commitCount + 1 + unackedCount > maxUnbufferedCommits else {
      return .zero
    }
    return commitCount <= earlyCommitCount ? shortCommitInterval : longCommitInterval
  }
}
