internal import AMQP
internal import WorkQueue

/// `workq ps`: shows which tasks run, on which machines.
struct ProcessList {
  let settings: Settings

  func run() throws {
    let report = ProcessReport(showsQueues: settings.targetsAllQueues)
    let queue = try settings.targetsAllQueues ? nil : settings.connection.queueNames(settings.operands)[0]
    if let interval = settings.watchInterval {
      var queueType = QueueWorkers.TypeDetection.unchecked
      try settings.watch(for: "ps", every: interval, report: report) { (connection) throws(AMQPError) in
        let workersByQueue = try collectWorkers(forQueue: queue, queueType: queueType, on: &connection)
        queueType = workersByQueue.first?.queueType ?? .unchecked
        return workersByQueue
      }
      return
    }
    try settings.withConnection(for: "ps") { connection, console in
      DefaultQueueAdvice(settings, for: .ps).report(near: connection)
      let workersByQueue = try collectWorkers(forQueue: queue, on: &connection)
      if let filter = settings.control.workerFilter, workersByQueue.allSatisfy(\.replies.isEmpty) {
        throw Failure(
          .tasksFailed,
          message: "\(connection.address.location): no worker '\(Quoted.escaped(filter))' answers")
      }
      report.report(workersByQueue, to: console)
    }
  }

  /// Asks the workers of one queue, or of all queues if `queue` is nil, and keeps the replies that `--worker` selects.
  private func collectWorkers(
    forQueue queue: String?, queueType: QueueWorkers.TypeDetection = .unchecked,
    on connection: inout Connection
  ) throws(AMQPError) -> [QueueWorkers] {
    var workersByQueue = try QueueWorkers.collect(forQueue: queue, queueType: queueType, on: &connection)
    guard let filter = settings.control.workerFilter else { return workersByQueue }
    for index in workersByQueue.indices {
      workersByQueue[index].keepReplies { $0.matches(workerFilter: filter) }
    }
    return workersByQueue
  }
}

extension ControlReply {
  /// Returns whether the value of `--worker` is this worker's host, its process id, or both as "host:pid".
  ///
  /// The process id of one of the worker's commands matches, too, because the table shows that id.
  fileprivate func matches(workerFilter filter: String) -> Bool {
    [host, "\(host):\(pid)", "\(pid)"].contains(filter)
      || tasks.contains { $0.commandPID.map(String.init) == filter }
  }
}

extension ProcessList {
  static var subcommand: Subcommand {
    Subcommand(
      name: "ps", summary: "Show which tasks are running, and where", operands: .list("queue", atMost: 1),
      examples: """
        $ workq ps                       all queues; in a pipe, only task_queue
        $ workq ps pictures --watch      every two seconds, until Ctrl-C
        $ workq ps pictures --json | jq -r 'select(.seconds > 600) | .message_id'
        """,
      description: """
        workq asks the workers for their running tasks, and prints a line for each. To show its progress \
        here, a command can write a line like `progress=40%` to file descriptor 3.
        Without a queue, `ps` shows the tasks of --queue or WORKQ_QUEUE, and at a terminal those of all \
        queues; --url or WORKQ_URL names the broker.
        """,
      optionGroups: { [optionGroup] },
      validate: { (settings) throws(UsageError) in try settings.validateAllQueuesOption() },
      run: { try ProcessList(settings: $0).run() })
  }

  private static var optionGroup: OptionGroup {
    OptionGroup(
      title: "What to show",
      options: [
        Settings.watchOption(atLeast: .milliseconds(500)),
        .flag(
          "all-queues", common: true, summary: "Show the workers of all queues",
          details: "If you name no queue, this is the default at a terminal, except with --json."
        ) { $0.selectsAllQueues = true },
        .value(
          "worker", valueName: "host[:pid]",
          summary: "Show only this worker; exit with 1 if it does not answer",
          details: """
            Kubernetes can use it as a readiness probe. You can also give only a process id, either of the worker or \
            of one of its commands.
            """
        ) { $0.control.workerFilter = $1 },
      ])
  }
}
