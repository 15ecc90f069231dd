internal import AMQP
internal import SystemSupport
internal import WorkQueue

/// `workq pause`: keeps the workers of some queues from starting tasks until a command has ended.
struct Pause {
  /// The numbers that have exactly eight hexadecimal digits.
  private static let instanceIDRange: ClosedRange<UInt32> = 0x1000_0000...UInt32.max

  let settings: Settings
  private var output: OutputSettings { settings.output }
  private var console: Console { output.console }

  func run() throws {
    let queues = try settings.connection.queueNames(settings.operands)
    let names = queues.map { "'\($0)'" }.joined(separator: ", ")
    let command = settings.control.pauseCommand
    if let program = command.first { try Work.checkExecutable(program, console: settings.output.console) }
    let brokers = try settings.connection.resolveBrokers(console: console)
    var options = settings.control.pause
    options.queues = queues
    // The id has a random part, because processes in containers can have the same host name and process id.
    let instanceID = String(UInt32.random(in: Self.instanceIDRange), radix: 16)
    options.pauserID = "\(ConnectionSettings.hostAndPID) \(instanceID)"
    options.command = command.map(\.octets)
    options.environment = Environment.all
    let connectionOptions = settings.connection.connectionOptions(for: "pause", to: brokers, console: console)
    DefaultQueueAdvice(settings, for: .pause).report(at: brokers, options: connectionOptions)
    try settings.withBrokerLocationInErrors(brokers) {
      var controller = PauseController(options, on: brokers, connectionOptions: connectionOptions) {
        report($0, queues: queues)
      }
      let reason: PauseController.ExitReason
      do {
        reason = try controller.run(signals: controller.catchSignals())
      } catch let error as AMQPError
        where error.kind == .preconditionFailed && queues.count > PauseController.maxPortableQueueCount
      {
        throw tooManyQueuesFailure(error, queueCount: queues.count, at: brokers.locations)
      }
      ProgressLine.remove()
      switch reason {
      case .commandExited(let status):
        announce("the workers resume", jsonEvent: "resumed")
        if status != 0 {
          throw Failure(.tasksFailed, exitCode: status, message: "the command ended with status \(status)")
        }
      case .commandNotStarted(let error, let status):
        announce("the workers resume", jsonEvent: "resumed")
        throw Failure(
          .tasksFailed, exitCode: status,
          message: "cannot run '\(Quoted.escaped(command[0]))': \(error.description)")
      case .stopped(let signal):
        announce("the workers resume", jsonEvent: "resumed")
        Signals.die(by: signal)
      case .timedOut(let runningCount):
        let tasks =
          "\(NumberFormat.taskCount(runningCount)) \(runningCount == 1 ? "is" : "are") still running"
        let verb = queues.count == 1 ? "is" : "are"
        throw Failure(
          .temporaryFailure, message: "\(brokers.locations): \(names) \(verb) not paused in time: \(tasks)")
      case .workersMayBeUnheard(let count, let error):
        throw Failure(
          .temporaryFailure,
          message:
            "\(brokers.locations): cannot pause \(names): \(Self.unansweredText(count)), and may still run tasks, "
            + "because an answer needs a free connection: \(error.detail) (try again later; to ignore that, use --force)"
        )
      case .unresponsiveConsumers(let count, let queue):
        let consumers = count == 1 ? "1 consumer does" : "\(count) consumers do"
        throw Failure(
          .tasksFailed,
          message:
            "\(brokers.locations): cannot pause '\(queue)': \(consumers) not answer, \(QueueWorkers.causesOfSilence) "
            + "(to pause the others, use --force)")
      }
    }
  }

  /// Explains the broker's refusal of a pause request that has more routing keys than RabbitMQ 4.4 accepts.
  private func tooManyQueuesFailure(_ error: AMQPError, queueCount: Int, at location: String) -> Failure {
    let command: String = nestedCommand(arguments: ["A...", "B..."])
    return Failure(
      .configuration,
      message:
        "\(location): cannot pause \(queueCount) queues: \(error.detail) (newer RabbitMQ lets one pause "
        + "cover at most \(PauseController.maxPortableQueueCount) queues; for more, use: \(command))")
  }

  private func report(_ event: PauseController.Event, queues: [String]) {
    switch event {
    case .waitingForTasks(let runningCount, let workerCount):
      let workers = workerCount == 1 ? "1 worker" : "\(workerCount) workers"
      let text = "waiting for \(NumberFormat.taskCount(runningCount)) of \(workers)"
      if output.showsProgress { ProgressLine.draw(text) }
      if output.isJSON {
        console.print([
          .event: "waiting", .tasks: runningCount, .workers: workerCount, .time: WallClock.iso8601,
        ])
      }
    case .paused(let workerCount, let ignoredCount, let continuingQueues):
      ProgressLine.remove()
      let nextStep =
        settings.control.pauseCommand.isEmpty
        ? "\(Console.stopInstruction) to end the pause" : "starting the command"
      let queueNames = Quoted.names(queues)
      let tasks = continuingQueues.isEmpty ? "no task" : "no task of \(queueNames)"
      let state =
        switch workerCount {
        case _ where ignoredCount > 0:
          "\(workerCount == 1 ? "1 worker is" : "\(workerCount) workers are") paused, but "
            + "\(Self.unansweredText(ignoredCount)) (--force)"
        case 0: "no workers are running for \(queueNames)"
        case 1: "1 worker is paused, and \(tasks) is running"
        default: "\(workerCount) workers are paused, and \(tasks) is running"
        }
      if !continuingQueues.isEmpty {
        let command: String = suggestedCommand(for: queues + continuingQueues)
        console.warning(
          "the same workers continue with \(Quoted.names(continuingQueues)) (to pause all: \(command))"
        )
      }
      announce("\(state); \(nextStep)", jsonEvent: "paused", workerCount: workerCount)
    case .connectionLost(let error, let retryDelay):
      console.warning(
        "connection lost: \(error.detail); connecting again in \(retryDelay.formatted); without contact, "
          + "the workers resume after \(PauseController.leaseDuration.formatted)")
    case .cannotPauseNewWorkers(let error):
      let hint =
        error.kind == .accessRefused
        ? " (permit to configure, write and read 'QUEUE.worker.0', and to read 'amq.direct')" : ""
      console.warning("cannot pause workers that start from now on: \(error.detail)\(hint)")
    case .markerUnavailable(let error):
      console.alwaysWarn(
        "\(error.fullDescription); workers that start or reconnect during the pause may run tasks (if a node is "
          + "down, see 'A dead node' in docs/clusters.md)")
    case .mayHaveLapsed:
      console.alwaysWarn(
        "could not renew the pause of \(Quoted.names(queues)) for \(PauseController.leaseDuration.formatted), "
          + "so tasks may have started")
    case .resumeFailed(let error):
      console.warning(
        "cannot tell the workers that the pause is over: \(error.detail); they resume within "
          + PauseController.maxTimeToResume.formatted)
    }
  }

  /// Returns the command line that pauses all of these queues.
  ///
  /// A name that looks like an option needs `-q`, which takes only one queue, and so gets a nested `pause`.
  func suggestedCommand(for queues: [String]) -> String {
    let plainQueues: [String] = queues.filter { !Quoted.looksLikeOption($0) }
    var arguments: [String] = queues.filter(Quoted.looksLikeOption).map(Quoted.queueArgument)
    if !plainQueues.isEmpty { arguments.append(Quoted.queueOperands(plainQueues)) }
    return nestedCommand(arguments: arguments)
  }

  /// Returns a command line in which each `pause` has one of the arguments, and runs the next `pause` as its command.
  private func nestedCommand(arguments: [String]) -> String {
    var commands: [String] = arguments.map { settings.connection.suggestedCommand("pause", $0) }
    if !settings.control.pauseCommand.isEmpty { commands.append("COMMAND") }
    return commands.joined(separator: " -- ")
  }

  private static func unansweredText(_ count: Int) -> String {
    count == 1 ? "1 consumer has not answered" : "\(count) consumers have not answered"
  }

  /// Reports that the pause has begun or ended, as a message or as a JSON event.
  private func announce(_ text: String, jsonEvent event: String, workerCount: Int? = nil) {
    if output.isJSON {
      console.print([.event: event, .workers: workerCount, .time: WallClock.iso8601])
    } else {
      console.info(text)
    }
  }
}

extension Pause {
  static var subcommand: Subcommand {
    Subcommand(
      name: "pause", summary: "Pause workers while a command runs", operands: .queuesAndCommand,
      examples: """
        $ workq pause pictures -- ./upgrade-the-database
        $ workq pause pictures mail -- ./upgrade-the-database
        $ workq pause                    task_queue, until Ctrl-C
        """,
      description: """
        The workers of the queues finish their running tasks. Then workq runs the command, and no worker \
        starts a task until the command has ended. The exit status is that of the command. Without a \
        command, the pause lasts until you press Ctrl-C.
        Workers that start during the pause wait, too. If `workq pause` dies or loses its connection, all \
        workers resume by themselves after \(PauseController.leaseDuration.components.seconds) seconds. If other \
        programs take tasks from the queue, `pause` exits with 1 and does not run the command.
        Without a queue, `pause` uses that of --queue or WORKQ_QUEUE; --url or WORKQ_URL names the broker.
        """,
      optionGroups: { [optionGroup] }, run: { try Pause(settings: $0).run() })
  }

  private static var optionGroup: OptionGroup {
    OptionGroup(
      title: "Pause options",
      options: [
        .value(
          "timeout", valueName: "duration", common: true, summary: "Maximum time to wait for running tasks",
          details: "After that, the workers resume, and the exit code is 75. The default is no limit.",
          apply: OptionValue.duration { $0.control.pause.timeout = $1 }),
        .flag("force", short: "f", common: true, summary: "Ignore consumers that do not answer") {
          $0.control.pause.ignoresUnresponsiveConsumers = true
        },
      ])
  }
}
