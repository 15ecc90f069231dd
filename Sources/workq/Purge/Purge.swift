internal import AMQP
internal import WorkQueue

/// `workq purge`: chooses the queues and asks; `FamilyEmptier`, `FamilyDeleter` or `FilteredPurge` then removes.
struct Purge {
  let settings: Settings
  private var console: Console { settings.output.console }
  private var purgeSettings: PurgeSettings { settings.purge }
  private var report: PurgeReport { PurgeReport(settings: settings) }
  private var conditions: DeleteConditions { DeleteConditions(settings: settings) }
  private var hasFilter: Bool { !settings.filter.includesAll }

  func run(with browser: ReportingBrowser) throws {
    let names = try settings.connection.queueNames(settings.operands)
    guard !purgeSettings.asksFirst || Console.canPrompt else {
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
      let namedFamilies = names.map { family(of: $0, registeredNames: registry[$0] ?? []) }
      let conversions = try UnfinishedConversion.find(in: namedFamilies, registry: contents, on: &connection)
      for text in conversions.map(\.message) {
        if purgeSettings.includesRelatedQueues { console.alwaysWarn(text) } else { console.warning(text) }
      }
      let families = try readFamilies(of: names, registry: contents, on: &connection)
      // All queues are checked first, so that nothing is removed if one name is misspelt.
      try checkExistence(of: names, families: families, registry: registry)
      for family in families where !family.work.isMissing {
        try conditions.checkBeforeQuestion(family.workQueue, on: connection)
      }
      hasBegun = true
      if hasFilter {
        var purge = FilteredPurge(settings: settings, search: TaskSearch(settings, browser: browser))
        try purge.run(families, on: &connection) { try readFamiliesAgain(of: names, on: &$0) }
        if contents == nil { report.warnAboutUnlistedDelays() }
        return
      }
      // Each related queue is handled only once, although several work queues can share a failed queue.
      var handledNames = Set(names)
      let failure = try settings.forEachContinuingOnFailure(families, on: &connection) {
        try confirmAndPurge($0, isListed: registry[$0.workQueue] != nil, handledNames: &handledNames, on: &$1)
      }
      if let failure { throw failure }
      try report.warnAboutDelayedTasks(of: names, registry: contents, on: &connection)
    }
  }

  // MARK: Choosing the queues

  private func readFamilies(of names: [String], registry: RegistryContents?, on connection: inout Connection)
    throws(AMQPError) -> [FamilySnapshot]
  {
    let registeredNames = settings.queueFamily.registeredNames(in: registry, includingListedDelays: hasFilter)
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
    guard purgeSettings.deletesQueue || purgeSettings.includesRelatedQueues else {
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

  /// Throws if a named queue is missing, unless `--all` has found related queues or a name that it has left behind.
  private func checkExistence(
    of names: [String], families: [FamilySnapshot], registry: QueueRegistry.Entries
  ) throws(AMQPError) {
    for (name, family) in zip(names, families) where family.work.isMissing {
      let hasStaleName = purgeSettings.deletesQueue && registry[name] != nil
      if purgeSettings.includesRelatedQueues, !family.related.isEmpty || hasStaleName { continue }
      let advice = hasStaleName ? " (to remove its name from the list of queues, add --all)" : ""
      throw AMQPError(
        .notFound, operation: "\(purgeSettings.verb) queue '\(name)'",
        detail: "there is no such queue\(advice)")
    }
  }

  // MARK: Removing

  /// Empties or deletes a family if the user agrees, and unregisters it if none of its queues is left.
  private func confirmAndPurge(
    _ family: FamilySnapshot, isListed: Bool, handledNames: inout Set<String>, on connection: inout Connection
  ) throws {
    let name = family.workQueue
    let deleter = FamilyDeleter(settings: settings)
    if family.work.isMissing, family.related.isEmpty {
      return try deleter.removeStaleName(name, on: connection)
    }
    var related = family.related.filter { !handledNames.contains($0.member.name) }
    defer { handledNames.formUnion(related.map(\.member.name)) }
    guard try confirm(family.work, related: related, at: connection.address.location) else { return }
    try conditions.checkAfterQuestion(name, on: connection)
    if purgeSettings.asksFirst, purgeSettings.includesRelatedQueues {
      related = try readFamiliesAgain(of: [name], on: &connection).flatMap(\.related)
      related.removeAll { handledNames.contains($0.member.name) }
    }

    let included = purgeSettings.includesRelatedQueues ? related : []
    let shared = included.filter { !belongsExclusively($0.member, to: name) }
    let chosen = FamilySnapshot(work: family.work, related: included.filter { !shared.contains($0) })
    if purgeSettings.deletesQueue {
      try deleter.delete(chosen, on: &connection)
      let remaining = purgeSettings.includesRelatedQueues ? shared : family.related
      // A running worker creates the queue again.
      let isGone = remaining.isEmpty && !family.work.hasConsumers && !purgeSettings.isDryRun
      if isListed, isGone { _ = deleter.unregister(name, on: connection) }
    } else {
      try FamilyEmptier(settings: settings).empty(chosen, on: &connection)
    }
    report.warnAboutSharedQueues(shared)
  }

  /// Says which queues remain, asks if that is needed, and returns whether to go on.
  private func confirm(_ queue: QueueSnapshot, related: [QueueSnapshot], at location: String)
    throws(AMQPError) -> Bool
  {
    let ownQueues = related.filter { belongsExclusively($0.member, to: queue.member.name) }
    if let error = queue.error, !purgeSettings.deletesQueue { throw error }
    if !purgeSettings.includesRelatedQueues { report.warnAboutRemainingQueues(ownQueues) }
    guard purgeSettings.asksFirst else { return true }
    return console.promptYesOrNo(
      report.confirmationPrompt(for: queue, related: ownQueues, location: location))
  }
}

extension Connection {
  /// Sends `queue.purge` or `queue.delete`, and returns the number of tasks that the broker has removed.
  func performRemoval(_ request: QueueRequest) throws(AMQPError) -> UInt32 {
    do throws(AMQPError) {
      return try perform(request).readyCount
    } catch  where error.kind == .timedOut || error.kind == .connectionLost {
      throw error.with(detail: "\(error.detail); the broker may still do it")
    }
  }
}
