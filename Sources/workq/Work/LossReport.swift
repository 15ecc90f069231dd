internal import SystemSupport
internal import WorkQueue

/// Formats the warnings about lost or endangered work, which `--quiet` does not silence.
///
/// A kind of loss that could recur with every task is not reported each time, because cron mails every line.
final class LossReport {
  /// The time between two warnings about one full failed queue.
  private static let fullQueueWarningInterval: Duration = .seconds(3600)

  private var hasReportedResidentLeftovers: Bool = false
  /// The queue for which an output was last dropped.
  private var lastUndeliverableQueue: String?
  private var hasReportedBrokenStdout: Bool = false
  private var queuesWithDeliveryLimitWarning: Set<String> = []
  private var nextWarningTimesByFullQueue: [String: Instant] = [:]

  /// Records an event, so that a repetition of the same loss is not reported.
  ///
  /// - Returns: The message if the event is a new loss; otherwise nil.
  func record(_ event: WorkerEvent) -> String? {
    switch event {
    case .queueVanished(let queue, let taskCount):
      let tasks =
        taskCount > 0
        ? "and had \(NumberFormat.taskCount(taskCount)) when last counted" : "perhaps with tasks"
      return
        "queue '\(queue)' has vanished, \(tasks): somebody deleted it, or the broker did while it was unused "
        + "(declare it without --expires and --auto-delete)"
    case .awaitingBlockedCopy:
      return
        "staying until the broker's alarm ends: it blocks the copy of a task that its quorum queue may drop if it is "
        + "requeued again (free the broker's disk space or memory)"
    case .requeuedNearDeliveryLimit(let queue):
      let isFirstWarning = queuesWithDeliveryLimitWarning.insert(queue).inserted
      guard isFirstWarning else { return nil }
      // The worker does not know the queue's arguments and policies, so the words must hold for any of them.
      return
        "a task of '\(queue)' may be dropped unless the queue has --dead-letter or a higher delivery limit: the broker "
        + "refused the task's copy, so the task was requeued near the default limit (see WHEN TASKS ARE LOST in "
        + "'man workq-queues')"
    case .parkingPostponed(let task, _):
      let queue: String = task.queue.failedQueue
      guard nextWarningTimesByFullQueue[queue, default: .past].hasPassed else { return nil }
      nextWarningTimesByFullQueue[queue] = .after(Self.fullQueueWarningInterval)
      return
        "'\(queue)' is full or unavailable, so failed tasks wait in retry queues until they can be parked "
        + "(to make room, retry or purge the parked tasks)"
    case .killedBackgroundProcesses(nil):
      guard !hasReportedResidentLeftovers else { return nil }
      hasReportedResidentLeftovers = true
      return
        "killed a background process that the resident command had left running, although its tasks count as done "
        + "(finish each task in the foreground before its result line; for a helper, add --on-exit 0=ack)"
    case .outputFileFailed(let path, let reason):
      return "cannot write to '\(path)': \(reason), so that output is incomplete"
    case .outputAbandoned(let path):
      return "exiting while '\(path)' stalls, so that output is incomplete"
    case .outputUndeliverable(let task, let queue, let reason, let isUnroutable):
      guard queue != lastUndeliverableQueue else { return nil }
      lastUndeliverableQueue = queue
      let canBeDeclared: Bool = isUnroutable && QueueName.validationError(for: queue) == nil
      let advice =
        canBeDeclared
        ? " (create the queue before you publish: workq declare \(Quoted.queueArgument(queue)))" : ""
      return Self.undeliveredOutputMessage(for: task, queue: queue, reason: reason) + advice
    default:
      return nil
    }
  }

  /// Returns the warning that stdout has lost its reader during a stop, only at the first call.
  func takeBrokenStdoutWarning(requeuesTasks: Bool) -> String? {
    guard !hasReportedBrokenStdout else { return nil }
    hasReportedBrokenStdout = true
    let consequence: String =
      requeuesTasks ? "those whose output is lost are requeued" : "their output is lost"
    return
      "stdout has lost its reader: running tasks finish, but \(consequence) (to let tee survive Ctrl-C, use 'tee -i')"
  }

  /// Returns the message that the output of a task could not be published for `--reply` or `--then`.
  static func undeliveredOutputMessage(for task: HeldTask, queue: String, reason: String) -> String {
    "cannot send the output of task \(task.number) to queue '\(Quoted.escaped(queue))': \(reason)"
  }
}
