internal import AMQP
internal import SystemSupport
internal import WorkQueue

extension Publish {
  static var subcommand: Subcommand {
    Subcommand(
      name: "publish", summary: "Send tasks to a queue", operands: .task,
      examples: """
        $ workq publish resize cat.jpg            publish these words as one task
        $ workq publish -q mail < letter.eml      publish a file as one task
        $ find . -print0 | workq publish --null   publish one task per file name
        """,
      description: """
        The words you type become one task. Without words, workq reads the task from stdin. If the queue is \
        missing, it is created. The exit code is 0 when the broker has confirmed all tasks and routed each \
        of them to a queue.
        To choose the broker, set --url or WORKQ_URL. To choose the queue, set --queue or WORKQ_QUEUE.
        """,
      groups: { [input, properties, delivery, spool] },
      check: { (settings) throws(UsageError) in try check(&settings) },
      run: { try Publish(settings: $0).run() })
  }

  static var input: OptionGroup {
    OptionGroup(
      title: "Input options",
      introduction: """
        To publish many tasks, split the input with --lines, --null, --delimiter or --jsonl. Each part, \
        called a record in messages, becomes one task.
        """,
      options: [
        .flag(
          "lines", short: "l", common: true, "Read one task from each line",
          #"Lines can end with CR LF; blank lines at the end are ignored. To keep all bytes, use `-D "\n"`."#
        ) {
          $0.publish.input.separator = [UInt8(ascii: "\n")]
          $0.publish.input.areLines = true
        },
        .flag(
          "null", short: "0", common: true, "Read tasks that end with a NUL (`find -print0`)",
          excludes: ["lines": ""]
        ) {
          $0.publish.input.separator = [0]
        },
        .value(
          "delimiter", short: "D", "text", "Read tasks that end with <text>",
          #"""
          The text can contain `\n`, `\t`, `\r`, `\0`, `\\` and `\xHH`, and is removed from the tasks. To \#
          split the input before a marker instead, insert a NUL there: \#
          `sed '1!s/^>/\x00&/' genes.fasta | workq publish --null`.
          """#,
          excludes: ["lines": "", "null": ""]
        ) { (settings, value) throws(UsageError) in
          guard let bytes = InputSettings.unescaped(value.octets) else {
            throw UsageError(
              "invalid escape in '\(Quoted.plain(value))'", advice: #"use \n, \t, \r, \0, \\ or \xHH"#)
          }
          guard !bytes.isEmpty else { throw UsageError("the delimiter is empty") }
          // A shell has removed the backslash.
          if ["n", "r", "t"].contains(value) {
            settings.notes.append(
              "tasks end with the letter '\(value)' (if you meant '\\\(value)', quote it: -D '\\\(value)')")
          }
          settings.publish.input.separator = bytes
        },
        .flag(
          "jsonl", common: true, "Read one JSON object from each line",
          "See INPUT in workq-json(7). Malformed lines are reported, and the others are published.",
          excludes: ["lines": "", "null": "", "delimiter": ""]
        ) {
          $0.publish.input.separator = [UInt8(ascii: "\n")]
          $0.publish.input.isJSON = true
        },
        .value(
          "file", short: "f", "file", complete: .file, repeats: true, common: true,
          "Read <file> instead of stdin; `-` is stdin",
          "Can be repeated. Each file becomes one task, unless an option above splits it.",
          apply: OptionValue.path { $0.publish.input.files.append($1) }),
        .flag(
          "quote", "Quote the words, so that `work --shell` runs them as one command",
          "In `workq publish --quote -- rm -r \"$dir\"`, the directory's name can contain any character.",
          excludes: ["lines": "", "null": "", "delimiter": "", "jsonl": "", "file": ""]
        ) { $0.publish.input.quotesWords = true },
        .value(
          "failed-to", "file", complete: .file, "If records cannot be published, write them to <file>",
          "You can publish it again. If the connection is lost for good, the file also has the unread input.",
          needs: ["lines", "null", "delimiter", "jsonl"],
          apply: OptionValue.path { $0.publish.input.failedTo = $1 }),
      ])
  }

  static var properties: OptionGroup {
    OptionGroup(
      title: "Properties",
      introduction: "workq also gives each task a timestamp: the time of publishing.",
      options: [
        .flag("persistent", "Store the task on the broker's disk (the default)") {
          $0.publish.properties.deliveryMode = .persistent
        },
        .flag(
          "transient", "Do not store the task; a restart of the broker loses it", excludes: ["persistent": ""]
        ) { $0.publish.properties.deliveryMode = .transient },
        .value(
          "header", short: "H", "header", repeats: true, common: true, "Add a header: 'K: V', K=V or K:=V",
          "With `K:=V`, the value is a number, `true` or `false`; otherwise it is text. Can be repeated."
        ) { (settings, value) throws(UsageError) in
          let header = try OptionValue.field(
            value, "'K: V' or K=V for text, K:=V for a number, true or false")
          var headers = settings.publish.properties.headers ?? FieldTable()
          headers[try withoutControls(header.name)] = header.value
          settings.publish.properties.headers = headers
        },
        .value(
          "priority", "n", common: true, "Priority from 0 to 255, in a queue with priorities",
          "To give a classic queue priorities, create it with `workq declare --max-priority`.",
          apply: OptionValue.integer(0...UInt8.max) { $0.publish.properties.priority = $1 }),
        .value(
          "ttl", "duration", common: true, "Discard the task if no worker gets it in this time",
          "This has no effect with --delay.",
          apply: OptionValue.duration { $0.publish.properties.expiration = "\($1.roundedMilliseconds)" }),
        .value(
          "delay", "duration", common: true, "Deliver the task only after this delay",
          "The task waits in the broker. The maximum is 10 years. Cannot be used with --exchange.",
          apply: OptionValue.duration(atMost: DelayQueue.maxDelay) { $0.publish.delay = $1 }),
        text(.contentType, short: "C", "type", "MIME type of the body"),
        text(
          .contentEncoding, "encoding", "Encoding of the body, such as gzip",
          "The body must already be encoded: workq does not change it."),
        text(.messageID, "id", "Id of the task", "The default is a new UUID for each task."),
        text(.correlationID, "id", "Id that links the task to others"),
        text(.replyTo, "queue", "Queue for the reply"),
        text(.type, "name", "Kind of task, as a hint for the worker"),
        text(.appID, "name", "Name of the sending program"),
        text(
          .userID, "name", "Name of the sending user",
          "This must be the user that workq logs in as."),
      ])
  }

  private static func text(
    _ property: Message.Properties.Property, short: Unicode.Scalar? = nil, _ valueName: String,
    _ summary: String, _ details: String = ""
  ) -> Option {
    .value(property.rawValue, short: short, valueName, summary, details) {
      (settings, value) throws(UsageError) in
      guard !value.containsEscapedOctets else { throw UsageError("the value is not valid UTF-8") }
      settings.publish.properties[property] = .text(try withoutControls(value))
    }
  }

  private static func withoutControls(_ value: String) throws(UsageError) -> String {
    guard let control = control(in: value) else { return value }
    throw UsageError("the value contains \(control)", advice: "remove it")
  }

  /// What a name must not hold: a carriage return comes from a file with CR LF, and makes another name.
  static func control(in name: String) -> String? {
    guard !name.isPrintableASCII,
      name.unicodeScalars.contains(where: { $0.properties.generalCategory == .control })
    else { return nil }
    return "a control character: \(Quoted.bytes(Array(name.utf8)))"
  }

  private static var delivery: OptionGroup {
    OptionGroup(
      title: "Delivery options",
      options: [
        .value(
          "exchange", short: "e", "name", "Publish to this exchange instead of to the queue",
          "A task that the exchange routes to no queue is not published, and the exit code is 65.",
          excludes: ["queue": ""]
        ) { (settings, value) throws(UsageError) in
          settings.publish.exchange = try withoutControls(OptionValue.shortText(value))
        },
        .value(
          "routing-key", short: "r", "key", "Routing key", "The default is an empty key.",
          needs: ["exchange"]
        ) {
          (settings, value) throws(UsageError) in
          settings.publish.routingKey = try withoutControls(OptionValue.shortText(value))
        },
        .flag(
          "no-declare", "Do not create the queue if it is missing", "Instead, the exit code is 78."
        ) { $0.publish.declares = false },
        .flag(
          "no-confirm", "Do not wait for publisher confirms (tasks may be lost)",
          "Exit code 0 only means that the broker has read the tasks. No effect with --spool or --failed-to."
        ) { $0.publish.confirms = false },
        .value(
          "confirm-timeout", "duration", default: "30s", "Maximum time to wait for a confirm",
          "If it takes longer, the exit code is 75.",
          apply: OptionValue.duration { $0.publish.confirmTimeout = $1 }),
        .value(
          "retry-for", "duration", common: true, "Keep trying for this long if publishing fails",
          """
          This helps while the broker is unreachable or the queue is full. Some tasks may then be published \
          twice. The default is 0, or 1m with --wait.
          """,
          apply: OptionValue.duration { $0.publish.givenRetryFor = $1 }),
        .optional(
          "wait", "duration", apart: { (try? OptionValue.duration($0)) != nil }, common: true,
          "Wait until workers have done the tasks",
          """
          The exit code is 1 if a task was parked or dropped, and 75 if some are not done <duration> after \
          the command started. See WAITING FOR THE TASKS in workq-publish(1).
          """,
          excludes: [
            "exchange": "", "no-confirm": "", "once-per": "", "spool": "", "spool-directory": "",
            "flush-spool": "", "unless-waiting": "",
          ]
        ) { (settings, value) throws(UsageError) in
          settings.publish.completionTimeout = .some(
            try value.map { (text) throws(UsageError) in try OptionValue.duration(text) })
        },
        .value(
          "unless-waiting", "n", "Publish nothing if <n> or more tasks are waiting",
          "The exit code is then 0. Running tasks, and tasks that are scheduled for retry, are not counted.",
          excludes: ["exchange": "--unless-waiting counts the tasks in a queue, and --exchange names none"],
          apply: OptionValue.integer(0...UInt32.max) { $0.publish.unlessWaiting = $1 }),
        .value(
          "once-per", "duration", common: true,
          "Publish the same task only once in this time",
          """
          If several machines run the same cron job, only the first publishes the task, and the others exit \
          with 0. Use half the time between two runs, and at least 10 seconds. See ONCE, FROM MANY MACHINES \
          in workq-publish(1).
          """,
          excludes: [
            "exchange": "", "no-confirm": "", "spool": "spooled tasks are published without this check",
            "spool-directory": "", "flush-spool": "",
          ]
        ) { (settings, value) throws(UsageError) in
          settings.publish.oncePeriod = try OptionValue.duration(
            value, atLeast: DeduplicationToken.minPeriod, atMost: DeduplicationToken.maxPeriod)
        },
        .value(
          "once-key", "text", "Compare <text> instead of the body", needs: ["once-per"]
        ) { (settings, value) throws(UsageError) in
          guard !value.isEmpty else { throw UsageError("the key is empty") }
          settings.publish.onceKey = value.octets
        },
        .flag(
          "print-id", common: true, "Print the id of each published task, one per line",
          "Tasks that were stored in the spool are included.",
          excludes: ["json": "--json prints the ids, too"]
        ) { $0.publish.printsID = true },
      ])
  }

  private static var spool: OptionGroup {
    OptionGroup(
      title: "Spool options",
      introduction: "The spool keeps tasks that cannot be published now. See THE SPOOL in workq-publish(1).",
      options: [
        .optional(
          "spool", "dir", complete: .directory, common: true,
          default: "$XDG_STATE_HOME/workq/spool/HOST_PORT_VHOST",
          "Store tasks on disk while no broker is reachable",
          "The next `workq publish` with the same directory publishes them."
        ) { (settings, value) throws(UsageError) in try settings.enableSpool(directory: value) },
        .value("spool-directory", "dir", complete: .directory, "The same as --spool=<dir>") {
          (settings, value) throws(UsageError) in try settings.enableSpool(directory: value)
        },
        .flag(
          "flush-spool", "Publish the tasks in the spool, and nothing else",
          "Options that describe tasks or name a queue have no effect."
        ) {
          $0.publish.spool.isEnabled = true
          $0.publish.spool.onlyFlushes = true
        },
      ])
  }
}
