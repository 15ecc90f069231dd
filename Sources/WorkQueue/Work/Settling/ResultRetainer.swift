internal import AMQP
internal import SystemSupport

/// Looks after the results of orphaned tasks whose redeliveries have not come: which are kept, and what a late redelivery gets.
///
/// The retainer settles nothing. It returns tasks and plans to `Settler`, and keeps the results in `RetainedResults`.
final class ResultRetainer {
  private let environment: WorkerEnvironment
  private let tasks: TaskTable
  private let sourceBroker: SourceBroker
  private let planner: Planner
  private var results: RetainedResults = RetainedResults()

  init(environment: WorkerEnvironment, tasks: TaskTable, sourceBroker: SourceBroker, planner: Planner) {
    self.environment = environment
    self.tasks = tasks
    self.sourceBroker = sourceBroker
    self.planner = planner
  }

  /// Returns whether a task that awaits its redelivery has ended at least `age` ago, and keepers have had time to answer.
  func isRedeliveryOverdue(for task: HeldTask, after age: Duration) -> Bool {
    // An old failure must not outlive a reconnect for long; see `isWorthRetaining(_:)`.
    let searchTime = task.result?.decision == .ack ? max(age, Claim.answerTimeout) : Claim.answerTimeout
    let searchDeadline = task.keeperSearchStart.map { $0 + searchTime } ?? .past
    return environment.timer.isDueOrSchedule(max(task.endTime + age, searchDeadline))
  }

  /// Retains the result of a task that stops awaiting its redelivery, if that result may settle a later one.
  func retainResult(of task: HeldTask) {
    guard let result = task.result, isWorthRetaining(result), let plan = task.plan else { return }
    results.insert(.result(RetainedResult(result, plan: plan)), for: task.delivery, from: task.queue.name)
  }

  /// Records that a result is discarded, because the task's redelivery could not be told apart from an equal task.
  func recordDiscardedResult(ofAnonymous task: HeldTask) {
    if !task.queue.isConsumed { task.queue.discardedResultCount += 1 }
    if hasOutlastedConsumerTimeout(task) {
      results.insert(.anonymous, for: task.delivery, from: task.queue.name)
    }
  }

  /// Makes a held task of a delivery that this worker has run earlier, and returns it with the plan that settles it.
  ///
  /// - Returns: Nil if nothing was retained about the task.
  func restoreTask(for delivery: Delivery, from queue: TaskQueue) -> (task: HeldTask, plan: Plan)? {
    guard let entry = results.removeEntry(for: delivery, from: queue.name) else { return nil }
    let task = HeldTask(delivery, from: queue, at: environment.timer.currentTime())
    tasks.add(task)
    switch entry {
    case .result(let result):
      result.restore(to: task)
      queue.counts.settledAfterRedelivery += 1
      environment.report(.reattached(task, hasEnded: true))
      return (task, result.plan)
    case .anonymous:
      task.needsIdentity = true
      // The recorded starts are cleared, because the task has run to its end without crashing this worker.
      let action = RedeliveryPolicy.decideReplacement(of: task.history, recording: 0)
      return (task, planner.planRun(of: task, after: action))
    }
  }

  /// Returns whether a result may settle a redelivery that comes hours later.
  ///
  /// A success always may. By then, another worker may have parked a failed task, and an operator may have retried it,
  /// which an old failure would undo. So a failure is retained only if the task could otherwise never end.
  private func isWorthRetaining(_ result: AttemptResult) -> Bool {
    switch result.decision {
    case .ack: true
    case .release: false
    case .retry, .requeue, .park, .drop: hasOutlastedConsumerTimeout(result.task)
    }
  }

  private func hasOutlastedConsumerTimeout(_ task: HeldTask) -> Bool {
    task.endTime - task.deliveryTime >= sourceBroker.consumerTimeout.limit
  }
}
