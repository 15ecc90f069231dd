internal import AMQP
internal import WorkQueue

/// The properties that the options of `workq declare` request for a queue.
struct QueueSettings: Equatable {
  /// The queue to which tasks are dead-lettered (`--dead-letter`).
  struct DeadLetterTarget: Equatable {
    /// The name that the user has given, or nil for each queue's own failed queue.
    var name: String?

    func queue(for queue: String) -> String { name ?? RelatedQueueNames(of: queue).failedQueue }
  }

  private static let defaultMaxRetryDelayMilliseconds: Int64 = 3_600_000

  /// Whether `--durable` was given; a queue is durable without it, too, unless it is transient.
  var isDurable: Bool = false
  /// Whether `--transient` was given.
  var isTransient: Bool = false
  var isAutoDelete: Bool = false
  /// The queue arguments that have their own options, in any order.
  var arguments: FieldTable = FieldTable()
  var deadLetter: DeadLetterTarget?
  /// The queue arguments of `--arg`, which take precedence over `arguments`.
  var extraArguments: [FieldTable.Entry] = []

  /// The value of `--type`.
  var type: QueueType? { arguments.queueType }

  /// Whether a new queue with these properties belongs in the registry, as a work queue that stays.
  var isWorthListing: Bool {
    guard let queue = declaration(named: "") else { return true }
    return !queue.isTemporary && queue.arguments.queueType != .stream
  }

  /// Refuses properties that contradict each other or the queue's type.
  func validate() throws(UsageError) {
    try validateRetryOptions()
    guard let type, type != .classic else { return }
    try throwUsageError(
      if: isTransient, reason: "a \(type.rawValue) queue is always durable: leave out --transient")
    try throwUsageError(
      if: isAutoDelete, reason: "a \(type.rawValue) queue cannot be deleted automatically",
      advice: "use --expires")
  }

  private func validateRetryOptions() throws(UsageError) {
    let hasMinDelay = arguments["x-delayed-retry-min"] != nil
    let hasMaxDelay = arguments["x-delayed-retry-max"] != nil
    guard hasMinDelay || hasMaxDelay else { return }
    try throwUsageError(
      if: type != nil && type != .quorum, reason: "only quorum queues can delay retries",
      advice: "leave out --type")
    try throwUsageError(if: !hasMinDelay, reason: "--retry-max-delay needs --retry-delay")
  }

  /// Returns the requested declaration, or nil if no option sets a property, so that any existing queue is accepted.
  func declaration(named name: String) -> Queue? {
    var requested = arguments
    if let deadLetter {
      requested["x-dead-letter-exchange"] = .text("")
      requested["x-dead-letter-routing-key"] = .text(deadLetter.queue(for: name))
    }
    if case .int64(let minDelay) = requested["x-delayed-retry-min"] {
      // With this type, the queue delays a task after `basic.reject`, but not after a `basic.nack` that releases it.
      requested["x-delayed-retry-type"] = .text("failed")
      var maxDelay = Self.defaultMaxRetryDelayMilliseconds
      if case .int64(let value) = requested["x-delayed-retry-max"] { maxDelay = value }
      // The maximum is raised to the first delay, as it is for the same options of `workq work`.
      requested["x-delayed-retry-max"] = .int64(max(minDelay, maxDelay))
    }
    var queue = Queue(name: name)
    queue.isDurable = !isTransient
    queue.isAutoDelete = isAutoDelete
    for (property, _) in Self.optionsByProperty { queue.arguments[property] = requested[property] }
    for argument in extraArguments { queue.arguments[argument.name] = argument.value }
    let setsProperty = isDurable || queue != Queue(name: name)
    return setsProperty ? queue : nil
  }

  /// Returns the options as a request for a work queue; `preferredType` is the value of WORKQ_QUEUE_TYPE.
  func request(named name: String, preferredType: QueueType?) -> WorkQueueRequest {
    WorkQueueRequest(
      declaration(named: name) ?? Queue(name: name), preferredType: preferredType,
      hasRawArguments: !extraArguments.isEmpty,
      hasLengthOption: Queue.lengthLimits.contains { arguments[$0] != nil })
  }
}

// MARK: Names and values of the options

extension QueueSettings {
  static let types: [String] = [QueueType.classic, .quorum, .stream].map(\.rawValue)
  static let overflowModes: [String] = ["drop-head", "reject-publish"]

  /// The option for each property and argument, in the order that the arguments have in `queue.declare`.
  private static let optionsByProperty: KeyValuePairs<String, String> = [
    "durable": "--durable",
    "auto_delete": "--auto-delete",
    "x-queue-type": "--type",
    "x-max-length": "--max-length",
    "x-max-length-bytes": "--max-bytes",
    "x-overflow": "--overflow",
    "x-message-ttl": "--message-ttl",
    "x-expires": "--expires",
    "x-dead-letter-exchange": "--dead-letter",
    "x-dead-letter-routing-key": "--dead-letter",
    "x-max-priority": "--max-priority",
    "x-delivery-limit": "--delivery-limit",
    "x-single-active-consumer": "--single-active-consumer",
    "x-consumer-timeout": "--consumer-timeout",
    "x-delayed-retry-type": "--retry-delay",
    "x-delayed-retry-min": "--retry-delay",
    "x-delayed-retry-max": "--retry-max-delay",
  ]

  /// Returns the option that sets an argument or property, or nil if only `--arg` can set it.
  static func option(for property: String) -> String? {
    optionsByProperty.first { $0.key == property }?.value
  }
}

extension OptionValue {
  /// Returns a setter for an option whose value must be a valid name for a queue.
  static func queue(_ set: @escaping (inout Settings, String) -> Void) -> Setter {
    { (settings, value) throws(UsageError) in
      if let reason = QueueName.validationError(for: value) { throw UsageError(reason) }
      set(&settings, value)
    }
  }
}
