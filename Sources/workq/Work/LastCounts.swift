internal import AMQP
internal import SystemSupport
internal import WorkQueue

/// Adds to a worker's findings what can only be counted once the worker has disconnected, and has requeued its tasks.
///
/// Most runs need none of these counts, and open no connection. `RunVerdict` decides what the results mean.
struct LastCounts {
  let options: Worker.Options
  let settings: Settings
  private var console: Console { settings.output.console }

  func complete(_ findings: inout RunFindings) {
    guard findings.reason == .limitReached else { return }
    if options.limits.drains, findings.ending == .timeUp, !console.isQuiet {
      countQueuesAtTimeUp(for: &findings)
    }
    if settings.work.failsOnRetry, !findings.overdueRetries.isEmpty { checkOverdueRetries(in: &findings) }
    findStrandedTasks(for: &findings)
  }

  /// Runs `body` with a new connection, and returns why that has failed; nil if it has not.
  private func attempt(_ body: (inout Connection) throws -> Void) -> String? {
    do {
      try settings.withConnectionAfterRun(body: body)
      return nil
    } catch {
      return (error as? Failure)?.message ?? "\(error)"
    }
  }

  private func countQueuesAtTimeUp(for findings: inout RunFindings) {
    let failure: String? = attempt { connection in
      var registry: RegistryContents?
      do throws(AMQPError) {
        registry = try QueueRegistry.read(at: connection.address, options: connection.options)
      } catch {
        console.debug(error.fullDescription)
      }
      let families: [QueueFamily] = options.queues.map { options.family(of: $0, registry: registry) }
      var reader: QueueStatusReader = QueueStatusReader(families: families, verifiesEmptyQueues: false)
      findings.queuesAtTimeUp = try reader.readFamilies(on: &connection)
    }
    guard let failure else { return }
    console.debug("cannot count the waiting tasks: \(failure)")
    findings.queuesAtTimeUp = nil
  }

  /// Removes the overdue retries that another worker must have run, because their work queue has no ready task.
  private func checkOverdueRetries(in findings: inout RunFindings) {
    findings.overdueCountError = attempt { connection in
      findings.overdueRetries = try findings.overdueRetries.filter { queue, _ in
        try Connection.verifiedStatus(ofQueue: queue, on: &connection)?.readyCount ?? 0 > 0
      }
    }
  }

  /// Looks for the tasks that `declare --recreate` has put aside, if the registry lists a `QUEUE.converting`.
  private func findStrandedTasks(for findings: inout RunFindings) {
    // A temporary queue that the worker has drained itself hides no task.
    let changedQueues: [String] = options.queues.filter { queue in
      let temporaryName: String = RelatedQueueNames(of: queue).conversionQueue
      return findings.registry?.entries[temporaryName] != nil && !options.queues.contains(temporaryName)
    }
    guard !changedQueues.isEmpty else { return }
    let failure: String? = attempt { connection in
      findings.placesOfStrandedTasks = try changedQueues.compactMap {
        try findStrandedTasks(of: $0, registry: findings.registry, on: &connection)
      }
    }
    if let failure {
      findings.placesOfStrandedTasks = ["cannot look for an unfinished --recreate: \(failure)"]
    }
  }

  /// Returns where tasks of a queue may be left, or nil if there is no such place.
  private func findStrandedTasks(
    of queue: String, registry: RegistryContents?, on connection: inout Connection
  )
    throws(AMQPError) -> String?
  {
    let family: QueueFamily = QueueFamily(workQueue: queue, relatedNames: [])
    guard
      let conversion = try UnfinishedConversion.find(in: [family], registry: registry, on: &connection).first
    else {
      // A conversion that has ended since the drain's last count has returned its tasks.
      let hasTasks: Bool = try connection.status(ofQueue: queue)?.readyCount ?? 0 > 0
      return hasTasks ? "'\(queue)' has got tasks after the last count, perhaps from a --recreate" : nil
    }
    // A queue that may be a user's own gets only a warning, as from `wait`.
    guard conversion.isUnidentified else { return conversion.message }
    console.alwaysWarn(conversion.message)
    return nil
  }
}

extension Settings {
  /// How long a last count may delay the worker's exit, for each broker, so that the count can pass a silent node.
  ///
  /// This time also outlasts the verification of a quorum queue's count of zero.
  private static let timeoutPerBroker: Duration = .seconds(5)

  /// Connects for a count on which the exit code or the last line of a stopped worker depends.
  func withConnectionAfterRun(body: (inout Connection) throws -> Void) throws {
    var settings: Settings = self
    // With a longer `--connect-timeout`, one silent node would use up the time of the other brokers.
    settings.connection.connectTimeout = min(connection.connectTimeout, Self.timeoutPerBroker)
    let brokers: BrokerList = try settings.connection.resolveBrokers(console: output.console)
    let deadline: Instant = .after(Self.timeoutPerBroker * brokers.addresses.count)
    try settings.withConnection(for: "work", by: deadline) { connection, _ in try body(&connection) }
  }
}
