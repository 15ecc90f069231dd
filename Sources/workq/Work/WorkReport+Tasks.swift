internal import AMQP
internal import WorkQueue

/// The lines about a task: "[17] resize cat.jpg: done in 0.8 s".
extension WorkReport {
  /// What is said of a task, and whether it failed, was stopped, or will be redelivered.
  typealias ResultMessage = (text: String, isProblem: Bool)

  /// "[17] resize cat.jpg: started (id ..., attempt 2 of 5, redelivered)".
  func startText(for job: HeldTask) -> String {
    var remarks: [String] = []
    if let id = job.messageID { remarks.append("id \(Quoted.escaped(id))") }
    if job.attempt > 1 { remarks.append(attemptText(for: job)) }
    if job.history.wasDeliveredBefore { remarks.append("redelivered") }
    return "\(job.title): started\(remarks.isEmpty ? "" : " (\(remarks.joined(separator: ", ")))")"
  }

  /// "done in 0.8 s"; "attempt 2 of 5 failed: exit status 1, after 0.8 s; retry in 20 s"; "stopped after 0.8 s;
  /// requeued" when the worker had to exit; "not run: it has had 5 attempts; parked in 'q.failed'".
  func resultText(for end: AttemptResult) -> String {
    let (job, time) = (end.task, end.duration.formatted)
    if end.decision == .ack {
      let status = end.runResult == .exited(0) ? "" : " (\(end.runResult.description))"
      return "done in \(time)\(status)\(orphanedSuffix(for: end) ?? "")"
    }
    let fate = orphanedSuffix(for: end) ?? "; \(decisionText(for: end))"
    if end.runResult == .interrupted { return "stopped after \(time)\(fate)" }
    if end.runResult == .cancelled { return "cancelled\(job.hasStarted ? " after \(time)" : "")\(fate)" }
    let reason = Quoted.escaped(
      end.reportedReason.map { "\($0) (\(end.runResult.description))" } ?? end.runResult.description)
    guard job.hasStarted else { return "not run: \(reason)\(fate)" }
    let after = if case .timedOut = end.runResult { "" } else { ", after \(time)" }
    return "\(end.isProbe ? "the trial run" : attemptText(for: job)) failed: \(reason)\(after)\(fate)"
  }

  private func attemptText(for job: HeldTask) -> String {
    let most = options.retryPolicy.maxAttempts
    return most > 0 ? "attempt \(job.attempt) of \(most)" : "attempt \(job.attempt)"
  }

  /// Why the broker does not wait for the result, and what becomes of the task.
  private func orphanedSuffix(for end: AttemptResult) -> String? {
    switch end.task.ackState {
    case .unacked, .ackedAtStart: nil
    case .orphaned:
      "; connection lost before the task was acknowledged; it may run again"
    case .queueDeleted: "; the queue was deleted, and the task with it"
    }
  }

  private func decisionText(for end: AttemptResult) -> String {
    switch end.decision {
    case .ack: "done"
    case .retry where options.retryPolicy.isRetriedByBroker(end.task.history): "retried by the broker"
    case .retry(let delay): "retry in \(delay.formatted)"
    case .requeue: "requeued"
    case .park: "parked in '\(end.task.queue.failedQueue)'"
    case .drop: "dropped"
    case .release: end.isLost ? "lost (--no-ack)" : "requeued"
    }
  }
}

/// How the tasks of a batch ended, until no more follow at once: tasks with the same end become one line.
final class BatchResultGrouper {
  private struct Group {
    let line: WorkReport.ResultMessage
    /// The name of its first task.
    let firstTaskTitle: String
    var taskNumbers: ClosedRange<Int>
    var count = 1
  }

  private var groups: [Group] = []

  func add(_ end: WorkReport.ResultMessage, of job: HeldTask) {
    guard let index = groups.firstIndex(where: { $0.line == end }) else {
      return groups.append(Group(line: end, firstTaskTitle: job.title, taskNumbers: job.number...job.number))
    }
    let numbers = groups[index].taskNumbers
    groups[index].taskNumbers = min(job.number, numbers.lowerBound)...max(job.number, numbers.upperBound)
    groups[index].count += 1
  }

  /// The lines, "[1-500] 500 tasks: done in 3 s"; afterwards there are none.
  func takeLines() -> [WorkReport.ResultMessage] {
    defer { groups = [] }
    return groups.map { (group) -> WorkReport.ResultMessage in
      let numbers = "[\(group.taskNumbers.lowerBound)-\(group.taskNumbers.upperBound)]"
      let title = group.count == 1 ? group.firstTaskTitle : "\(numbers) \(group.count) tasks"
      return ("\(title): \(group.line.text)", group.line.isProblem)
    }
  }
}

extension TaskCounts {
  /// "2 tasks failed: exit status 2 (1), timed out after 5 min (1)"; nil when none has failed.
  ///
  /// A single reason has no number of its own: "2 tasks failed: exit status 2".
  var failureSummary: String? {
    let count = failureCountsByReason.values.reduce(0, +)
    guard count > 0 else { return nil }
    let only = failureCountsByReason.count == 1 ? failureCountsByReason.keys.first : nil
    return
      "\(NumberFormat.taskCount(count)) failed: \(only.map(Quoted.escaped) ?? Self.formatReasonCounts(failureCountsByReason))"
  }

  /// "exit status 2 (3), timed out after 5 min (1)", the most frequent first.
  private static func formatReasonCounts(_ reasons: [String: Int]) -> String {
    reasons.sorted { $0.value != $1.value ? $0.value > $1.value : $0.key < $1.key }
      .map { "\(Quoted.escaped($0.key)) (\($0.value))" }.joined(separator: ", ")
  }

  /// A worker's last line.
  func summary(after duration: Duration) -> String {
    let others = summaryPhrases.map { ", \($0)" }.joined()
    let rate = Double(finishedCount) / max(duration / .seconds(1), 0.001)
    let rounded = rate < 10 ? "\((rate * 10).rounded() / 10)" : "\(Int(rate.rounded()))"
    let retries =
      retryCountsByReason.isEmpty ? "" : "; retried after: \(Self.formatReasonCounts(retryCountsByReason))"
    return "stopped after \(duration.formatted): \(self[.done]) done\(others); \(rounded) tasks/s\(retries)"
  }
}
