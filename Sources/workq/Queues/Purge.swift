internal import AMQP
internal import Glibc
internal import WorkQueue

/// `workq purge`: removes waiting tasks, or whole queues.
struct Purge {
  let settings: Settings
  private var console: Console { settings.output.console }
  private var purgeSettings: PurgeSettings { settings.purge }
  private var verb: String { purgeSettings.deletesQueue ? "delete" : "purge" }
  private var isDryRun: Bool { purgeSettings.isDryRun }
  private var hasFilter: Bool { !settings.filter.includesAll }

  func run() throws {
    let names = try settings.resolveQueueNames()
    guard !purgeSettings.asksFirst || Self.canPrompt else {
      throw Failure(
        .usage,
        message: "purge removes tasks permanently, and cannot ask first without a terminal (add --force)")
    }
    var hasBegun = false
    try settings.withConnection(for: "purge", isRepeatable: !hasBegun) { connection, console in
      try settings.queueFamily.warnIfFailedQueueIsMissing(on: connection, console: console)
      let contents = try settings.readRegistry(on: connection, console: console).contents
      let registry = contents?.entries ?? [:]
      DefaultQueueAdvice(settings, for: .purge).report(near: connection, registry: registry)
      let snapshotsByFamily = try readFamilies(of: names, registry: contents, on: &connection)
      // All queues are checked first, so that nothing is removed if one name is misspelt.
      try checkExistence(of: names, snapshotsByFamily: snapshotsByFamily, registry: registry)
      for family in snapshotsByFamily { try checkDeleteConditions(for: family.work, on: connection) }
      hasBegun = true
      if hasFilter {
        var purge = FilteredPurge(settings)
        try purge.run(snapshotsByFamily, on: &connection) { try readFamiliesAgain(of: names, on: &$0) }
        if contents == nil { warnAboutUnlistedDelays() }
        return
      }
      // Each related queue is handled only once, although several work queues can share a failed queue.
      var handledNames = Set(names)
      let failure = try settings.forEachContinuingOnFailure(snapshotsByFamily, on: &connection) {
        try confirmAndPurge($0, isListed: registry[$0.workQueue] != nil, handledNames: &handledNames, on: &$1)
      }
      if let failure { throw failure }
      try reportDelayedTasks(of: names, registry: contents, on: &connection)
    }
  }

  // MARK: Choosing the queues

  private func readFamilies(of names: [String], registry: RegistryContents?, on connection: inout Connection)
    throws(AMQPError) -> [FamilySnapshot]
  {
    let registeredNames = settings.queueFamily.registeredNames(
      in: registry ?? RegistryContents(), includingListedDelays: hasFilter)
    var reader = QueueStatusReader(
      families: names.map { family(of: $0, registeredNames: registeredNames[$0] ?? []) })
    return try reader.readFamilies(on: &connection)
  }

  /// Reads the registry and the families after the question, during which a task may have failed into a new queue.
  private func readFamiliesAgain(of names: [String], on connection: inout Connection) throws(AMQPError)
    -> [FamilySnapshot]
  {
    let registry = try settings.readRegistry(on: connection, console: console).contents
    return try readFamilies(of: names, registry: registry, on: &connection)
  }

  /// Returns a work queue with its retry, delay and failed queues, as far as their names are known.
  private func family(of name: String, registeredNames: Set<String>) -> QueueFamily {
    let hasNameOptions = settings.queueFamily != QueueFamilySettings()
    guard purgeSettings.deletesQueue || purgeSettings.includesRelatedQueues || hasNameOptions else {
      // The related queues are only mentioned in a warning, for which the registry is enough. Guessing more names would
      // make the broker log each queue that is missing.
      return QueueFamily(workQueue: name, relatedNames: registeredNames)
    }
    return settings.queueFamily.family(of: name, registeredNames: registeredNames).includingAllRetryQueues
  }

  /// Returns whether a related queue certainly belongs to this work queue and to no other.
  ///
  /// The registry does not prove that, because anybody can add to it, and work queues can share a failed queue.
  private func belongsExclusively(_ member: QueueFamily.Member, to queue: String) -> Bool {
    member.role == .failed
      ? settings.queueFamily.isOwnFailedQueue(member.name, of: queue)
      : member.name.hasPrefix("\(queue).")
  }

  // MARK: Checks

  /// Throws if a named queue is missing, unless `--all` has found related queues or a name that it has left behind.
  private func checkExistence(
    of names: [String], snapshotsByFamily: [FamilySnapshot], registry: QueueRegistry.Entries
  ) throws(AMQPError) {
    for (name, snapshots) in zip(names, snapshotsByFamily) where snapshots.work.isMissing {
      let hasStaleName = purgeSettings.deletesQueue && registry[name] != nil
      if purgeSettings.includesRelatedQueues, !snapshots.related.isEmpty || hasStaleName { continue }
      let advice = hasStaleName ? " (to remove its name from the list of queues, add --all)" : ""
      throw AMQPError(
        .notFound, operation: "\(verb) queue '\(name)'", detail: "there is no such queue\(advice)")
    }
  }

  /// Refuses `--if-empty` and `--if-unused` where the broker does not support them or cannot check them.
  private func checkDeleteConditions(for queue: QueueSnapshot, on connection: Connection) throws {
    guard purgeSettings.isConditional, !queue.isMissing else { return }
    let name = queue.member.name
    let location = connection.address.location
    var type: String?
    do throws(AMQPError) {
      type = try connection.detectType(ofQueue: name)
    } catch {
      // A user who may delete a queue does not always have the read permission that detecting its type needs. Only
      // --if-empty cannot go on without the type, because the queue might be a stream.
      guard error.kind == .accessRefused, !purgeSettings.ifEmpty else { throw error }
    }
    // RabbitMQ 3.10 to 4.3 respond to a conditional `queue.delete` of a quorum queue with NOT_IMPLEMENTED
    // (`rabbit_quorum_queue:delete`). `PurgeTests` covers this case and the next.
    if type == .quorum {
      throw unsupportedConditionFailure(
        queue: name, reason: "RabbitMQ has no conditions for quorum queues", at: location)
    }
    // RabbitMQ 3.10 to 4.3 ignore the conditions for a stream, and delete it even if it is not empty
    // (`rabbit_stream_queue:delete`).
    if type == .stream, purgeSettings.ifEmpty {
      throw Failure(
        .configuration,
        message: "\(location): '\(name)' was not deleted: RabbitMQ cannot tell whether a stream is empty")
    }
    if purgeSettings.ifUnused { try checkWorkersHoldNoTask(of: name, near: connection) }
  }

  /// Checks what the broker misses: tasks that are not ready, and a stopping worker, which is no consumer any more.
  private func checkWorkersHoldNoTask(of name: String, near connection: Connection) throws {
    // An alarm blocks a connection that has published a request, so the request gets its own if the limits permit that.
    var asking = (try? Connection.open(to: connection.address, options: connection.options)) ?? connection
    defer { if asking !== connection { asking.close() } }
    // For --if-empty, only a consumer is worth the risk of blocking the user's last connection.
    let isRisky = asking === connection && !purgeSettings.ifUnused
    if isRisky, try connection.status(ofQueue: name)?.consumerCount == 0 { return }
    var workers: QueueWorkers
    do throws(AMQPError) {
      workers = try QueueWorkers.collect(forQueue: name, on: &asking)[0]
      // A silent consumer may be another program, but also a worker that is slow, or has only just started.
      for _ in 1...3 where workers.unresponsiveConsumerCount > 0 && !purgeSettings.ifUnused {
        _ = try asking.nextEvent(within: .seconds(1))
        // During an alarm, each further request would leave another blocked connection at the broker.
        guard asking.blockedReason == nil else { break }
        workers = try QueueWorkers.collect(forQueue: name, on: &asking)[0]
      }
    } catch {
      guard [.accessRefused, .notFound].contains(error.kind) else { throw error }
      // The deletion can go on, because the broker still checks its own conditions.
      let text = "cannot tell whether a stopping worker still runs a task from '\(name)': \(error.detail)"
      return purgeSettings.ifUnused ? console.warning(text) : console.debug(error.fullDescription)
    }
    let prefetchedCount = purgeSettings.ifEmpty ? workers.replies.reduce(0) { $0 + $1.prefetchedCount } : 0
    guard workers.runningCount + prefetchedCount > 0 else { return }
    let state = purgeSettings.ifUnused ? "in use" : "not empty"
    let prefetched = prefetchedCount > 0 ? ", \(prefetchedCount) prefetched" : ""
    let tasks = "\(NumberFormat.taskCount(workers.runningCount)) running\(prefetched)"
    let message = "'\(name)' was not deleted: it is \(state): \(tasks) (see workq ps)"
    throw Failure(.temporaryFailure, message: "\(connection.address.location): \(message)")
  }

  private func unsupportedConditionFailure(
    queue name: String, reason: String, at location: String
  ) -> Failure {
    let status = settings.connection.suggestedCommand("status", Quoted.queueArgument(name), "--summary")
    return Failure(
      .usage,
      message:
        "\(location): '\(name)' was not deleted: \(reason) (stop its publishers and workers, and check that "
        + "no task is left: \(status); only then leave out --if-empty and --if-unused)")
  }

  // MARK: Removing

  /// Purges or deletes a family if the user agrees, and removes its name from the registry if none of its queues is left.
  private func confirmAndPurge(
    _ family: FamilySnapshot, isListed: Bool, handledNames: inout Set<String>, on connection: inout Connection
  ) throws {
    let name = family.workQueue
    if family.work.isMissing, family.related.isEmpty { return try removeStaleName(name, on: connection) }
    var related = family.related.filter { !handledNames.contains($0.member.name) }
    defer { handledNames.formUnion(related.map(\.member.name)) }
    guard try confirm(family.work, related: related, at: connection.address.location) else { return }
    // With --if-unused, the workers were asked before, and the broker refuses a queue whose worker can take a task since.
    if purgeSettings.ifEmpty, !purgeSettings.ifUnused {
      try checkWorkersHoldNoTask(of: name, near: connection)
    }
    if purgeSettings.asksFirst, purgeSettings.includesRelatedQueues {
      related = try readFamiliesAgain(of: [name], on: &connection).flatMap(\.related)
      related.removeAll { handledNames.contains($0.member.name) }
    }
    try purgeFamily(of: family.work, related: related, on: &connection)
    // A running worker creates the queue again.
    let hasConsumers = (family.work.status?.consumerCount ?? 0) > 0
    guard !isDryRun, purgeSettings.deletesQueue, isListed, !hasConsumers else { return }
    let leavesQueues =
      purgeSettings.includesRelatedQueues
      ? related.contains { !belongsExclusively($0.member, to: name) } : !family.related.isEmpty
    if !leavesQueues { _ = unregister(name, on: connection) }
  }

  /// Says which queues remain, asks if that is needed, and returns whether to go on.
  private func confirm(_ queue: QueueSnapshot, related: [QueueSnapshot], at location: String)
    throws(AMQPError) -> Bool
  {
    let ownQueues = related.filter { belongsExclusively($0.member, to: queue.member.name) }
    if let error = queue.error, !purgeSettings.deletesQueue { throw error }
    if !purgeSettings.includesRelatedQueues { warnAboutRemainingQueues(ownQueues) }
    guard purgeSettings.asksFirst else { return true }
    return console.promptYesOrNo(confirmationPrompt(for: queue, related: ownQueues, location: location))
  }

  /// Purges or deletes one work queue, and with `--all` its related queues.
  private func purgeFamily(
    of queue: QueueSnapshot, related: [QueueSnapshot], on connection: inout Connection
  ) throws {
    let name = queue.member.name
    let includedQueues = purgeSettings.includesRelatedQueues ? related : []
    let ownQueues = includedQueues.filter { belongsExclusively($0.member, to: name) }
    // The delay queues can dead-letter tasks to the work queue at any time. So the work queue is deleted first, and
    // these tasks find no queue, or it is purged last, and they are removed with the rest.
    if purgeSettings.deletesQueue { try purgeOrDelete(queue, on: &connection) }
    // Workers must not start the tasks while the purge waits for readers, so a queue with consumers is also purged first.
    let purgesFirst = !purgeSettings.deletesQueue && !isDryRun && (queue.status?.consumerCount ?? 0) > 0
    let earlierCount = try purgesFirst ? sendRemoval(.purge(name), on: connection) : 0
    do {
      let failure = try settings.forEachContinuingOnFailure(ownQueues, on: &connection, body: purgeOrDelete)
      if let failure { throw failure }
    } catch {
      if purgesFirst { report(queue, removedCount: earlierCount) }
      throw error
    }
    if purgesFirst {
      try purge(queue, adding: earlierCount, on: &connection)
    } else if !purgeSettings.deletesQueue {
      try purgeOrDelete(queue, on: &connection)
    }

    let sharedQueues = includedQueues.filter { !belongsExclusively($0.member, to: name) }
    if !sharedQueues.isEmpty {
      console.warning(
        "not \(verb)d, because other queues may use it: \(Self.describe(sharedQueues)) "
          + "(to \(verb) it, too, use --failed-queue)")
    }
  }

  /// Removes the name of a queue of which nothing else is left.
  private func removeStaleName(_ name: String, on connection: Connection) throws(Failure) {
    assert(
      purgeSettings.deletesQueue,
      "checkExistence accepts a missing queue without related queues only for --delete")
    guard !isDryRun else {
      return console.print(
        json: [.queue: name, .removed: 0, .wouldRemove: 0, .deleted: false],
        orText: "\(name): would be removed from the list of queues")
    }
    let isRemoved = unregister(name, on: connection)
    guard isRemoved else {
      throw Failure(
        .temporaryFailure,
        message:
          "\(connection.address.location): cannot remove '\(name)' from the list of queues (--verbose says why)"
      )
    }
    console.print(
      json: [.queue: name, .removed: 0, .deleted: false], orText: "\(name): removed from the list of queues")
  }

  /// Removes a deleted queue from the registry, and returns whether the broker has confirmed that.
  private func unregister(_ name: String, on connection: Connection) -> Bool {
    let registryWriter = QueueRegistryWriter(connection.options, at: connection.address)
    registryWriter.unregister(name)
    let isRemoved = registryWriter.finish()
    // A publisher may have created the queue again, and have written its record before the removal.
    if isRemoved, (try? connection.status(ofQueue: name)) != nil {
      registryWriter.registerCreatedQueue(name)
      registryWriter.finish()
    }
    return isRemoved
  }

  /// Purges or deletes a queue if it exists, and warns if it has consumers; only a work queue has conditions.
  private func purgeOrDelete(_ queue: QueueSnapshot, on connection: inout Connection) throws {
    guard !queue.isMissing else { return }
    guard !isDryRun else { return reportDryRun(queue) }
    guard purgeSettings.deletesQueue else { return try purge(queue, on: &connection) }
    let name = queue.member.name
    let removedCount =
      try queue.member.role == .work
      ? deleteQueue(name, on: connection) : sendRemoval(.delete(name), on: connection)
    report(queue, removedCount: removedCount)
    warnIfConsumed(queue.status)
  }

  /// Purges a queue at once, and again after its readers, because `queue.purge` leaves the tasks that a reader holds.
  ///
  /// The failed queue of `--all` is purged only after its readers, which may be saving it; its tasks cannot start meanwhile.
  private func purge(
    _ queue: QueueSnapshot, adding earlierCount: UInt32 = 0, on connection: inout Connection
  ) throws {
    let name = queue.member.name
    let waitsFirst = queue.member.role == .failed
    var removedCount = try waitsFirst ? 0 : earlierCount + sendRemoval(.purge(name), on: connection)
    var lock: ReadingLock
    do {
      defer { report(queue, removedCount: removedCount) }
      lock = try .acquire(for: name, on: &connection) { ReportingBrowser.reportWait(for: name, to: console) }
      // After a wait in vain, the tasks that have arrived meanwhile must stay.
      if try lock != .timedOut || (waitsFirst && !hasGrown(queue, on: connection)) {
        removedCount += try sendRemoval(.purge(name), on: connection)
      }
    }
    // The consumer that was seen before may have been a reader.
    let status = try (queue.status?.consumerCount ?? 0) > 0 ? connection.status(ofQueue: name) : nil
    if lock == .timedOut {
      console.alwaysWarn("stopped waiting for another command that reads '\(name)', so tasks may remain")
    }
    warnIfConsumed(status)
    try lock.release(on: connection)
  }

  private func hasGrown(_ queue: QueueSnapshot, on connection: Connection) throws(AMQPError) -> Bool {
    try (connection.status(ofQueue: queue.member.name)?.readyCount ?? 0) > (queue.status?.readyCount ?? 0)
  }

  private func warnIfConsumed(_ status: Queue.Status?) {
    guard let name = status?.name, let consumerCount = status?.consumerCount, consumerCount > 0 else {
      return
    }
    let holders = consumerCount == 1 ? "its consumer has" : "its \(consumerCount) consumers have"
    console.warning(
      purgeSettings.deletesQueue
        ? "'\(name)' had consumers: a running worker creates it again"
        : "tasks of '\(name)' that \(holders) received are not purged")
  }

  /// Sends `queue.purge` or `queue.delete`, and returns the number of tasks that the broker has removed.
  private func sendRemoval(_ request: QueueRequest, on connection: Connection) throws(AMQPError) -> UInt32 {
    do throws(AMQPError) {
      return try connection.perform(request).readyCount
    } catch {
      guard error.kind == .timedOut || error.kind == .connectionLost else { throw error }
      throw error.with(detail: "\(error.detail); the broker may still do it")
    }
  }

  /// Deletes a work queue on the conditions of the options, and returns the number of tasks that it had.
  private func deleteQueue(_ name: String, on connection: Connection) throws -> UInt32 {
    do throws(AMQPError) {
      return try sendRemoval(
        .delete(name, ifUnused: purgeSettings.ifUnused, ifEmpty: purgeSettings.ifEmpty), on: connection)
    } catch {
      let location = connection.address.location
      switch error.kind {
      case .preconditionFailed:
        throw Failure(.temporaryFailure, message: "\(location): '\(name)' was not deleted: \(error.detail)")
      case .unsupported where purgeSettings.isConditional:
        throw unsupportedConditionFailure(
          queue: name, reason: "RabbitMQ has no conditions for its type: \(error.detail)", at: location)
      default:
        throw error
      }
    }
  }

  // MARK: Messages

  private static var canPrompt: Bool { isatty(STDIN_FILENO) == 1 && isatty(STDERR_FILENO) == 1 }

  /// Names the related queues that are left alone without `--all`.
  ///
  /// Without `--delete`, only queues whose tasks will come back to the work queue are named, so failed queues and empty
  /// queues are not.
  private func warnAboutRemainingQueues(_ related: [QueueSnapshot]) {
    let remaining =
      purgeSettings.deletesQueue
      ? related : related.filter { $0.member.role != .failed && $0.status?.readyCount != 0 }
    guard !remaining.isEmpty else { return }
    console.warning("not \(verb)d: \(Self.describe(remaining)) (to include them, use --all)")
  }

  /// Says which delayed tasks `--all` or `--delete` has left alone.
  private func reportDelayedTasks(
    of names: [String], registry: RegistryContents?, on connection: inout Connection
  ) throws(AMQPError) {
    guard purgeSettings.deletesQueue || purgeSettings.includesRelatedQueues else { return }
    guard !settings.queueFamily.includesListedDelays else { return }
    if let registry {
      let options = purgeSettings.includesRelatedQueues ? "--delay all" : "--all --delay all"
      try DelayedTaskAdvice(workQueues: names, registry: registry)
        .report(remedy: "to remove them, too, add \(options)", on: &connection, console: console)
    } else {
      warnAboutUnlistedDelays()
    }
  }

  /// Says that delayed tasks were not looked for, because the registry is turned off or cannot be read.
  private func warnAboutUnlistedDelays() {
    guard purgeSettings.deletesQueue || purgeSettings.includesRelatedQueues else { return }
    guard settings.queueFamily.delays.isEmpty else { return }
    console.info("delayed tasks may remain (to remove them, too, give their delays with --delay)")
  }

  private func confirmationPrompt(for queue: QueueSnapshot, related: [QueueSnapshot], location: String)
    -> String
  {
    if queue.isMissing {
      return
        "\(purgeSettings.deletesQueue ? "Delete" : "Remove the tasks of") \(Self.describe(related)) at \(location)?"
    }
    let name = queue.member.name
    let tasks =
      switch queue.status?.readyCount {
      case nil: "an unknown number of waiting tasks"
      case 1: "the waiting task"
      case let count?: "the \(count) waiting tasks"
      }
    let action =
      purgeSettings.deletesQueue
      ? "Delete '\(name)' at \(location) with \(tasks) and those that workers hold"
      : "Remove \(tasks) of '\(name)' at \(location)"
    if settings.queueFamily.namesDelays, !purgeSettings.includesRelatedQueues {
      return "\(action), but not the delayed tasks (--delay needs --all)?"
    }
    guard purgeSettings.includesRelatedQueues, !related.isEmpty else { return "\(action)?" }
    return "\(action), and \(Self.describe(related))?"
  }

  /// Lists queues with their ready counts, such as "'mail.failed' (3 tasks)".
  private static func describe(_ queues: [QueueSnapshot]) -> String {
    queues.map { queue in
      let tasks = queue.status.map { NumberFormat.taskCount($0.readyCount) }
      return "'\(queue.member.name)' (\(tasks ?? "unavailable"))"
    }.joined(separator: ", ")
  }

  private func reportDryRun(_ queue: QueueSnapshot) {
    let name = queue.member.name
    let count = queue.status.map { "\($0.readyCount)" } ?? "an unknown number of tasks"
    console.print(
      json: [.queue: name, .removed: 0, .wouldRemove: queue.status?.readyCount, .deleted: false],
      orText:
        "\(name): \(count) would be removed\(purgeSettings.deletesQueue ? ", and the queue deleted" : "")")
  }

  private func report(_ queue: QueueSnapshot, removedCount: UInt32) {
    let name = queue.member.name
    let isCountKnown = queue.error == nil
    let text = "\(removedCount) removed\(purgeSettings.deletesQueue ? ", deleted" : "")"
    console.print(
      json: [
        .queue: name, .removed: isCountKnown ? removedCount : nil, .deleted: purgeSettings.deletesQueue,
      ],
      orText: "\(name): \(isCountKnown ? text : "deleted, with an unknown number of tasks")")
  }
}
