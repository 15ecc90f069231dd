package import AMQP

/// A worker's state.
package struct WorkerState {
  /// The broker that it is connected to; nil when it is not connected.
  package let brokerAddress: Address?
  /// Number of running tasks.
  package let runningCount: Int
  /// Number of tasks received and not started.
  package let prefetchedCount: Int
  /// Number of tasks waiting in the queue, when last counted; nil before.
  package let readyCount: Int?
  /// The running tasks that were started first, at most ten.
  package var oldestRunningTasks: [HeldTask] = []
  /// When the next retry is due that the worker waits for; nil when it waits for none.
  package var timeUntilNextRetry: Duration?
  package let counts: TaskCounts
  /// A queue with its results, and how many of its tasks run, and were received and not started.
  package typealias QueueState = (results: TaskQueue, running: Int, prefetched: Int)
  package var queues: [QueueState] = []
  /// The time since its start.
  package let uptime: Duration
}
