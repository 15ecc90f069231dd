internal import AMQP
internal import SystemSupport

/// Holds back the starts of tasks from all queues, for four reasons.
///
/// 1. `--rate` limits the starts in a period.
/// 2. `--pause-after` is a circuit breaker. After that many failures in a row, no task starts until a delay has passed.
///    Then one task, the probe, runs alone: its success ends the pause, and its failure doubles the delay.
/// 3. During an outage the command cannot be run at all, for example because fork(2) fails. Starts are retried with
///    back-off.
/// 4. Every job is kept by a process that SIGKILL does not end, which may last for days.
///
/// Only the scheduler changes the throttle.
package final class Throttle {
  /// A number of task starts in a period.
  package struct Rate: Equatable, Sendable {
    package let taskCount: Int
    package let period: Duration

    package init(_ tasks: Int, in time: Duration) {
      self.taskCount = tasks
      self.period = time
    }

    /// The average time between two starts.
    var interval: Duration { period / taskCount }
    /// How many tasks may start together: the tasks of one second, so that no second has more starts than the rate
    /// allows.
    var burst: Int { max(1, Int(Duration.seconds(1) / interval)) }
    /// The largest useful prefetch: as many tasks as may start while the worker is willing to keep a task waiting.
    package var maxUsefulPrefetch: Int { max(1, Int(min(Throttle.maxPrefetchedWait / interval, 65_535))) }
  }

  /// What to do after the command could not be run.
  enum OutageResponse: Equatable {
    /// Try again after a delay; `isNewReason` if the user has not been told this reason during the outage.
    case retry(after: Duration, isNewReason: Bool)
    /// The outage has lasted too long.
    case giveUp
  }

  private struct Pause {
    /// When the next probe may start.
    let probeTime: Instant
    /// How often the pause was begun or extended, which determines its delay.
    let round: Int
    /// The number of the task that is the probe; nil until it begins.
    var probeNumber: Int?
  }

  private struct Outage {
    var reason: String
    let firstFailureTime: Instant
    let lastFailureTime: Instant
    let retryTime: Instant
    let backoff: Backoff
    /// Whether no process could be started, so that a successful start ends the outage; otherwise it takes a finished
    /// run.
    let isSpawnFailure: Bool
  }

  /// A task that would have to wait longer than this for the rate is requeued, so that another worker can run it.
  private static let maxPrefetchedWait: Duration = .seconds(60)
  /// How long the worker keeps trying a command that cannot be run.
  private static let maxOutageDuration: Duration = .seconds(60)

  private let rate: Rate?
  private let failuresBeforePause: Int?
  private let policy: RetryPolicy
  private let timer: LoopTimer
  /// The times of the last `rate.burst` starts.
  private var recentStarts: Fifo<Instant> = Fifo()
  /// The number of different tasks that have failed since the last success.
  private var consecutiveFailures: Int = 0
  /// The hashes of these tasks, so that one task that fails again and again does not cause a pause.
  private var failedTaskHashes: Set<Int> = []
  private var pause: Pause? { didSet { updateIsFailing() } }
  private var outage: Outage? { didSet { updateIsFailing() } }
  /// Whether unkillable processes keep all jobs, so that other workers should get the tasks.
  var areAllJobsLost: Bool = false { didSet { updateIsFailing() } }
  /// Whether the command keeps failing (`--pause-after`), or cannot be run at all.
  ///
  /// This is stored, because the worker asks for the gate several times for each task.
  private(set) var isFailing: Bool = false

  init(rate: Rate?, pauseAfter failuresBeforePause: Int?, policy: RetryPolicy, timer: LoopTimer) {
    self.rate = rate
    self.failuresBeforePause = failuresBeforePause
    self.policy = policy
    self.timer = timer
  }

  /// Whether the result of an attempt can change anything: it may begin or end a pause, or end an outage.
  var dependsOnResults: Bool { failuresBeforePause != nil || isFailing }

  var gate: Gate {
    guard isFailing || rate != nil else { return .open }
    if areAllJobsLost { return .requeuesUnstarted }
    if let outage, !timer.isDueOrSchedule(outage.retryTime) { return .requeuesUnstarted }
    if let pause, !timer.isDueOrSchedule(pause.probeTime) { return .requeuesUnstarted }
    // The probe may be waiting for its batch, and must not be requeued.
    if pause?.probeNumber != nil { return .requeuesPrefetched }
    guard let rate, recentStarts.count == rate.burst, let oldestStart = recentStarts.first else {
      return .open
    }
    let nextStart = oldestStart + rate.interval * rate.burst
    if timer.isDueOrSchedule(nextStart) { return .open }
    return nextStart > timer.turnTime + Self.maxPrefetchedWait ? .requeuesPrefetched : .holdsPrefetched
  }

  /// Counts the start of an attempt against the rate; during a pause, that task is the probe.
  func recordAttempt(taskNumber: Int) {
    if let rate {
      if recentStarts.count == rate.burst { _ = recentStarts.popFirst() }
      recentStarts.append(timer.currentTime())
    }
    if isFailing { pause?.probeNumber = taskNumber }
  }

  private func updateIsFailing() { isFailing = pause != nil || outage != nil || areAllJobsLost }

  // MARK: Outages

  /// Records that the command could not be run, and closes the gate until the next try.
  func recordOutage(reason: String, isSpawnFailure: Bool) -> OutageResponse {
    let now = timer.currentTime()
    // A failure long after the last one begins a new outage.
    let ongoing = outage.flatMap { $0.lastFailureTime + Self.maxOutageDuration > now ? $0 : nil }
    let isNewReason = reason != ongoing?.reason
    if let retryTime = ongoing?.retryTime, retryTime > now {
      // Tasks that were started together fail together, which must not lengthen the back-off.
      outage?.reason = reason
      return .retry(after: retryTime - now, isNewReason: isNewReason)
    }
    let firstFailureTime = ongoing?.firstFailureTime ?? now
    guard firstFailureTime + Self.maxOutageDuration > now else { return .giveUp }
    var backoff = ongoing?.backoff ?? Backoff()
    let delay = backoff.nextDelay()
    outage = Outage(
      reason: reason, firstFailureTime: firstFailureTime, lastFailureTime: now, retryTime: now + delay,
      backoff: backoff, isSpawnFailure: isSpawnFailure)
    return .retry(after: delay, isNewReason: isNewReason)
  }

  /// Records that a process was started at `startTime`, which ends an earlier outage in which none could be started.
  ///
  /// - Returns: The event to report if an outage has ended.
  func recordSpawn(at startTime: Instant) -> WorkerEvent? {
    guard outage?.isSpawnFailure == true else { return nil }
    return recordFinishedRun(startedAt: startTime)
  }

  /// Records that the command has finished a task that began at `startTime`, which ends any earlier outage.
  ///
  /// - Returns: The event to report if an outage has ended.
  func recordFinishedRun(startedAt startTime: Instant) -> WorkerEvent? {
    guard let outage, outage.lastFailureTime < startTime else { return nil }
    self.outage = nil
    return .commandAvailable
  }

  // MARK: Pauses

  /// Returns whether a task is the probe of a pause, whose failure uses no attempt.
  func isProbe(_ taskNumber: Int) -> Bool { isFailing && pause?.probeNumber == taskNumber }

  /// Records the success or failure of a task for `--pause-after`.
  ///
  /// - Returns: The event to report if a pause has begun, was extended or has ended.
  func recordResult(
    taskNumber: Int, isFirstAttempt: Bool, message: @autoclosure () -> Message, isSuccess: Bool
  ) -> WorkerEvent? {
    guard let failuresBeforePause else { return nil }
    if isSuccess {
      let wasPaused = pause != nil
      consecutiveFailures = 0
      failedTaskHashes = []
      pause = nil
      return wasPaused ? .resumedAfterFailures : nil
    }
    // Without its headers, a task has the same hash at every attempt.
    var task = message()
    task.properties.headers = nil
    let isNewTask = failedTaskHashes.insert(task.copyHash).inserted
    // Two equal tasks have one hash, but each has a first attempt.
    if isNewTask || isFirstAttempt { consecutiveFailures += 1 }

    let beginsPause = pause == nil && consecutiveFailures >= failuresBeforePause
    guard beginsPause || isProbe(taskNumber) else { return nil }
    let round = (pause?.round ?? 0) + 1
    let delay = policy.delay(afterAttempt: round)
    pause = Pause(probeTime: timer.currentTime() + delay, round: round)
    return .pausedAfterFailures(
      failureCount: consecutiveFailures, retryDelay: delay, failedProbeCount: round - 1)
  }

  /// Lets another task be the probe if this task was the probe, because its attempt has shown nothing about the
  /// command.
  func forgetProbe(_ taskNumber: Int) {
    if isProbe(taskNumber) { pause?.probeNumber = nil }
  }
}
