package import AMQP

/// The retries of one work queue that a drain has counted, whoever has scheduled them.
package struct CountedRetries: Equatable, Sendable {
  package let queue: String
  package let count: Int
  /// Whether the queue has another consumer, to which the retries then belong.
  package let hasOtherConsumer: Bool
}

/// Why a drain cannot find out whether tasks are left.
package enum DrainObstacle: Equatable, Sendable {
  /// Another client has the `ReadingLock` of this queue.
  case reader(queue: String)
  /// The broker has neither responded nor refused.
  case noAnswer(AMQPError)
  /// This queue still counts the consumer of a connection that the drain has lost; see `ConsumerCensus`.
  case oldConnection(queue: String)

  /// How long a drain waits for the broker to give up a connection, which takes 90 s with the default heartbeats.
  package static let oldConnectionTimeout: Duration = .seconds(180)
}

/// All that decides the exit code and the last line of a worker that has stopped in an orderly way.
package struct RunFindings: Equatable, Sendable {
  /// Which of the `RunLimits` has ended a run, as far as that matters for the work that is left.
  package enum Ending: Sendable {
    /// A drain has found its queues empty.
    case emptyQueues
    case idleTimeout
    /// `--max-time` is up, although tasks may be waiting.
    case timeUp
  }

  // MARK: Found by the worker

  package var reason: StopReason
  package var counts: TaskCounts
  package var ending: Ending?
  /// The tasks that this worker has rejected for `--retry-by broker`, and that have not come back to it.
  package var brokerRetryCount: Int = 0
  /// This worker's retries that were due when it stopped with tasks left, by the name of their work queue.
  ///
  /// Each of them either waits in that queue, or has gone to another worker.
  package var overdueRetries: [String: Int] = [:]
  /// The due retries of a drain that has been alone, which are in no queue's count, and have not come back.
  package var missingRetryCount: Int = 0
  /// The queues that may still count the consumer of a connection that the drain has lost.
  package var queuesWithOldConnection: [String] = []
  /// The work queues that have retries; this is empty if the drain has not counted them since its last task.
  package var countedRetries: [CountedRetries] = []
  /// The registry, which lists the queues of `declare --recreate`; nil unless the drain has run out of tasks.
  package var registry: RegistryContents?

  // MARK: Counted after the worker has disconnected

  /// The queues of a drain that `--max-time` has ended; nil if they could not be counted.
  package var queuesAtTimeUp: [FamilySnapshot]? = []
  /// Why the queues of `overdueRetries` could not be counted; after a count, only those with ready tasks are left there.
  package var overdueCountError: String?
  /// The places in which `declare --recreate` may have put tasks aside, as phrases for the user.
  package var placesOfStrandedTasks: [String] = []

  /// Whether the worker has stopped because it got no more tasks.
  package var hasRunOutOfTasks: Bool { ending == .emptyQueues || ending == .idleTimeout }
}
