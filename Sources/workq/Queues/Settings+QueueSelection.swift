internal import AMQP
internal import WorkQueue

/// What a command has learnt by reading the registry.
enum RegistrySnapshot: Equatable {
  case found(RegistryContents)
  /// The registry does not exist, or has no record.
  case missing
  /// The registry is turned off, or cannot be read.
  case unknown

  /// The contents, which are empty if the registry is missing, and nil if they are unknown.
  var contents: RegistryContents? {
    switch self {
    case .found(let contents): contents
    case .missing: RegistryContents()
    case .unknown: nil
    }
  }
}

/// The queues on which a command acts, with the registry from which they were chosen.
struct QueueSelection {
  var families: [QueueFamily]
  /// The registry's contents, or nil if the registry is turned off or cannot be read.
  let contents: RegistryContents?
  /// Whether the command is to act on all queues, but the broker has no registry.
  let lacksRegistry: Bool

  /// The registry's entries, which are none if it is missing or cannot be read.
  var registry: QueueRegistry.Entries { contents?.entries ?? [:] }

  /// Says that queues other than the default queue were not looked at, if the registry is missing.
  func reportMissingRegistry(to console: Console) {
    guard lacksRegistry else { return }
    console.info(
      "looked only at '\(ConnectionSettings.defaultQueue)', because the broker has no list of queues "
        + "(for another queue, give its name)")
  }
}

/// Chooses the queues of the commands that can act on several queues or on all queues.
extension Settings {
  /// Whether `--queue` or WORKQ_QUEUE names a queue.
  var hasQueueSetting: Bool { connection.queue != nil || Environment["WORKQ_QUEUE"] != nil }
  /// Whether an operand, `--queue` or WORKQ_QUEUE names a queue.
  var hasExplicitQueue: Bool { !operands.isEmpty || hasQueueSetting }

  /// Whether the command acts on all queues.
  ///
  /// It does with `--all-queues`. If no queue is named, it also does for `ps --worker`, and for a person at a terminal.
  /// With options that scripts use, the terminal does not count, so that a script behaves the same wherever it runs.
  var targetsAllQueues: Bool {
    if selectsAllQueues { return true }
    if hasExplicitQueue { return false }
    return control.workerFilter != nil || (!hasScriptingOptions && Console.stdoutIsTerminal)
  }

  var hasScriptingOptions: Bool {
    output.isJSON || status.hasThresholds || queueFamily != QueueFamilySettings()
  }

  /// Reads the registry, and returns the selected work queues with their retry, delay and failed queues.
  ///
  /// With `includingListedDelays`, the families have their listed delay queues even without `--delay all`.
  func selectQueues(on connection: Connection, console: Console, includingListedDelays: Bool = false) throws
    -> QueueSelection
  {
    let names = try workQueueNames()
    let snapshot = try readRegistry(on: connection, console: console)
    let registry = snapshot.contents ?? RegistryContents()
    return QueueSelection(
      families: families(of: names, registry: registry, includingListedDelays: includingListedDelays),
      contents: snapshot.contents, lacksRegistry: targetsAllQueues && snapshot == .missing)
  }

  /// Returns the named work queues, or only the default queue if all queues are selected.
  func workQueueNames() throws -> [String] {
    try targetsAllQueues ? [ConnectionSettings.defaultQueue] : connection.queueNames(operands)
  }

  /// Returns the families of these work queues, followed by the registry's other families if all queues are selected.
  ///
  /// The families of `names` have the related queues in the registry, and also the queues with the usual names.
  func families(of names: [String], registry contents: RegistryContents, includingListedDelays: Bool = false)
    -> [QueueFamily]
  {
    let registry =
      status.hasThresholds
      ? contents.entries
      : queueFamily.registeredNames(in: contents, includingListedDelays: includingListedDelays)
    let namedFamilies = names.map { queueFamily.family(of: $0, registeredNames: registry[$0] ?? []) }
    guard targetsAllQueues else { return namedFamilies }
    // Monitoring runs every minute, and the broker would log each guess that is wrong.
    return namedFamilies
      + QueueFamily.all(in: registry, except: names[0], guessesFailedQueues: !status.hasThresholds)
  }

  /// Reads the registry.
  ///
  /// Except with `--all-queues` and `--delay all`, an unreadable registry is no error, because the usual names suffice for
  /// most purposes.
  func readRegistry(on connection: Connection, console: Console) throws(AMQPError) -> RegistrySnapshot {
    guard connection.options.usesStreams else { return .unknown }
    do throws(AMQPError) {
      let contents = try QueueRegistry.read(at: connection.address, options: connection.options)
      return contents.map(RegistrySnapshot.found) ?? .missing
    } catch  where !selectsAllQueues && !queueFamily.includesListedDelays && error.kind != .interrupted {
      let consequence =
        targetsAllQueues
        ? "looking only at '\(ConnectionSettings.defaultQueue)'"
        : "only queues with the usual names are found"
      let text = "cannot read the list of queues: \(error.detail); \(consequence)"
      // It is normal for a user who may not read the registry to name the queues, so that case needs no message.
      let isExpected = error.kind == .accessRefused && !targetsAllQueues && !purge.deletesQueue
      if isExpected {
        console.debug(text)
      } else if error.isTransient, move.includesRetries || purge.includesRelatedQueues {
        // The exit code may be 0 although tasks are left, so `--quiet` must not hide this.
        console.alwaysWarn(text)
      } else {
        console.info(text)
      }
      return .unknown
    }
  }

  /// Asks the workers of a queue for their state, and returns nil if that is not permitted or not possible now.
  func askWorkersIfPermitted(of queue: String, on connection: inout Connection) throws(AMQPError)
    -> QueueWorkers?
  {
    do throws(AMQPError) {
      return try QueueWorkers.collectStates(forQueue: queue, on: &connection).first
    } catch  where error.kind != .interrupted {
      output.console.debug(error.fullDescription)
      return nil
    }
  }

  /// Returns whether a queue is left out because the user has neither named it nor the permission to inspect it.
  func shouldHide(_ snapshot: QueueSnapshot) -> Bool {
    targetsAllQueues && snapshot.error?.kind == .accessRefused
  }

  /// Calls `body` for each item, and continues with the next item after an error that concerns only one queue.
  ///
  /// - Returns: The first failure, if any. Later failures are printed as warnings.
  /// - Throws: An error that concerns all items, such as a signal, a lost connection or a timeout.
  func forEachContinuingOnFailure<Item>(
    _ items: some Sequence<Item>, on connection: inout Connection,
    body: (Item, inout Connection) throws -> Void
  ) throws -> Failure? {
    let errorsOfAllItems: [AMQPError.Kind] = [.interrupted, .connectionLost, .timedOut]
    var firstFailure: Failure?
    var failure: Failure?
    for item in items {
      // The broker may have closed the connection because of the previous item's queue.
      if failure != nil { connection = try connection.openAnother() }
      do {
        try body(item, &connection)
        failure = nil
      } catch let error as AMQPError where !errorsOfAllItems.contains(error.kind) {
        failure = Failure(error, at: connection.address.location)
      } catch let error as Failure {
        failure = error
      }
      if let failure, firstFailure != nil { output.console.warning(failure.message) }
      firstFailure = firstFailure ?? failure
    }
    return firstFailure
  }

  static var allQueuesOption: Option {
    .flag(
      "all-queues", common: true, summary: "Show all queues that workq has recorded",
      details: """
        At a terminal, this is the default if you name no queue. It is not the default with --json, with an option \
        under 'Names of other queues', or with a check such as `status --max-waiting`. See workq-queues(7).
        """
    ) { $0.selectsAllQueues = true }
  }

  /// Refuses an operand or `--queue` together with `--all-queues`.
  func validateAllQueuesOption() throws(UsageError) {
    try throwUsageError(
      if: selectsAllQueues && (!operands.isEmpty || connection.queue != nil),
      reason: "--all-queues cannot be used with a queue")
  }
}
