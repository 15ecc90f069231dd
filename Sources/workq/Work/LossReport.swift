internal import SystemSupport
internal import WorkQueue

/// Formats the warnings about lost or endangered work, which `--quiet` does not silence.
///
/// A kind of loss that could recur with every task is not reported each time, because cron mails every line.
final class LossReport {
  /// The time between two warnings about killed background processes.
  private static let killWarningInterval: Duration = .seconds(60)
  /// The time between two warnings about one full failed queue.
  private static let fullQueueWarningInterval: Duration = .seconds(3600)

  private let runsShellLines: Bool
  private let currentTime: () -> Instant
  /// The number of commands whose background processes were killed since the last warning.
  private var unreportedKillCount: Int = 0
  /// The title of the last such command's task; nil for a resident command.
  private var lastKillTitle: String?
  private var nextKillWarningTime: Instant = .past
  /// The queue for which an output was last dropped.
  private var lastUndeliverableQueue: String?
  private var hasReportedBrokenStdout: Bool = false
  private var queuesWithDeliveryLimitWarning: Set<String> = []
  private var nextWarningTimesByFullQueue: [String: Instant] = [:]

  init(runsShellLines: Bool, currentTime: @escaping () -> Instant = { .now }) {
    self.runsShellLines = runsShellLines
    self.currentTime = currentTime
  }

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
      guard nextWarningTimesByFullQueue[queue, default: .past] <= currentTime() else { return nil }
      nextWarningTimesByFullQueue[queue] = currentTime() + Self.fullQueueWarningInterval
      return
        "'\(queue)' is full or unavailable, so failed tasks wait in retry queues until they can be parked "
        + "(to make room, retry or purge the parked tasks)"
    case .killedBackgroundProcesses(let task, isDone: true):
      unreportedKillCount += 1
      lastKillTitle = task?.identifyingTitle
      return takeKillWarningIfDue()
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

  /// Returns the warning about the background processes that were killed since the last one, at most once a minute.
  func takeKillWarningIfDue() -> String? {
    guard unreportedKillCount > 0, nextKillWarningTime <= currentTime() else { return nil }
    let times = unreportedKillCount == 1 ? "once" : "\(NumberFormat.grouped(unreportedKillCount)) times"
    let isRepetition = nextKillWarningTime != .past
    let count = isRepetition ? ", \(times) since the last warning" : ""
    nextKillWarningTime = currentTime() + Self.killWarningInterval
    unreportedKillCount = 0
    let subject = lastKillTitle.map { "\($0): counted as done, but " } ?? ""
    let shellHint = runsShellLines ? "; in sh, '&>log' starts one: write '>log 2>&1'" : ""
    return
      "\(subject)killed a background process that the command had left running\(count) (after '&', end the "
      + "script with 'wait'; instead of '>(...)', use a pipe and 'set -o pipefail'\(shellHint))"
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
