internal import AMQP
internal import WorkQueue

/// `workq cancel`: stops a running task, wherever it runs, and parks it.
struct Cancel {
  let settings: Settings
  let typedID: TypedID

  /// Cancels the tasks one after the other, even if some cannot be cancelled, and throws the last failure.
  private static func cancelEach(_ settings: Settings) throws {
    var lastFailure: Failure?
    for id in settings.control.taskIDPrefixes {
      do {
        try Cancel(settings: settings, typedID: TypedID(id)).run()
      } catch let failure as Failure {
        // A broker that is unreachable fails in the same way for each task.
        if failure.message != lastFailure?.message { lastFailure?.report(to: settings.output.console) }
        lastFailure = failure
      }
    }
    if let lastFailure { throw lastFailure }
  }

  private func run() throws {
    var hasSentCancel = false
    try settings.withConnection(for: "cancel", isRepeatable: !hasSentCancel) { connection, console in
      var workers = try findWorkers(on: &connection)
      let id = try resolveID(in: workers, on: connection)
      if workers.replies.contains(where: { $0.tasks.contains { $0.messageID == id && $0.isRedelivered } }) {
        console.warning(
          "the task was redelivered: its earlier command may still run on a worker that has lost its connection"
        )
      }
      let orphanHolders = workers.replies.filter {
        $0.tasks.contains { $0.messageID == id && $0.state == .orphaned }
      }
      hasSentCancel = true
      let (replies, isComplete) = try workers.cancelTask(
        id: id, on: &connection, within: settings.control.cancelTimeout)
      for reply in replies { report(id: id, reply: reply, queue: workers.queue, to: console) }
      guard isComplete else { throw timeoutFailure(id: id, on: connection) }
      try checkFinalStates(
        in: replies, orphanHolders: Set(orphanHolders.map(\.workerID)), id: id,
        location: connection.address.location, console: console)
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
  ///
  /// `orphanHolders` has the IDs of the workers whose run of the task was orphaned before the request.
  private func checkFinalStates(
    in replies: [ControlReply], orphanHolders: Set<String>, id: String, location: String, console: Console
  ) throws(Failure) {
    let states = Set(replies.flatMap(\.tasks).map(\.state))
    if states.isEmpty {
      throw Failure(
        .tasksFailed,
        message: "\(location): task \(Quoted.escaped(id)) had already ended; if it failed, it is retried")
    }
    // A run that reports a redelivery does not count if another run was parked or done, because that other run was the
    // redelivery of the same task.
    guard states == [.redelivered] else { return }
    // Stopping its command is all that a worker can do for an orphaned task, however often it is asked.
    guard replies.allSatisfy({ $0.tasks.isEmpty || orphanHolders.contains($0.workerID) }) else {
      throw Failure(
        .temporaryFailure,
        message: "\(location): the command was stopped, but the task is redelivered (cancel it again)")
    }
    console.alwaysWarn(
      "the task is not parked: its worker had lost its connection, so the task is back in its queue, or another "
        + "consumer has got it")
  }

  /// Asks for the workers of the named queue, or else finds the only queue whose workers have a matching task.
  private func findWorkers(on connection: inout Connection) throws -> QueueWorkers {
    let idPrefix = typedID.text
    let queue = try settings.hasExplicitQueue ? settings.connection.queueNames(settings.operands)[0] : nil
    let workersByQueue = try QueueWorkers.collect(forQueue: queue, idPrefix: idPrefix, on: &connection)
    if queue != nil { return workersByQueue[0] }
    let candidates = workersByQueue.filter { $0.messageIDs.contains(where: typedID.matches) }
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
      message:
        "\(connection.address.location): no worker that answers has a task '\(Quoted.escaped(idPrefix))' "
        + missingTaskAdvice(queue: nil))
  }

  /// Returns the message id that the user means among the tasks of the workers.
  private func resolveID(in workers: QueueWorkers, on connection: Connection) throws(Failure) -> String {
    if let id = try typedID.resolve(among: workers.messageIDs) { return id }
    let note = workers.unresponsiveConsumersWarning.map { "; \($0)" } ?? ""
    throw Failure(
      .tasksFailed,
      message: "\(connection.address.location): no worker of '\(workers.queue)' has a task "
        + "'\(Quoted.escaped(typedID.text))' \(missingTaskAdvice(queue: workers.queue))\(note)")
  }

  /// Returns the advice for a task that no worker has, because it still waits, or because its text was taken for its id.
  private func missingTaskAdvice(queue: String?) -> String {
    let removal: String = removalAdvice(queue: queue ?? "QUEUE")
    guard !typedID.mayBeUUID else { return "(\(removal))" }
    let list: String = settings.connection.suggestedCommand(
      "ps", queue.map(Quoted.queueArgument) ?? "--all-queues")
    return "(cancel takes a task's id, not its text; to see the ids: \(list); \(removal))"
  }

  private func removalAdvice(queue: String) -> String {
    // Publishers can choose any id, but a file's name or several words are more likely the task's text.
    let looksLikeBody: Bool = typedID.text.contains(where: "./ ".contains)
    let id = typedID.isTooShort || looksLikeBody ? "ID" : Quoted.escaped(Quoted.shellWord(typedID.text))
    let purge = settings.connection.suggestedCommand("purge", Quoted.queueArgument(queue), "--all --id", id)
    return "\(settings.overviewRemedy(for: queue)); to remove a task that still waits: \(purge)"
  }

  /// Prints what has become of the task on one worker, unless the task had ended before the request arrived.
  private func report(id: String, reply: ControlReply, queue: String, to console: Console) {
    guard let task = reply.tasks.first else { return }
    let result =
      switch task.state {
      case .done: "done before it could be stopped"
      case .redelivered: "stopped; the broker redelivers it"
      case .postponed: "cancelled, and waiting for room in its failed queue"
      default: "cancelled and parked"
      }
    console.print(
      json: ProcessReport.jsonObject(for: task, worker: reply, queue: queue),
      orText: "\(Quoted.escaped(id)): \(result) (\(Quoted.escaped(reply.host)), process \(reply.pid))")
  }
}

extension QueueWorkers {
  fileprivate var messageIDs: [String] { replies.flatMap(\.tasks).compactMap(\.messageID) }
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
        if settings.control.taskIDPrefixes.isEmpty, let id = settings.operands.last {
          settings.operands.removeLast()
          settings.control.taskIDPrefixes = [try OptionValue.parseShortString(id)]
        }
        guard settings.operands.count < 2 else {
          throw UsageError("cancel takes one queue", advice: "put --id before each id")
        }
        guard !settings.control.taskIDPrefixes.isEmpty, !settings.control.taskIDPrefixes.contains("") else {
          throw UsageError("cancel needs a task", advice: "add its id, which 'workq ps' shows")
        }
      },
      run: { try cancelEach($0) })
  }

  private static var optionGroup: OptionGroup {
    OptionGroup(
      title: "Cancel options",
      options: [
        .value(
          "id", valueName: "id", complete: .runningTaskIDs, repeats: true, common: true,
          summary: "The task's id, as `workq ps` shows it",
          details: """
            If the id is a UUID, like those that workq generates, its beginning is enough. To cancel several \
            tasks, one after the other, repeat the option.
            """
        ) { (settings, value) throws(UsageError) in
          let id: String = try OptionValue.parseShortString(value)
          if !settings.control.taskIDPrefixes.contains(id) { settings.control.taskIDPrefixes.append(id) }
        },
        .value(
          "timeout", valueName: "duration", common: true, default: "30s",
          summary: "Maximum time to wait for the command to end",
          details: "After that, the exit code is 75, but the worker still stops and parks the task.",
          apply: OptionValue.duration { $0.control.cancelTimeout = $1 }),
      ])
  }
}
