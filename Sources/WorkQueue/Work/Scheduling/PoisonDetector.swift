internal import SystemSupport

/// Decides which redelivered tasks may be poison messages, that is, tasks that crash the worker that runs them.
///
/// A crashed worker cannot count the attempt. So before a suspicious task runs, it is replaced by a copy whose header
/// counts the start, and a task with too many recorded starts is parked (see `DeliveryHistory`). Two rules keep
/// innocent tasks out of that:
///
/// 1. When a worker crashes, the broker redelivers its running and its prefetched tasks together, in their order. A
///    start is recorded only for as many of them as can have been running: `--jobs`, times the size of a batch or
///    window.
/// 2. Tasks with one recorded start run side by side, because most of them are innocent. Once such a task is
///    redelivered again, they run isolated from each other for a minute, so that the next crash counts against only one
///    of them.
///
/// The poison message may also be a redelivered task that the first rule leaves out. If that task crashed each worker
/// before the replacements of the tasks ahead of it were complete, it would never become the first, and those tasks
/// would multiply. So a worker lets redelivered tasks wait for its first replacements (`holdBack(whileReplacing:)`).
struct PoisonDetector: ~Copyable {
  enum Finding {
    case harmless
    /// The task's start must be recorded in a copy before the task runs.
    case mayBePoison
  }

  private struct RecordedStart {
    var time: Instant
    /// Whether the task had no recorded start before.
    let isFirst: Bool
  }

  /// Redelivered tasks that start within this time of each other may come from the same crashed worker.
  private static let simultaneousStartWindow: Duration = .seconds(1)
  /// How long an isolated run keeps the next one from starting; a poison message usually crashes its worker sooner.
  private static let isolationDuration: Duration = .seconds(10)
  /// How long the first replacements may hold up other redelivered tasks; a stalled queue can take much longer.
  private static let maxWaitForFirstReplacements: Duration = .seconds(2)

  private let timer: LoopTimer
  private let concurrency: Int
  /// `maxWaitForFirstReplacements`, or less if that would use up a short `--max-time`.
  private let waitForFirstReplacements: Duration
  private let maxTasksPerProcess: Int
  /// The starts that this worker has recorded within the last `simultaneousStartWindow`.
  private var recentStarts: [RecordedStart] = []
  /// Until when even a task with only one recorded start runs isolated.
  private var heightenedSuspicionDeadline: Instant = .past
  /// Until when redelivered tasks wait for pending replacements; nil until this worker has suspected a task.
  private var firstReplacementDeadline: Instant?
  /// Whether the last task that was examined waits for pending replacements.
  private var isHoldingBack: Bool = false
  private weak var lastIsolatedTask: HeldTask?
  /// The last task to start that was redelivered or had a recorded start.
  private weak var lastSuspectedTask: HeldTask?

  init(options: Worker.Options, timer: LoopTimer) {
    self.timer = timer
    concurrency = options.concurrency
    let halfMaxTime = options.limits.maxTime.map { $0 / 2 } ?? Self.maxWaitForFirstReplacements
    waitForFirstReplacements = min(Self.maxWaitForFirstReplacements, halfMaxTime)
    maxTasksPerProcess =
      switch options.command?.mode {
      case .batch(_, let size, _): size
      case .resident(_, let window, _): window
      case .perTask, nil: 1
      }
  }

  /// Returns when a task that must run isolated may start.
  func isolatedRunTime(of task: HeldTask) -> Instant {
    guard let lastIsolatedTask, lastIsolatedTask.state == .running else { return .past }
    let isolationEnd = lastIsolatedTask.startTime + Self.isolationDuration
    return task.history.recordedStarts > 1 ? isolationEnd : min(isolationEnd, heightenedSuspicionDeadline)
  }

  /// Examines the task that is about to start while `runningCount` other tasks are running.
  ///
  /// A classic queue does not count redeliveries. There, a redelivered task is suspicious only shortly after a worker
  /// on this machine has crashed, and in each second only as many tasks as one worker runs at a time.
  mutating func screen(_ task: HeldTask, runningCount: Int) -> Finding {
    // No task has started during the wait, so the time that it took must not make further tasks suspects.
    if isHoldingBack { for index in recentStarts.indices { recentStarts[index].time = timer.currentTime() } }
    isHoldingBack = false
    recentStarts.removeAll { [timer] in $0.time + Self.simultaneousStartWindow <= timer.currentTime() }
    let history = task.history
    if history.recordedStarts > 0, history.isRedelivered {
      heightenedSuspicionDeadline = timer.currentTime() + CrashMarker.crashRelevanceDuration
    }
    // A proven poison message is parked without a run, so no further start is recorded.
    guard !history.isPoison else { return .harmless }
    guard history.isUncountedRedelivery else { return history.mayBePoison ? .mayBePoison : .harmless }

    // If the suspect that has just started crashed this worker now, both this task and its copy would be in the queue.
    if let suspect = lastSuspectedTask, suspect.state == .running,
      timer.currentTime() < suspect.startTime + Self.simultaneousStartWindow
    {
      return .harmless
    }
    guard runningCount + recentStarts.count < concurrency * maxTasksPerProcess else { return .harmless }
    let mayHaveCrashed = task.queue.crashMarker.placeAndCheckForCrash()
    return mayHaveCrashed ? .mayBePoison : .harmless
  }

  /// Counts the start of a suspicious task if the task can have been running in the crashed worker.
  ///
  /// - Returns: The number of starts that the task's replacement records.
  mutating func recordStart(of history: DeliveryHistory, runningCount: Int) -> Int {
    firstReplacementDeadline = firstReplacementDeadline ?? timer.currentTime() + waitForFirstReplacements
    let isFirst = history.recordedStarts == 0
    let similarStartCount = recentStarts.count { $0.isFirst == isFirst }
    let mayHaveBeenRunning: Bool
    if !isFirst {
      // Tasks with recorded starts run isolated, so only the first of them can have been running.
      mayHaveBeenRunning = history.isRedelivered && similarStartCount == 0
    } else if maxTasksPerProcess == 1 {
      mayHaveBeenRunning = runningCount + recentStarts.count < concurrency
    } else {
      // `runningCount` is of no use here, because it includes the tasks of a batch that is still filling.
      mayHaveBeenRunning = similarStartCount < concurrency * maxTasksPerProcess
    }
    guard mayHaveBeenRunning else { return history.recordedStarts }
    recentStarts.append(RecordedStart(time: timer.currentTime(), isFirst: isFirst))
    return history.recordedStarts + 1
  }

  /// Decides whether the redelivered task that was just examined waits, because a crash would undo the first replacements.
  mutating func holdBack(whileReplacing isReplacing: Bool) -> Bool {
    guard let firstReplacementDeadline, isReplacing else { return false }
    isHoldingBack = !timer.isDueOrSchedule(firstReplacementDeadline)
    return isHoldingBack
  }

  /// Returns whether a task must not start shortly after another task with recorded starts.
  func mustRunIsolated(_ task: HeldTask) -> Bool {
    let starts = task.history.recordedStarts
    return starts > 1 || (starts == 1 && timer.currentTime() < heightenedSuspicionDeadline)
  }

  mutating func didStart(_ task: HeldTask) {
    if mustRunIsolated(task) { lastIsolatedTask = task }
    if task.history.isRedelivered || task.history.recordedStarts > 0 { lastSuspectedTask = task }
  }
}
