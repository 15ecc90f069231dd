internal import AMQP
internal import SystemSupport
internal import WorkQueue

/// The reasons for which `declare --recreate` refuses to change a queue.
struct RecreateChecks {
  /// The `x-expires` that removes the probe of a process that was killed.
  private static let probeExpiryMilliseconds: Int64 = 60_000
  /// How long the broker may still count the consumer of a run that was killed.
  private static let staleConsumerTimeout: Duration = .seconds(5)
  private static let recountInterval: Duration = .milliseconds(100)

  let plan: RecreatePlan

  /// Refuses what the command line alone rules out.
  func checkNames() throws(Failure) {
    let type: QueueType? = plan.declaration.arguments.queueType
    guard type == .classic || type == .quorum else {
      throw plan.refusal(.configuration, "workers can only use a classic or a quorum queue")
    }
    guard DelayQueue(name: plan.name) == nil, DelayQueue(legacyName: plan.name) == nil else {
      throw plan.refusal(
        .configuration, "the tasks of a retry or delay queue would wait for their whole delay again")
    }
    let names: [String] = [plan.temporaryName, RelatedQueueNames.recreateProbe(for: plan.name)]
    guard names.allSatisfy({ $0.utf8.count <= ShortString.maxLength }) else {
      throw plan.refusal(.configuration, "its name is too long for the names of the temporary queues")
    }
  }

  /// Refuses a change that would fail or lose tasks; no task moves before this.
  func checkBeforeQuestion(_ state: Recreate.QueueState, on connection: inout Connection) throws {
    if state == .different { try checkIsClassic(on: connection) }
    // The tasks of a queue that is right already stay where they are.
    let sources: [String] = [plan.temporaryName] + (state == .different ? [plan.name] : [])
    try checkKeepsTasks(of: sources, on: &connection)
    if state != .equal { try checkHasRoom(forTasksOf: sources, on: connection) }
    try checkOnProbe(on: connection)
    try checkUnused(near: connection)
  }

  /// Refuses a queue that the broker cannot delete on the condition that it is empty.
  private func checkIsClassic(on connection: Connection) throws {
    guard BrokerVersion(serverVersion: connection.serverVersion) != nil else {
      throw plan.refusal(.configuration, "the broker is not RabbitMQ")
    }
    // A long name hides the type. The broker then refuses the deletion of a quorum queue, and the tasks move back.
    guard let type = try connection.detectType(ofQueue: plan.name), type != .classic else { return }
    let advice: String =
      type == .quorum
      ? " (for limits, a TTL or dead letters, use a RabbitMQ policy, or see \(DeclareAdvice.changeRecipe))"
      : ""
    throw plan.refusal(
      .configuration,
      "it has other properties and the type \(type.rawValue), and only a classic queue can be deleted safely\(advice)"
    )
  }

  /// Refuses a temporary queue that the user may not read, or that is another program's by its type or its consumers.
  func checkTemporaryQueue(on connection: Connection) throws {
    let need: String = "workq needs the name '\(plan.temporaryName)'"
    if let type = try connection.detectType(ofQueue: plan.temporaryName), type != .quorum {
      throw plan.refusal(.configuration, "\(need), which a \(type.rawValue) queue has")
    }
    let deadline: Instant = .after(Self.staleConsumerTimeout)
    while try connection.status(ofQueue: plan.temporaryName)?.consumerCount ?? 0 > 0 {
      guard !deadline.hasPassed else {
        throw plan.refusal(.temporaryFailure, "\(need), which a queue with consumers has")
      }
      _ = try connection.nextEvent(within: Self.recountInterval)
    }
  }

  // MARK: Properties

  /// Refuses properties that discard tasks, if any of `sources` has tasks.
  ///
  /// Comparing a limit with the backlog would not do: on RabbitMQ 4.3, a limit of 8,000 bytes kept 153 of 1,000 tasks of four
  /// bytes.
  func checkKeepsTasks(of sources: [String], on connection: inout Connection) throws {
    guard let option = Self.discardingOption(in: plan.declaration) else { return }
    for source in sources {
      guard try Connection.verifiedStatus(ofQueue: source, on: &connection)?.readyCount ?? 0 > 0 else {
        continue
      }
      throw plan.refusal(
        .configuration,
        "\(option) could discard its waiting tasks (change the options, or wait until the queue is empty)")
    }
  }

  /// Refuses a `--max-length` below the backlog, which could not be raised again for a quorum queue.
  private func checkHasRoom(forTasksOf sources: [String], on connection: Connection) throws {
    guard let limit = plan.declaration.arguments["x-max-length"]?.integer else { return }
    let counts: [UInt32] = try sources.compactMap { try connection.status(ofQueue: $0)?.readyCount }
    let taskCount: Int = counts.reduce(0) { $0 + Int($1) }
    guard taskCount > limit else { return }
    throw plan.refusal(
      .temporaryFailure,
      "--max-length \(limit) has no room for its \(NumberFormat.taskCount(taskCount)) (raise the limit, or let workers run them first)"
    )
  }

  /// Returns the first option by which a queue can discard the tasks that are moved to it.
  static func discardingOption(in queue: Queue) -> String? {
    if !queue.isDurable { return "--transient" }
    if queue.isAutoDelete { return "--auto-delete" }
    func firstOption(for properties: [String]) -> String? {
      properties.first { queue.arguments[$0] != nil }.flatMap(QueueSettings.option)
    }
    if let option = firstOption(for: ["x-message-ttl", "x-expires"]) { return option }
    guard queue.arguments["x-overflow"]?.text != "reject-publish" else { return nil }
    return firstOption(for: DeclareAdvice.lengthLimits).map { "\($0) without --overflow reject-publish" }
  }

  /// Tries the properties and the bindings on a queue without tasks, which the lock reserves for this process.
  private func checkOnProbe(on connection: Connection) throws {
    var probe: Queue = plan.declaration
    probe.name = RelatedQueueNames.recreateProbe(for: plan.name)
    probe.arguments["x-expires"] = probe.arguments["x-expires"] ?? .int64(Self.probeExpiryMilliseconds)
    // A killed process may have left a probe with other properties.
    try connection.perform(.delete(probe.name))
    do throws(AMQPError) {
      try connection.perform(.declare(probe))
    } catch {
      throw Failure(
        declareError: error.with(operation: "recreate queue '\(plan.name)'"), at: plan.address.location)
    }
    do throws(AMQPError) {
      for binding in plan.settings.declare.bindings {
        try connection.perform(.bind(probe.name, exchange: binding.exchange, routingKey: binding.routingKey))
      }
    } catch {
      guard [.notFound, .accessRefused].contains(error.kind) else { throw error }
      try connection.perform(.delete(probe.name))
      throw plan.refusal(ExitStatus(error.kind), "the broker refuses its --bind: \(error.detail)")
    }
    try connection.perform(.delete(probe.name))
  }

  // MARK: Workers

  /// Refuses a queue with a consumer, or with a task that a worker holds, which the broker would delete with the queue.
  ///
  /// The workers of a failed queue's work queue count, too, because they park tasks in it.
  func checkUnused(near connection: Connection) throws {
    // An alarm blocks a connection that has published a request.
    var asking: Connection = try .open(to: connection.address, options: connection.options)
    defer { asking.close() }
    for queue in [plan.name, RelatedQueueNames.workQueue(ofFailedQueue: plan.name)].compactMap(\.self) {
      if try checkIsInUse(queue, on: &asking) { throw plan.refusal(forQueueInUse: queue) }
    }
  }

  private func checkIsInUse(_ queue: String, on connection: inout Connection) throws(AMQPError) -> Bool {
    do throws(AMQPError) {
      let workers: QueueWorkers = try QueueWorkers.collectStates(forQueue: queue, on: &connection)[0]
      return workers.servingCount > 0 || workers.replies.contains { $0.unfinishedCount > 0 }
    } catch  where error.kind == .notFound {
      return false
    } catch  where error.kind == .accessRefused {
      plan.console.warning(
        "cannot tell whether a stopping worker still runs a task from '\(queue)': \(error.detail)")
      return try connection.status(ofQueue: queue)?.consumerCount ?? 0 > 0
    }
  }
}
