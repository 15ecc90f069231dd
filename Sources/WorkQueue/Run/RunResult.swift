/// How an attempt ended; thrown if it has not begun.
package enum RunResult: Error, Equatable {
  /// Faked work, which always succeeds.
  case simulated
  case exited(Int32)
  /// Killed by a signal that we did not send.
  case signalled(Int32)
  /// Stopped by us after this time limit.
  case timedOut(Duration)
  /// Failed without a valid result: no result line, or a malformed one.
  case noResult(String)
  /// Stopped by us, because the worker had to exit.
  case interrupted
  /// Stopped by us, or not started, because somebody has cancelled the task.
  case cancelled
  /// Not started: the command cannot get this task, for this reason; or nobody can get its answer.
  case invalidTask(String)
  /// Not started: the task has had this many attempts already.
  case attemptsExceeded(attemptCount: Int)
  /// Not started: this many workers died after starting the task.
  case workersDied(startCount: Int)
  /// Not started again: it is a call whose caller does not wait any more.
  case callerGone
  /// The command cannot be run for any task.
  ///
  /// `isDraft` when memory or processes are short.
  case unrunnable(String, isTemporary: Bool)

  /// Whether it says nothing of the command: that was stopped, or could not be run.
  var isInconclusive: Bool {
    switch self {
    case .interrupted, .cancelled, .unrunnable: true
    default: false
    }
  }

  /// From the status of wait(2).
  init(waitStatus status: Int32) {
    let signal = status & 0x7f
    self = signal == 0 ? .exited(status >> 8 & 0xff) : .signalled(signal)
  }

  /// As a sentence without its subject, for logs and for the task itself.
  package var description: String {
    switch self {
    case .simulated: "done"
    // So a shell passes on that its command was killed; 129 is also git's usage error.
    case .exited(let status) where (130..<160).contains(status):
      "exit status \(status): killed by \(Signals.name(of: status - 128))"
    case .exited(let status): "exit status \(status)"
    case .signalled(let signal): "killed by \(Signals.name(of: signal))"
    case .timedOut(let limit): "timed out after \(Self.formattedTimeout(limit))"
    case .interrupted: "stopped because the worker exits"
    case .cancelled: "cancelled"
    case .noResult(let reason), .invalidTask(let reason), .unrunnable(let reason, _): reason
    case .callerGone: "nobody waits for the reply any more"
    case .attemptsExceeded(let times): "it has had \(times == 1 ? "1 attempt" : "\(times) attempts")"
    case .workersDied(let starts): "its workers died: \(starts) unfinished starts"
    }
  }

  /// "0.3 s", "90 s", "5 min", "2 h".
  private static func formattedTimeout(_ limit: Duration) -> String {
    let seconds = limit / .seconds(1)
    for (unit, size) in [("h", 3600.0), ("min", 60)] {
      let count = seconds / size
      if count >= 2, count == count.rounded() { return "\(Int(count)) \(unit)" }
    }
    let tenths = (seconds * 10).rounded()
    return tenths == (tenths / 10).rounded() * 10 ? "\(Int(tenths / 10)) s" : "\(tenths / 10) s"
  }
}
