internal import AMQP
internal import SystemSupport
internal import WorkQueue

/// The options of `workq publish`, some of which `workq call` shares.
struct PublishSettings: Equatable {
  /// Whether the command waits for the completions of its tasks (`--wait`), and for how long.
  enum CompletionWait: Equatable {
    case disabled
    case unlimited
    /// The command stops waiting when this time has passed since its start, but not before all tasks are published.
    case limited(Duration)

    /// The time limit, if there is one.
    var timeout: Duration? {
      guard case .limited(let timeout) = self else { return nil }
      return timeout
    }
  }

  private static let defaultRetryTimeoutWhileWaiting: Duration = .seconds(60)

  var input: InputSettings = InputSettings()
  var properties: Message.Properties = Message.Properties()
  var delay: Duration?
  /// The exchange of `--exchange`, or nil to publish to the queue through the default exchange.
  var exchange: String?
  var routingKey: String?
  var declaresMissingQueue: Bool = true
  var usesConfirms: Bool = true
  var confirmTimeout: Duration = .seconds(30)
  /// The value of `--retry-for`, if that option was given.
  var explicitRetryTimeout: Duration?
  /// The number of ready tasks at which nothing is published (`--unless-waiting`).
  var skipThreshold: UInt32?
  /// The period within which a task is skipped if an equal task was published (`--once-per`).
  var deduplicationPeriod: Duration?
  /// The bytes that are compared instead of the body to find an equal task (`--once-key`).
  var deduplicationKey: [UInt8]?
  var printsID: Bool = false
  var completionWait: CompletionWait = .disabled
  var spool: SpoolSettings = SpoolSettings()

  /// How long to keep trying after temporary errors.
  ///
  /// The default is zero, except with `--wait`, because a user who waits for workers can wait for a broker, too.
  var retryTimeout: Duration {
    if let explicitRetryTimeout { return explicitRetryTimeout }
    return completionWait == .disabled ? .zero : Self.defaultRetryTimeoutWhileWaiting
  }

  /// The limit of `--unless-waiting` as it is applied.
  ///
  /// A limit of 0 counts as 1, because otherwise nothing would ever be published.
  var readyCountLimit: Int { Int(max(1, skipThreshold ?? 1)) }

  /// Whether tasks are delayed, which they are not with `--delay 0`.
  var hasDelay: Bool { (delay ?? .zero) > .zero }
}

/// The options for the spool, which stores tasks on disk while the broker is unreachable.
struct SpoolSettings: Equatable {
  var isEnabled: Bool = false
  /// The directory that the user has named, or nil for the default directory of the broker.
  var directory: FilePath?
  /// Whether only the spooled tasks are published (`--flush-spool`).
  var onlyFlushes: Bool = false

  /// The directory of the default spools of all brokers, or nil if there is no home directory.
  static var defaultParent: FilePath? { Environment.stateDirectory.map { $0 + "/workq/spool" } }

  /// Returns the named directory, or else the default directory for this broker.
  ///
  /// The path of the default directory is empty if there is no home directory.
  func location(for address: Address) -> SpoolLocation {
    let name = Spool.directoryName(for: address)
    return SpoolLocation(directory ?? Self.defaultParent.map { $0 + "/\(name)" } ?? "")
  }
}

extension Settings {
  /// Enables the spool in this directory, or in the default directory if `directory` is nil.
  mutating func enableSpool(directory: String?) throws(UsageError) {
    publish.spool.isEnabled = true
    guard let directory else { return }
    guard !directory.isEmpty else { throw UsageError("the directory's name is empty") }
    publish.spool.directory = FilePath(bytes: directory.octets)
  }
}

extension Publish {
  /// Refuses options that contradict each other, and adds warnings to `settings` about options that have no effect.
  ///
  /// Options without an effect are not refused, so that a script can give the same options to every call.
  static func validate(_ settings: inout Settings) throws(UsageError) {
    let publish = settings.publish
    try throwUsageError(
      if: publish.deduplicationPeriod != nil && publish.input.isBatch,
      reason: "--once-per accepts only one task: words, stdin or a file")
    try publish.input.validate(taskWords: settings.operands, hasQueueOption: settings.connection.queue != nil)
    if publish.spool.onlyFlushes {
      try throwUsageError(
        if: !settings.operands.isEmpty || publish.input.isSpecified,
        reason: "--flush-spool publishes only the tasks in the spool, and accepts no other")
      let names = optionsIgnoredByFlush(in: settings).joined(separator: ", ")
      if !names.isEmpty { settings.warnings = ["no effect with --flush-spool: \(names)"] }
      return
    }
    try throwUsageError(
      if: publish.exchange != nil && publish.hasDelay,
      reason: "--delay and --exchange cannot be used together: a delayed task needs a queue")
    settings.warnings = ineffectiveOptionWarnings(for: publish)
    OptionalValueAdvice.reportWordAfterSpool(&settings)
  }

  /// Returns the names of the given options that have no effect with `--flush-spool`.
  private static func optionsIgnoredByFlush(in settings: Settings) -> [String] {
    let publish = settings.publish
    var names: [String] = []
    if publish.properties != Message.Properties() || publish.delay != nil { names.append("properties") }
    if settings.connection.queue != nil { names.append("--queue") }
    if publish.exchange != nil { names.append("--exchange") }
    if publish.skipThreshold != nil { names.append("--unless-waiting") }
    if publish.printsID { names.append("--print-id") }
    if !publish.usesConfirms { names.append("--no-confirm") }
    return names
  }

  private static func ineffectiveOptionWarnings(for publish: PublishSettings) -> [String] {
    var warnings: [String] = []
    if publish.hasDelay, publish.properties.expiration != nil {
      warnings.append("--ttl has no effect with --delay")
    }
    if !publish.usesConfirms, publish.spool.isEnabled {
      warnings.append("--no-confirm has no effect with --spool")
    }
    if !publish.usesConfirms, publish.input.failedRecordsPath != nil {
      warnings.append("--no-confirm has no effect with --failed-to")
    }
    if publish.skipThreshold == 0 {
      warnings.append("--unless-waiting 0 would never publish anything; using 1")
    }
    return warnings
  }
}
