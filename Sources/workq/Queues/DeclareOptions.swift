internal import AMQP
internal import SystemSupport
internal import WorkQueue

/// The options of `workq declare`.
struct DeclareSettings: Equatable {
  /// Whether missing queues are only reported, and not created (`--check`).
  var onlyChecks: Bool = false
  /// Whether a queue with other properties is replaced (`--recreate`).
  var recreates: Bool = false
  var skipsConfirmation: Bool = false
  var bindings: [Binding] = []
  var queue: QueueSettings = QueueSettings()
}

extension Declare {
  static var subcommand: Subcommand {
    Subcommand(
      name: "declare", summary: "Make sure that queues exist", operands: .list("queue", atMost: nil),
      examples: """
        $ workq declare                create task_queue if it is missing
        $ workq declare mail --recreate
                                       make it the default queue; stop publishers first
        $ workq declare mail --type quorum --recreate
                                       share it with programs that state that type
        $ workq declare jobs --max-length 1000 --dead-letter
                                       also create jobs.failed, for dead letters
        $ workq declare errors --bind logs:error.#
        $ workq declare --check mail   only check: exit code 0 or 78
        """,
      description: """
        workq creates the queues that are missing, and prints how many waiting tasks and consumers each has. \
        If you give properties, and an existing queue has others, workq names a difference, and exits with 78. \
        A difference in an --arg goes unnoticed if the broker does not know that argument.
        Without a type, a new queue keeps its tasks through a power cut: from RabbitMQ 3.13 on, it is a quorum \
        queue with two safeguards; see THE DEFAULT QUEUE in workq-queues(7).
        To change a queue and keep its tasks, add --recreate. For the TTL, lengths and dead letters, you can \
        use a RabbitMQ policy instead.
        --url or WORKQ_URL names the broker, --queue or WORKQ_QUEUE the queue.
        """,
      optionGroups: { [actionOptions, propertyOptions] },
      validate: { (settings) throws(UsageError) in
        let declare = settings.declare
        try declare.queue.validate()
        // A default would be dangerous: `--dead-letter invoices` would change task_queue.
        try throwUsageError(
          if: declare.recreates && settings.operands.count != 1, reason: "--recreate needs exactly one queue",
          advice: "name it first: workq declare QUEUE --recreate")
        if let warning = DeclareAdvice.deadLetterOperandWarning(for: settings) {
          settings.warnings.append(warning)
        }
        guard declare.onlyChecks else { return }
        guard declare.queue.declaration(named: "") == nil, declare.bindings.isEmpty else {
          throw UsageError("--check only checks whether a queue exists: leave out its properties and --bind")
        }
      },
      run: { if $0.declare.recreates { try Recreate.run($0) } else { try Declare(settings: $0).run() } })
  }

  private static var actionOptions: OptionGroup {
    OptionGroup(
      title: "Actions",
      options: [
        .flag(
          "check", common: true, summary: "Only check: exit with 78 if a queue is missing",
          details: "Cannot be used with --bind or options about properties."
        ) { $0.declare.onlyChecks = true },
        .value(
          "bind", valueName: "exchange:key", repeats: true, common: true,
          summary: "Bind the queue to this exchange with this key",
          details: """
            The queue then also gets the tasks of `publish --exchange` that match the key. The exchange must \
            exist. The value is split at the first colon before which an exchange stands, so both parts may \
            contain colons. Can be repeated.
            """
        ) { (settings, value) throws(UsageError) in
          guard let binding = Binding(argument: value) else {
            let lacksOnlyKey: Bool = Binding(argument: "\(value):") != nil
            throw UsageError(
              "invalid binding '\(Quoted.escaped(value))'",
              advice: "use EXCHANGE:KEY"
                + (lacksOnlyKey ? ", or '\(Quoted.escaped(value)):' for an empty key" : ""))
          }
          settings.declare.bindings.append(binding)
        },
        .flag(
          "recreate", common: true, summary: "Replace a queue that differs, and keep its tasks",
          details: """
            The queue becomes the one that the same options would create, so give its bindings and properties again. \
            Stop its publishers first, or a new task can be lost; see CHANGING A QUEUE in workq-declare(1).
            """,
          excludes: ["check": ""]
        ) { $0.declare.recreates = true },
        .flag("force", short: "f", summary: "Do not ask", needs: ["recreate"]) {
          $0.declare.skipsConfirmation = true
        },
      ])
  }

  private static var propertyOptions: OptionGroup {
    OptionGroup(
      title: "Queue properties",
      introduction: "If the broker's version ignores or refuses one of them, a message says so.",
      options: [
        .flag("durable", short: "d", common: true, summary: "Survive a restart of the broker (the default)") {
          $0.declare.queue.isDurable = true
        },
        .flag(
          "transient", summary: "Do not survive a restart of the broker",
          details: """
            RabbitMQ 4.3 and later refuse such queues by default, except in Debian's package; the exit code is then 78.
            """, excludes: ["durable": ""]
        ) { $0.declare.queue.isTransient = true },
        .value(
          "type", valueName: "type", complete: .values(QueueSettings.types), common: true,
          summary: "Type: classic, quorum or stream",
          details: """
            A queue that is created with a type can be shared, but lacks the default queue's safeguards. A classic queue \
            can lose its newest tasks in a power cut. A stream keeps tasks after they are read, so `workq work` refuses \
            it, and exits with 78.
            """,
          apply: setWordArgument("x-queue-type", allowed: QueueSettings.types)),
        .value(
          "max-length", valueName: "n", common: true, summary: "Maximum number of waiting tasks",
          details: """
            A quorum queue can exceed it by a few hundred; a classic queue is exact. With 0, no task can wait. \
            For no limit, leave the option out.
            """,
          apply: setIntegerArgument("x-max-length")),
        .value(
          "max-bytes", valueName: "size",
          summary: "Maximum size of the waiting tasks' bodies, such as 64k or 16M",
          details: "As with --max-length, 0 is a limit, too."
        ) { (settings, value) throws(UsageError) in
          settings.declare.queue.arguments["x-max-length-bytes"] = .int64(
            try OptionValue.parseByteCount(value))
        },
        .value(
          "overflow", valueName: "how", complete: .values(QueueSettings.overflowModes), common: true,
          summary: "When full: drop-head or reject-publish",
          details: """
            With `reject-publish`, the default, `publish` exits with 75. `drop-head` drops the oldest task; it is the \
            default with --type, and with --dead-letter, which keeps that task.
            """,
          apply: setWordArgument("x-overflow", allowed: QueueSettings.overflowModes)),
        .value(
          "message-ttl", valueName: "duration", common: true, summary: "Expire tasks after this time",
          details:
            "Expired tasks are dropped, or sent to the queue of --dead-letter. With 0, a task expires unless a worker takes it at once.",
          apply: setDurationArgument("x-message-ttl")),
        .value(
          "expires", valueName: "duration",
          summary: "Delete the queue, with its tasks, when unused for this long",
          details: "See WHEN TASKS ARE LOST in workq-queues(7).",
          apply: setDurationArgument("x-expires")),
        .optionalValue(
          "dead-letter", valueName: "queue", acceptsNextWord: { $0.utf8.first != UInt8(ascii: "-") },
          complete: .allQueues, common: true, default: "QUEUE.failed",
          summary: "Send rejected and expired tasks to <queue>",
          details: """
            This keeps the tasks that the broker would otherwise discard. A missing <queue> is created. Even \
            without `=`, a word after this option is read as <queue>, unless it begins with a dash.
            """
        ) { (settings, value) throws(UsageError) in
          if let value, let reason = QueueName.validationError(for: value) { throw UsageError(reason) }
          settings.declare.queue.deadLetter = QueueSettings.DeadLetterTarget(name: value)
        },
        .value(
          "max-priority", valueName: "n", common: true, summary: "Deliver tasks by priority, from 0 to <n>",
          details:
            "For classic queues. At most 255, but 10 is enough, because each priority costs the broker memory.",
          apply: setIntegerArgument("x-max-priority", in: 1...255)),
        .value(
          "delivery-limit", valueName: "n",
          summary: "Drop a task that is requeued more than <n> times",
          details: """
            For quorum queues. To keep such tasks, create the queue with --dead-letter, too. Choose 15 or more, so \
            that workers can normally reset a task's count before it reaches the limit; see WHEN TASKS ARE LOST in \
            workq-queues(7).
            """,
          apply: setIntegerArgument("x-delivery-limit")),
        .flag(
          "single-active-consumer", summary: "Deliver to one consumer at a time; the others stand by",
          details: "To run tasks in order, use a quorum queue."
        ) {
          $0.declare.queue.arguments["x-single-active-consumer"] = .boolean(true)
        },
        .value(
          "consumer-timeout", valueName: "duration",
          summary: "Redeliver a task that is not acknowledged in this time",
          details: """
            Unlike other clients, workq's workers normally prevent that, unless they have \
            `--obey-consumer-timeout`. Up to RabbitMQ 4.2, only a policy of the broker can give this limit to an \
            existing queue. If both a policy and this option set a limit, the lower one applies.
            """,
          apply: setDurationArgument("x-consumer-timeout")),
        .value(
          "retry-delay", valueName: "duration",
          summary: "Let the broker delay retries by this time",
          details:
            "For `work --retry-by broker`. Needs a quorum queue, such as the default queue, and RabbitMQ 4.3 or later.",
          apply: setDurationArgument("x-delayed-retry-min", atMost: DelayQueue.maxDelay)),
        .value(
          "retry-max-delay", valueName: "duration",
          summary: "Maximum time by which the broker delays a retry",
          details: "The default is 1h, or --retry-delay if that is longer. Needs --retry-delay.",
          apply: setDurationArgument("x-delayed-retry-max", atMost: DelayQueue.maxDelay)),
        .flag(
          "auto-delete", summary: "Delete the queue when its last consumer stops",
          details: "Its waiting tasks are lost then."
        ) { $0.declare.queue.isAutoDelete = true },
        .value(
          "arg", valueName: "k=v", repeats: true, summary: "Set a queue argument that has no option here",
          details: """
            For text, write `x-name=text`. For a number, `true` or `false`, use `:=`, as in `x-name:=5`. Can be \
            repeated.
            """
        ) { (settings, value) throws(UsageError) in
          settings.declare.queue.extraArguments.append(
            try OptionValue.parseTableEntry(
              value, acceptedForms: "x-name=text, or x-name:=5 for a number, true or false"))
        },
      ])
  }

  /// Returns a setter that stores the option's value, which must be one of `words`, in a queue argument.
  private static func setWordArgument(_ argument: String, allowed words: [String]) -> OptionValue.Setter {
    OptionValue.choice(words.map { ($0, $0) }) { $0.declare.queue.arguments[argument] = .text($1) }
  }

  /// Returns a setter that stores the option's value, which must be in `range`, in a queue argument.
  private static func setIntegerArgument(
    _ argument: String, in range: ClosedRange<Int64> = 0...Int64(UInt32.max)
  ) -> OptionValue.Setter {
    OptionValue.integer(in: range) { $0.declare.queue.arguments[argument] = .int64($1) }
  }

  /// Returns a setter that stores the option's duration in a queue argument, in milliseconds as the broker expects.
  private static func setDurationArgument(
    _ argument: String, atMost maxDuration: Duration? = nil
  ) -> OptionValue.Setter {
    OptionValue.duration(atMost: maxDuration) {
      $0.declare.queue.arguments[argument] = .int64($1.roundedMilliseconds)
    }
  }
}
