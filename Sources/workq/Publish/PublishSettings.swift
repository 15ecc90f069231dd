internal import AMQP
internal import SystemSupport
internal import WorkQueue

/// What is published, and how.
struct PublishSettings: Equatable {
  var input = InputSettings()
  var properties = Message.Properties()
  var delay: Duration?
  /// nil means the default exchange, to the queue.
  var exchange: String?
  var routingKey: String?
  var declaresMissingQueue = true
  var usesConfirms = true
  var confirmTimeout = Duration.seconds(30)
  /// How long to retry after temporary errors, if that is given.
  var explicitRetryTimeout: Duration?
  /// The same; who waits for workers can wait for a broker, too.
  var retryTimeout: Duration {
    explicitRetryTimeout ?? completionTimeout.map { min($0 ?? .seconds(60), .seconds(60)) } ?? .zero
  }
  /// If this number of tasks are waiting, nothing is published.
  var skipThreshold: UInt32?
  /// The limit of `--unless-waiting` as it is applied.
  ///
  /// A limit of 0 counts as 1, or nothing would be published.
  var waitingLimit: Int { Int(max(1, skipThreshold ?? 1)) }
  /// A task is skipped if the same one was published in this time.
  var deduplicationPeriod: Duration?
  /// What is compared instead of the body.
  var deduplicationKey: [UInt8]?
  var printsID = false
  /// Whether to wait for the ends of the tasks, and for how long; nil in it means no limit.
  var completionTimeout: Duration??
  var spool = SpoolSettings()

  /// Whether tasks are delayed: not by `--delay 0`.
  var hasDelay: Bool { delay ?? .zero > .zero }
}

/// Where tasks are stored while the broker is unreachable.
struct SpoolSettings: Equatable {
  var isEnabled = false
  /// nil means the broker's default directory.
  var directory: FilePath?
  /// Whether to send only the spooled tasks.
  var onlyFlushes = false

  /// The given directory, or the default for this broker; its path is empty without a home directory.
  func location(for address: Address) -> SpoolLocation {
    let name = Spool.directoryName(for: address)
    return SpoolLocation(directory ?? Environment.stateDirectory.map { $0 + "/workq/spool/\(name)" } ?? "")
  }
}

extension Settings {
  /// Uses the spool in this directory, or in the default one.
  mutating func enableSpool(directory: String?) throws(UsageError) {
    publish.spool.isEnabled = true
    guard let directory else { return }
    guard !directory.isEmpty else { throw UsageError("the directory's name is empty") }
    publish.spool.directory = FilePath(bytes: directory.octets)
  }
}

extension Publish {
  /// Refuses options that contradict each other, and warns of those without effect that 1.0 accepted, too.
  static func validate(_ settings: inout Settings) throws(UsageError) {
    let (publish, spool) = (settings.publish, settings.publish.spool)
    try throwUsageError(
      if: publish.deduplicationPeriod != nil && publish.input.isBatch,
      reason: "--once-per accepts only one task: words, stdin or a file")
    try publish.input.validate(taskWords: settings.operands)
    guard !spool.onlyFlushes else {
      try throwUsageError(
        if: !settings.operands.isEmpty || publish.input.isSpecified,
        reason: "--flush-spool publishes only the tasks in the spool, and accepts no other")
      let given = [
        ("properties", publish.properties != Message.Properties() || publish.delay != nil),
        ("--queue", settings.connection.queue != nil), ("--exchange", publish.exchange != nil),
        ("--unless-waiting", publish.skipThreshold != nil), ("--print-id", publish.printsID),
        ("--no-confirm", !publish.usesConfirms),
      ]
      let names = given.filter(\.1).map(\.0).joined(separator: ", ")
      if !names.isEmpty { settings.warnings = ["no effect with --flush-spool: \(names)"] }
      return
    }
    try throwUsageError(
      if: publish.exchange != nil && publish.hasDelay,
      reason: "--delay and --exchange cannot be used together: a delayed task needs a queue")
    let idle = [
      ("--ttl has no effect with --delay", publish.hasDelay && publish.properties.expiration != nil),
      ("--no-confirm has no effect with --spool", !publish.usesConfirms && spool.isEnabled),
      (
        "--no-confirm has no effect with --failed-to",
        !publish.usesConfirms && publish.input.failedRecordsPath != nil
      ),
      ("--unless-waiting 0 would never publish anything; using 1", publish.skipThreshold == 0),
    ]
    settings.warnings = idle.filter(\.1).map(\.0)
    OptionalValueAdvice.reportWordAfterSpool(&settings)
  }
}
