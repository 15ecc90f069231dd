internal import AMQP
internal import WorkQueue

/// The question and the messages of `workq purge` about whole queues.
struct PurgeReport {
  let settings: Settings
  private var console: Console { settings.output.console }
  private var purgeSettings: PurgeSettings { settings.purge }

  /// Names the related queues that are left alone without `--all`.
  ///
  /// Without `--delete`, only queues whose tasks will come back to the work queue are named, so failed queues and empty
  /// queues are not.
  func warnAboutRemainingQueues(_ related: [QueueSnapshot]) {
    let remaining =
      purgeSettings.deletesQueue
      ? related : related.filter { $0.member.role != .failed && $0.status?.readyCount != 0 }
    guard !remaining.isEmpty else { return }
    console.warning("not \(purgeSettings.verb)d: \(Self.describe(remaining)) (to include them, use --all)")
  }

  /// Says which delayed tasks `--all` or `--delete` has left alone.
  func warnAboutDelayedTasks(
    of names: [String], registry: RegistryContents?, on connection: inout Connection
  ) throws(AMQPError) {
    guard purgeSettings.deletesQueue || purgeSettings.includesRelatedQueues else { return }
    guard !settings.queueFamily.includesListedDelays else { return }
    guard let registry else { return warnAboutUnlistedDelays() }
    let options = purgeSettings.includesRelatedQueues ? "--delay all" : "--all --delay all"
    try DelayedTaskAdvice(workQueues: names, registry: registry)
      .report(remedy: "to remove them, too, add \(options)", on: &connection, console: console)
  }

  /// Says that delayed tasks were not looked for, because the registry is turned off or cannot be read.
  func warnAboutUnlistedDelays() {
    guard purgeSettings.deletesQueue || purgeSettings.includesRelatedQueues else { return }
    guard settings.queueFamily.delays.isEmpty else { return }
    let options = purgeSettings.includesRelatedQueues ? "--delay" : "--all --delay"
    console.info("delayed tasks may remain (to remove them, too, give their delays with \(options))")
  }

  func confirmationPrompt(for queue: QueueSnapshot, related: [QueueSnapshot], location: String) -> String {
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
    guard purgeSettings.includesRelatedQueues, !related.isEmpty else { return "\(action)?" }
    return "\(action), and \(Self.describe(related))?"
  }

  func warnAboutSharedQueues(_ queues: [QueueSnapshot]) {
    guard !queues.isEmpty else { return }
    console.warning(
      "not \(purgeSettings.verb)d, because other queues may use it: \(Self.describe(queues)) "
        + "(to \(purgeSettings.verb) it, too, use --failed-queue)")
  }

  /// Lists queues with their ready counts, such as "'mail.failed' (3 tasks)".
  private static func describe(_ queues: [QueueSnapshot]) -> String {
    queues.map { queue in
      let tasks = queue.status.map { NumberFormat.taskCount($0.readyCount) }
      return "'\(queue.member.name)' (\(tasks ?? "unavailable"))"
    }.joined(separator: ", ")
  }

  func printDryRun(_ queues: [QueueSnapshot]) {
    let deletion = purgeSettings.deletesQueue ? ", and the queue deleted" : ""
    for queue in queues where !queue.isMissing {
      let count = queue.status.map { "\($0.readyCount)" } ?? "an unknown number of tasks"
      console.print(
        json: [
          .queue: queue.member.name, .removed: 0, .wouldRemove: queue.status?.readyCount, .deleted: false,
        ],
        orText: "\(queue.member.name): \(count) would be removed\(deletion)")
    }
  }

  func printResult(_ queue: QueueSnapshot, removedCount: UInt32) {
    let name = queue.member.name
    let isDeleted = purgeSettings.deletesQueue
    let isCountKnown = queue.error == nil
    let text = "\(removedCount) removed\(isDeleted ? ", deleted" : "")"
    console.print(
      json: [.queue: name, .removed: isCountKnown ? removedCount : nil, .deleted: isDeleted],
      orText: "\(name): \(isCountKnown ? text : "deleted, with an unknown number of tasks")")
    if isDeleted, queue.hasConsumers {
      console.warning("'\(name)' had consumers: a running worker creates it again")
    }
  }
}
