internal import AMQP
internal import Glibc
internal import WorkQueue

/// What `workq purge` removes: the tasks only, or also the queue, and on which conditions.
struct PurgeSettings: Equatable {
  var skipsConfirmation = false
  var deletesQueue = false
  var ifEmpty = false
  var ifUnused = false
  /// Whether the queue's retry and delay queues are deleted, too.
  var includesRelatedQueues = false

  /// Whether the queue is deleted only on a condition.
  var isConditional: Bool { ifEmpty || ifUnused }
}

/// `workq purge`: removes waiting tasks, or whole queues.
struct Purge {
  let settings: Settings
  private var purgeSettings: PurgeSettings { settings.purge }

  func run() throws {
    let names = try settings.resolveQueueNames()
    guard purgeSettings.skipsConfirmation || isatty(STDIN_FILENO) == 1 && isatty(STDERR_FILENO) == 1 else {
      throw Failure(
        .usage,
        message: "purge removes tasks permanently, and cannot ask first without a terminal (add --force)")
    }
    var hasBegun = false
    try settings.withConnection(for: "purge", isRepeatable: !hasBegun) { link, console in
      try settings.queueFamily.warnIfFailedQueueIsMissing(on: link, console: console)
      let list = try settings.readRegistry(on: link, console: console)
      var probe = QueueStatusReader(families: names.map { family(of: $0, registeredNames: list[$0] ?? []) })
      let found = try probe.readFamilies(on: &link)
      // A misspelt name is found before anything is removed.
      for (name, queues) in zip(names, found)
      where queues[0].isMissing && !(purgeSettings.includesRelatedQueues && queues.count > 1) {
        throw AMQPError(
          .notFound, operation: "\(purgeSettings.deletesQueue ? "delete" : "purge") queue '\(name)'",
          detail: "there is no such queue")
      }
      for queue in found.map({ $0[0] }) where purgeSettings.isConditional && !queue.isMissing {
        try checkDeleteConditions(for: queue.member.name, on: &link, console: console)
      }
      hasBegun = true
      let recorder = QueueRegistryWriter(link.options)
      // Several queues can share a failed queue.
      var seen = Set(names)
      let failure = try settings.forEachContinuingOnFailure(found, on: &link, console: console) {
        queues, link in
        let queue = queues[0]
        let all = queues.dropFirst().filter { seen.insert($0.member.name).inserted }
        let others = all.filter { belongsExclusively($0.member, to: queue.member.name) }
        if let error = queue.error, !purgeSettings.deletesQueue { throw error }
        guard confirmRemoval(of: queue, related: others, on: link, console: console) else { return }
        // Tasks of the others can return to it: they find no queue, or are removed, too.
        if purgeSettings.deletesQueue { try purgeOrDelete(queue, on: link, console: console) }
        let failure = try settings.forEachContinuingOnFailure(
          purgeSettings.includesRelatedQueues ? others : [], on: &link, console: console
        ) { other, link in
          let name = other.member.name
          report(
            other,
            removedCount: try sendRemoval(
              purgeSettings.deletesQueue ? .delete(name) : .purge(name), on: link), to: console)
        }
        if let failure { throw failure }
        guard purgeSettings.deletesQueue else { return try purgeOrDelete(queue, on: link, console: console) }
        guard purgeSettings.includesRelatedQueues else { return }
        if others.count < all.count {
          let rest = all.filter { !belongsExclusively($0.member, to: queue.member.name) }
          console.warning(
            "not deleted, because other queues may use it: \(Self.describe(rest)) (to delete it, too, use "
              + "--failed-queue)")
        } else if list[queue.member.name] != nil, queue.status?.consumerCount ?? 0 == 0 {
          // Running workers would not record their queues again.
          recorder.register(nil, forWorkQueue: queue.member.name, at: link.address)
        }
      }
      recorder.finish()
      if purgeSettings.deletesQueue || purgeSettings.includesRelatedQueues,
        settings.queueFamily.delays.isEmpty
      {
        console.info("delayed tasks may remain (to remove them, too, give their delays with --delay)")
      }
      if let failure { throw failure }
    }
  }

  /// Whether a queue is certainly no other's: anybody can add to the list, and work queues can share a failed queue.
  private func belongsExclusively(_ member: QueueFamily.Member, to queue: String) -> Bool {
    member.role == .failed
      ? ["\(queue).failed", settings.queueFamily.failedQueue].contains(member.name)
      : member.name.hasPrefix("\(queue).")
  }

  /// The queue with those for its waiting and failed tasks, as far as their names are known.
  private func family(of name: String, registeredNames listed: Set<String>) -> QueueFamily {
    guard
      purgeSettings.deletesQueue || purgeSettings.includesRelatedQueues
        || settings.queueFamily != QueueFamilySettings()
    else {
      // The others are only named: the list is enough, and the broker logs no missing queues.
      return QueueFamily(workQueue: name, relatedNames: listed)
    }
    return settings.queueFamily.family(of: name, registeredNames: listed).includingAllRetryQueues
  }

  /// Says what is removed; a person is asked.
  private func confirmRemoval(
    of queue: QueueReading, related others: [QueueReading], on link: Connection, console: Console
  ) -> Bool {
    // Parked tasks stay where they are, and others return to the queue.
    let rest =
      purgeSettings.deletesQueue
      ? others : others.filter { $0.member.role != .failed && $0.status?.readyCount != 0 }
    if !rest.isEmpty && !purgeSettings.includesRelatedQueues {
      console.warning(
        "not \(purgeSettings.deletesQueue ? "deleted" : "purged"): \(Self.describe(rest)) (to include them, use --all)"
      )
    }
    return purgeSettings.skipsConfirmation
      || console.promptYesOrNo(
        confirmationPrompt(for: queue, related: others, location: link.address.location))
  }

  private func purgeOrDelete(_ queue: QueueReading, on link: Connection, console: Console) throws {
    guard !queue.isMissing else { return }
    let name = queue.member.name
    report(
      queue,
      removedCount: try purgeSettings.deletesQueue
        ? deleteQueue(name, on: link) : sendRemoval(.purge(name), on: link), to: console)
    guard let consumers = queue.status?.consumerCount, consumers > 0 else { return }
    let holders = consumers == 1 ? "its consumer has" : "its \(consumers) consumers have"
    console.warning(
      purgeSettings.deletesQueue
        ? "'\(name)' had consumers: a running worker creates it again"
        : "tasks of '\(name)' that \(holders) received are not purged")
  }

  private func confirmationPrompt(for queue: QueueReading, related others: [QueueReading], location: String)
    -> String
  {
    let name = queue.member.name
    let tasks =
      switch queue.status?.readyCount {
      case nil: "an unknown number of waiting tasks"
      case 1: "the waiting task"
      case let count?: "the \(count) waiting tasks"
      }
    if queue.isMissing { return "Delete \(Self.describe(others)) at \(location)?" }
    let question =
      purgeSettings.deletesQueue
      ? "Delete '\(name)' at \(location) with \(tasks) and those that workers hold"
      : "Remove \(tasks) of '\(name)' at \(location)"
    return purgeSettings.includesRelatedQueues && !others.isEmpty
      ? "\(question), and \(Self.describe(others))?" : "\(question)?"
  }

  private static func describe(_ queues: [QueueReading]) -> String {
    queues.map { queue in
      let tasks = queue.status.map { NumberFormat.taskCount($0.readyCount) }
      return "'\(queue.member.name)' (\(tasks ?? "unavailable"))"
    }.joined(separator: ", ")
  }

  /// Refuses conditions that the broker does not support for this type of queue, or that it cannot check.
  private func checkDeleteConditions(for name: String, on link: inout Connection, console: Console) throws {
    let location = link.address.location
    var type: String?
    do throws(AMQPError) { type = try link.detectType(ofQueue: name) } catch {
      // Who may delete a queue may not always read it. Only streams are deleted although they are not empty.
      guard error.kind == .accessRefused, !purgeSettings.ifEmpty else { throw error }
    }
    if type == "quorum" {
      throw Self.unsupportedConditionFailure(
        queue: name, reason: "RabbitMQ has no conditions for quorum queues", at: location)
    }
    // RabbitMQ deletes a stream even if it is not empty.
    if type == "stream", purgeSettings.ifEmpty {
      throw Failure(
        .configuration,
        message: "\(location): '\(name)' was not deleted: RabbitMQ cannot tell whether a stream is empty")
    }
    guard purgeSettings.ifUnused else { return }
    // A worker that stops is no consumer any more, but still has its running tasks.
    var fleet = QueueWorkers(queue: name)
    do {
      fleet = try QueueWorkers.collect(forQueue: name, on: &link)[0]
    } catch {
      guard error.kind == .accessRefused else { throw error }
      // The broker still checks for consumers.
      console.warning(
        "cannot tell whether a stopping worker still runs a task from '\(name)': \(error.detail)")
    }
    guard fleet.runningCount > 0 else { return }
    let tasks = "\(NumberFormat.taskCount(fleet.runningCount)) \(fleet.runningCount == 1 ? "runs" : "run")"
    throw Failure(
      .temporaryFailure,
      message: "\(location): '\(name)' was not deleted: it is in use: \(tasks) (see workq ps)")
  }

  private static func unsupportedConditionFailure(queue name: String, reason: String, at location: String)
    -> Failure
  {
    Failure(
      .usage,
      message: "\(location): '\(name)' was not deleted: \(reason) (leave out --if-empty and --if-unused)")
  }

  private func sendRemoval(_ question: QueueRequest, on link: Connection) throws(AMQPError) -> UInt32 {
    do throws(AMQPError) {
      return try link.perform(question).readyCount
    } catch  where [.timedOut, .connectionLost].contains(error.kind) {
      throw AMQPError(
        error.kind, operation: error.operation, detail: "\(error.detail); the broker may still do it")
    }
  }

  private func deleteQueue(_ name: String, on link: Connection) throws -> UInt32 {
    do throws(AMQPError) {
      return try sendRemoval(
        .delete(name, ifUnused: purgeSettings.ifUnused, ifEmpty: purgeSettings.ifEmpty), on: link)
    } catch {
      switch error.kind {
      case .preconditionFailed:
        throw Failure(
          .temporaryFailure, message: "\(link.address.location): '\(name)' was not deleted: \(error.detail)")
      case .unsupported where purgeSettings.isConditional:
        throw Self.unsupportedConditionFailure(
          queue: name, reason: "RabbitMQ has no conditions for its type: \(error.detail)",
          at: link.address.location)
      default: throw error
      }
    }
  }

  private func report(_ queue: QueueReading, removedCount removed: UInt32, to console: Console) {
    let (name, isKnown) = (queue.member.name, queue.error == nil)
    let text = "\(removed) removed\(purgeSettings.deletesQueue ? ", deleted" : "")"
    console.print(
      json: [.queue: name, .removed: isKnown ? removed : nil, .deleted: purgeSettings.deletesQueue],
      orText: "\(name): \(isKnown ? text : "deleted, with an unknown number of tasks")")
  }
}

extension Purge {
  static var subcommand: Subcommand {
    Subcommand(
      name: "purge", summary: "Remove waiting tasks, or whole queues",
      operands: .list("queue", atMost: nil),
      examples: """
        $ workq purge                       asks before it removes tasks
        $ workq purge --force old older     in a script
        $ workq purge --all mail            also its retries and parked tasks
        $ workq purge --delete --if-unused --if-empty old
        $ workq purge --delete --all --force old   with its retries and parked tasks
        """,
      description: """
        workq removes the waiting tasks of queues permanently, and prints how many it removed. Tasks that \
        workers have already received stay, unless you delete the whole queue with --delete.
        Tasks that are scheduled for retry, delayed or parked are in other queues. To remove them, too, add \
        --all, and for delayed tasks also --delay; with --delete, this deletes their queues.
        --url or WORKQ_URL names the broker, --queue or WORKQ_QUEUE the queue.
        """,
      optionGroups: { [optionGroup, QueueFamilySettings.optionGroup] },
      run: { try Purge(settings: $0).run() })
  }

  private static var optionGroup: OptionGroup {
    OptionGroup(
      title: "Purge options",
      introduction: "RabbitMQ does not support --if-empty and --if-unused for quorum queues (64).",
      options: [
        .flag("force", short: "f", common: true, summary: "Do not ask") { $0.purge.skipsConfirmation = true },
        .flag("delete", common: true, summary: "Delete the queue, too") { $0.purge.deletesQueue = true },
        .flag(
          "if-empty", common: true, summary: "Delete the queue only if no task waits in it",
          details: "Not for streams, whose tasks RabbitMQ does not count (78).", needs: ["delete"]
        ) { $0.purge.ifEmpty = true },
        .flag(
          "if-unused", common: true, summary: "Delete the queue only if it has no consumers",
          needs: ["delete"]
        ) { $0.purge.ifUnused = true },
        .flag(
          "all", common: true, summary: "Include its retry, delay and failed queues",
          excludes: ["if-empty": "--all deletes tasks that wait"]
        ) { $0.purge.includesRelatedQueues = true },
      ])
  }
}
