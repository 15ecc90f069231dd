internal import WorkQueue

/// Words the events by which a worker learns that work was lost.
///
/// `--quiet` does not silence these messages.
///
/// A loss that every task may repeat is worded once, because cron mails every line.
final class LossReport {
  private let runsShellLines: Bool
  private var hasReportedBackgroundProcesses: Bool = false
  /// The queue for which an output was last dropped.
  private var lastUndeliverableQueue: String?

  init(runsShellLines: Bool) { self.runsShellLines = runsShellLines }

  /// Records an event.
  ///
  /// - Returns: The message if the event is a new loss; otherwise nil.
  func record(_ event: WorkerEvent) -> String? {
    switch event {
    case .queueVanished(let queue, let tasks):
      return
        "queue '\(queue)' has vanished, and had \(NumberFormat.taskCount(tasks)) when last counted: somebody "
        + "deleted it, or the broker did while it was unused (declare it without --expires and --auto-delete)"
    case .killedBackgroundProcesses(let job):
      guard !hasReportedBackgroundProcesses else { return nil }
      hasReportedBackgroundProcesses = true
      let subject = job.map { "\($0.title): counted as done, but " } ?? ""
      let shellHint = runsShellLines ? "; in sh, '&>log' starts one: write '>log 2>&1'" : ""
      return "\(subject)killed a background process that the command had left running (to wait for such "
        + "processes, end the command with 'wait'\(shellHint))"
    case .outputUndeliverable(let job, let queue, let reason, let isMissing):
      guard queue != lastUndeliverableQueue else { return nil }
      lastUndeliverableQueue = queue
      let cure =
        isMissing ? " (create the queue before you publish: workq declare \(Quoted.shellWord(queue)))" : ""
      return Self.undeliveredOutputMessage(for: job, queue: queue, reason: reason) + cure
    default:
      return nil
    }
  }

  /// Says that the output of a task could not be published to its reply queue or to the queue of `--then`.
  static func undeliveredOutputMessage(for job: HeldTask, queue: String, reason: String) -> String {
    "cannot send the output of task \(job.number) to queue '\(queue)': \(reason)"
  }
}
