internal import AMQP
internal import WorkQueue

extension Work {
  static var subcommand: Subcommand {
    Subcommand(
      name: "work", summary: "Run a command for each task of a queue", operands: .command,
      examples: """
        $ workq work -- ./resize            run a command, with the task on stdin
        $ workq work -j 8 --timeout 5m -- ./resize
                                            eight at a time, each for up to five minutes
        $ workq work --shell                each task is a command line
        $ workq work --argument -- ./fetch  the task is the command's last argument
        $ workq work -I -- convert {} small-{/}
                                            the task is a path in its arguments
        $ workq work --drain -- ./resize    for cron: exit once all tasks have been run
        $ workq work                        simulate work, and remove the tasks
        """,
      description: """
        workq runs a command for each task. The command reads the task from stdin; to pass it as an \
        argument, use --argument or -I. Exit status 0 means that the task is done. If the command fails, \
        workq retries the task, after a delay that doubles each time. After five attempts, workq parks the \
        task: it moves it to the failed queue, with headers that say why.
        If the worker dies, the broker redelivers its tasks to another worker. If the command cannot be run, \
        the worker exits with 78. Without a command, workq only simulates work, as in RabbitMQ's tutorial: \
        tasks are removed without being done.
        The command finds the task's properties in its environment (WORKQ_QUEUE, WORKQ_MESSAGE_ID, \
        WORKQ_ATTEMPT, WORKQ_HEADER_NAME and others). 200 ms after the command exits, workq kills what it has \
        left running. --url or WORKQ_URL names the broker, --queue or WORKQ_QUEUE the queue.
        On the first Ctrl-C, TERM or HUP, the worker finishes its running tasks, requeues the others and \
        exits. On the second, it stops at once.
        """,
      groups: { [tasks, command, output, limits, failures, stopping, answers, monitoring] },
      check: { (settings) throws(UsageError) in
        try WorkSettings.check(settings)
        settings.warnings = WorkSettings.optionsWithoutEffect(settings)
        if let warning = OptionalValueAdvice.warningAboutResident(settings) {
          settings.warnings.append(warning)
        }
        settings.notes += CommandAdvice.notes(settings)
      },
      run: { try Work(settings: $0).run() })
  }

  /// How long a task may take.
  private static var limits: OptionGroup {
    OptionGroup(
      title: "Time limits",
      options: [
        .value(
          "timeout", "duration", common: true, "Stop a command that runs longer than this",
          "workq sends TERM to the command's process group, and the attempt has failed.",
          apply: OptionValue.duration(aboveZero: true) { $0.work.command.timeout = $1 }),
        .value(
          "kill-after", "duration", default: "10s",
          "Send KILL to a command that still runs this long after TERM",
          apply: OptionValue.duration { $0.work.command.killAfter = $1 }),
        .value(
          "grace", "duration", common: true, "After a stop signal, let tasks run this long",
          """
          After that, the worker stops and requeues them; with --no-ack, they are lost. The default is no \
          limit.
          """,
          apply: OptionValue.duration { $0.work.worker.grace = $1 }),
      ])
  }

  /// What becomes of a failed task.
  private static var failures: OptionGroup {
    OptionGroup(
      title: "Failures",
      options: [
        .value(
          "max-attempts", "n", common: true, default: "5", "Park a task after this many failed attempts",
          "0 means no limit.",
          apply: OptionValue.integer(0...Int.max) { $0.work.worker.policy.maxAttempts = $1 }),
        .value(
          "retry-delay", "duration", common: true, default: "10s",
          "Delay of the first retry; doubles each time", "At most 10 years.",
          apply: OptionValue.duration(atMost: DelayQueue.maxDelay) { $0.work.worker.policy.initialDelay = $1 }
        ),
        .value(
          "retry-max-delay", "duration", default: "1h", "Maximum delay before a retry",
          "If --retry-delay is longer, workq uses that.",
          apply: OptionValue.duration(atMost: DelayQueue.maxDelay) {
            $0.work.worker.policy.maxDelay = $1
          }),
        .value(
          "on-exit", "status=action", repeats: true, "What to do after an exit status",
          """
          The actions are `ack` (done), `retry` (later), `requeue` (at once), `park` and `drop`. The \
          defaults are `0=ack`, `75,111=retry` and `65,100=park`. Can be repeated.
          """
        ) { (settings, value) throws(UsageError) in
          let parts = value.split(separator: "=", omittingEmptySubsequences: false)
          let statuses = parts[0].split(separator: ",", omittingEmptySubsequences: false).map { UInt8($0) }
          guard parts.count == 2, let action = RetryPolicy.Action(rawValue: String(parts[1])),
            !statuses.contains(nil)
          else {
            throw UsageError(
              "invalid value '\(Quoted.plain(value))'",
              advice: "use STATUS=ack, retry, requeue, park or drop, with a STATUS from 0 to 255")
          }
          for case .some(let status) in statuses {
            settings.work.worker.policy.actionsByExitStatus[Int32(status)] = action
          }
        },
        .value(
          "on-failure", "action", complete: .values(["retry", "requeue", "park", "drop"]), default: "retry",
          "What to do after any other failure: retry, requeue, park or drop",
          apply: OptionValue.choice([
            ("retry", .retry), ("requeue", .requeue), ("park", .park), ("drop", .drop),
          ]) { $0.work.worker.policy.failureAction = $1 }),
        .value(
          "failed-queue", "name", "Queue for parked tasks",
          "The default is `QUEUE.failed`. A missing queue is created.",
          apply: OptionValue.queue { $0.work.worker.failedQueue = $1 }),
        .value(
          "pause-after", "n", "Pause when this many tasks in a row have failed",
          """
          Use this if the tasks need a service that can fail. During the pause, the worker tries one task at \
          a time, less and less often, until one succeeds. These failures do not count as attempts.
          """,
          apply: OptionValue.integer(1...1_000_000) { $0.work.worker.pauseAfter = $1 }),
        .value(
          "retry-by", "how", complete: .values(["copy", "broker"]), default: "copy",
          "How tasks wait for a retry: copy or broker",
          """
          With `copy`, workq publishes a copy of the task to a waiting queue. With `broker`, the queue \
          itself delays the task; this needs a quorum queue of RabbitMQ 4.3. See RETRIES BY THE BROKER in \
          workq-queues(7).
          """,
          apply: OptionValue.choice([("copy", false), ("broker", true)]) {
            $0.work.worker.policy.retriesByBroker = $1
          }),
      ])
  }

  /// When the worker exits by itself.
  private static var stopping: OptionGroup {
    OptionGroup(
      title: "When to exit",
      options: [
        .value(
          "count", short: "c", "n", common: true, "Exit after this many tasks",
          apply: OptionValue.integer(1...Int.max) { $0.work.worker.bounds.maxTaskCount = $1 }),
        .flag("drain", aliases: ["burst"], common: true, "Exit once all waiting tasks have been run") {
          $0.work.worker.bounds.drains = true
        },
        .flag(
          "wait-for-retries", "With --drain: also run this worker's retries",
          "If a retry is more than 10 s late, the worker exits without it.", needs: ["drain"]
        ) { $0.work.worker.bounds.waitsForRetries = true },
        .flag(
          "fail-on-retry", "Exit with 1 if a task is left for a later retry",
          "By default, such a task does not change the exit code.",
          needs: ["drain", "count", "idle-timeout", "max-time"]
        ) { $0.work.failsOnRetry = true },
        .value(
          "idle-timeout", "duration", common: true, "Exit after this time without a task",
          "Time without a connection does not count.",
          apply: OptionValue.duration { $0.work.worker.bounds.idleTimeout = $1 }),
        .value(
          "max-time", "duration", common: true, "Take no more tasks after this time",
          "The worker finishes running tasks and exits.",
          apply: OptionValue.duration { $0.work.worker.bounds.maxTime = $1 }),
        .value(
          "max-failures", "n", "Take no more tasks after this many failed attempts",
          "The worker finishes running tasks and exits with 1. The default is no limit.",
          apply: OptionValue.integer(1...Int.max) { $0.work.worker.maxFailures = $1 }),
      ])
  }

  /// How the worker meets a lost connection, and who learns of its state.
  private static var monitoring: OptionGroup {
    OptionGroup(
      title: "Connection and monitoring",
      options: [
        .value(
          "retry-for", "duration", "Exit with 69 if the broker is unreachable for this long",
          """
          By default, the worker exits at once if its first connection fails; if it loses the connection \
          later, it keeps trying. Use this if the worker may start before its broker, as with cron's @reboot.
          """,
          apply: OptionValue.duration { $0.work.worker.reconnectsFor = $1 }),
        .flag(
          "no-reconnect", "Exit with 69 when the connection is lost", excludes: ["retry-for": ""]
        ) { $0.work.worker.reconnectsFor = .zero },
        .flag("no-control", "Ignore requests from `ps`, `cancel` and `pause`") {
          $0.work.worker.isListening = false
        },
        .value(
          "metrics", "file", "Write metrics for Prometheus to this file",
          """
          The textfile collector of node_exporter reads `*.prom`. The worker replaces the file every 15 \
          seconds, and when it exits. If the file is older than a minute, the worker no longer runs: \
          `time() - node_textfile_mtime_seconds > 60`.
          """,
          apply: OptionValue.path { $0.work.metrics = $1 }),
        .value(
          "worker-name", "name", "The worker's name in the metrics",
          "The default is `HOST:FILE`."
        ) { $0.work.workerName = $1 },
      ])
  }
}
