internal import AMQP
internal import Synchronization
internal import WorkQueue

/// Reports what a `QueueBrowser` has done to a queue besides its purpose.
enum ReadingReport {
  /// Whether the process has warned that readings can end a delay, because one command reads many queues.
  private static let hasWarnedAboutDelays: Atomic<Bool> = Atomic(false)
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
          + "causes are a delivery limit, a TTL, a maximum length, auto-delete or another client (see \(manualSection))"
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

  static func reportWait(for queue: String, to console: Console) {
    console.terminalNote("waiting for another command that reads '\(queue)'")
  }

  private static func warnOnceAboutDelays(in queue: String, to console: Console) {
    let hasWarned = hasWarnedAboutDelays.exchange(true, ordering: .relaxed)
    guard !hasWarned else { return }
    console.warning(
      "tasks of '\(queue)' were read ten times or more, and the 21st reading starts a task early "
        + "(for a policy that prevents this, see \(manualSection))")
  }
}

extension QueueBrowser {
  /// Calls `browse(_:on:report:visit:)` with a `ReadingReport`.
  @discardableResult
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
