internal import AMQP
internal import WorkQueue

extension Work {
  static var subcommand: Subcommand {
    Subcommand(
      name: "work", summary: "Run a command for each task of a queue", operands: .workerCommand,
      examples: """
        $ workq work -- ./resize            run a command, with the task on stdin
        $ workq work -j 8 -- ./resize       eight tasks at a time
        $ workq work --argument -- ./fetch  the task is the command's last argument
        $ workq work -I -- gzip {}          the task replaces {} in the arguments
        $ workq work --drain --wait-for-retries -- ./resize
                                            for cron: run the waiting tasks, then exit
        $ workq work                        simulate work (1 s per dot); removes tasks
        """,
      description: """
        workq runs a command for each task. The command reads the task from stdin; to pass it as an \
        argument, use --argument or -I. Exit status 0 means that the task is done. If the command fails, \
        workq retries the task, after a delay that doubles each time. After five attempts, workq parks the \
        task: it moves it to the failed queue, with headers that say why.
        If the worker dies, the broker redelivers its tasks to another worker. If the command cannot be run, \
        the worker exits with 78: at once at a terminal, and in a script or service when the first task \
        arrives. Without a command, workq only simulates work, as in RabbitMQ's tutorial: tasks are removed \
        without being done. On a queue other than task_queue and hello, that needs --fake.
        The command finds the task's properties in its environment (WORKQ_QUEUE, WORKQ_MESSAGE_ID, \
        WORKQ_ATTEMPT, WORKQ_HEADER_NAME and others). If a successful command leaves work running in the \
        background, workq kills that work, and parks the task. --url or WORKQ_URL names the broker, --queue or \
        WORKQ_QUEUE the queue.
        On the first Ctrl-C, TERM or HUP, the worker finishes its running tasks, requeues the others and \
        exits. On the second, it stops at once.
        """,
      optionGroups: {
        [
          taskOptions, commandOptions, outputOptions, timeLimitOptions, failureOptions, exitOptions,
          replyOptions, monitoringOptions,
        ]
      },
      validate: { (settings) throws(UsageError) in
        try WorkSettings.validate(settings)
        settings.warnings = WorkSettings.ineffectiveOptionWarnings(for: settings)
        if let warning = OptionalValueAdvice.warningAboutResident(settings) {
          settings.warnings.append(warning)
        }
        settings.unsuppressedWarnings += ServiceFileAdvice.warnings(for: settings)
        settings.terminalNotes += CommandAdvice.notes(for: settings)
      },
      run: { try $0.work.isDryRun ? DryRun(settings: $0).run() : Work(settings: $0).run() })
  }

  /// The options for how long a task may take.
  private static var timeLimitOptions: OptionGroup {
    OptionGroup(
      title: "Time limits",
      options: [
        .value(
          "timeout", valueName: "duration", common: true,
          summary: "Stop a command that runs longer than this",
          details: "workq sends TERM to the command and its descendants, and the attempt has failed.",
          apply: OptionValue.duration(aboveZero: true) { $0.work.command.timeout = $1 }),
        .value(
          "kill-after", valueName: "duration", default: "10s",
          summary: "Send KILL to a command that still runs this long after TERM",
          details: "The command's child processes get this time, too, even if the command itself has ended.",
          apply: OptionValue.duration { $0.work.command.killAfter = $1 }),
        .value(
          "grace", valueName: "duration",
          summary: "After a stop signal, let tasks run this long",
          details: """
            After that, the worker stops and requeues them; with --no-ack, they are lost. The default is no \
            limit.
            """,
          apply: OptionValue.duration { $0.work.worker.gracePeriod = $1 }),
        .flag(
          "obey-consumer-timeout", summary: "Let the broker redeliver a task that takes too long",
          details: """
            By default, a task can run for longer than the broker's `consumer_timeout`. See HOW LONG A WORKER \
            CAN HOLD A TASK in workq-queues(7).
            """
        ) { $0.work.worker.obeysConsumerTimeout = true },
      ])
  }

  /// The options for what becomes of a failed task.
  private static var failureOptions: OptionGroup {
    OptionGroup(
      title: "Failures",
      options: [
        .value(
          "max-attempts", valueName: "n", common: true, default: "5",
          summary: "Attempts for each task; 1 means no retries",
          details: "If all of them fail, the task is parked. 0 means no limit.",
          apply: OptionValue.integer(in: 0...Int.max) { $0.work.worker.retryPolicy.maxAttempts = $1 }),
        .value(
          "retry-delay", valueName: "duration", common: true, default: "10s",
          summary: "Delay of the first retry; doubles each time", details: "At most 10 years.",
          apply: OptionValue.duration(atMost: DelayQueue.maxDelay) {
            $0.work.worker.retryPolicy.initialDelay = $1
            $0.work.worker.hasGivenRetryDelay = true
          }),
        .value(
          "retry-max-delay", valueName: "duration", default: "1h", summary: "Maximum delay before a retry",
          details: "If --retry-delay is longer, every retry waits for --retry-delay.",
          apply: OptionValue.duration(atMost: DelayQueue.maxDelay) {
            $0.work.worker.retryPolicy.maxDelay = $1
          }),
        .value(
          "on-exit", valueName: "status=action", repeats: true, summary: "What to do after an exit status",
          details: """
            The actions are `ack` (done), `retry` (later), `requeue` (at once), `park` and `drop`. The \
            defaults are `0=ack`, `75,111=retry` and `65,100=park`. Can be repeated. An explicit `0=ack` also \
            allows the command to leave a helper running; see BACKGROUND PROCESSES in workq-work(1).
            """
        ) { (settings, value) throws(UsageError) in
          let parts = value.split(separator: "=", omittingEmptySubsequences: false)
          let statuses = parts[0].split(separator: ",", omittingEmptySubsequences: false).map { UInt8($0) }
          guard parts.count == 2, let action = RetryPolicy.Action(rawValue: String(parts[1])),
            !statuses.contains(nil)
          else {
            throw UsageError(
              "invalid value '\(Quoted.escaped(value))'",
              advice: "use STATUS=ack, retry, requeue, park or drop, with a STATUS from 0 to 255")
          }
          for case .some(let status) in statuses {
            settings.work.worker.retryPolicy.actionsByExitStatus[Int32(status)] = action
          }
        },
        .value(
          "on-failure", valueName: "action", complete: .values(["retry", "requeue", "park", "drop"]),
          default: "retry", summary: "What to do after any other failure: retry, requeue, park or drop",
          apply: OptionValue.choice([
            ("retry", .retry), ("requeue", .requeue), ("park", .park), ("drop", .drop),
          ]) { $0.work.worker.retryPolicy.failureAction = $1 }),
        .value(
          "failed-queue", valueName: "name", complete: .allQueues, summary: "Queue for parked tasks",
          details: "The default is `QUEUE.failed`. A missing queue is created.",
          apply: OptionValue.queue { $0.work.worker.failedQueue = $1 }),
        .value(
          "pause-after", valueName: "n", summary: "Pause when this many tasks in a row have failed",
          details: """
            Use this if the tasks need a service that can fail. During the pause, the worker tries one task at \
            a time, less and less often, until one succeeds. Failures during the pause do not count as attempts. So \
            if a task itself is bad, the command must exit with 65, which parks it; otherwise a few bad tasks can \
            keep the worker paused.
            """,
          apply: OptionValue.integer(in: 1...1_000_000) { $0.work.worker.failuresBeforePause = $1 }),
        .value(
          "retry-by", valueName: "how", complete: .values(["copy", "broker"]), default: "copy",
          summary: "How a retry is delayed: copy or broker",
          details: """
            With `copy`, workq publishes a copy of the task to a retry queue. With `broker`, the queue \
            itself delays the task; this needs a quorum queue of RabbitMQ 4.3 or later. See RETRIES BY THE BROKER in \
            workq-queues(7).
            """,
          apply: OptionValue.choice([("copy", false), ("broker", true)]) {
            $0.work.worker.retryPolicy.retriesByBroker = $1
          }),
      ])
  }

  /// The options that make the worker exit by itself.
  private static var exitOptions: OptionGroup {
    OptionGroup(
      title: "When to exit",
      options: [
        .value(
          "count", short: "c", valueName: "n", common: true, summary: "Exit after this many tasks",
          apply: OptionValue.integer(in: 1...Int.max) { $0.work.worker.limits.maxTaskCount = $1 }),
        .flag(
          "drain", aliases: ["burst"], common: true,
          summary: "Exit once empty, without waiting for retries",
          details: """
            The exit code is 75 if a task has failed in this worker, and still waits for its retry. The \
            queue's last worker also counts the retries of other workers. To run these retries, too, add \
            --wait-for-retries. If none of the worker's queues exists, the exit code is 78.
            """
        ) { $0.work.worker.limits.drains = true },
        .flag(
          "wait-for-retries", common: true, summary: "With --drain: also run the retries",
          details: """
            If a retry does not come back, a worker that is alone waits seven minutes, and exits with 75. Beside \
            other workers, it exits 10 s after the retry was due, or 200 s after an outage of the broker.
            """,
          needs: ["drain"]
        ) { $0.work.worker.limits.waitsForRetries = true },
        .flag(
          "fail-on-retry", common: true, summary: "Exit with 1 if a task is left for a later retry",
          details: "By default, such a task gives 75 if --drain ends on an empty queue, and otherwise 0.",
          needs: ["drain", "count", "idle-timeout", "max-time"]
        ) { $0.work.failsOnRetry = true },
        .value(
          "idle-timeout", valueName: "duration", common: true, summary: "Exit after this time without a task",
          details: "Time without a connection does not count.",
          apply: OptionValue.duration { $0.work.worker.limits.idleTimeout = $1 }),
        .value(
          "max-time", valueName: "duration", summary: "Take no more tasks after this time",
          details: """
            The worker finishes running tasks and exits. While the broker is low on memory or disk space, the worker \
            can exit late, so that a quorum queue does not drop a task; see `docs/rabbitmq.md`.
            """,
          apply: OptionValue.duration { $0.work.worker.limits.maxTime = $1 }),
        .value(
          "max-failures", valueName: "n", summary: "Take no more tasks after this many failed attempts",
          details: "The worker finishes running tasks and exits with 1. The default is no limit.",
          apply: OptionValue.integer(in: 1...Int.max) { $0.work.worker.maxFailures = $1 }),
      ])
  }

  /// The options for reconnecting, for control requests, and for metrics.
  private static var monitoringOptions: OptionGroup {
    OptionGroup(
      title: "Connection and monitoring",
      options: [
        .value(
          "retry-for", valueName: "duration",
          summary: "Exit with 69 if the broker is unreachable for this long",
          details: """
            By default, the worker exits at once if its first connection fails; if it loses the connection \
            later, it keeps trying. Use this if the worker may start before its broker, as with cron's @reboot. \
            The limit also applies to later outages, so choose a long time, unless something restarts the worker.
            """,
          apply: OptionValue.duration { $0.work.worker.reconnectTimeout = $1 }),
        .flag(
          "no-reconnect", summary: "Exit with 69 when the connection is lost", excludes: ["retry-for": ""]
        ) { $0.work.worker.reconnectTimeout = .zero },
        .flag(
          "no-control", summary: "Ignore `ps`, `cancel` and `pause`",
          details: "The worker may then also start a task that still runs in a disconnected worker."
        ) { $0.work.worker.acceptsControlRequests = false },
        .value(
          "metrics", valueName: "file", summary: "Write metrics for Prometheus to this file",
          details: """
            The textfile collector of node_exporter reads `*.prom`. The worker replaces the file every 15 \
            seconds, and when it exits. For alerts, see `docs/recipes.md`.
            """,
          apply: OptionValue.path { $0.work.metricsPath = $1 }),
        .value(
          "worker-name", valueName: "name", summary: "The worker's name in the metrics",
          details: "The default is `HOST:FILE`, with the name of the file of --metrics."
        ) { $0.work.workerName = $1 },
      ])
  }
}
