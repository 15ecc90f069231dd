internal import SystemSupport

/// Decides when a worker stops by itself: after `--max-time`, after `--idle-timeout`, or when its `Drain` has ended.
final class ExitMonitor<Source: MonitoredConsumer> {
  enum Verdict: Equatable {
    case keepRunning
    case ended(RunFindings.Ending)
    /// Only unconfirmed publishes were left for too long; the worker requeues their tasks and stops.
    case publishesTimedOut
    /// The drain cannot find out whether tasks are left, and waits no longer.
    case countTimedOut(DrainObstacle)
  }

  /// A period without tasks; a new one begins with each delivery.
  ///
  /// A simulated task can arrive and finish within one turn, so only the number of deliveries shows that a period is over.
  private struct IdlePeriod {
    let receivedCount: Int
    /// Nil while the gates admit no delivery for a reason of the worker's own, such as `--rate`; that is no time of
    /// `--idle-timeout`.
    let readySince: Instant?
  }

  /// How long only unconfirmed publishes may be left.
  private static var publishTimeout: Duration { .seconds(30) }

  let drain: Drain<Source>
  private let consumers: [Source]
  private let limits: RunLimits
  private let tasks: TaskTable
  private let gates: Gates
  private let timer: LoopTimer
  /// When `--max-time` is up.
  private let deadline: Instant
  /// Nil while the worker holds a task, or could not learn of a task in one of its queues.
  private var idlePeriod: IdlePeriod?
  private var onlyPublishingSince: Instant?

  init(
    consumers: [Source], counter: any FamilyCounter, limits: RunLimits, tasks: TaskTable, gates: Gates,
    timer: LoopTimer, report: @escaping (WorkerEvent) -> Void
  ) {
    self.consumers = consumers
    self.limits = limits
    self.tasks = tasks
    self.gates = gates
    self.timer = timer
    drain = Drain(
      consumers: consumers, counter: counter, limits: limits, tasks: tasks, timer: timer, report: report)
    deadline = limits.maxTime.map { timer.currentTime() + $0 } ?? .never
  }

  /// Whether the worker should subscribe to its queues, which it should not during the second step of a drain.
  var wantsTasks: Bool { !limits.drains || drain.wantsTasks }

  /// Whether the worker was idle at the last `evaluate`, and would have got any ready task.
  var isReadyForTasks: Bool { idlePeriod?.readySince != nil }

  /// Lets the timeout for unconfirmed publishes begin anew.
  func resetPublishTimeout() { onlyPublishingSince = nil }

  /// Checks the limits, and advances the drain of an idle worker.
  ///
  /// `retries` are the retries that this worker has scheduled. Until `requeueDeadline`, a task that it has requeued may
  /// be missing from the ready count.
  func evaluate(retries: @autoclosure () -> RetryCalendar, requeueDeadline: @autoclosure () -> Instant)
    -> Verdict
  {
    guard limits.isBounded else { return .keepRunning }
    if timer.isDueOrSchedule(deadline) { return .ended(.timeUp) }
    guard limits.stopsWhenIdle else { return .keepRunning }

    onlyPublishingSince = tasks.isOnlyPublishing ? onlyPublishingSince ?? timer.turnTime : nil
    if let onlyPublishingSince {
      let timeout = max(Self.publishTimeout, limits.idleTimeout ?? .zero)
      if timer.isDueOrSchedule(onlyPublishingSince + timeout) { return .publishesTimedOut }
    }

    updateIdlePeriod()
    guard let idlePeriod else { return .keepRunning }
    if let readySince = idlePeriod.readySince, let timeout = limits.idleTimeout, drain.obeysIdleTimeout {
      if timer.isDueOrSchedule(max(readySince, drain.lastSignOfTasks) + timeout) {
        return .ended(.idleTimeout)
      }
    }
    guard limits.drains else { return .keepRunning }
    let situation: Drain<Source>.Situation = .init(
      isThrottled: idlePeriod.readySince == nil, retries: retries(), requeueDeadline: requeueDeadline())
    return drain.advance(in: situation)
  }

  /// Lets the drain begin anew if the worker has become idle or busy, or has received a task since the last turn.
  private func updateIdlePeriod() {
    let admitsDeliveries = gates.admitAnyDeliveries
    // A throttled drain may still end, because other workers may empty the queues. A drain of paused queues may not,
    // because the command of `workq pause` may have taken their tasks out for the moment.
    let isThrottled = !admitsDeliveries && !consumers.allSatisfy(\.queue.isPaused)
    // A queue that the worker has just created is not consumed before it is on disk, and may have tasks by then.
    let canSeeAllQueues =
      drain.isOffline || consumers.allSatisfy { $0.isConnected && !$0.awaitsDefinitionFlush }
    let mayBeIdle = admitsDeliveries || (isThrottled && limits.drains)
    // A kept delivery can keep ready tasks from this worker, and is this worker's task if its claimant dies.
    let isIdle = tasks.isIdle && tasks.keptCount == 0 && canSeeAllQueues && mayBeIdle

    let receivedCount: Int? = isIdle ? tasks.receivedCount : nil
    let isSamePeriod: Bool = receivedCount == idlePeriod?.receivedCount
    if !isSamePeriod { drain.reset() }
    let readySince: Instant = (isSamePeriod ? idlePeriod?.readySince : nil) ?? timer.turnTime
    idlePeriod = receivedCount.map {
      IdlePeriod(receivedCount: $0, readySince: isThrottled ? nil : readySince)
    }
  }
}
