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
}

/// What a drain knows at its exit about the tasks that it leaves.
package struct DrainFindings: Equatable, Sendable {
  /// Whether `--max-time` has ended the run.
  package internal(set) var isTimeUp: Bool = false
  /// The work queues that have retries; this is empty if the drain has not counted them since its last task.
  package internal(set) var retries: [CountedRetries] = []
  /// The registry, which lists the queues of `declare --recreate`; nil unless the drain has run out of tasks.
  package internal(set) var registry: RegistryContents?
}
