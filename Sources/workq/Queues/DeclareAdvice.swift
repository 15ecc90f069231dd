internal import AMQP
internal import WorkQueue

/// Warnings about options of `declare` that have another effect than their user expects.
enum DeclareAdvice {
  /// The delivery limit that is as good as none, because a worker that exits every minute needs two years to reach it.
  fileprivate static let unreachableDeliveryLimit: Int64 = 1_000_000

  /// Returns a warning if the only name on the command line was taken as the value of `--dead-letter`.
  static func deadLetterOperandWarning(for settings: Settings) -> String? {
    guard let name = settings.layout.detachedValues["dead-letter"]?.text, !settings.hasExplicitQueue else {
      return nil
    }
    return "declaring '\(ConnectionSettings.defaultQueue)', because '\(name)' is the value of --dead-letter"
  }

  /// Returns a note if `--type quorum` has found a work queue with the default queue's safeguards.
  static func sharingNote(for requested: Queue, acceptedAs accepted: Queue) -> String? {
    guard requested.arguments.queueType == .quorum, accepted != requested,
      !RelatedQueueNames.isFailedQueue(requested.name)
    else { return nil }
    return
      "'\(requested.name)' has further arguments as safeguards, so other clients cannot declare it with only this type "
      + "(to share it, add --recreate)"
  }

  /// Returns a warning if `--recreate` ends dead-lettering, or takes safeguards of the default queue or a failed queue away.
  static func lostSafeguardsWarning(replacing old: Queue, by new: Queue) -> String? {
    let deadLetterLoss: String? = lostDeadLetterOption(replacing: old, by: new).map {
      "loses its \($0), so the broker discards the tasks that would have become dead letters (to keep them, add that again)"
    }
    let losses: [String] = [lostSafeguards(replacing: old, by: new), deadLetterLoss].compactMap(\.self)
    return losses.isEmpty
      ? nil : "with these options, '\(new.name)' \(losses.joined(separator: ", and "))"
  }

  /// Returns the options by which the old queue dead-letters its tasks, if the new queue lacks the exchange or the key.
  static func lostDeadLetterOption(replacing old: Queue, by new: Queue) -> String? {
    let names: [String] = ["x-dead-letter-exchange", "x-dead-letter-routing-key"]
    guard let exchange = old.arguments[names[0]]?.text,
      names.contains(where: { old.arguments[$0] != nil && new.arguments[$0] == nil })
    else { return nil }
    guard exchange.isEmpty else {
      let assignments: [String] = names.compactMap { name in old.arguments[name]?.text.map { "\(name)=\($0)" }
      }
      return assignments.map { "--arg \(Quoted.escaped(Quoted.shellWord($0)))" }.joined(separator: " ")
    }
    // A long name can hide the routing key.
    guard let target = old.arguments[names[1]]?.text, target != RelatedQueueNames(of: old.name).failedQueue
    else { return "--dead-letter" }
    return "--dead-letter=\(Quoted.escaped(Quoted.shellWord(target)))"
  }

  private static func lostSafeguards(replacing old: Queue, by new: Queue) -> String? {
    guard old.arguments.queueType != .classic, old.hasNoDeliveryLimit || old.refusesWhenFull else {
      return nil
    }
    var dangers: [String] = []
    if new.arguments.queueType != .quorum {
      dangers.append("if the power fails")
    } else if old.hasNoDeliveryLimit, !new.hasNoDeliveryLimit {
      dangers.append("if they are requeued too often")
    }
    if old.refusesWhenFull, !new.refusesWhenFull { dangers.append("if it becomes full") }
    guard !dangers.isEmpty else { return nil }
    return
      "can lose tasks \(dangers.joined(separator: " or ")) (see THE DEFAULT QUEUE in 'man workq-queues')"
  }

  /// Returns the warning about a quorum queue with `x-expires`.
  ///
  /// A worker that takes no tasks from a queue has no consumer on it. Its passive declares restart the expiry timer
  /// of a classic queue, but not the timer of a quorum queue. This was seen on RabbitMQ 3.10, 4.0 and 4.3; see
  /// `LastHopTests`.
  static func expiryWarning(forQuorumQueue name: String) -> String {
    "'\(name)' is a quorum queue with --expires: the broker deletes it with its tasks even while its workers "
      + "are only paused or busy with another queue (to keep the tasks, create it without --expires, or with "
      + "--type classic)"
  }

  /// Returns the warning that applies if a queue with a length limit and `reject-publish` is a classic queue.
  ///
  /// The type quorum alone is no cure, because a full queue refuses the copies that keep tasks from its delivery limit.
  static func restartWarning(ifClassic queue: Queue) -> String? {
    guard rejectsWithoutDeadLetters(queue) else { return nil }
    return
      "despite reject-publish, the classic queue '\(queue.name)' drops its oldest tasks if it is full when the "
      + "broker restarts while tasks run (to keep them, create it with --dead-letter)"
  }

  /// Returns the warning that applies if a new queue with a length limit and `reject-publish` is a quorum queue.
  static func refusedCopyWarning(ifQuorum queue: Queue, on version: BrokerVersion?) -> String? {
    guard rejectsWithoutDeadLetters(queue), version?.hasDefaultDeliveryLimit == true else { return nil }
    guard !queue.hasNoDeliveryLimit else { return nil }
    return
      "despite reject-publish, the quorum queue '\(queue.name)' can drop tasks at its delivery limit, because it refuses "
      + "the workers' copies of them while it is full (to keep them, create it with --dead-letter)"
  }

  private static func rejectsWithoutDeadLetters(_ queue: Queue) -> Bool {
    queue.hasLengthLimit && queue.refusesWhenFull && queue.arguments["x-dead-letter-exchange"] == nil
  }

  /// Returns a warning if a new queue drops its oldest tasks, although the user has not said `--overflow drop-head`.
  static func dropHeadWarning(forNew queue: Queue) -> String? {
    guard queue.dropsTasksByDefault else { return nil }
    return
      "with these options, '\(queue.name)' drops its oldest tasks when it is full (to keep them, create it with "
      + "--dead-letter; to refuse new tasks, with --overflow reject-publish)"
  }

  /// Returns a warning if a new queue discards tasks because of a limit of 0, which means "no limit" for `--prefetch`.
  static func zeroLimitWarning(forNew queue: Queue) -> String? {
    let arguments = queue.arguments
    guard arguments["x-dead-letter-exchange"] == nil, arguments.queueType != .stream else { return nil }
    // A full queue that rejects a task makes `publish` fail, so that task is not discarded.
    let dropsWhenFull = (arguments["x-overflow"]?.text ?? "drop-head") == "drop-head"
    let limits = ["x-message-ttl"] + (dropsWhenFull ? Queue.lengthLimits : [])
    let zeroLimit = limits.first { arguments[$0]?.integer == 0 }
    guard let option = zeroLimit.flatMap(QueueSettings.option) else { return nil }
    return
      "with \(option) 0, '\(queue.name)' discards each task that no worker takes at once (for no limit, create it "
      + "without \(option))"
  }

  /// Returns a warning if the declaration of an existing queue has a consumer timeout that only a policy could set.
  static func consumerTimeoutWarning(forExisting queue: Queue, in vhost: String, on version: BrokerVersion)
    -> String?
  {
    guard version.supportsPerQueueConsumerTimeout, !version.comparesQueueConsumerTimeout,
      let milliseconds = queue.arguments["x-consumer-timeout"]?.integer
    else { return nil }
    let pattern = queue.name.map { #"\^$.|?*+()[]{}"#.contains($0) ? "\\\($0)" : "\($0)" }.joined()
    let command = [
      "rabbitmqctl", "set_policy", "-p", vhost, "--apply-to", "queues", "timeout-\(queue.name)",
      "^\(pattern)$",
      #"{"consumer-timeout":\#(milliseconds)}"#,
    ]
    return
      "RabbitMQ \(version.major).\(version.minor) neither changes nor compares the --consumer-timeout of '\(queue.name)', "
      + "which exists (if it has a policy, see 'Add a policy later' in docs/production.md; "
      + "otherwise, use a policy: \(command.map { Quoted.shellWord($0) }.joined(separator: " ")))"
  }

  /// Returns a warning for each property that the broker ignores, or that unexpectedly hangs the queue or loses tasks.
  static func warnings(for queue: Queue, on version: BrokerVersion) -> [String] {
    ignoredOptionWarnings(for: queue, on: version) + hangWarnings(for: queue, on: version)
      + taskLossWarnings(for: queue)
  }

  /// Returns a warning if delayed retries can exceed the length limit of a queue that drops its head.
  ///
  /// Such a queue finds no task to drop, and tries again for ever (`rabbit_fifo:evaluate_limit0`; seen on RabbitMQ 4.3.6).
  /// `LimitAdviceTests` tests only the warning, because the queue does not recover even after a restart.
  private static func hangWarnings(for queue: Queue, on version: BrokerVersion) -> [String] {
    guard queue.arguments["x-delayed-retry-type"] != nil, version.supportsDelayedRetry else { return [] }
    guard queue.hasLengthLimit, !queue.refusesWhenFull else { return [] }
    return [
      "with --retry-delay, a length limit and drop-head, the queue hangs for good once its delayed retries exceed "
        + "the limit, unless a policy sets reject-publish (to prevent that, create it with --overflow "
        + "reject-publish --dead-letter)"
    ]
  }

  private static func taskLossWarnings(for queue: Queue) -> [String] {
    var warnings: [String] = []
    if queue.isAutoDelete {
      warnings.append(
        "with --auto-delete, the broker deletes the queue with its tasks even when its last worker is only "
          + "paused, throttled or busy with another queue")
    }
    let arguments = queue.arguments
    guard arguments["x-dead-letter-exchange"] == nil else { return warnings }
    // Workers replace a task with a fresh copy before it can reach a higher limit. The advised limit is higher still,
    // because only from that count on does a worker wait for a copy that an alarm blocks.
    let lowestSafeLimit = Int64(RedeliveryPolicy.lowestSafeDeliveryLimit)
    let advisedLimit = DeliveryLimitGuard.criticalDeliveryCount
    if case .int64(let limit) = arguments["x-delivery-limit"], (0..<lowestSafeLimit).contains(limit) {
      warnings.append(
        "with --delivery-limit \(limit), lost connections and killed workers can make the broker drop a task "
          + "that has never failed (to keep it, add --dead-letter, or use a limit of \(advisedLimit) or more)"
      )
    }
    return warnings
  }

  private static func ignoredOptionWarnings(for queue: Queue, on version: BrokerVersion) -> [String] {
    func warning(about option: String, minVersion: String) -> String {
      "RabbitMQ \(version.major).\(version.minor) ignores \(option), which needs \(minVersion) or later"
    }
    var warnings: [String] = []
    if queue.arguments["x-consumer-timeout"] != nil, !version.supportsPerQueueConsumerTimeout {
      warnings.append(warning(about: "--consumer-timeout", minVersion: "3.12"))
    }
    if queue.arguments["x-delayed-retry-type"] != nil, !version.supportsDelayedRetry {
      warnings.append(warning(about: "--retry-delay", minVersion: "4.3"))
    }
    return warnings
  }
}

extension Queue {
  /// Whether the delivery limit is out of reach, or is turned off by a negative value.
  fileprivate var hasNoDeliveryLimit: Bool {
    arguments["x-delivery-limit"]?.integer.map { $0 < 0 || $0 >= DeclareAdvice.unreachableDeliveryLimit }
      == true
  }
}

extension Failure {
  /// Explains that a queue exists with other properties than its declaration has.
  ///
  /// `existingType` is nil if the broker does not reveal the queue's type.
  init(_ difference: QueueDifference, of queue: Queue, existingType: QueueType?, at location: String) {
    let type: QueueType? = queue.arguments.queueType
    let conversion: String =
      switch existingType {
      case _ where type == .stream || DelayQueue(name: queue.name) != nil: ""
      case .stream: ""
      case .quorum where type == nil && difference.name == "--type": "add --type quorum; "
      case _ where difference.name.hasPrefix("--retry-") && difference.isSet: "to change it, use a policy; "
      case .classic where type == nil: "to change it, add --recreate, and to keep its type, --type classic; "
      default: "to change it, add --recreate; "
      }
    self.init(
      .configuration,
      message: "\(location): queue '\(queue.name)' exists with other properties: its \(difference.name) is "
        + "\(difference.value) (\(conversion)to use it as it is: workq declare \(Quoted.queueArgument(queue.name)))"
    )
  }

  /// Explains that a declaration with `--arg` lacks a safeguard of the existing default queue.
  init(rawArguments names: [String], forDefaultQueue queue: Queue, at location: String) {
    let options: [String] = names.compactMap(QueueSettings.option)
    // An option is not offered as a replacement, because it may take another unit or range than its argument.
    let change: String =
      options.count == names.count
      ? "leave out --arg, and see \(options.joined(separator: " and ")) in 'workq declare --help'"
      : "to replace the queue, state a --type that supports the argument, and add --recreate"
    self.init(
      .configuration,
      message:
        "\(location): queue '\(queue.name)' exists with the default queue's safeguards, which --arg leaves out "
        + "(\(change); to use it as it is: workq declare \(Quoted.queueArgument(queue.name)))")
  }

  /// Explains why the broker refuses to create a queue, such as a property that its type does not have.
  init(declareError error: AMQPError, at location: String) {
    guard case .invalidProperty(let property) = error.reason, error.kind == .preconditionFailed else {
      self.init(error, at: location)
      return
    }
    let option = QueueSettings.option(for: property).map { " (\($0))" } ?? ""
    let hint = Self.remediesByProperty[property].map { " (\($0))" } ?? ""
    self.init(
      .configuration,
      message: "\(location): \(error.fullDescription): queues of this type do not support "
        + "\(property)\(option), or not this value\(hint)")
  }

  /// The advice for the properties that only one type of queue supports, by their names in the broker's refusal.
  private static let remediesByProperty: [String: String] = [
    "x-max-priority":
      "for a quorum queue of RabbitMQ 4, leave it out, and publish with --priority 5 or more; otherwise, use --type classic",
    "auto-delete": "use --type classic", "non-durable": "use --type classic",
    "x-delivery-limit": "use --type quorum", "x-delayed-retry-type": "use --type quorum",
    "x-delayed-retry-min": "use --type quorum", "x-delayed-retry-max": "use --type quorum",
  ]
}
