internal import AMQP
internal import Synchronization
internal import WorkQueue

/// Reports what a `QueueBrowser` has done to a queue besides its purpose.
enum ReadingReport {
  /// The queues of which the process has warned that readings can end a delay, because a command may read a queue twice.
  private static let queuesWithDelayWarning: Mutex<Set<String>> = Mutex([])
  private static let manualSection: String = "EFFECT ON THE QUEUE in 'man workq-peek'"

  static func report(_ summary: QueueBrowser.Summary, queue: String, to console: Console) {
    if summary.hasLockTimedOut {
      console.alwaysWarn(
        "stopped waiting for another command that reads '\(queue)', so tasks may have been missed or reordered"
      )
    }
    if summary.missingCount > 0 {
      console.alwaysWarn(
        "\(NumberFormat.taskCount(summary.missingCount)) did not come back to '\(queue)' after the reading; possible "
          + "causes are a delivery limit, a TTL, a maximum length or another client (see \(manualSection))"
      )
    }
    if summary.mayEndDelayEarly { warnOnceAboutDelays(in: queue, to: console) }
    if summary.replacedCount > 0 {
      let note =
        "replaced \(NumberFormat.taskCount(summary.replacedCount)) with copies at the end of '\(queue)', "
        + "so that its delivery limit does not drop any"
      if summary.keepsOrder { console.debug(note) } else { console.info(note) }
    }
    if let reason = summary.replacementFailureReason {
      console.alwaysWarn(
        "cannot replace redelivered tasks of '\(queue)' with copies: \(reason); a delivery limit may drop them"
      )
    }
  }

  /// Says how many tasks of a shared failed queue were passed over.
  static func reportTasksOfOtherQueues(_ summary: QueueBrowser.Summary, queue: String, to console: Console) {
    guard summary.otherWorkQueueCount > 0 else { return }
    let bound = summary.visitedCount < summary.initialReadyCount ? "at least " : ""
    let tasks = NumberFormat.taskCount(summary.otherWorkQueueCount)
    console.info("'\(queue)' also has \(bound)\(tasks) from other queues")
  }

  static func reportWait(for queue: String, to console: Console) {
    console.terminalNote("waiting for another command that reads '\(queue)'")
  }

  private static func warnOnceAboutDelays(in queue: String, to console: Console) {
    let isFirstWarning = queuesWithDelayWarning.withLock { $0.insert(queue).inserted }
    guard isFirstWarning else { return }
    console.warning(
      "tasks of '\(queue)' were read ten times or more, and the 21st reading starts a task early, so repeated "
        + "readings can use up its attempts (to watch, use 'workq status --watch'; for a policy that prevents "
        + "this, see \(manualSection))")
  }
}

extension QueueBrowser {
  /// Calls `browse(_:on:report:visit:)` with a `ReadingReport`.
  static func browse(
    _ options: Options, on connection: inout Connection, console: Console, visit: (Delivery) -> Void
  ) throws(AMQPError) -> Summary {
    func report(_ event: Event) {
      if event == .waitingForLock { ReadingReport.reportWait(for: options.source, to: console) }
    }
    let summary = try browse(options, on: &connection, report: report, visit: visit)
    ReadingReport.report(summary, queue: options.source, to: console)
    return summary
  }
}
