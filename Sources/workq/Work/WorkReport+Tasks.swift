internal import WorkQueue

/// Formats the lines about the start and the result of a task, such as "[17] resize cat.jpg: done in 0.8 s".
extension WorkReport {
  /// The text about the result of an attempt.
  struct ResultMessage: Equatable {
    let text: String
    /// Whether the task has failed, was stopped, or will be redelivered, which makes the message a warning.
    let isProblem: Bool

    func title(for task: HeldTask) -> String { isProblem ? task.identifyingTitle : task.title }

    func prefixed(withTitle title: String) -> ResultMessage {
      ResultMessage(text: "\(title): \(text)", isProblem: isProblem)
    }
  }

  /// Returns a line such as "[17] resize cat.jpg: started (id ..., attempt 2 of 5, redelivered)".
  func startText(for task: HeldTask) -> String {
    var remarks: [String] = []
    if let id = task.messageID { remarks.append("id \(Quoted.escaped(id))") }
    if task.attempt > 1 { remarks.append(attemptText(for: task)) }
    if task.history.wasDeliveredBefore { remarks.append("redelivered") }
    if let file = task.outputFile { remarks.append("output: \(file)") }
    let suffix = remarks.isEmpty ? "" : " (\(remarks.joined(separator: ", ")))"
    return "\(task.title): started\(suffix)"
  }

  /// Describes how an attempt has ended, and what becomes of the task.
  ///
  /// These are examples:
  ///
  ///     done in 0.8 s
  ///     attempt 2 of 5 failed: exit status 1, after 0.8 s; retry in 20 s
  ///     stopped after 0.8 s; requeued
  ///     not run: it has had 5 attempts; parked in 'q.failed'
  func resultText(for result: AttemptResult) -> String {
    let task = result.task
    let runResult = result.runResult
    let duration = result.duration.formatted
    if result.decision == .ack {
      let status = runResult == .exited(0) ? "" : " (\(runResult.description))"
      return "done in \(duration)\(status)\(orphanedSuffix(for: result) ?? "")"
    }
    let consequence =
      (orphanedSuffix(for: result) ?? "; \(decisionText(for: result))") + task.outputFileSuffix
    if runResult == .interrupted { return "stopped after \(duration)\(consequence)" }
    // The worker's last line explains this result.
    if runResult == .stdinUnread { return "not read by the command\(consequence)" }
    if runResult == .timedOutInStall || runResult == .outputLost {
      return "\(runResult.description)\(consequence)"
    }
    if runResult == .cancelled {
      return "cancelled\(task.hasStarted ? " after \(duration)" : "")\(consequence)"
    }
    let cause = FailureReason.withHint(runResult.description, body: task.delivery.message.body)
    let reason = Quoted.escaped(result.reportedReason.map { "\($0) (\(cause))" } ?? cause)
    guard task.hasStarted else { return "not run: \(reason)\(consequence)" }
    // The description of a timeout already contains the duration.
    let durationSuffix = if case .timedOut = runResult { "" } else { ", after \(duration)" }
    let subject = result.isProbe ? "the trial run" : attemptText(for: task)
    return "\(subject) failed: \(reason)\(durationSuffix)\(consequence)"
  }

  private func attemptText(for task: HeldTask) -> String {
    let maxAttempts = options.retryPolicy.maxAttempts
    return maxAttempts > 0 ? "attempt \(task.attempt) of \(maxAttempts)" : "attempt \(task.attempt)"
  }

  /// Explains why a task can no longer be acked, and what becomes of it; nil if the result takes effect.
  private func orphanedSuffix(for result: AttemptResult) -> String? {
    switch result.task.ackState {
    case .unacked, .ackedAtStart: nil
    case .orphaned:
      result.isOrphaned ? "; connection lost before the task was acknowledged; it may run again" : nil
    case .queueDeleted: "; the queue was deleted, and the task with it"
    }
  }

  private func decisionText(for result: AttemptResult) -> String {
    switch result.decision {
    case .ack: "done"
    case .retry where options.retryPolicy.isRetriedByBroker(result.task.history): "retried by the broker"
    case .retry(let delay): "retry in \(delay.formatted)"
    case .requeue: "requeued"
    case .park: result.isParked ? "parked in '\(result.task.queue.failedQueue)'" : "not parked yet"
    case .drop: "dropped"
    case .release: result.isLost ? "lost (--no-ack)" : "requeued"
    }
  }
}
