internal import WorkQueue

/// The options of `workq purge`.
struct PurgeSettings: Equatable {
  var skipsConfirmation: Bool = false
  var isDryRun: Bool = false
  /// Whether the queue is deleted, and not only emptied (`--delete`).
  var deletesQueue: Bool = false
  var ifEmpty: Bool = false
  var ifUnused: Bool = false
  /// Whether the queue's retry, delay and failed queues are purged or deleted, too (`--all`).
  var includesRelatedQueues: Bool = false

  var asksFirst: Bool { !skipsConfirmation && !isDryRun }
  var verb: String { deletesQueue ? "delete" : "purge" }
}

extension Purge {
  static var subcommand: Subcommand {
    Subcommand(
      name: "purge", summary: "Remove waiting tasks, or whole queues", operands: .list("queue", atMost: nil),
      examples: """
        $ workq purge                       asks before it removes tasks
        $ workq purge --force old older     in a script
        $ workq purge mail.failed           only the parked tasks of mail
        $ workq purge --all mail            also its retries and parked tasks
        $ workq purge mail --all --id 7c1e55a0     one task, wherever it waits
        $ workq purge mail --all --grep bob@example.org --dry-run
        $ workq purge --delete --if-unused --if-empty old   needs a classic queue
        $ workq purge --delete --all --force old   with its retries and parked tasks
        """,
      description: """
        workq removes the waiting tasks of queues permanently, and prints how many it removed. Tasks that \
        workers have already received stay, unless you delete the whole queue with --delete.
        Tasks that are scheduled for retry, delayed or parked are in other queues. To remove them, too, add \
        --all, and for delayed tasks also --delay all; with --delete, this deletes their queues. A \
        shared failed queue loses the tasks of other queues, too.
        The options under 'Names of other queues' need --all. To purge only such a queue, give its own name, \
        which status shows in a pipe.
        --id, --grep and --match remove only the chosen tasks. With them, --all includes the delayed tasks.
        --url or WORKQ_URL names the broker, --queue or WORKQ_QUEUE the queue.
        """,
      optionGroups: {
        [
          optionGroup, TaskFilter.optionGroup,
          QueueFamilySettings.optionGroup,
        ]
      },
      validate: { (settings) throws(UsageError) in
        try settings.filter.validateIDs()
        try refuseNamesOfOtherQueues(in: settings)
        // Wrappers override --queue, so the last one counts. The parser would only tell a terminal.
        guard settings.operands.isEmpty, let queue = settings.connection.queue,
          settings.replacedQueues.contains(where: { $0 != queue })
        else { return }
        settings.replacedQueues = []
        settings.warnings.append(
          "--queue was given twice; using the last one, '\(queue)' (to purge several queues, name them without --queue)"
        )
      },
      run: { settings in try settings.withBrowser { try Purge(settings: settings).run(with: $0) } })
  }

  /// Refuses the options that name related queues unless `--all` is given, because only the work queue would be purged.
  ///
  /// `Option.needs` does not fit, because its message would advise `--all`, which removes still more.
  private static func refuseNamesOfOtherQueues(in settings: Settings) throws(UsageError) {
    guard !settings.purge.includesRelatedQueues else { return }
    // The settings cannot show an option that was given with its default value.
    let given: [String] = settings.layout.optionsBeforeFirstWord + settings.layout.optionsAfterFirstWord
    let names: [String] = QueueFamilySettings.optionGroup.options.flatMap(\.names)
    guard let name = given.first(where: names.contains) else { return }
    // Without the pipe, `status` would show a terminal one row for the whole family, and no other names.
    let status: String = settings.connection.suggestedCommand("status", "QUEUE", "--delay all | cat")
    throw UsageError(
      "\(name) only names other queues, and would not spare the waiting tasks",
      advice: "purge takes such a queue by its own name, which '\(status)' shows")
  }

  private static let deletionReason: String = "the other tasks would be deleted, too"

  private static var optionGroup: OptionGroup {
    OptionGroup(
      title: "Purge options",
      introduction:
        "RabbitMQ does not support --if-empty and --if-unused for quorum queues, so the exit code is then 64.",
      options: [
        .flag("force", short: "f", common: true, summary: "Do not ask") { $0.purge.skipsConfirmation = true },
        .flag(
          "dry-run", common: true, summary: "Only print what would be removed",
          details: "With a filter, the tasks are listed; without one, they are only counted.",
          excludes: [
            "if-empty": "only the deletion checks that", "if-unused": "only the deletion checks that",
          ]
        ) { $0.purge.isDryRun = true },
        .flag(
          "delete", common: true, summary: "Delete the queue, too",
          excludes: ["id": deletionReason, "grep": deletionReason, "match": deletionReason]
        ) { $0.purge.deletesQueue = true },
        .flag(
          "if-empty", common: true, summary: "Delete only if no task waits or is running",
          details: "RabbitMQ cannot check that for a queue of the type stream, so the exit code is then 78.",
          needs: ["delete"]
        ) { $0.purge.ifEmpty = true },
        .flag(
          "if-unused", common: true, summary: "Delete the queue only if it has no consumers",
          needs: ["delete"]
        ) { $0.purge.ifUnused = true },
        .flag(
          "all", common: true, summary: "Include retries and parked tasks",
          details: """
            With --id, --grep or --match, delayed tasks are included, too. Otherwise, they stay unless you add \
            --delay.
            """,
          excludes: ["if-empty": "--all deletes tasks that wait"]
        ) { $0.purge.includesRelatedQueues = true },
      ])
  }
}
