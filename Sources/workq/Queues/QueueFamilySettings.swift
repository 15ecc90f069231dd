internal import AMQP
internal import WorkQueue

/// The options from which the names of a work queue's retry, delay and failed queues are derived.
///
/// Commands need these options because AMQP cannot list queues.
struct QueueFamilySettings: Equatable {
  /// The workers' retry delays, which are part of the names of the retry queues.
  private var retryPolicy: RetryPolicy = RetryPolicy()
  /// The delays with which tasks were published, which are part of the names of the delay queues.
  private(set) var delays: [Duration] = []
  /// Whether the delay queues in the registry are included (`--delay all`).
  private(set) var includesListedDelays: Bool = false
  /// The value of `--failed-queue`, or nil for the work queue's name with ".failed".
  private(set) var failedQueue: String?

  /// Whether `--delay` was given.
  var namesDelays: Bool { includesListedDelays || !delays.isEmpty }
  /// The workers' delay before the first retry.
  var retryDelay: Duration { retryPolicy.initialDelay }

  /// Returns the related queues in the registry by their work queues, which are none without a registry.
  ///
  /// The delay queues are among them for `--delay all`, and with `includingListedDelays`.
  func registeredNames(in registry: RegistryContents?, includingListedDelays: Bool = false)
    -> QueueRegistry.Entries
  {
    guard let registry else { return [:] }
    guard includesListedDelays || includingListedDelays else { return registry.entries }
    return registry.entries.merging(registry.delayQueueNames(at: WallClock.secondsSince1970)) { $0.union($1) }
  }

  /// Returns a work queue with the related queues that the options imply, and with the queues in the registry.
  func family(of queue: String, registeredNames: Set<String> = []) -> QueueFamily {
    var policy = retryPolicy
    policy.maxDelay = max(policy.maxDelay, policy.initialDelay)
    // A queue that `--failed-queue` names replaces the failed queues in the registry.
    let includedNames =
      failedQueue == nil ? registeredNames : registeredNames.filter { DelayQueue(name: $0) != nil }
    return QueueFamily(
      workQueue: queue, retryDelays: policy.possibleDelays, delays: delays, failedQueue: failedQueue,
      registeredNames: includedNames, now: WallClock.secondsSince1970)
  }

  /// Returns whether a failed queue belongs to a work queue by its name or by `--failed-queue`, not only by the registry.
  func isOwnFailedQueue(_ name: String, of workQueue: String) -> Bool {
    name == failedQueue || name == RelatedQueueNames(of: workQueue).failedQueue
  }

  /// Warns if `--failed-queue` names a missing queue, because the name may be misspelt.
  func warnIfFailedQueueIsMissing(on connection: Connection, console: Console) throws(AMQPError) {
    guard let failedQueue, try connection.status(ofQueue: failedQueue) == nil else { return }
    console.warning("there is no queue '\(failedQueue)'; workers create it when they park the first task")
  }
}

extension QueueFamilySettings {
  /// The title of these options in the help, which workq-queues(7) explains once for all subcommands.
  static let optionGroupTitle: String = "Names of other queues"

  /// The group with all options for the names of related queues.
  static var optionGroup: OptionGroup { optionGroup(adding: [delayOption]) }

  /// Returns the group with the options for the failed queue and the retry queues, followed by `otherOptions`.
  static func optionGroup(adding otherOptions: [Option]) -> OptionGroup {
    OptionGroup(
      title: optionGroupTitle,
      introduction: "Repeat the settings of the queue's workers; see workq-queues(7).",
      options: [
        .value(
          "failed-queue", valueName: "name", complete: .allQueues, common: true,
          summary: "Queue with the parked tasks",
          details: "The default is `QUEUE.failed`.",
          apply: OptionValue.queue { $0.queueFamily.failedQueue = $1 }),
        .value(
          "retry-delay", valueName: "duration", common: true, default: "10s",
          summary: "The workers' delay before the first retry",
          apply: OptionValue.duration { $0.queueFamily.retryPolicy.initialDelay = $1 }),
        .value(
          "retry-max-delay", valueName: "duration", common: true, default: "1h",
          summary: "The --retry-max-delay of the queue's workers",
          apply: OptionValue.duration { $0.queueFamily.retryPolicy.maxDelay = $1 }),
      ] + otherOptions)
  }

  static var delayOption: Option {
    .value(
      "delay", valueName: "duration", complete: .keyword("all"), repeats: true, common: true,
      summary: "Include the tasks with this delay, or 'all'",
      details:
        "Give the value of `publish --delay`, or `all` for every delay that workq has recorded. Can be repeated."
    ) { (settings, value) throws(UsageError) in
      guard value == "all" else {
        settings.queueFamily.delays.append(try OptionValue.parseDuration(value))
        return
      }
      guard (try? ConnectionSettings.usesRegistry()) != false else {
        throw UsageError("'all' needs the list of queues, which is turned off", advice: "give each delay")
      }
      settings.queueFamily.includesListedDelays = true
    }
  }
}
