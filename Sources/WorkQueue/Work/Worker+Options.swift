package import AMQP
package import SystemSupport

extension Worker {
  /// Which tasks a worker takes, what it does with them, and when it exits.
  package struct Options: Equatable {
    // MARK: Consuming

    /// The work queues, in the order of their priority.
    package var queues: [String] = [""]
    package var consumerTag: String = ""
    /// Whether the worker listens for the requests of `ps`, `cancel` and `pause`.
    package var acceptsControlRequests: Bool = true
    package var declaresMissingQueue: Bool = true
    /// Whether the worker creates nothing, and fails with `notFound`, if none of its queues exists at its start.
    package var needsExistingQueue: Bool = false
    /// The type of a work queue or next queue that the worker creates; nil means the default queue.
    package var newQueueType: QueueType?
    /// The prefetch count of `basic.qos`, where zero means no limit.
    package var prefetch: UInt16 = 1
    /// The `x-priority` of the subscription; the broker delivers to consumers with a higher priority first.
    package var consumerPriority: Int32 = 0
    /// Whether the broker's consumer timeout may take long tasks away (`--obey-consumer-timeout`).
    package var obeysConsumerTimeout: Bool = false
    /// How long the broker may be unreachable after the first connection; nil means no limit.
    package var reconnectTimeout: Duration?

    // MARK: Running tasks

    /// How many processes, or simulated tasks, run at a time (`--jobs`).
    package var concurrency: Int = 1
    /// Whether a task is acked after its run; otherwise (`--no-ack`) it is acked when it starts.
    package var acksAfterRun: Bool = true
    /// Whether the result of each task is written to stdout, which must happen before the task's ack (`--json`).
    package var writesJobLog: Bool = false
    /// The command that does the work; nil means that the work is simulated.
    package var command: Command.Options?
    /// How long simulated work takes for each dot in a task.
    package var timePerDot: Duration = .seconds(1)
    /// The texts in braces that reach the command as they are, and stop the worker if they name a field; see `FieldGuard`.
    package var unreplacedPlaceholders: [String] = []
    /// The maximum rate of starts; nil means no limit.
    package var rate: Throttle.Rate?
    package var outputRouting: OutputRouting = OutputRouting()

    // MARK: Failures

    package var retryPolicy: RetryPolicy = RetryPolicy()
    /// Whether the user has given `--retry-delay`, so that a drain tries the names of its retry queues even if unlisted.
    package var hasGivenRetryDelay: Bool = false
    /// The queue in which tasks are parked; nil means that each work queue has a failed queue of its own.
    package var failedQueue: String?
    /// This machine's name, for the headers of failed tasks.
    package var host: String = ""
    /// After how many failed tasks in a row the worker pauses; nil means never.
    package var failuresBeforePause: Int?
    /// After how many failed attempts the worker stops; nil means never.
    package var maxFailures: Int?
    /// The directory for the files of `CrashMarker`; nil where files would not outlive a crash, as in a container.
    package var crashMarkerDirectory: FilePath?

    // MARK: Reporting and stopping

    /// How often the worker reports its state; nil means never.
    package var progressInterval: Duration?
    /// How often the worker updates the ready count in that state by a passive declare; nil means never.
    package var readyCountInterval: Duration?
    package var limits: RunLimits = RunLimits()
    /// How long running tasks may continue after the first signal; nil means no limit.
    package var gracePeriod: Duration?

    package init() {}

    /// Returns the name of the queue in which the tasks of a work queue are parked.
    package func failedQueue(of queue: String) -> String {
      failedQueue ?? RelatedQueueNames(of: queue).failedQueue
    }

    /// Returns a work queue with the retry queues that the registry lists, and those that these options give.
    ///
    /// The names of the default delays are tried only without a registry, because the broker logs each missing queue.
    /// `usedQueues` are those to which the worker has published, and which it may not have listed yet.
    package func family(of queue: String, registry: RegistryContents?, usedQueues: Set<String> = [])
      -> QueueFamily
    {
      let names: Set<String> = usedQueues.union(registry?.entries[queue] ?? [])
      // The time only matters for the names of delay queues.
      let family: QueueFamily = QueueFamily(
        workQueue: queue,
        retryDelays: registry == nil || hasGivenRetryDelay ? retryPolicy.possibleDelays : [],
        registeredNames: names, now: 0)
      return family.filtered(byRoles: .work, .retry)
    }

    /// Returns how the worker keeps the consumer timeout from taking tasks; nil if it does not, or cannot.
    ///
    /// `version` is nil for a broker other than RabbitMQ.
    func timeoutRemedy(on version: BrokerVersion?) -> ConsumerTimeout.Remedy? {
      guard !obeysConsumerTimeout, let version else { return nil }
      return version.supportsPerConsumerTimeout ? .request : .transaction
    }

    /// Returns warnings about options that do not suit the broker, given as in "RabbitMQ 4.0.5".
    func warnings(forServerVersion serverVersion: String) -> [WorkerEvent] {
      guard let version = BrokerVersion(serverVersion: serverVersion) else { return [] }
      var warnings: [WorkerEvent] = []
      if retryPolicy.mayRequeue, retryPolicy.maxAttempts == 0, version.hasDefaultDeliveryLimit {
        warnings.append(.unlimitedRequeues(serverVersion: serverVersion))
      }
      if obeysConsumerTimeout, let required = requiredConsumerTimeout,
        required > ConsumerTimeout.brokerDefault
      {
        warnings.append(
          .consumerTimeoutTooShort(
            serverVersion: "RabbitMQ \(version.major).\(version.minor)", required: required,
            brokerDefault: ConsumerTimeout.brokerDefault))
      }
      return warnings
    }

    /// The longest time for which these options keep a task unacked; nil without `--timeout`, and with `--no-ack`.
    private var requiredConsumerTimeout: Duration? {
      guard acksAfterRun, let command, let timeout = command.timeout else { return nil }
      return ConsumerTimeout.requiredLimit(
        timeout: timeout, killAfter: command.killAfter, prefetch: Int(limits.limitedPrefetch(prefetch)),
        concurrency: concurrency, requeuesPrefetched: command.mode == .perTask)
    }
  }
}
