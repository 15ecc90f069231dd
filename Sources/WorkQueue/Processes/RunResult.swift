internal import Glibc

/// How an attempt at a task has ended.
///
/// This is an `Error` because the result of an attempt whose command cannot be started is thrown.
///
/// The compiler names the switches that need a new case. Messages, JSON events and headers use its description. Only
/// FailureHeaders.swift must be checked by hand, if a task that was not run should keep the headers of its last failure.
package enum RunResult: Error, Equatable {
  /// The work was only simulated, which always succeeds.
  case simulated
  case exited(Int32)
  /// The command was killed by a signal that workq did not send.
  case signalled(Int32)
  /// workq has terminated the command after this time limit.
  case timedOut(Duration)
  /// workq has terminated the command after its time limit, but a stalled output file may have blocked the command.
  case timedOutInStall
  /// The command has given no usable result, for example because its result line is missing or malformed.
  case noResult(String)
  /// The command was stopped because the worker had to exit, by workq or by a signal to both.
  case interrupted
  /// The command has ended during a stop, but its output is lost, because the worker's stdout had no reader.
  case outputLost
  /// The command has succeeded without reading its task, which stops the worker; see `UnreadStdinRule`.
  case stdinUnread
  /// The command was terminated or not started, because `workq cancel` has cancelled the task.
  case cancelled
  /// The task cannot be passed to the command, a successful command has not done it, or its output cannot be published or
  /// saved, for this reason.
  case invalidTask(String)
  /// The command was not started, because the task has already had this many attempts.
  case attemptsExceeded(attemptCount: Int)
  /// The command was not started, because this many workers have died after starting the task.
  case workersDied(startCount: Int)
  /// The command was not started again, because the task is a call whose caller no longer waits for the reply.
  case callerGone
  /// The command cannot be run for any task.
  ///
  /// `isTemporary` is true if the cause may pass, such as a shortage of memory or processes.
  case unrunnable(String, isTemporary: Bool)

  /// The result of a command whose buffered output could not be written to the disk.
  static let outputTruncated: RunResult = .noResult("its output does not fit in TMPDIR")

  /// The exit statuses by which a shell reports that a signal has killed its command.
  ///
  /// 129, for SIGHUP, is left out because git uses that status for a usage error.
  private static let shellSignalStatuses: Range<Int32> = 130..<160

  /// Decodes the status from wait(2).
  init(waitStatus: Int32) {
    let status = WaitStatus(rawValue: waitStatus)
    self = if let signal = status.signal { .signalled(signal) } else { .exited(status.exitStatus) }
  }

  /// Whether the result does not show if the command works, because workq has stopped it, could not run it, or doubts it.
  var isInconclusive: Bool {
    switch self {
    case .interrupted, .outputLost, .stdinUnread, .timedOutInStall, .cancelled, .unrunnable: true
    case .simulated, .exited, .signalled, .timedOut, .noResult, .invalidTask, .attemptsExceeded, .workersDied,
      .callerGone:
      false
    }
  }

  /// Whether the command has died of SIGTERM, SIGINT or SIGHUP, or has the exit status by which a shell reports that.
  var isStopSignal: Bool {
    let signal: Int32? =
      switch self {
      case .signalled(let signal): signal
      case .exited(let status): status - WaitStatus.shellSignalOffset
      default: nil
      }
    return signal == SIGTERM || signal == SIGINT || signal == SIGHUP
  }

  /// The result as a phrase, for logs and for the headers of a failed task.
  package var description: String {
    switch self {
    case .simulated: "done"
    case .exited(let status) where Self.shellSignalStatuses.contains(status):
      "exit status \(status): killed by \(Signals.name(of: status - WaitStatus.shellSignalOffset))"
    case .exited(let status): "exit status \(status)"
    case .signalled(let signal): "killed by \(Signals.name(of: signal))"
    case .timedOut(let timeout): "timed out after \(Self.formattedTimeout(timeout))"
    case .timedOutInStall: "timed out, but its output file had stalled"
    case .interrupted: "stopped because the worker exits"
    case .outputLost: "its output is lost"
    case .stdinUnread:
      "the command has succeeded without reading the task, and a further run repeats its work"
    case .cancelled: "cancelled"
    case .noResult(let reason), .invalidTask(let reason), .unrunnable(let reason, _): reason
    case .callerGone: "nobody waits for the reply any more"
    case .attemptsExceeded(let count): "it has had \(count == 1 ? "1 attempt" : "\(count) attempts")"
    case .workersDied: "its workers died"
    }
  }

  /// Formats a time limit as "0.3 s", "90 s", "5 min" or "2 h".
  ///
  /// Hours and minutes are used only for a whole number of at least two.
  private static func formattedTimeout(_ timeout: Duration) -> String {
    let seconds = timeout / .seconds(1)
    for (unit, secondsPerUnit) in [("h", 3600.0), ("min", 60)] {
      let count = seconds / secondsPerUnit
      if count >= 2, count == count.rounded() { return "\(Int(count)) \(unit)" }
    }
    let tenths = (seconds * 10).rounded()
    let isWholeNumber = tenths == (tenths / 10).rounded() * 10
    return isWholeNumber ? "\(Int(tenths / 10)) s" : "\(tenths / 10) s"
  }
}
