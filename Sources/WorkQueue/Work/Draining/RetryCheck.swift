internal import SystemSupport

/// Decides whether a drain whose work queues are empty answers for the retries of other runs, and waits for these.
///
/// A retry belongs to the workers that stay, and if none stays, to the last one that leaves. The drain leaves only after a
/// count that follows its own `basic.cancel`, so of several drains that end together, at least one counts no other consumer.
///
/// One count proves nothing. A retry that falls due is in neither queue's count for some milliseconds, and a consumer may
/// be about to leave. So the check counts until two counts in a row agree.
///
/// At a limit on connections, the drain could make no search for readers and retry queues. Its check is then *offline*: the
/// first count is that search, and the worker does without a connection until the drain begins anew.
struct RetryCheck {
  enum Outcome: Equatable {
    case keepRunning
    /// The drain has begun to wait for the `retries` that have no other consumer.
    case beganWaiting
    /// A work queue has tasks, or the awaited retries are gone and may be in it, so the drain must begin anew.
    case mustBeginAnew
    case mayExit
    case timedOut(DrainObstacle)
  }

  private enum Stage: Equatable {
    /// The drain has no consumer; `previous` has the result of the last count, if there was one.
    case deciding(previous: [CountedRetries]?)
    /// The drain consumes again unless it is offline, until the retry queues of `families` are empty (`--wait-for-retries`).
    case waiting
  }

  /// The pause between two counts that must agree.
  private static let decisionPause: Duration = .milliseconds(200)
  /// The pause between counts while the drain waits, which keeps its requests fewer than those of `workq wait`.
  private static let waitingPause: Duration = .seconds(2)

  private let counter: any FamilyCounter
  private let waitsForRetries: Bool
  private let timer: LoopTimer
  let isOffline: Bool
  /// The queues to count; nil until the search of an offline check has found them.
  private var families: [QueueFamily]?
  private var stage: Stage = .deciding(previous: nil)
  /// When the next count begins; nil while a count is under way.
  private var nextCountTime: Instant? = .past
  /// The retries on which the check has decided to exit or to wait; empty before that.
  private(set) var retries: [CountedRetries] = []

  init(families: [QueueFamily]?, counter: any FamilyCounter, waitsForRetries: Bool, timer: LoopTimer) {
    self.families = families
    isOffline = families == nil
    self.counter = counter
    self.waitsForRetries = waitsForRetries
    self.timer = timer
  }

  /// Whether the drain stays for the retries.
  var isWaiting: Bool { stage == .waiting }

  /// Continues the check; call this in each pass until the drain exits or begins anew.
  mutating func advance() -> Outcome {
    if let time = nextCountTime {
      guard timer.isDueOrSchedule(time) else { return .keepRunning }
      nextCountTime = nil
      if let families { counter.beginRecount(of: families) } else { counter.beginSearch(isOffline: true) }
    }
    switch counter.advance() {
    case .pending, .awaitingReader: return .keepRunning
    case .timedOut(let obstacle): return .timedOut(obstacle)
    case .counted(let snapshots): return judge(snapshots)
    case .refusedConnection:
      preconditionFailure("only the search beside the worker's connection ends at a refusal")
    }
  }

  private mutating func judge(_ snapshots: [FamilySnapshot]) -> Outcome {
    guard snapshots.allSatisfy({ $0.readyCount(of: .work) == 0 }) else { return .mustBeginAnew }
    if families == nil { families = snapshots.map(\.family) }
    let counted: [CountedRetries] = snapshots.map { CountedRetries($0, ownConsumerCount: 0) }.filter {
      $0.count > 0
    }
    guard case .deciding(let previous) = stage else {
      guard !counted.isEmpty else { return .mustBeginAnew }
      scheduleCount(after: Self.waitingPause)
      return .keepRunning
    }
    // The numbers may differ, because other workers may be scheduling and running retries all the time.
    let agreesWithPrevious: Bool =
      previous?.elementsEqual(counted) { $0.queue == $1.queue && $0.hasOtherConsumer == $1.hasOtherConsumer }
      ?? false
    guard agreesWithPrevious else {
      stage = .deciding(previous: counted)
      scheduleCount(after: Self.decisionPause)
      return .keepRunning
    }
    retries = counted
    return beginWaitIfWanted()
  }

  /// Begins to wait without a further count, if a count during the drain's own subscriptions shows that it must stay.
  ///
  /// The drain then need not cancel its last consumer, which would delete a queue with auto-delete.
  mutating func waitAtOnce(after snapshots: [FamilySnapshot]) -> Outcome {
    retries = snapshots.map { CountedRetries($0, ownConsumerCount: 1) }.filter { $0.count > 0 }
    return beginWaitIfWanted()
  }

  private mutating func beginWaitIfWanted() -> Outcome {
    let unattendedQueues: [String] = retries.filter { !$0.hasOtherConsumer }.map(\.queue)
    guard waitsForRetries, !unattendedQueues.isEmpty else { return .mayExit }
    families?.removeAll { !unattendedQueues.contains($0.workQueue) }
    stage = .waiting
    scheduleCount(after: Self.waitingPause)
    return .beganWaiting
  }

  private mutating func scheduleCount(after pause: Duration) {
    nextCountTime = timer.turnTime + pause
    timer.setNeedsAnotherPass()
  }
}

extension CountedRetries {
  fileprivate init(_ snapshot: FamilySnapshot, ownConsumerCount: UInt32) {
    self.init(
      queue: snapshot.workQueue, count: snapshot.readyCount(of: .retry),
      hasOtherConsumer: (snapshot.work.status?.consumerCount ?? 0) > ownConsumerCount)
  }
}
