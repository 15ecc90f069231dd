internal import AMQP
internal import WorkQueue

/// The options of `workq peek`.
struct PeekSettings: Equatable {
  var maxCount: Int = 10
  /// Whether only the body of the first task is written, byte for byte (`--raw`).
  var isRaw: Bool = false
}

/// `workq peek`: shows the ready tasks of a queue, and requeues them.
struct Peek {
  let settings: Settings
  private var peekSettings: PeekSettings { settings.peek }

  func run() throws {
    guard let queue = try settings.resolveQueueNames().first else { return }
    // The output is buffered, because a slow reader, such as less(1), must not delay the requeue of the tasks.
    var bufferedConsole = settings.output.console.buffered()
    try settings.withConnection(for: "peek", isRepeatable: !bufferedConsole.hasFlushed) {
      connection, console in
      bufferedConsole = console.buffered()
      DefaultQueueAdvice(settings, for: .peek).report(near: connection)
      let options = QueueBrowser.Options(
        .look(maxCount: peekSettings.isRaw ? 1 : peekSettings.maxCount), from: queue)
      var shownCount = 0
      var rawBody: [UInt8]?
      var list = TaskList(printLine: bufferedConsole.print)
      let summary = try QueueBrowser.browse(options, on: &connection) { task in
        shownCount += 1
        if peekSettings.isRaw {
          rawBody = task.message.body
        } else if settings.output.isJSON {
          bufferedConsole.print(PeekReport.json(task, queue: queue))
        } else if settings.listsTasks {
          list.add(task)
        } else {
          if shownCount > 1 { bufferedConsole.print("") }
          PeekReport.lines(task, number: shownCount).forEach(bufferedConsole.print)
        }
      }
      list.flush()
      ReadingReport.report(summary, queue: queue, to: console)
      bufferedConsole.flush()
      if peekSettings.isRaw {
        guard let rawBody else {
          throw Failure(
            .temporaryFailure, message: "\(connection.address.location): no task waits in '\(queue)'")
        }
        console.print(bytes: rawBody)
        return
      }
      if shownCount == 0 { console.warning("no task waits in '\(queue)'") }
      // If fewer tasks than --count were shown, workers have taken the rest meanwhile, so the hint would not help.
      if summary.initialReadyCount > shownCount, shownCount == peekSettings.maxCount {
        let readyCount = NumberFormat.grouped(summary.initialReadyCount)
        console.warning("showed \(shownCount) of \(readyCount) waiting tasks (for more, use --count)")
      }
    }
  }
}

extension Peek {
  static var subcommand: Subcommand {
    Subcommand(
      name: "peek", summary: "Show waiting tasks without taking them", operands: .list("queue", atMost: 1),
      examples: """
        $ workq peek task_queue.failed              why tasks were parked
        $ workq peek -c 1000 --json | jq .body
        $ workq peek -c 100 --list                  a line for each task
        $ workq peek --raw > task                   the next task's body, byte for byte
        """,
      description: """
        workq prints the first waiting tasks of a queue: properties, headers, the start of the body, and why \
        a task failed. To read the tasks, it receives them and requeues them in the same order, so workers \
        see them as redelivered.
        Up to RabbitMQ 4.2, a quorum queue counts this as a failed delivery. workq replaces tasks with \
        copies before a delivery limit drops them, so the user must be permitted to publish. Long bodies and \
        headers are cut; to see them in full, use --json or --raw.
        --url or WORKQ_URL names the broker, --queue or WORKQ_QUEUE the queue.
        """,
      optionGroups: { [optionGroup] },
      run: { try Peek(settings: $0).run() })
  }

  private static var optionGroup: OptionGroup {
    OptionGroup(
      title: "Peek options",
      options: [
        .value(
          "count", short: "c", valueName: "n", common: true, default: "10",
          summary: "Maximum number of tasks to show",
          apply: OptionValue.integer(in: 1...Int.max) { $0.peek.maxCount = $1 }),
        TaskList.option,
        .flag(
          "raw", common: true, summary: "Write the first body to stdout, byte for byte",
          details: "If no task waits, the exit code is 75.", excludes: ["json": "", "list": ""]
        ) { $0.peek.isRaw = true },
      ])
  }
}
