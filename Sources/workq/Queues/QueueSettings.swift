internal import AMQP
internal import WorkQueue

/// The requested properties of a queue.
struct QueueSettings: Equatable {
  /// Where tasks are dead-lettered to: a named queue, or each queue's failed queue.
  struct DeadLetterTarget: Equatable {
    var name: String?

    func queue(for queue: String) -> String { name ?? "\(queue).failed" }
  }

  /// Whether `--durable` and `--transient` were given.
  var isDurable = false
  var isTransient = false
  var isAutoDelete = false
  /// Those that have options, in any order.
  var arguments = FieldTable()
  var deadLetter: DeadLetterTarget?
  /// Those of `--arg`, which take precedence.
  var extraArguments: [FieldTable.Entry] = []

  var type: String? { arguments["x-queue-type"]?.text }

  func validate() throws(UsageError) {
    try validateRetryOptions()
    guard let type, type != "classic" else { return }
    try throwUsageError(if: isTransient, reason: "a \(type) queue is always durable: leave out --transient")
    try throwUsageError(
      if: isAutoDelete, reason: "a \(type) queue cannot be deleted automatically", advice: "use --expires")
  }

  private func validateRetryOptions() throws(UsageError) {
    let (first, longest) = (arguments["x-delayed-retry-min"], arguments["x-delayed-retry-max"])
    guard first != nil || longest != nil else { return }
    try throwUsageError(
      if: type != "quorum", reason: "only quorum queues can delay retries", advice: "add --type quorum")
    try throwUsageError(if: first == nil, reason: "--retry-max-delay needs --retry-delay")
  }

  /// The requested queue; nil without options about properties.
  func declaration(named name: String) -> Queue? {
    var given = arguments
    if let deadLetter {
      given["x-dead-letter-exchange"] = .text("")
      given["x-dead-letter-routing-key"] = .text(deadLetter.queue(for: name))
    }
    if case .int64(let first) = given["x-delayed-retry-min"] {
      // Only rejected tasks are delayed, not requeued ones.
      given["x-delayed-retry-type"] = .text("failed")
      var longest: Int64 = 3_600_000
      if case .int64(let value) = given["x-delayed-retry-max"] { longest = value }
      // As in a worker's retries.
      given["x-delayed-retry-max"] = .int64(max(first, longest))
    }
    var queue = Queue(name: name)
    (queue.isDurable, queue.isAutoDelete) = (!isTransient, isAutoDelete)
    for (argument, _) in Self.optionsByProperty { queue.arguments[argument] = given[argument] }
    for argument in extraArguments { queue.arguments[argument.name] = argument.value }
    return isDurable || queue != Queue(name: name) ? queue : nil
  }
}

/// The options for an existing queue.
extension QueueSettings {
  static let types = ["classic", "quorum", "stream"]
  static let overflowModes = ["drop-head", "reject-publish"]

  /// The properties and arguments that options set, in the order in which they are declared.
  private static let optionsByProperty = [
    ("durable", "--durable"), ("auto_delete", "--auto-delete"), ("x-queue-type", "--type"),
    ("x-max-length", "--max-length"), ("x-max-length-bytes", "--max-bytes"), ("x-overflow", "--overflow"),
    ("x-message-ttl", "--message-ttl"), ("x-expires", "--expires"),
    ("x-dead-letter-exchange", "--dead-letter"), ("x-dead-letter-routing-key", "--dead-letter"),
    ("x-max-priority", "--max-priority"), ("x-delivery-limit", "--delivery-limit"),
    ("x-single-active-consumer", "--single-active-consumer"), ("x-consumer-timeout", "--consumer-timeout"),
    ("x-delayed-retry-type", "--retry-delay"), ("x-delayed-retry-min", "--retry-delay"),
    ("x-delayed-retry-max", "--retry-max-delay"),
  ]

  /// The option for an argument or property; nil if only `--arg` can set it.
  static func option(for property: String) -> String? { optionsByProperty.first { $0.0 == property }?.1 }
}

extension OptionValue {
  /// For an option that names a queue.
  static func queue(_ set: @escaping (inout Settings, String) -> Void) -> Setter {
    { (settings, value) throws(UsageError) in
      if let objection = QueueName.validationError(for: value) { throw UsageError(objection) }
      set(&settings, value)
    }
  }
}

/// How the other queues of a work queue are found: AMQP cannot list queues.
struct QueueFamilySettings: Equatable {
  private var retryPolicy = RetryPolicy()
  private(set) var delays: [Duration] = []
  /// nil means the work queue's name and ".failed".
  private(set) var failedQueue: String?

  /// The queue with its waiting queues and its failed queue, those of the list among them.
  func family(of queue: String, registeredNames listed: Set<String> = []) -> QueueFamily {
    var retries = retryPolicy
    retries.maxDelay = max(retries.maxDelay, retries.initialDelay)
    // One that is named takes the place of others.
    let listed = failedQueue == nil ? listed : listed.filter { DelayQueue(name: $0) != nil }
    return QueueFamily(
      workQueue: queue, retryDelays: retries.possibleDelays, delays: delays, failedQueue: failedQueue,
      registeredNames: listed,
      now: WallClock.secondsSince1970)
  }

  /// Warns if `--failed-queue` names a missing queue: that can be a slip.
  func warnIfFailedQueueIsMissing(on link: Connection, console: Console) throws(AMQPError) {
    guard let failedQueue, try link.status(ofQueue: failedQueue) == nil else { return }
    console.warning("there is no queue '\(failedQueue)'; workers create it when they park the first task")
  }
}

extension QueueFamilySettings {
  /// workq-queues(7) explains them for all subcommands.
  static let optionGroupTitle = "Names of other queues"

  /// Which queues belong to a work queue.
  static var optionGroup: OptionGroup {
    optionGroup(with: [failedQueueOption] + retryOptions + [delayOption])
  }

  static func optionGroup(with options: [Option]) -> OptionGroup {
    OptionGroup(
      title: optionGroupTitle,
      introduction: "Repeat the settings of the queue's workers; see workq-queues(7).",
      options: options)
  }

  static var retryOptions: [Option] {
    [
      .value(
        "retry-delay", valueName: "duration", common: true, default: "10s",
        summary: "The workers' delay before the first retry",
        apply: OptionValue.duration { $0.queueFamily.retryPolicy.initialDelay = $1 }),
      .value(
        "retry-max-delay", valueName: "duration", common: true, default: "1h",
        summary: "The --retry-max-delay of the queue's workers",
        apply: OptionValue.duration { $0.queueFamily.retryPolicy.maxDelay = $1 }),
    ]
  }

  static var failedQueueOption: Option {
    .value(
      "failed-queue", valueName: "name", common: true, summary: "Queue with the parked tasks",
      details: "The default is `QUEUE.failed`.",
      apply: OptionValue.queue { $0.queueFamily.failedQueue = $1 })
  }

  private static var delayOption: Option {
    .value(
      "delay", valueName: "duration", repeats: true, common: true,
      summary: "A delay that tasks were published with",
      details: "Can be repeated.", apply: OptionValue.duration { $0.queueFamily.delays.append($1) })
  }
}
