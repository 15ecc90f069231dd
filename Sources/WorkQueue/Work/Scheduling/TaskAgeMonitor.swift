internal import SystemSupport

/// Reports tasks that run for long, and requeues tasks that have waited in the worker for too long.
///
/// `--timeout` is not checked here, but by the runner.
struct TaskAgeMonitor {
  /// How long a task without `--timeout` may run before it is reported, in case its command hangs.
  private static let longRunTime: Duration = .seconds(25 * 60)
  private static let maxCheckInterval: Duration = .seconds(30)

  private let environment: WorkerEnvironment
  private let timer: LoopTimer
  private let tasks: TaskTable
  private let sourceBroker: SourceBroker
  private let settler: Settler
  private var nextCheckTime: Instant = .past

  init(environment: WorkerEnvironment, tasks: TaskTable, sourceBroker: SourceBroker, settler: Settler) {
    self.environment = environment
    timer = environment.timer
    self.tasks = tasks
    self.sourceBroker = sourceBroker
    self.settler = settler
  }

  /// Acts on the tasks that have reached one of the limits; call this in each pass of the rules.
  mutating func checkIfDue() {
    guard timer.isDueOrSchedule(nextCheckTime), tasks.oldestDeliveryTime != .never else { return }
    // A command that hangs is otherwise ended by `--timeout`, or reported by the warning about the consumer timeout.
    if environment.options.command?.timeout == nil, !environment.options.obeysConsumerTimeout {
      reportLongRuns()
    }
    let timeout = sourceBroker.consumerTimeout
    var nextDeliveryCheck = tasks.oldestDeliveryTime + timeout.maxPrefetchedWait
    if nextDeliveryCheck <= timer.turnTime {
      checkDeliveries(against: timeout)
      nextDeliveryCheck = timer.turnTime + timeout.limit / 60
    }
    nextCheckTime = min(nextDeliveryCheck, timer.turnTime + Self.maxCheckInterval)
    // The next pass schedules the wake-up.
    timer.setNeedsAnotherPass()
  }

  /// Makes the next check due, because a closed channel may have shown a shorter consumer timeout.
  mutating func sessionDidEnd() { nextCheckTime = .past }

  private func reportLongRuns() {
    for task in tasks.all(.running) where !task.isReportedAsLong {
      guard timer.turnTime - task.startTime >= Self.longRunTime else { continue }
      task.isReportedAsLong = true
      environment.report(.longTask(task, runTime: Self.longRunTime))
    }
  }

  /// Requeues the prefetched tasks that another worker could have started by now, and keeps clear of the timeout.
  ///
  /// At the timeout, the broker closes the channel, which orphans all tasks of the queue and not only the late one.
  private func checkDeliveries(against timeout: ConsumerTimeout) {
    let options = environment.options
    let canTimeOut = options.timeoutRemedy(on: sourceBroker.version) != .transaction
    for task in tasks.all({ $0.ackState == .unacked }) {
      let age = timer.turnTime - task.deliveryTime
      switch task.state {
      case .prefetched:
        if age >= timeout.maxPrefetchedWait { settler.release(task) }
      case .running:
        guard options.obeysConsumerTimeout, age >= timeout.warningAge, !task.isReportedAsLong else {
          continue
        }
        task.isReportedAsLong = true
        environment.report(.nearConsumerTimeout(task, limit: timeout.limit))
      case .publishing, .unpublishable:
        if canTimeOut, age >= timeout.maxPublishWait { settler.requeueOriginal(of: task) }
      case .kept:
        if canTimeOut, age >= timeout.maxPublishWait { settler.release(task) }
      case .new, .awaitingClaim, .reporting, .awaitingRedelivery, .settled:
        break
      }
    }
  }
}
