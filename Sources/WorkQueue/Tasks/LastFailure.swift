package import AMQP

/// The last failure of a parked or dead-lettered task, according to the task's headers.
package struct LastFailure: Equatable, Sendable {
  /// The range of timeouts, in seconds, that is accepted from the text of a header.
  private static let plausibleTimeoutSeconds: Range<Double> = 0..<1e9

  /// Why the task has failed, as text for the user, if any header says so.
  package let reason: String?
  package let exitStatus: Int?
  package let signal: Int?
  /// How often a command has run for the task.
  package let attemptCount: Int
  /// When the task failed for the first time, in seconds since 1970.
  package let firstFailureTime: UInt64?
  /// When the task failed for the last time, in seconds since 1970.
  package let lastFailureTime: UInt64?

  package init(headers: FieldTable?) {
    exitStatus = headers?[TaskHeaders.exitStatus]?.scalarText.flatMap { Int($0) }
    signal = headers?[TaskHeaders.signal]?.scalarText.flatMap { Int($0) }
    attemptCount = headers?.count(forHeader: TaskHeaders.attempts) ?? 0
    let lastDeath = DeathRecord.all(in: headers).first { !$0.isEndOfDelay }
    let lastTime = headers?[TaskHeaders.lastFailure]?.timestampSeconds ?? lastDeath?.firstTime
    firstFailureTime = headers?[TaskHeaders.firstFailure]?.timestampSeconds ?? lastTime
    lastFailureTime = lastTime
    let recordedReason = headers?[TaskHeaders.reason]?.scalarText
    if let exitStatus {
      reason = recordedReason ?? "exit status \(exitStatus)"
    } else if let signal {
      reason = RunResult.signalled(Int32(clamping: signal)).description
    } else if let recordedReason {
      reason = Self.normalizedReason(recordedReason)
    } else {
      reason = lastDeath?.explanation
    }
  }

  /// Converts the text that workq 1.0 recorded for a timeout to the current text; other reasons stay unchanged.
  private static func normalizedReason(_ reason: String) -> String {
    let prefix = "ended after its time limit of "
    let suffix = " s"
    guard reason.hasPrefix(prefix), reason.hasSuffix(suffix),
      let seconds = Double(reason.dropFirst(prefix.count).dropLast(suffix.count)),
      plausibleTimeoutSeconds.contains(seconds)
    else { return reason }
    return RunResult.timedOut(.seconds(seconds)).description
  }
}
