internal import AMQP
internal import SystemSupport

/// A job for which a worker needs a further connection, and which no task waits for.
package enum SideJob: Hashable {
  case completions
  case controlReplies
  case registry
}

/// Reports that the broker refuses the connection for a `SideJob`, which would otherwise fail in silence.
///
/// An unreachable broker is left to the consumers, which report it anyway.
final class RefusalReporter {
  /// The time between two reports about the same job, whose attempts can follow each other within a second.
  private static let repeatInterval: Duration = .seconds(600)

  private let report: (WorkerEvent) -> Void
  private var lastReportTimes: [SideJob: Instant] = [:]

  init(report: @escaping (WorkerEvent) -> Void) { self.report = report }

  /// Records the error that has ended a job's connection, or its attempt to connect.
  func record(_ error: AMQPError, of job: SideJob) {
    guard error.kind == .connectionRefused || !error.isTransient else { return }
    if let lastReportTime = lastReportTimes[job], !(lastReportTime + Self.repeatInterval).hasPassed { return }
    lastReportTimes[job] = .now
    report(.sideJobRefused(job, error))
  }
}
