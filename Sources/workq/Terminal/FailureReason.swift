internal import Glibc
internal import WorkQueue

/// Explains the reason of a task's failure to people; headers and JSON have the reason as it is.
enum FailureReason {
  /// Returns the reason, with a hint if the command has died of a SIGKILL that workq did not send.
  ///
  /// The kernel ends a process in this way when memory runs out, and the process cannot say so. A command that workq
  /// has killed has another reason, such as its timeout.
  static func withHint(_ reason: String) -> String {
    reason.hasSuffix(RunResult.signalled(SIGKILL).description) ? "\(reason) (out of memory?)" : reason
  }

  /// Returns the reason of a single task, with the hint that its body allows.
  static func withHint(_ reason: String, body: [UInt8]) -> String {
    TaskFields.explanation(of: reason, forJSONString: body) ?? withHint(reason)
  }
}
