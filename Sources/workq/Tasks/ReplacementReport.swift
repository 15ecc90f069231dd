internal import WorkQueue

/// Reports the tasks that were replaced with copies while a queue was browsed, and why a replacement has failed.
///
/// Browsing requeues the tasks, and a quorum queue can count each requeue against its delivery limit.
enum ReplacementReport {
  static func report(_ summary: QueueBrowser.Summary, queue: String, to console: Console) {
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
}
