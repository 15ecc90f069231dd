internal import CSystem
package import SystemSupport

extension Worker {
  /// Whether this machine is a container, by its root directory, which is an overlay.
  package static var isInContainer: Bool { unsafe csystem_is_overlay("/") }

  /// Which tasks a worker takes, what it does with them, and when it exits.
  package struct Options: Equatable {
    /// The queues to take tasks from: one only while no task waits in those before it.
    package var queues = [""]
    /// The consumer tag.
    package var consumerTag = ""
    /// Whether `ps`, `cancel` and `pause` reach it.
    package var acceptsControlRequests = true
    /// This machine's name, for the headers of failed tasks.
    package var host = ""
    /// Whether a missing queue is created.
    package var declaresMissingQueue = true
    /// Its type then, and that of the queue for answers; nil means the virtual host's default.
    package var newQueueType: DelayQueue.QueueType?
    /// Maximum unacknowledged tasks; 0 means no limit.
    package var prefetch: UInt16 = 1
    /// The broker prefers workers with a higher priority.
    package var consumerPriority: Int32 = 0
    /// Number of tasks to run in parallel.
    package var concurrency = 1
    /// Whether tasks are acknowledged after their end; otherwise when they start.
    package var acksAfterRun = true
    /// The command; nil means faked work.
    package var command: Command.Options?
    /// How long the first task without a final newline waits after its warning; nil means no warning.
    package var missingNewlineDelay: Duration?
    /// How long faked work takes for each dot.
    package var timePerDot = Duration.seconds(1)
    package var retryPolicy = RetryPolicy()
    /// Where the commands' answers go.
    package var outputRouting = OutputRouting()
    /// Where tasks are parked; nil means a queue for each work queue.
    package var failedQueue: String?
    package var limits = RunLimits()
    /// How long running tasks may take after the first signal; nil means no limit.
    package var gracePeriod: Duration?
    /// Maximum rate of starts; nil means no limit.
    package var rate: Throttle.Rate?
    /// After how many failures in a row the worker pauses; nil means never.
    package var failuresBeforePause: Int?
    /// After how many failed attempts the worker stops; nil means never.
    package var maxFailures: Int?
    /// How often the worker reports its state; nil means never.
    package var progressInterval: Duration?
    /// How often the worker asks the broker for the number of waiting tasks; nil means never.
    package var readyCountInterval: Duration?
    /// How long the broker may be unreachable after the first connection; nil means no limit.
    package var reconnectTimeout: Duration?
    /// The directory in which workers leave traces of their death; nil where they would be lost.
    package var crashMarkerDirectory: FilePath?

    package init() {}

    package func failedQueue(of queue: String) -> String { failedQueue ?? "\(queue).failed" }

    /// The options that do not fit the broker with this product and version.
    func warnings(forServerVersion broker: String) -> [WorkerEvent] {
      let version = BrokerVersion(serverVersion: broker)
      var warnings: [WorkerEvent] = []
      if retryPolicy.mayRequeue, retryPolicy.maxAttempts == 0, version?.hasDefaultDeliveryLimit == true {
        warnings.append(.unlimitedRequeues(serverVersion: broker))
      }
      if acksAfterRun, let version, !version.supportsPerConsumerTimeout, let command,
        let timeout = command.timeout
      {
        let prefetch = Int(limits.limitedPrefetch(prefetch))
        let needed = ConsumerTimeout.requiredLimit(
          timeout: timeout, killAfter: command.killAfter, prefetch: prefetch, concurrency: concurrency,
          requeuesPrefetched: command.mode == .perTask)
        let name = "RabbitMQ \(version.major).\(version.minor)"
        if needed > ConsumerTimeout.brokerDefault {
          warnings.append(
            .consumerTimeoutTooShort(
              serverVersion: name, required: needed, brokerDefault: ConsumerTimeout.brokerDefault))
        }
      }
      return warnings
    }
  }
}
