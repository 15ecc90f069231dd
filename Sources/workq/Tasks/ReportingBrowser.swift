internal import AMQP
internal import WorkQueue

/// Reads queues for one command, and reports what each `QueueBrowser` has done to its queue besides its purpose.
///
/// Only `Settings.withBrowser(_:)` makes one, so that no command succeeds after a reading that may have missed tasks.
final class ReportingBrowser {
  private static let manualSection: String = "EFFECT ON THE QUEUE in 'man workq-peek'"

  private let console: Console
  /// The queues of which the report has warned that readings can end a delay, because a command may read a queue twice.
  private var queuesWithDelayWarning: Set<String> = []
  /// For each queue whose reading was interrupted, how many tasks a repeated reading must visit to be complete.
  ///
  /// A quorum queue keeps the tasks of a dead node's connection for a while, so the next node shows fewer tasks.
  private var expectedCounts: [String: Int] = [:]

  fileprivate init(_ console: Console) { self.console = console }

  /// Visits the tasks of a queue and reports the reading; a signal ends the process after the tasks are requeued.
  func browse(_ options: QueueBrowser.Options, on connection: inout Connection, visit: (Delivery) -> Void)
    throws(AMQPError) -> QueueBrowser.Summary
  {
    func handle(_ event: QueueBrowser.Event) {
      if event == .waitingForLock { Self.reportWait(for: options.source, to: console) }
      if case .lookInterrupted(let plannedCount) = event {
        expectedCounts[options.source] = max(plannedCount, expectedCounts[options.source] ?? 0)
      }
    }
    let (summary, exitReason) = try QueueBrowser.browse(
      options, on: &connection, report: handle, visit: visit)
    switch exitReason {
    case .stopped(let signal), .killed(let signal): Signals.die(by: signal)
    case .complete, .publishFailed: report(summary, queue: options.source)
    }
    if summary.visitedCount >= expectedCounts[options.source] ?? 0 { didFindEnough(in: options.source) }
    return summary
  }

  /// Records that the command needs no further task of a queue, whatever an interrupted reading still holds.
  func didFindEnough(in queue: String) { expectedCounts[queue] = nil }

  /// Records that the command needs no further task of any queue.
  func didFindEnough() { expectedCounts = [:] }

  /// Throws if an interrupted reading may still hold tasks that the command was to find.
  ///
  /// `Settings.withBrowser(_:)` checks at its end. Check earlier before a message says that a task does not exist.
  func checkForMissedTasks() throws(Failure) {
    guard !expectedCounts.isEmpty else { return }
    throw Failure(
      .temporaryFailure,
      message:
        "tasks may be missing: the reading of \(Quoted.names(expectedCounts.keys.sorted())) was interrupted, and "
        + "fewer tasks were found afterwards (try again in a few minutes)")
  }

  func report(_ summary: QueueBrowser.Summary, queue: String) {
    if summary.hasLockTimedOut {
      console.alwaysWarn(
        "stopped waiting for another command that reads '\(queue)', so tasks may have been missed or reordered"
      )
    }
    if summary.missingCount > 0 {
      console.alwaysWarn(
        "\(NumberFormat.taskCount(summary.missingCount)) did not come back to '\(queue)' after the reading; possible "
          + "causes are a delivery limit, a TTL, a maximum length or another client (see \(Self.manualSection))"
      )
    }
    if summary.mayEndDelayEarly, queuesWithDelayWarning.insert(queue).inserted {
      console.warning(
        "tasks of '\(queue)' were read ten times or more, and the 21st reading starts a task early, so repeated "
          + "readings can use up its attempts (to watch, use 'workq status --watch'; for a policy that prevents "
          + "this, see \(Self.manualSection))")
    }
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
}

extension Settings {
  /// Runs `body` with a browser, and then throws if the browser's readings may have missed tasks.
  ///
  /// Call `withConnection` inside `body`, because a reading that is repeated on another broker needs the same browser.
  func withBrowser(_ body: (ReportingBrowser) throws -> Void) throws {
    let browser = ReportingBrowser(output.console)
    do {
      try body(browser)
    } catch {
      assert(!(error is AMQPError), "an enclosing withConnection would repeat the reading with a new browser")
      throw error
    }
    try browser.checkForMissedTasks()
  }
}
