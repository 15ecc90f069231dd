internal import AMQP
internal import SystemSupport
internal import WorkQueue

extension Publish {
  static var subcommand: Subcommand {
    Subcommand(
      name: "publish", summary: "Send tasks to a queue", operands: .taskWords,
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
      optionGroups: { [inputOptions, propertyOptions, deliveryOptions, spoolOptions] },
      validate: { (settings) throws(UsageError) in try validate(&settings) },
      run: { try Publish(settings: $0).run() })
  }

  /// The options that choose and split the input, which `call` shares except for `--failed-to`.
  static var inputOptions: OptionGroup {
    OptionGroup(
      title: "Input options",
      introduction: """
        To publish many tasks, split the input with --lines, --null, --delimiter, --jsonl or --csv. Each part \
        becomes one task. Error messages call these parts records.
        """,
      options: [
        .flag(
          "lines", short: "l", common: true, summary: "Read one task from each line",
          details:
            #"Lines can end with CR LF; blank lines at the end are ignored. To keep all bytes, use `-D "\n"`."#
        ) {
          $0.publish.input.delimiter = [UInt8(ascii: "\n")]
          $0.publish.input.isTextLines = true
        },
        .flag(
          "null", short: "0", common: true, summary: "Read tasks that end with a NUL (`find -print0`)",
          excludes: ["lines": ""]
        ) {
          $0.publish.input.delimiter = [0]
        },
        .value(
          "delimiter", short: "D", valueName: "text", summary: "Read tasks that end with <text>",
          details: #"""
            The text can contain `\n`, `\t`, `\r`, `\0`, `\\` and `\xHH`, and is removed from the tasks. \#
            To keep a marker that begins each task, such as `>`, let sed put a NUL before it, and use --null instead: \#
            `sed '1!s/^>/\x00&/' genes.fasta | workq publish --null`.
            """#,
          excludes: ["lines": "", "null": ""]
        ) { (settings, value) throws(UsageError) in
          guard let bytes = InputSettings.unescaped(value.octets) else {
            throw UsageError(
              "invalid escape in '\(Quoted.escaped(value))'", advice: #"use \n, \t, \r, \0, \\ or \xHH"#)
          }
          guard !bytes.isEmpty else { throw UsageError("the delimiter is empty") }
          // The user has probably typed `-D \n` without quotes, and the shell has removed the backslash.
          if ["n", "r", "t"].contains(value) {
            settings.terminalNotes.append(
              "tasks end with the letter '\(value)' (if you meant '\\\(value)', quote it: -D '\\\(value)')")
          }
          settings.publish.input.delimiter = bytes
        },
        .flag(
          "jsonl", common: true, summary: "Read workq's own JSON records, one from each line",
          details: """
            A record has a task's body and properties; see INPUT in workq-json(7). Malformed lines are \
            reported, and the others are published. For other JSON lines, use --lines.
            """,
          excludes: ["lines": "", "null": "", "delimiter": ""]
        ) {
          $0.publish.input.delimiter = [UInt8(ascii: "\n")]
          $0.publish.input.isJSONLines = true
        },
        .optionalValue(
          "csv", valueName: "separator", common: true, summary: "Read one task from each row of a table",
          details: #"""
            The first row names the columns, and each other row becomes a JSON object. A comma, a semicolon, \#
            a TAB (`\t`) or `|` is recognised if you give no <separator>. See TABLES in workq-publish(1).
            """#,
          excludes: [
            "lines": "", "null": "", "delimiter": "to separate cells, write --csv=';'", "jsonl": "",
          ]
        ) { (settings, value) throws(UsageError) in
          let separator = value.flatMap(InputSettings.separator)
          if let value, separator == nil {
            throw UsageError(
              "'\(Quoted.escaped(value))' cannot separate cells",
              advice: #"use one ASCII character in quotes, such as --csv=';', --csv='|' or --csv='\t'"#)
          }
          settings.publish.input.delimiter = [UInt8(ascii: "\n")]
          settings.publish.input.isCSV = true
          settings.publish.input.csvSeparator = separator
        },
        .value(
          "file", short: "f", valueName: "file", complete: .file, repeats: true, common: true,
          summary: "Read <file> instead of stdin; `-` is stdin",
          details: "Can be repeated. Each file becomes one task, unless an option above splits it.",
          apply: OptionValue.path { $0.publish.input.files.append($1) }),
        .flag(
          "quote", summary: "Quote the words, so that `work --shell` runs them as one command",
          details:
            "In `workq publish --quote -- rm -r \"$dir\"`, the directory's name can contain any character.",
          excludes: ["lines": "", "null": "", "delimiter": "", "jsonl": "", "csv": "", "file": ""]
        ) { $0.publish.input.quotesWords = true },
        .value(
          "failed-to", valueName: "file", complete: .file,
          summary: "If records cannot be published, write them to <file>",
          details: """
            To try these records again, publish that file. If the connection is lost for good, the file also has \
            the unread input.
            """,
          needs: ["lines", "null", "delimiter", "jsonl", "csv"],
          apply: OptionValue.path { $0.publish.input.failedRecordsPath = $1 }),
      ])
  }

  /// The options that set a message's properties, most of which `call` shares.
  static var propertyOptions: OptionGroup {
    OptionGroup(
      title: "Properties", introduction: "workq also gives each task a timestamp: the time of publishing.",
      options: [
        .flag(
          "persistent", summary: "Let the task survive a restart of the broker (the default)",
          details: "A classic queue can still lose it in a power cut."
        ) {
          $0.publish.properties.deliveryMode = .persistent
        },
        .flag(
          "transient", summary: "Let a classic queue lose the task when the broker restarts",
          details: "A quorum queue stores every task, and keeps it.",
          excludes: ["persistent": ""]
        ) { $0.publish.properties.deliveryMode = .transient },
        .value(
          "header", short: "H", valueName: "header", repeats: true, common: true,
          summary: "Add a header: 'K: V', K=V or K:=V",
          details:
            "With `K:=V`, the value is a number, `true` or `false`; otherwise it is text. Can be repeated."
        ) { (settings, value) throws(UsageError) in
          let header = try OptionValue.parseTableEntry(
            value, acceptedForms: "'K: V' or K=V for text, K:=V for a number, true or false")
          var headers = settings.publish.properties.headers ?? FieldTable()
          headers[try rejectingControlCharacters(header.name)] = header.value
          settings.publish.properties.headers = headers
        },
        .value(
          "priority", valueName: "n", common: true,
          summary: "Priority from 0 to 255, in a queue with priorities",
          details: """
            A quorum queue has priorities from RabbitMQ 4 on. Give urgent tasks 5 or more there; see QUORUM QUEUES \
            in workq-queues(7). For a classic queue with priorities, use `workq declare --type classic --max-priority`.
            """,
          apply: OptionValue.integer(in: 0...UInt8.max) { $0.publish.properties.priority = $1 }),
        .value(
          "ttl", valueName: "duration", common: true,
          summary: "Discard the task if no worker gets it in this time",
          details: "With 0, a worker must take the task at once. The option has no effect with --delay.",
          apply: OptionValue.duration { $0.publish.properties.expiration = "\($1.roundedMilliseconds)" }),
        .value(
          "delay", valueName: "duration", common: true, summary: "Deliver the task only after this delay",
          details:
            "The broker keeps the task until then. The maximum is 10 years. Cannot be used with --exchange."
        ) { (settings, value) throws(UsageError) in
          try throwUsageError(
            if: value.contains(":"), reason: "invalid duration '\(Quoted.escaped(value))'",
            advice: "use 30s, 5m, 2h or 1d; \(Suggestion.timeOfDayAdvice)")
          settings.publish.delay = try OptionValue.parseDuration(value, atMost: DelayQueue.maxDelay)
        },
        textPropertyOption(.contentType, short: "C", valueName: "type", summary: "MIME type of the body"),
        textPropertyOption(
          .contentEncoding, valueName: "encoding", summary: "Encoding of the body, such as gzip",
          details: "The body must already be encoded: workq does not change it."),
        textPropertyOption(
          .messageID, valueName: "id", summary: "Id of the task",
          details: "The default is a new UUID for each task."),
        textPropertyOption(.correlationID, valueName: "id", summary: "Id that links the task to others"),
        textPropertyOption(.replyTo, valueName: "queue", summary: "Queue for the reply"),
        textPropertyOption(
          .type, valueName: "name", summary: "Kind of task; the command gets it in WORKQ_TYPE"),
        textPropertyOption(.appID, valueName: "name", summary: "Name of the sending program"),
        textPropertyOption(
          .userID, valueName: "name", summary: "Name of the sending user",
          details: "This must be the user that workq logs in as."),
      ])
  }

  private static func textPropertyOption(
    _ property: Message.Properties.Property, short: Unicode.Scalar? = nil, valueName: String,
    summary: String, details: String = ""
  ) -> Option {
    .value(
      property.rawValue, short: short, valueName: valueName,
      complete: property == .replyTo ? .workQueues : .none, summary: summary, details: details
    ) {
      (settings, value) throws(UsageError) in
      guard !value.containsEscapedOctets else { throw UsageError("the value is not valid UTF-8") }
      settings.publish.properties[property] = .text(try rejectingControlCharacters(value))
    }
  }

  private static func rejectingControlCharacters(_ value: String) throws(UsageError) -> String {
    guard let control = controlCharacterDescription(in: value) else { return value }
    throw UsageError("the value contains \(control)", advice: "remove it")
  }

  /// Describes a name that contains a control character, for an error message, or returns nil for other names.
  ///
  /// Such a name is refused because it is usually a mistake. For example, a carriage return from a file with CR LF
  /// makes it a different name that looks the same.
  static func controlCharacterDescription(in name: String) -> String? {
    guard !name.isPrintableASCII,
      name.unicodeScalars.contains(where: { $0.properties.generalCategory == .control })
    else { return nil }
    return "a control character: \(Quoted.bytes(Array(name.utf8)))"
  }

  private static var deliveryOptions: OptionGroup {
    OptionGroup(
      title: "Delivery options",
      options: [
        .value(
          "exchange", short: "e", valueName: "name",
          summary: "Publish to this exchange instead of to the queue",
          details: """
            An exchange is RabbitMQ's router, which passes each task on to queues. A task that reaches no queue is \
            not published, and the exit code is 65.
            """,
          excludes: ["queue": ""]
        ) { (settings, value) throws(UsageError) in
          settings.publish.exchange = try rejectingControlCharacters(OptionValue.parseShortString(value))
        },
        .value(
          "routing-key", short: "r", valueName: "key",
          summary: "Key by which the exchange chooses the queues",
          details: "The default is an empty key.", needs: ["exchange"]
        ) { (settings, value) throws(UsageError) in
          settings.publish.routingKey = try rejectingControlCharacters(OptionValue.parseShortString(value))
        },
        .flag(
          "no-declare", summary: "Do not create the queue if it is missing",
          details: "Instead, the exit code is 78."
        ) { $0.publish.declaresMissingQueue = false },
        .flag(
          "no-confirm", summary: "Do not wait for the broker to confirm (tasks may be lost)",
          details:
            "Exit code 0 only means that the broker has read the tasks. No effect with --spool or --failed-to."
        ) { $0.publish.usesConfirms = false },
        .value(
          "confirm-timeout", valueName: "duration", default: "30s",
          summary: "Maximum time for the broker to confirm a task",
          details: "If it takes longer, the exit code is 75.",
          apply: OptionValue.duration { $0.publish.confirmTimeout = $1 }),
        .value(
          "retry-for", valueName: "duration", common: true,
          summary: "Keep trying for this long if publishing fails",
          details: """
            This helps while the broker is unreachable or the queue is full. Some tasks may then be published \
            twice. The default is 0, or 1m with --wait.
            """,
          apply: OptionValue.duration { $0.publish.explicitRetryTimeout = $1 }),
        .optionalValue(
          "wait", valueName: "duration", acceptsNextWord: { (try? OptionValue.parseDuration($0)) != nil },
          common: true, summary: "Wait until workers have done the tasks",
          details: """
            The exit code is 1 if a task was parked or dropped. The <duration> is a time limit, counted from the \
            start of `publish`; if tasks are left then, the exit code is 75. See WAITING FOR THE TASKS in \
            workq-publish(1).
            """,
          excludes: [
            "exchange": "", "no-confirm": "", "once-per": "", "spool": "", "spool-directory": "",
            "flush-spool": "", "unless-waiting": "",
          ]
        ) { (settings, value) throws(UsageError) in
          settings.publish.completionWait =
            if let value { .limited(try OptionValue.parseDuration(value)) } else { .unlimited }
        },
        .value(
          "unless-waiting", valueName: "n", common: true,
          summary: "Publish nothing if <n> or more tasks are waiting",
          details:
            "The exit code is then 0. Running tasks, and tasks that are scheduled for retry, are not counted.",
          excludes: ["exchange": "--unless-waiting counts the tasks in a queue, and --exchange names none"],
          apply: OptionValue.integer(in: 0...UInt32.max) { $0.publish.skipThreshold = $1 }),
        .value(
          "once-per", valueName: "duration", common: true,
          summary: "Publish the same task only once in this time",
          details: """
            If several machines run the same cron job, only the first publishes the task, and the others exit with \
            0. Choose half the job's interval, such as 12h for a daily job. The minimum is 10 seconds. See ONCE, \
            FROM MANY MACHINES in workq-publish(1).
            """,
          excludes: [
            "exchange": "", "no-confirm": "", "spool": "spooled tasks are published without this check",
            "spool-directory": "", "flush-spool": "",
          ]
        ) { (settings, value) throws(UsageError) in
          settings.publish.deduplicationPeriod = try OptionValue.parseDuration(
            value, atLeast: DeduplicationToken.minPeriod, atMost: DeduplicationToken.maxPeriod)
        },
        .value(
          "once-key", valueName: "text", summary: "Recognise the same task by <text>, not by its body",
          needs: ["once-per"]
        ) { (settings, value) throws(UsageError) in
          guard !value.isEmpty else { throw UsageError("the key is empty") }
          settings.publish.deduplicationKey = value.octets
        },
        .flag(
          "print-id", common: true, summary: "Print the id of each published task, one per line",
          details: "Tasks that were stored in the spool are included.",
          excludes: ["json": "--json prints the ids, too"]
        ) { $0.publish.printsID = true },
      ])
  }

  private static var spoolOptions: OptionGroup {
    OptionGroup(
      title: "Spool options",
      introduction: "The spool keeps tasks that cannot be published now. See THE SPOOL in workq-publish(1).",
      options: [
        .optionalValue(
          "spool", valueName: "dir", complete: .directory, common: true,
          default: "$XDG_STATE_HOME/workq/spool/HOST_PORT_VHOST",
          summary: "Store tasks on disk while no broker is reachable",
          details: """
            The next `workq publish` that has --spool or --flush-spool, with the same directory, publishes them.
            """
        ) { (settings, value) throws(UsageError) in try settings.enableSpool(directory: value) },
        .value(
          "spool-directory", valueName: "dir", complete: .directory, summary: "The same as --spool=<dir>"
        ) { (settings, value) throws(UsageError) in try settings.enableSpool(directory: value) },
        .flag(
          "flush-spool", summary: "Publish the tasks in the spool, and nothing else",
          details: "Options that describe tasks or name a queue have no effect."
        ) {
          $0.publish.spool.isEnabled = true
          $0.publish.spool.onlyFlushes = true
        },
      ])
  }
}
