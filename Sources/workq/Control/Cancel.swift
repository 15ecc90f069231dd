internal import AMQP
internal import WorkQueue

/// `workq cancel`: stops a running task, wherever it runs, and parks it.
struct Cancel {
  let settings: Settings

  /// Returns whether a message id equals what the user has typed, or is a UUID that begins with it.
  ///
  /// A prefix is accepted only for UUIDs, because ids that users choose can be prefixes of each other.
  private static func matches(_ id: String?, idPrefix: String) -> Bool {
    guard let id else { return false }
    if id == idPrefix { return true }
    guard id.hasPrefix(idPrefix) else { return false }
    return id.wholeMatch(of: #/[0-9a-fA-F]{8}(-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}/#) != nil
  }

  func run() throws {
    var hasSentCancel = false
    try settings.withConnection(for: "cancel", isRepeatable: !hasSentCancel) { connection, console in
      let idPrefix = settings.control.taskIDPrefix ?? ""
      var workers = try findWorkers(idPrefix: idPrefix, on: &connection)
      let id = try resolveID(prefix: idPrefix, in: workers, location: connection.address.location)
      if workers.replies.contains(where: { $0.tasks.contains { $0.messageID == id && $0.isRedelivered } }) {
        console.warning(
          "the task was redelivered: its earlier command may still run on a worker that has lost its connection"
        )
      }
      hasSentCancel = true
      let (replies, isComplete) = try workers.cancelTask(
        id: id, on: &connection, within: settings.control.cancelTimeout)
      for reply in replies { report(id: id, reply: reply, queue: workers.queue, to: console) }
      guard isComplete else { throw timeoutFailure(id: id, on: connection) }
      try checkFinalStates(in: replies, id: id, location: connection.address.location)
    }
  }

  /// Returns the failure for a cancel that not all of the task's workers have confirmed within `--timeout`.
  private func timeoutFailure(id: String, on connection: Connection) -> Failure {
    let timeout = settings.control.cancelTimeout.formatted
    let alarm = connection.blockedReason.map {
      ": the broker blocks publishers (\(ResourceAlarm.description(of: $0)))"
    }
    return Failure(
      .temporaryFailure,
      message: "\(connection.address.location): the command of task \(Quoted.escaped(id)) has not ended "
        + "within \(timeout), or the task cannot be parked\(alarm ?? "")")
  }

  /// Throws a failure if the task had ended before the request arrived, or if it will run again.
  private func checkFinalStates(in replies: [ControlReply], id: String, location: String) throws(Failure) {
    let states = Set(replies.flatMap(\.tasks).map(\.state))
    if states.isEmpty {
      throw Failure(
        .tasksFailed,
        message: "\(location): task \(Quoted.escaped(id)) had already ended; if it failed, it is retried")
    }
    // A run that reports a redelivery does not count if another run was parked or done, because that other run was the
    // redelivery of the same task.
    if states == [.redelivered] {
      throw Failure(
        .temporaryFailure,
        message: "\(location): the command was stopped, but the task is redelivered (cancel it again)")
    }
  }

  /// Asks for the workers of the named queue, or else finds the only queue whose workers have a matching task.
  private func findWorkers(idPrefix: String, on connection: inout Connection) throws -> QueueWorkers {
    if settings.hasExplicitQueue {
      let queue = try settings.connection.queueNames(settings.operands)[0]
      return try QueueWorkers.collect(forQueue: queue, idPrefix: idPrefix, on: &connection)[0]
    }
    let workersByQueue = try QueueWorkers.collect(forQueue: nil, idPrefix: idPrefix, on: &connection)
    let candidates = workersByQueue.filter { workers in
      workers.replies.contains { $0.tasks.contains { Self.matches($0.messageID, idPrefix: idPrefix) } }
    }
    guard candidates.count < 2 else {
      let names = candidates.map { "'\($0.queue)'" }.joined(separator: ", ")
      throw Failure(
        .usage,
        message: "tasks of several queues have ids that begin with '\(Quoted.escaped(idPrefix))': \(names) "
          + "(name the queue)")
    }
    if let workers = candidates.first { return workers }
    throw Failure(
      .tasksFailed,
      message: "\(connection.address.location): no worker has a task '\(Quoted.escaped(idPrefix))'")
  }

  /// Returns the message id that equals `prefix`, or else the only id that matches it.
  private func resolveID(prefix: String, in workers: QueueWorkers, location: String) throws(Failure) -> String
  {
    let allIDs = workers.replies.flatMap(\.tasks).compactMap(\.messageID)
    let ids = Set(allIDs.filter { Self.matches($0, idPrefix: prefix) })
    if ids.contains(prefix) { return prefix }
    guard ids.count < 2 else {
      throw Failure(
        .usage,
        message: "\(ids.count) tasks have ids that begin with '\(Quoted.escaped(prefix))': "
          + ids.sorted().map(Quoted.escaped).joined(separator: ", "))
    }
    if let id = ids.first { return id }
    let note = workers.unresponsiveConsumersWarning.map { "; \($0)" } ?? ""
    throw Failure(
      .tasksFailed,
      message: "\(location): no worker of '\(workers.queue)' has a task '\(Quoted.escaped(prefix))'\(note)")
  }

  /// Prints what has become of the task on one worker, unless the task had ended before the request arrived.
  private func report(id: String, reply: ControlReply, queue: String, to console: Console) {
    guard let task = reply.tasks.first else { return }
    let result =
      switch task.state {
      case .done: "done before it could be stopped"
      case .redelivered: "stopped; the broker redelivers it"
      default: "cancelled and parked"
      }
    console.print(
      json: ProcessReport.jsonObject(for: task, worker: reply, queue: queue),
      orText: "\(Quoted.escaped(id)): \(result) (\(Quoted.escaped(reply.host)), process \(reply.pid))")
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
        // Without --id, the last operand is the id, and an operand before it is the queue.
        if settings.control.taskIDPrefix == nil, let id = settings.operands.last {
          settings.operands.removeLast()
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
        ) { (settings, value) throws(UsageError) in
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
