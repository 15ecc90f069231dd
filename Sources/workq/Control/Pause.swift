internal import AMQP
internal import SystemSupport
internal import WorkQueue

/// `workq pause`: lets no worker start a task until a command has ended.
struct Pause {
  let settings: Settings
  private var output: OutputSettings { settings.output }
  private var console: Console { output.console }

  func run() throws {
    let queues = try settings.connection.queueNames(settings.operands)
    let names = queues.map { "'\($0)'" }.joined(separator: ", ")
    let command = settings.control.pauseCommand
    if let program = command.first { try Work.checkExecutable(program) }
    let brokers = try settings.connection.resolveBrokers(console: console)
    var options = PauseController.Options()
    // Containers can have the same host name and process number.
    let mark = String(UInt32.random(in: 0x1000_0000...(.max)), radix: 16)
    (options.queues, options.pauserID) = (queues, "\(ConnectionSettings.hostAndPID) \(mark)")
    options.command = command.map(\.octets)
    options.environment = Environment.all
    (options.ignoresUnresponsiveConsumers, options.timeout) = (
      settings.control.ignoresUnresponsiveConsumers, settings.control.pauseTimeout
    )
    try settings.withBrokerLocationInErrors(brokers) {
      var pause = PauseController(
        options, on: brokers,
        connectionOptions: settings.connection.connectionOptions(for: "pause", console: console),
        report: report)
      let reason = try pause.run(signals: pause.catchSignals())
      ProgressLine.remove()
      switch reason {
      case .commandExited(let status):
        announce("the workers resume", jsonEvent: "resumed")
        if status != 0 {
          throw Failure(.tasksFailed, exitCode: status, message: "the command ended with status \(status)")
        }
      case .stopped(let signal):
        announce("the workers resume", jsonEvent: "resumed")
        Signals.die(by: signal)
      case .timedOut(let running):
        let tasks = "\(NumberFormat.taskCount(running)) still \(running == 1 ? "runs" : "run")"
        throw Failure(
          .temporaryFailure,
          message:
            "\(brokers.locations): \(names) \(queues.count == 1 ? "is" : "are") not paused in time: \(tasks)")
      case .unresponsiveConsumers(let count, let queue):
        let consumers = count == 1 ? "1 consumer does" : "\(count) consumers do"
        throw Failure(
          .tasksFailed,
          message:
            "\(brokers.locations): cannot pause '\(queue)': \(consumers) not answer, such as another program "
            + "or a worker with --no-control (to pause the others, use --force)")
      }
    }
  }

  private func report(_ event: PauseController.Event) {
    switch event {
    case .waitingForTasks(let running, let workers):
      let text =
        "waiting for \(NumberFormat.taskCount(running)) of \(workers == 1 ? "1 worker" : "\(workers) workers")"
      if output.showsProgress { ProgressLine.draw(text) }
      if output.isJSON {
        console.print([.event: "waiting", .tasks: running, .workers: workers, .time: WallClock.iso8601])
      }
    case .paused(let workers):
      ProgressLine.remove()
      let what =
        settings.control.pauseCommand.isEmpty ? "press Ctrl-C to end the pause" : "starting the command"
      guard workers > 0 else {
        return announce("no workers are running; \(what)", jsonEvent: "paused", workerCount: 0)
      }
      announce(
        "\(workers == 1 ? "1 worker is" : "\(workers) workers are") paused, and no task runs; \(what)",
        jsonEvent: "paused", workerCount: workers)
    case .connectionLost(let error, let retry):
      console.warning(
        "connection lost: \(error.detail); connecting again in \(retry.formatted); without contact, the workers "
          + "resume after 15 s"
      )
    case .cannotPauseNewWorkers(let error):
      console.warning(
        "cannot pause workers that start from now on: \(error.detail) (permit to configure, write and read "
          + "'QUEUE.worker.0', and to read 'amq.direct')")
    case .resumeFailed(let error):
      console.warning(
        "cannot tell the workers that the pause is over: \(error.detail); they resume within 30 s")
    }
  }

  private func announce(_ text: String, jsonEvent event: String, workerCount workers: Int? = nil) {
    if output.isJSON {
      console.print([.event: event, .workers: workers, .time: WallClock.iso8601])
    } else {
      console.info(text)
    }
  }
}

extension Pause {
  static var subcommand: Subcommand {
    Subcommand(
      name: "pause", summary: "Pause workers while a command runs",
      operands: .queuesAndCommand,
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
        workers resume by themselves after 15 seconds. If other programs take tasks from the queue, `pause` \
        exits with 1 and does not run the command.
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
          apply: OptionValue.duration { $0.control.pauseTimeout = $1 }),
        .flag("force", short: "f", common: true, summary: "Ignore consumers that do not answer") {
          $0.control.ignoresUnresponsiveConsumers = true
        },
      ])
  }
}
