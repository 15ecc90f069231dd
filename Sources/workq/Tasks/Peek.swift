internal import AMQP
internal import WorkQueue

/// How many tasks `workq peek` shows, and how.
struct PeekSettings: Equatable {
  var maxCount = 10
  /// Whether only the first body is written.
  var isRaw = false
}

/// `workq peek`: shows waiting tasks without taking them.
struct Peek {
  let settings: Settings
  private var peekSettings: PeekSettings { settings.peek }

  func run() throws {
    guard let queue = try settings.resolveQueueNames().first else { return }
    // A slow reader, such as less(1), must not delay the requeue of the tasks.
    var held = settings.output.console.buffered()
    try settings.withConnection(for: "peek", isRepeatable: !held.hasFlushed) { link, console in
      held = console.buffered()
      let options = QueueBrowser.Options(
        from: queue, maxVisitCount: peekSettings.isRaw ? 1 : peekSettings.maxCount)
      var (shown, rawBody) = (0, [UInt8]?.none)
      let result = try QueueBrowser.browse(options, on: link) { task in
        shown += 1
        if peekSettings.isRaw {
          rawBody = task.message.body
        } else {
          show(task, number: shown, of: queue, to: held)
        }
      }
      ReplacementReport.report(result, queue: queue, to: console)
      held.flush()
      if peekSettings.isRaw {
        guard let rawBody else {
          throw Failure(.temporaryFailure, message: "\(link.address.location): no task waits in '\(queue)'")
        }
        return console.print(bytes: rawBody)
      }
      if shown == 0 { console.warning("no task waits in '\(queue)'") }
      // Otherwise workers took the others meanwhile.
      if result.initialReadyCount > shown, shown == peekSettings.maxCount {
        console.warning(
          "showed \(shown) of \(NumberFormat.grouped(result.initialReadyCount)) waiting tasks (for more, use --count)"
        )
      }
    }
  }

  private func show(_ task: Delivery, number: Int, of queue: String, to console: Console) {
    if settings.output.isJSON {
      console.print(PeekReport.json(task, queue: queue))
    } else if settings.listsTasks {
      let line = TaskLineFormatter()
      if number == 1 { console.print(line.heading) }
      console.print(line.line(for: task))
    } else {
      if number > 1 { console.print("") }
      for line in PeekReport.lines(task, number: number) { console.print(line) }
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
        TaskLineFormatter.listOption,
        .flag(
          "raw", common: true, summary: "Write the first body to stdout, byte for byte",
          details: "If no task waits, the exit code is 75.",
          excludes: ["json": "", "list": ""]
        ) { $0.peek.isRaw = true },
      ])
  }
}
