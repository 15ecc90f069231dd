internal import AMQP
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

  /// Whether the worker has tasks; a new period without tasks begins with each delivery.
  ///
  /// A simulated task can arrive and finish within one turn, so only the number of deliveries shows that a period is over.
  private enum Activity {
    /// The worker holds a task, or could not learn of a task in one of its queues.
    case busy
    /// The gates admit no delivery for a reason of the worker's own, such as `--rate`; this is no time of `--idle-timeout`.
    case throttled(receivedCount: Int)
    case ready(receivedCount: Int, since: Instant)

    var receivedCount: Int? {
      switch self {
      case .busy: nil
      case .throttled(let count), .ready(let count, _): count
      }
    }

    var readySince: Instant? { if case .ready(_, let time) = self { time } else { nil } }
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
  private var activity: Activity = .busy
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
  var isReadyForTasks: Bool { activity.readySince != nil }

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

    updateActivity()
    if case .busy = activity { return .keepRunning }
    if let readySince = activity.readySince, let timeout = limits.idleTimeout, drain.obeysIdleTimeout {
      if timer.isDueOrSchedule(max(readySince, drain.lastSignOfTasks) + timeout) {
        return .ended(.idleTimeout)
      }
    }
    guard limits.drains else { return .keepRunning }
    let situation: Drain<Source>.Situation = .init(
      isThrottled: activity.readySince == nil, retries: retries(), requeueDeadline: requeueDeadline())
    return switch drain.advance(in: situation) {
    case .keepRunning: .keepRunning
    case .finished: .ended(.emptyQueues)
    case .timedOut(let obstacle): .countTimedOut(obstacle)
    }
  }

  /// Lets the drain begin anew if the worker has become idle or busy, or has received a task since the last turn.
  private func updateActivity() {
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
    let isSamePeriod: Bool = receivedCount == activity.receivedCount
    if !isSamePeriod { drain.reset() }
    guard let receivedCount else {
      activity = .busy
      return
    }
    let readySince: Instant = (isSamePeriod ? activity.readySince : nil) ?? timer.turnTime
    activity =
      isThrottled
      ? .throttled(receivedCount: receivedCount) : .ready(receivedCount: receivedCount, since: readySince)
  }
}
