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
    if let type = plan.newType { try checkNewType(type) }
    guard DelayQueue(name: plan.name) == nil, DelayQueue(legacyName: plan.name) == nil else {
      throw plan.refusal(
        .configuration, "the tasks of a retry or delay queue would wait for their whole delay again")
    }
    let names: [String] = [plan.temporaryName, RelatedQueueNames.recreateProbe(for: plan.name)]
    guard names.allSatisfy({ $0.utf8.count <= ShortString.maxLength }) else {
      throw plan.refusal(.configuration, "its name is too long for the names of the temporary queues")
    }
  }

  /// Refuses a change that would fail or lose tasks, and returns the type of the new queue; no task moves before this.
  func checkBeforeQuestion(_ state: Recreate.QueueState, on connection: Connection) throws -> QueueType {
    if let oldQueue = plan.oldQueue { try checkCanBeDeleted(oldQueue) }
    // The tasks of a queue that is right already stay where they are.
    let sources: [String] = [plan.temporaryName] + (state == .different ? [plan.name] : [])
    try checkKeepsTasks(of: sources, on: connection)
    if state != .equal { try checkHasRoom(forTasksOf: sources, on: connection) }
    let newType: QueueType = try checkOnProbe(on: connection)
    try checkNewType(newType)
    if let oldQueue = plan.oldQueue { try checkIsNoUnstatedDowngrade(from: oldQueue, to: newType) }
    // The last check opens a further connection, so that it meets a limit on connections as the change would.
    let holdConnection: Connection? =
      state == .different ? try DueTasks(plan: plan).checkCanHold(near: connection) : nil
    defer { holdConnection?.close() }
    try checkUnused(near: connection)
    return newType
  }

  // MARK: Types

  private func checkNewType(_ type: QueueType) throws(Failure) {
    guard type == .classic || type == .quorum else {
      throw plan.refusal(.configuration, "workers can only use a classic or a quorum queue")
    }
  }

  /// Refuses a queue whose tasks no move can reach: a stream, or a queue whose arguments make the broker hide some.
  private func checkCanBeDeleted(_ oldQueue: Queue) throws(Failure) {
    if let type = oldQueue.arguments.queueType, type != .classic, type != .quorum {
      throw plan.refusal(
        .configuration,
        "it has other properties and the type \(type.rawValue), and only a classic or a quorum queue can be emptied"
      )
    }
    let arguments: FieldTable = oldQueue.arguments
    let hidingOption: String
    if arguments["x-delayed-retry-type"]?.text ?? "disabled" != "disabled",
      arguments["x-delayed-retry-min"]?.integer ?? 0 > 0
    {
      hidingOption = "--retry-delay"
    } else if arguments["x-dead-letter-strategy"]?.text == "at-least-once" {
      hidingOption = "x-dead-letter-strategy"
    } else {
      return
    }
    throw plan.refusal(
      .configuration,
      "with its \(hidingOption), the broker can hide tasks (let its workers empty it, and delete it yourself; see "
        + "\(RecreatePlan.countRecipe))")
  }

  /// Refuses to make a quorum queue classic unless the user says so; a long name can hide that the old queue is classic.
  private func checkIsNoUnstatedDowngrade(from oldQueue: Queue, to newType: QueueType) throws(Failure) {
    guard oldQueue.arguments.queueType != .classic, newType == .classic,
      plan.request.queue.arguments.queueType == nil
    else { return }
    let change: String =
      oldQueue.arguments.queueType == nil
      ? "its long name hides its type, and the new queue would be classic"
      : "it would become a classic queue, which is less safe than a quorum queue"
    let alternative: String = plan.request.excludesDefaultQueue ? "" : "; otherwise, add --type quorum"
    throw plan.refusal(.configuration, "\(change) (if you want that, add --type classic\(alternative))")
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
  func checkKeepsTasks(of sources: [String], on connection: Connection) throws {
    guard let option = Self.discardingOption(in: plan.declaration) else { return }
    for source in sources {
      guard try connection.verifiedStatusKeepingLocks(ofQueue: source)?.readyCount ?? 0 > 0 else { continue }
      throw plan.refusal(
        .configuration,
        "\(option) could discard its waiting tasks (change the options, or wait until the queue is empty)")
    }
  }

  /// Refuses a `--max-length` below the backlog, which would leave tasks in the temporary queue.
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
    guard !queue.refusesWhenFull else { return nil }
    return firstOption(for: Queue.lengthLimits).map { "\($0) without --overflow reject-publish" }
  }

  /// Tries the properties and the bindings on a queue without tasks, which the lock reserves for this process.
  ///
  /// - Returns: The type that the broker has given to that queue.
  private func checkOnProbe(on connection: Connection) throws -> QueueType {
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
      for binding in plan.settings.declare.bindings { try binding.bind(probe.name, on: connection) }
    } catch {
      guard [.notFound, .accessRefused].contains(error.kind) else { throw error }
      try connection.perform(.delete(probe.name))
      throw plan.refusal(ExitStatus(error.kind), "the broker refuses its --bind: \(error.detail)")
    }
    let type: QueueType = try plan.newType ?? connection.revealedType(ofQueue: probe.name) ?? .classic
    try connection.perform(.delete(probe.name))
    return type
  }

  // MARK: Workers

  /// Refuses a queue with a consumer, or with a task that a worker holds, which the broker would delete with the queue.
  ///
  /// The workers of a failed queue's work queue count, too, because they park tasks in it.
  func checkUnused(near connection: Connection) throws {
    // An alarm blocks a connection that has published a request.
    var asking: Connection = try connection.openAnother()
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

extension Connection {
  /// Returns the result of `verifiedStatus(ofQueue:response:on:)` without replacing this connection, which has the locks.
  ///
  /// A quorum queue with a single active consumer refuses the verification, and the broker then closes only the channel.
  func verifiedStatusKeepingLocks(ofQueue name: String) throws(AMQPError) -> Queue.Status? {
    var connection: Connection = self
    defer { if connection !== self { connection.close() } }
    return try Connection.verifiedStatus(ofQueue: name, on: &connection)
  }
}
