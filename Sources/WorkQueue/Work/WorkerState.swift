package import AMQP

/// A snapshot of a worker, for its status line, its metrics and its last message.
package struct WorkerState {
  /// One of the worker's queues, which has its counts of finished tasks, and the numbers of its unfinished tasks.
  package struct QueueState {
    package let taskQueue: TaskQueue
    package let runningCount: Int
    package let prefetchedCount: Int

    package init(taskQueue: TaskQueue, runningCount: Int = 0, prefetchedCount: Int = 0) {
      self.taskQueue = taskQueue
      self.runningCount = runningCount
      self.prefetchedCount = prefetchedCount
    }
  }

  /// The broker of the first connected queue; nil if no queue is connected.
  package let brokerAddress: Address?
  package let runningCount: Int
  package let prefetchedCount: Int
  /// The ready tasks in the worker's queues when they were last counted; nil before the first count.
  package let readyCount: Int?
  /// Up to ten running tasks, in the order of their delivery.
  package var oldestRunningTasks: [HeldTask] = []
  /// How long until the next retry that a drain waits for; nil if the worker waits for none.
  package var timeUntilNextRetry: Duration?
  /// The counts of all queues together.
  package let counts: TaskCounts
  package var queues: [QueueState] = []
  package let uptime: Duration
}
