package import AMQP

/// A worker's state.
package struct WorkerState {
  /// The broker that it is connected to; nil when it is not connected.
  package let address: Address?
  /// Number of running tasks.
  package let running: Int
  /// Number of tasks received and not started.
  package let prefetched: Int
  /// Number of tasks waiting in the queue, when last counted; nil before.
  package let waiting: Int?
  /// The running tasks that were started first, at most ten.
  package var oldest: [HeldTask] = []
  /// When the next retry is due that the worker waits for; nil when it waits for none.
  package var nextRetry: Duration?
  package let counts: TaskCounts
  /// A queue with its results, and how many of its tasks run, and were received and not started.
  package typealias Source = (results: TaskQueue, running: Int, prefetched: Int)
  package var queues: [Source] = []
  /// The time since its start.
  package let uptime: Duration
}
