internal import WorkQueue

/// Formats the warnings about lost work, which `--quiet` does not silence.
///
/// A kind of loss that could recur with every task is reported once, because cron mails every line.
final class LossReport {
  private let runsShellLines: Bool
  private var hasReportedBackgroundProcesses: Bool = false
  /// The queue for which an output was last dropped.
  private var lastUndeliverableQueue: String?

  init(runsShellLines: Bool) { self.runsShellLines = runsShellLines }

  /// Records an event, so that a repetition of the same loss is not reported.
  ///
  /// - Returns: The message if the event is a new loss; otherwise nil.
  func record(_ event: WorkerEvent) -> String? {
    switch event {
    case .queueVanished(let queue, let taskCount):
      return
        "queue '\(queue)' has vanished, and had \(NumberFormat.taskCount(taskCount)) when last counted: somebody "
        + "deleted it, or the broker did while it was unused (declare it without --expires and --auto-delete)"
    case .killedBackgroundProcesses(let task):
      guard !hasReportedBackgroundProcesses else { return nil }
      hasReportedBackgroundProcesses = true
      let subject = task.map { "\($0.title): counted as done, but " } ?? ""
      let shellHint = runsShellLines ? "; in sh, '&>log' starts one: write '>log 2>&1'" : ""
      return "\(subject)killed a background process that the command had left running (to wait for such "
        + "processes, end the command with 'wait'\(shellHint))"
    case .outputUndeliverable(let task, let queue, let reason, let isUnroutable):
      guard queue != lastUndeliverableQueue else { return nil }
      lastUndeliverableQueue = queue
      let advice =
        isUnroutable ? " (create the queue before you publish: workq declare \(Quoted.shellWord(queue)))" : ""
      return Self.undeliveredOutputMessage(for: task, queue: queue, reason: reason) + advice
    default:
      return nil
    }
  }

  /// Returns the message that the output of a task could not be published for `--reply` or `--then`.
  static func undeliveredOutputMessage(for task: HeldTask, queue: String, reason: String) -> String {
    "cannot send the output of task \(task.number) to queue '\(queue)': \(reason)"
  }
}
