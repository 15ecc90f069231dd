internal import AMQP
internal import SystemSupport
internal import WorkQueue

// The phrases about tasks and the worker that the log, the status line and the status for systemd share.

extension HeldTask {
  /// The task's number and its shortened body, such as "[17] resize cat.jpg".
  var title: String { "[\(number)] \(TaskName.forLog(delivery.message.body))" }
  /// The title for a warning, which adds the id to a shortened body, in a form that `--id` accepts.
  var identifyingTitle: String {
    let title: String = title
    guard TaskName.isShortened(title), let id = messageID else { return title }
    let shortID: String = TypedID.isUUID(id) ? String(id.prefix(TypedID.minAbbreviationLength)) : id
    return "\(title) (id \(Quoted.escaped(shortID)))"
  }
  /// How long the task has been running.
  var elapsedTime: Duration { .now - startTime }
  /// The progress that the command has reported, such as ", 40% page 12"; empty if it has reported none.
  var progressSuffix: String { progress.map { ", \($0)" } ?? "" }
  /// The file of `--output-dir`, such as " (output: /srv/logs/NAME.log)"; empty if the task has none.
  var outputFileSuffix: String { outputFile.map { " (output: \($0))" } ?? "" }
}

extension Worker.Options {
  /// The names of the worker's queues for a message, such as "'urgent', 'bulk'".
  var quotedQueueNames: String { queues.map { "'\($0)'" }.joined(separator: ", ") }
}

extension WorkerState {
  /// The state of the connection, such as "connected to mq1:5672/".
  var connectionSummary: String { brokerAddress.map { "connected to \($0.location)" } ?? "not connected" }

  /// The counts of tasks, such as "3 running, 120 done, 2 parked".
  var taskSummary: String {
    var phrases = ["\(runningCount) running", "\(counts[.done]) done"]
    if prefetchedCount > 0 { phrases.append("\(prefetchedCount) prefetched") }
    return (phrases + counts.statePhrases).joined(separator: ", ")
  }
}

extension TaskCounts {
  /// The reasons for which tasks were parked or dropped; nil if none was.
  ///
  /// An example is "2 tasks failed: exit status 2 (1), timed out after 5 min (1)". A single reason has no count of its
  /// own, as in "2 tasks failed: exit status 2".
  var failureSummary: String? {
    let count = failureCountsByReason.values.reduce(0, +)
    guard count > 0 else { return nil }
    let onlyReason = failureCountsByReason.count == 1 ? failureCountsByReason.keys.first : nil
    let reasons =
      onlyReason.map(FailureReason.withHint).map(Quoted.escaped)
      ?? Self.formatReasonCounts(failureCountsByReason)
    return "\(NumberFormat.taskCount(count)) failed: \(reasons)"
  }

  /// Lists reasons with the most frequent first, as in "exit status 2 (3), timed out after 5 min (1)".
  private static func formatReasonCounts(_ countsByReason: [String: Int]) -> String {
    countsByReason.sorted { $0.value != $1.value ? $0.value > $1.value : $0.key < $1.key }
      .map { "\(Quoted.escaped(FailureReason.withHint($0.key))) (\($0.value))" }.joined(separator: ", ")
  }

  /// Returns the line that a worker prints when it stops.
  func summary(after uptime: Duration) -> String {
    let otherCounts = summaryPhrases.map { ", \($0)" }.joined()
    let rate = Double(finishedCount) / max(uptime / .seconds(1), 0.001)
    let rateText = rate < 10 ? "\((rate * 10).rounded() / 10)" : "\(Int(rate.rounded()))"
    let retries =
      retryCountsByReason.isEmpty ? "" : "; retried after: \(Self.formatReasonCounts(retryCountsByReason))"
    return
      "stopped after \(uptime.formatted): \(self[.done]) done\(otherCounts); \(rateText) tasks/s\(retries)"
  }
}
