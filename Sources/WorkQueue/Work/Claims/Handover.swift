internal import AMQP

/// Moves a kept delivery from an exiting keeper back to its claimant, although the queue has a backlog.
///
/// The keeper returns the delivery to the head of the queue, and tells the claimant. Beside a backlog, the prefetch of every
/// worker is full, so the claimant makes room, and is then the only worker that can get the task.
struct Handover {
  let tasks: TaskTable
  let scheduler: TaskScheduler
  let settler: Settler
  let keeper: DeliveryKeeper

  /// The keeper's side: puts the withheld tasks of a queue back, once the worker's own tasks are settled.
  ///
  /// Call this before the subscription is cancelled. With a single active consumer, `basic.cancel` would give the next
  /// task to the claimant, whose nack could then change the order.
  func returnTasks(of consumer: Consumer) throws(AMQPError) {
    // No other unacked task may stay in the table when the channel closes.
    let closesChannel: Bool = consumer.returnsByClosingChannel && tasks.unpublishableCount == 0
    var keptTasks: [HeldTask] = []
    for (task, isRecalled) in keeper.withheldTasks(of: consumer.queue) {
      let goesWithChannel: Bool = closesChannel && isRecalled && !task.history.mustNotBeRequeued
      if goesWithChannel { keptTasks.append(task) } else { settler.release(task) }
    }
    guard !keptTasks.isEmpty, tasks.isIdle else { return }
    try consumer.closeChannel()
    // The connection ignores these nacks, because their session has ended.
    for task in keptTasks { settler.requeueOriginal(of: task) }
  }

  /// The claimant's side: lets the broker deliver the claimed tasks that may be ready in a queue.
  func recallTasks(of consumer: Consumer) throws(AMQPError) {
    let queue: TaskQueue = consumer.queue
    let recalledCount: Int = exchange(&queue.recalledCount, with: 0)
    queue.mayHaveClaimedTaskReady = false
    consumer.restartRedeliveryWait()
    guard let freePrefetch = consumer.freePrefetch, freePrefetch < recalledCount else { return }
    let hasMadeRoom: Bool = scheduler.makeRoom(for: recalledCount - freePrefetch, in: queue)
    // The prefetch is full of running tasks, or of deliveries that this worker keeps for a third one.
    if !hasMadeRoom, freePrefetch == 0 { try consumer.renewSubscription() }
  }
}
