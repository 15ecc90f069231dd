/// The tasks that a batch runner or a resident runner has accepted, and that no process has.
struct UnassignedTasks {
  var batches: BatchQueue
  /// Takes the results of tasks, which the scheduler then settles.
  private let log: AttemptLog
  /// Whether the worker stops, so that tasks that come back from a process are requeued instead of started again.
  private var isReleasing: Bool = false

  init(batches: BatchQueue, log: AttemptLog) {
    self.batches = batches
    self.log = log
  }

  /// Takes back tasks that a process has not finished, to start them before all others; they restart in batches of at
  /// most half their number.
  ///
  /// Cancelled tasks end instead. So do orphaned tasks, because the broker redelivers them anyway.
  mutating func putBack(_ tasks: [HeldTask]) {
    for task in tasks where task.isCancelled { log.recordEndingNow(.cancelled, for: task) }
    let uncancelled = tasks.filter { !$0.isCancelled }
    var tasksToRestart: [HeldTask] = []
    for task in uncancelled {
      if isReleasing || task.isOrphaned {
        log.recordWithoutRun(.interrupted, for: task)
      } else {
        tasksToRestart.append(task)
      }
    }
    batches.insert(tasksToRestart, batchSize: (uncancelled.count + 1) / 2)
  }

  /// Ends the tasks of a queue as interrupted, so that they are requeued; nil selects all queues.
  mutating func release(of queue: TaskQueue?) {
    end(with: .interrupted) { queue == nil || $0.queue === queue }
  }

  /// Ends a task as cancelled, if it is here.
  mutating func cancel(_ task: HeldTask) {
    end(with: .cancelled) { $0 === task }
  }

  /// Ends the matching tasks without a run.
  mutating func end(with runResult: RunResult, where predicate: (HeldTask) -> Bool = { _ in true }) {
    for task in batches.remove(where: predicate) { log.recordWithoutRun(runResult, for: task) }
  }

  /// Stops waiting for batches to fill; with `releasing`, the tasks are requeued instead of started.
  mutating func close(releasing: Bool) {
    batches.stopFilling()
    guard releasing else { return }
    isReleasing = true
    release(of: nil)
  }
}
