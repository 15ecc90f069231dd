internal import SystemSupport

/// Reports that a task is parked only when the failed queue has confirmed its copy.
///
/// One line of the log has both the failure and what became of the task, so that line waits for the confirm. If the
/// confirm is late, the failure is reported alone, and the confirm follows as an event of its own.
struct ParkingReporter {
  /// How long the report of a failure waits for the confirm, which is enough to create the failed queue first.
  private static let maxDelay: Duration = .seconds(3)

  private let environment: WorkerEnvironment
  /// The results whose report was deferred, oldest first; a reported one is removed when it reaches the front.
  private var results: Fifo<AttemptResult> = Fifo()

  init(environment: WorkerEnvironment) { self.environment = environment }

  /// Holds back the log line of an attempt whose task is about to be parked, so that the line can say "parked" truthfully.
  ///
  /// Call this before reporting `WorkerEvent.attemptEnded`, for which the log prints no line if `isReportDeferred` is set.
  /// The line follows with `WorkerEvent.deferredResult`, at the failed queue's confirm or after `maxDelay`.
  mutating func deferReportUntilParked(_ result: AttemptResult) {
    // An orphaned task may have to wait for its redelivery before it is parked, which can take any time.
    let isParkedNow = result.decision == .park && !result.isOrphaned
    guard isParkedNow else { return }
    result.isReportDeferred = true
    results.append(result)
  }

  /// Records that the failed queue has confirmed the copy of a task.
  func recordConfirm(of task: HeldTask) {
    guard let result = task.result else { return }
    result.isParked = true
    if result.isReportDeferred { report(result) } else { environment.report(.parkedLate(task)) }
  }

  /// Reports the results that have waited long enough, or whose tasks no longer wait for a publish.
  mutating func reportOverdueResults() {
    while let result = results.first {
      if result.isReportDeferred {
        let isWaiting = result.task.state == .publishing || result.task.isAwaitingKeeper
        guard !isWaiting || environment.timer.isDueOrSchedule(result.task.endTime + Self.maxDelay) else {
          return
        }
        report(result)
      }
      _ = results.popFirst()
    }
  }

  private func report(_ result: AttemptResult) {
    result.isReportDeferred = false
    environment.report(.deferredResult(result))
  }
}
