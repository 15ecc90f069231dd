internal import SystemSupport

/// Notices when a subscription's prefetch is clogged by tasks that only wait for a publish.
///
/// While a retry queue or the failed queue accepts nothing, failed tasks stay unacked, and would soon keep the broker
/// from delivering any other task. The prefetch applies to each subscription, so the consumer cancels and
/// subscribes again when none of its tasks runs. The old tasks stay unacked on the same channel.
struct ClogDetector {
  /// How long no publish may be confirmed before the subscription is renewed.
  private static let maxCloggedTime: Duration = .seconds(1)
  /// The subscription is renewed only while the waiting tasks take fewer bytes than this.
  private static let maxCloggingBytes: Int = 64 << 20

  /// Since when at least half of the prefetch has been clogged.
  private var cloggedSince: Instant?

  /// Takes note of the tasks that count against the prefetch while they wait for a publish.
  ///
  /// `prefetch` is the subscription's prefetch count, where zero means no limit. `lastConfirmTime` is when the broker
  /// last confirmed a publish of this worker.
  ///
  /// - Returns: The tasks that should no longer count against the prefetch, or none if the subscription can stay.
  mutating func observe(
    _ blockingTasks: [HeldTask], prefetch: UInt16, lastConfirmTime: Instant, timer: LoopTimer
  )
    -> [HeldTask]
  {
    // A full queue of `--then` is meant to slow the worker down, because every further task would wait for that queue,
    // too.
    let candidates = blockingTasks.filter { !$0.isPublishingToNextQueue }
    let isClogged = prefetch > 0 && 2 * candidates.count >= prefetch
    guard isClogged, candidates.reduce(0, { $0 + $1.estimatedByteCount }) < Self.maxCloggingBytes else {
      cloggedSince = nil
      return []
    }
    let since = cloggedSince ?? timer.turnTime
    cloggedSince = since
    return timer.isDueOrSchedule(max(since, lastConfirmTime) + Self.maxCloggedTime) ? candidates : []
  }
}
