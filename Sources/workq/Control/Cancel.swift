internal import AMQP
internal import WorkQueue

/// `workq cancel`: stops a running task, wherever it runs, and parks it.
struct Cancel {
  let settings: Settings

  /// Whether the id is that of a task, or the beginning of a random one: other ids can begin like their neighbours.
  private static func matches(_ id: String?, idPrefix start: String) -> Bool {
    guard let id else { return false }
    return id == start
      || id.hasPrefix(start)
        && id.wholeMatch(of: #/[0-9a-fA-F]{8}(-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}/#) != nil
  }

  func run() throws {
    let limit = settings.control.cancelTimeout
    var hasAsked = false
    try settings.withConnection(for: "cancel", isRepeatable: !hasAsked) { link, console in
      let start = settings.control.taskIDPrefix ?? ""
      var fleet = try findWorkers(idPrefix: start, on: &link)
      let queue = fleet.queue
      let id = try resolveID(prefix: start, in: fleet, location: link.address.location)
      if fleet.replies.contains(where: { $0.tasks.contains { $0.messageID == id && $0.isRedelivered } }) {
        console.warning(
          "the task was redelivered: its earlier command may still run on a worker that has lost its connection"
        )
      }
      hasAsked = true
      let (ends, isComplete) = try fleet.cancelTask(id: id, on: &link, within: limit)
      for answer in ends { report(id: id, reply: answer, queue: queue, to: console) }
      // One that was parked or done elsewhere was the same task.
      let states = Set(ends.flatMap(\.tasks).map(\.state))
      guard !isComplete || states.isEmpty || states == [.redelivered] else { return }
      let task = "task \(Quoted.escaped(id))"
      let reason =
        if !isComplete {
          "the command of \(task) has not ended within \(limit.formatted), or the task cannot be parked"
            + (link.blockedReason.map {
              ": the broker blocks publishers (\(ResourceAlarm.description(of: $0)))"
            }
              ?? "")
        } else if states.isEmpty {
          "\(task) had already ended; if it failed, it is retried"
        } else {
          "the command was stopped, but the task is redelivered (cancel it again)"
        }
      let status = isComplete && states.isEmpty ? ExitStatus.tasksFailed : .temporaryFailure
      throw Failure(status, message: "\(link.address.location): \(reason)")
    }
  }

  /// The workers of the queue, or of the one that has such a task.
  private func findWorkers(idPrefix id: String, on link: inout Connection) throws -> QueueWorkers {
    guard !settings.hasExplicitQueue else {
      let queue = try settings.connection.queueNames(settings.operands)[0]
      return try QueueWorkers.collect(forQueue: queue, idPrefix: id, on: &link)[0]
    }
    let fleets = try QueueWorkers.collect(forQueue: nil, idPrefix: id, on: &link).filter { fleet in
      fleet.replies.contains { $0.tasks.contains { Self.matches($0.messageID, idPrefix: id) } }
    }
    guard fleets.count < 2 else {
      let names = fleets.map { "'\($0.queue)'" }.joined(separator: ", ")
      throw Failure(
        .usage,
        message:
          "tasks of several queues have ids that begin with '\(Quoted.escaped(id))': \(names) (name the queue)"
      )
    }
    if let fleet = fleets.first { return fleet }
    throw Failure(
      .tasksFailed,
      message: "\(link.address.location): no worker has a task '\(Quoted.escaped(id))'")
  }

  /// The id of the only task that is meant.
  private func resolveID(prefix start: String, in fleet: QueueWorkers, location: String) throws(Failure)
    -> String
  {
    let ids = Set(
      fleet.replies.flatMap(\.tasks).compactMap(\.messageID).filter { Self.matches($0, idPrefix: start) })
    if ids.contains(start) || ids.count == 1 { return ids.contains(start) ? start : ids.first ?? start }
    guard ids.isEmpty else {
      throw Failure(
        .usage,
        message: "\(ids.count) tasks have ids that begin with '\(Quoted.escaped(start))': "
          + ids.sorted().map(Quoted.escaped).joined(separator: ", "))
    }
    let note = fleet.unresponsiveConsumersWarning.map { "; \($0)" } ?? ""
    throw Failure(
      .tasksFailed,
      message: "\(location): no worker of '\(fleet.queue)' has a task '\(Quoted.escaped(start))'\(note)")
  }

  private func report(id: String, reply answer: ControlReply, queue: String, to console: Console) {
    guard let task = answer.tasks.first else { return }
    let end =
      switch task.state {
      case .done: "done before it could be stopped"
      case .redelivered: "stopped; the broker redelivers it"
      default: "cancelled and parked"
      }
    console.print(
      json: ProcessReport.jsonObject(for: task, worker: answer, queue: queue),
      orText: "\(Quoted.escaped(id)): \(end) (\(Quoted.escaped(answer.host)), process \(answer.pid))")
  }
}

extension Cancel {
  static var subcommand: Subcommand {
    Subcommand(
      name: "cancel", summary: "Stop a running task, and move it to the failed queue",
      operands: .queueAndTaskID,
      examples: """
        $ workq ps                       show the ids of running tasks
        $ workq cancel 7c1e              the beginning of an id is enough
        $ workq retry pictures           run it again later
        """,
      description: """
        The task's worker stops the command with TERM, and later with KILL, and parks the task. `workq \
        failed` shows it with the reason `cancelled`. To run it again, use `workq retry`.
        Name the task by its message id. For a random id, the beginning is enough if no other running task's \
        id begins with it. If no worker has the task, `cancel` exits with 1.
        Without a queue, `cancel` uses that of --queue or WORKQ_QUEUE, or else searches all queues; --url or \
        WORKQ_URL names the broker.
        """,
      optionGroups: { [optionGroup] },
      validate: { (settings) throws(UsageError) in
        if settings.control.taskIDPrefix == nil, let id = settings.operands.popLast() {
          settings.control.taskIDPrefix = try OptionValue.parseShortString(id)
        }
        guard settings.operands.count < 2 else { throw UsageError("cancel takes one task") }
        guard settings.control.taskIDPrefix?.isEmpty == false else {
          throw UsageError("cancel needs a task", advice: "add its id, which 'workq ps' shows")
        }
      },
      run: { try Cancel(settings: $0).run() })
  }

  private static var optionGroup: OptionGroup {
    OptionGroup(
      title: "Cancel options",
      options: [
        .value(
          "id", valueName: "id", complete: .runningTaskIDs, common: true,
          summary: "The task's message id, or its beginning"
        ) {
          (settings, value) throws(UsageError) in
          settings.control.taskIDPrefix = try OptionValue.parseShortString(value)
        },
        .value(
          "timeout", valueName: "duration", common: true, default: "30s",
          summary: "Maximum time to wait for the command to end",
          details: "After that, the exit code is 75, but the worker still stops and parks the task.",
          apply: OptionValue.duration { $0.control.cancelTimeout = $1 }),
      ])
  }
}
