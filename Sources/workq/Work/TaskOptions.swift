internal import WorkQueue

extension Work {
  /// The limit for `--batch-wait`, which is half of the broker's usual `consumer_timeout`.
  private static let maxBatchTimeout: Duration = .seconds(15 * 60)

  /// The options for which tasks the worker takes, and how many at a time.
  static var taskOptions: OptionGroup {
    OptionGroup(
      title: "Tasks",
      options: [
        .value(
          "also", valueName: "queue", complete: .workQueues, repeats: true, common: true,
          summary: "Use this queue when the main queue is empty",
          details: """
            Can be repeated: the next task is from the first queue that has one. This slows down very short tasks, \
            for which `publish --priority` is better; see SEVERAL QUEUES in workq-work(1). Cannot be used with \
            --prefetch 0.
            """, apply: OptionValue.queue { $0.work.additionalQueues.append($1) }),
        .value(
          "jobs", short: "j", valueName: "n", common: true, default: "1",
          summary: "Number of tasks to run in parallel",
          details: "At most 10000. Each running command has a different WORKQ_SLOT, from 1 to <n>.",
          apply: OptionValue.integer(in: 1...10_000) { $0.work.worker.concurrency = $1 }),
        .value(
          "prefetch", aliases: ["prefetch-count"], valueName: "n", common: true,
          summary: "Maximum unacknowledged tasks; 0 means no limit",
          details: """
            By default, a worker gets only as many tasks as it can run at once (fair dispatch). That is --jobs, \
            multiplied by --window or --batch if you use them. With 0, all workers get tasks in turn (round-robin \
            dispatch). With --no-ack and one queue, the default is ten times as high.
            """,
          apply: OptionValue.integer(in: 0...UInt16.max) { $0.work.prefetch = $1 }),
        .value(
          "worker-priority", valueName: "n", default: "0",
          summary: "Get tasks before workers with a lower priority",
          details: "Can be negative: `--worker-priority=-1`.",
          apply: OptionValue.integer(in: Int32.min...Int32.max) { $0.work.worker.consumerPriority = $1 }),
        .value(
          "rate", valueName: "n/unit", summary: "Start at most this many tasks per s, m or h",
          details: "Examples: 10/s, 90/m, 5/h. The limit is per worker."
        ) { (settings, value) throws(UsageError) in
          settings.work.worker.rate = try OptionValue.parseRate(value)
        },
        .flag(
          "no-ack", short: "A", aliases: ["auto-ack"],
          summary: "Acknowledge tasks before they run (a crash loses them)",
          details: """
            In return, a crash repeats hardly any task. But if the network stalls and the connection is then lost, \
            up to --prefetch tasks run again. Cannot be used with the action `requeue`.
            """
        ) { $0.work.worker.acksAfterRun = false },
        .flag(
          "no-declare", summary: "Exit with 78 if the queue is missing, instead of creating it",
          details: """
            If the queue is deleted later, the worker waits until it is created again. A worker that ends by itself, \
            as with --drain or --count, exits instead.
            """
        ) { $0.work.worker.declaresMissingQueue = false },
      ])
  }

  /// The options for how the command gets its task, and for what the worker does without a command.
  static var commandOptions: OptionGroup {
    OptionGroup(
      title: "How the command gets its task",
      options: [
        .flag(
          "argument", common: true, summary: "Pass the task as the command's last argument",
          details: "Stdin is then empty, unless you add --stdin."
        ) { $0.work.command.passesBodyAsArgument = true },
        .flag(
          "replace", short: "I", placeholder: "{}", common: true,
          summary: "Replace {} in the arguments with the task",
          details: """
            For the task `pets/cat.jpg`, `{/}` is the name `cat.jpg`, and `{//}` is the directory `pets`. A dot \
            removes the extension: `{.}` is `pets/cat`, and `{/.}` is `cat`. Stdin is then empty, unless you add \
            --stdin.
            """
        ) { $0.work.command.replacement = $0.work.command.replacement ?? .body },
        .flag(
          "fields", common: true, summary: "Replace {name} with that field of a JSON task",
          details: """
            This works like `-I`, but for tasks that are JSON objects, such as the rows of a table. If the field \
            is a path, `{name/}` is the file's name, and `{name//}` its directory. `{name.}` and `{name/.}` are \
            the path and the name without the extension. For literal braces, write `{{` and `}}`. `${...}` and \
            `%{...}` stay as they are. A task that lacks a field is parked without a run.
            """, excludes: ["shell": "", "batch": "", "resident": ""]
        ) { $0.work.command.replacement = .bodyAndFields },
        .flag(
          "dry-run", common: true, summary: "Print the first tasks' commands; run nothing",
          details: """
            workq reads ten waiting tasks, or as many as --count says, and leaves them in the queue. With --batch, \
            the ten are rounded up to whole batches. If a task would be parked without a run, the exit code is 1.
            """, excludes: ["resident": "a resident command has no command line for each task", "fake": ""]
        ) { $0.work.isDryRun = true },
        .flag(
          "stdin", summary: "With --argument, --replace or --fields: pass the task on stdin, too",
          details:
            "It also says that the command is right; see MISTAKES THAT THE WORKER CATCHES in workq-work(1)."
        ) { $0.work.command.alsoPassesBodyOnStdin = true },
        .flag(
          "shell", common: true, summary: "Run each task as a command, with `sh -c`",
          details: """
            Anybody who can publish to the queue can then do anything that this worker's user can. Stdin is \
            empty.
            """, excludes: ["replace": "", "stdin": "the task is the command"]
        ) { $0.work.runsTasksInShell = true },
        .value(
          "batch", valueName: "n", common: true, summary: "Run the command once for up to <n> tasks",
          details: """
            The command reads the tasks from stdin, one per line; with --argument, they are its last \
            arguments. Exit status 0 means that all of them are done. Otherwise, workq runs each half of the \
            batch again. See BATCHES in workq-work(1).
            """, excludes: ["resident": "", "replace": "", "shell": ""],
          apply: OptionValue.integer(in: 1...Int(UInt16.max)) { $0.work.batchSize = $1 }),
        .value(
          "batch-wait", valueName: "duration", summary: "Run an incomplete batch after this time",
          details: "The default is 1s, and the maximum 15m.",
          needs: ["batch"], apply: OptionValue.duration { $0.work.batchTimeout = min($1, maxBatchTimeout) }),
        .value(
          "batch-format", valueName: "format", complete: .values(["lines", "null", "jsonl"]),
          summary: "Format of a batch: lines, null or jsonl",
          details: "The default is `lines`. `jsonl` is a JSON object per line.", needs: ["batch"],
          apply: OptionValue.choice([("lines", .lines), ("null", .null), ("jsonl", .jsonl)]) {
            $0.work.batchFormat = $1
          }),
        .optionalValue(
          "resident", valueName: "format", complete: .values(["jsonl", "lines", "null"]), common: true,
          summary: "Start the command once, and keep it running",
          details: """
            The command reads tasks from stdin. After each, it writes a line with the exit status to file \
            descriptor 3. The format is `jsonl` (a JSON object per line; the default), `lines` or `null`. See \
            RESIDENT COMMANDS in workq-work(1).
            """,
          excludes: ["shell": "", "argument": "a resident command reads tasks from its stdin", "replace": ""]
        ) { (settings, value) throws(UsageError) in
          settings.work.residentFormat = try OptionValue.parseChoice(
            value ?? "jsonl", among: [("jsonl", .jsonl), ("lines", .lines), ("null", .null)])
        },
        .value(
          "window", valueName: "n", summary: "Let a resident command have up to <n> tasks at a time",
          details: "The default is 1. With more, the command can finish them in any order.",
          needs: ["resident"],
          apply: OptionValue.integer(in: 1...10_000) { $0.work.residentWindowSize = $1 }),
        .value(
          "max-tasks", valueName: "n", summary: "Restart a resident command after this many tasks",
          details: "It first finishes the tasks that it has. The default is no limit.", needs: ["resident"],
          apply: OptionValue.integer(in: 1...Int.max) { $0.work.maxTasksPerResident = $1 }),
        .flag(
          "pass-url", summary: "Pass the broker's URL to the command",
          details: """
            By default, the command's environment has neither WORKQ_URL nor the variable that workq read the URL \
            from. If options such as --vhost or --password-file change the URL, the command gets the changed URL \
            in `WORKQ_URL`, with the password.
            """
        ) { $0.work.passesURL = true },
        .flag(
          "fake", summary: "Simulate work: one second per dot in the task",
          details:
            "Without a command, this is the default on the tutorial's queues, `task_queue` and `hello`."
        ) { $0.work.hasFakeOption = true },
        .value(
          "dot", valueName: "duration", default: "1s", summary: "Duration of simulated work for each dot",
          apply: OptionValue.duration { $0.work.durationPerDot = $1 }),
      ])
  }

  /// The options for what is printed, and in which form.
  static var outputOptions: OptionGroup {
    OptionGroup(
      title: "Output and log",
      options: [
        .value(
          "output", valueName: "mode", complete: .values(["passthrough", "tagged", "grouped"]),
          summary: "Output mode: passthrough, tagged or grouped",
          details: """
            `passthrough` (the default for one job) prints output at once. `grouped` (the default for several) \
            prints it when the command has ended, and adds a final newline if there is none. `tagged` (the default \
            for several resident commands) begins each line with the number of the task, batch or resident \
            process.
            """,
          apply: OptionValue.choice([
            ("passthrough", .passthrough), ("tagged", .tagged), ("grouped", .grouped),
          ]) { $0.work.outputMode = $1 }),
        .value(
          "output-dir", valueName: "dir", complete: .directory, common: true,
          summary: "Write each attempt's output to a file in <dir>",
          details: """
            The file gets stdout and stderr as they come, so `tail -f` works. A missing <dir> is created. \
            See MESSAGES AND OUTPUT in workq-work(1).
            """, excludes: ["output": "", "resident": "workq cannot tell which task the output belongs to"],
          apply: OptionValue.path { $0.work.outputDirectory = $1 }),
        .value(
          "log", valueName: "format", complete: .values(["text", "json"]), default: "text",
          summary: "Format of the worker's own lines on stderr: text or json",
          details: "workq-json(7) lists the events.",
          apply: OptionValue.choice([("text", false), ("json", true)]) { $0.output.logsJSON = $1 }),
        .flag(
          "timestamps", summary: "Begin each message with the time",
          details: "The format is ISO 8601, in UTC."
        ) { $0.output.hasTimestamps = true },
      ])
  }

  /// The options that publish a command's output as a message.
  static var replyOptions: OptionGroup {
    OptionGroup(
      title: "Replies and next tasks",
      options: [
        .flag(
          "reply", common: true, summary: "Send the command's output back to `workq call`",
          details: "It goes to the queue that the task names (`reply_to`). See REPLIES in workq-work(1)."
        ) { $0.work.worker.outputRouting.sendsReplies = true },
        .value(
          "then", valueName: "queue", complete: .workQueues,
          summary: "If the command succeeds, publish its output to this queue",
          details:
            "A missing queue is created, even if no task succeeds. The task's priority is not passed on. See REPLIES in workq-work(1).",
          apply: OptionValue.queue { $0.work.worker.outputRouting.nextQueue = $1 }),
      ])
  }
}
