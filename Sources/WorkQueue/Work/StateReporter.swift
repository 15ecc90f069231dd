internal import SystemSupport

/// Collects the worker's state from its parts, for the status line, the metrics file, SIGUSR1 and the last message.
final class StateReporter {
  /// How many running tasks a report of the state names.
  private static let maxReportedTasks: Int = 10

  private let environment: WorkerEnvironment
  private let timer: LoopTimer
  private let tasks: TaskTable
  private let sourceBroker: SourceBroker
  private let settler: Settler
  private let consumers: [Consumer]
  private let startTime: Instant
  private var nextProgressTime: Instant = .past
  private var nextCountTime: Instant = .past
  /// Whether the first connection has been reported, which does not wait for the interval.
  private var hasReportedConnection: Bool = false

  init(
    environment: WorkerEnvironment, tasks: TaskTable, sourceBroker: SourceBroker, settler: Settler,
    consumers: [Consumer]
  ) {
    self.environment = environment
    self.tasks = tasks
    self.sourceBroker = sourceBroker
    self.settler = settler
    self.consumers = consumers
    timer = environment.timer
    startTime = timer.currentTime()
  }

  /// Reports the state at the options' interval, and asks the broker for the ready counts of a later report.
  func reportProgressIfDue() {
    guard let progressInterval = environment.options.progressInterval else { return }
    if sourceBroker.hasBeenAnnounced, !hasReportedConnection {
      hasReportedConnection = true
      nextProgressTime = .past
      nextCountTime = .past
    }
    let isProgressDue = timer.advanceIfDue(&nextProgressTime, every: progressInterval)
    guard isProgressDue else { return }
    environment.report(.progress(currentState))
    guard let countInterval = environment.options.readyCountInterval else { return }
    let isCountDue = timer.advanceIfDue(&nextCountTime, every: countInterval)
    guard isCountDue else { return }
    for consumer in consumers where consumer.isSubscribed { consumer.requestStatus() }
  }

  var currentState: WorkerState {
    let knownStatuses = consumers.compactMap(\.status)
    let waitsForRetries = environment.options.limits.waitsForRetries
    return WorkerState(
      brokerAddress: consumers.lazy.compactMap(\.address).first, runningCount: tasks.runningCount,
      prefetchedCount: tasks.prefetchedCount,
      readyCount: knownStatuses.isEmpty ? nil : knownStatuses.reduce(0) { $0 + Int($1.readyCount) },
      oldestRunningTasks: Array(tasks.all(.running).prefix(Self.maxReportedTasks)),
      timeUntilNextRetry: waitsForRetries ? settler.retryCalendar.nextExpectedTime()?.remaining : nil,
      counts: settler.counts,
      queues: environment.queues.map { queue in
        WorkerState.QueueState(
          taskQueue: queue, runningCount: tasks.count(.running, of: queue),
          prefetchedCount: tasks.count(.prefetched, of: queue))
      },
      uptime: timer.currentTime() - startTime)
  }
}
