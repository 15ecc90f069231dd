internal import AMQP

extension OptionGroup {
  /// The options that choose the broker and the queue.
  static var connection: OptionGroup {
    OptionGroup(
      title: "Connection options",
      options: [
        .value(
          "url", short: "u", aliases: ["uri"], valueName: "url", repeats: true, common: true,
          default: "amqp://guest:guest@localhost:5672/%2f",
          environment: ConnectionSettings.urlVariables, summary: "URL of the broker",
          details: """
            The form is `amqp://user:password@host:port/vhost`, or `amqps://...` with TLS. For a cluster, \
            repeat the option or separate URLs with commas. See URLS in the manual.
            """
        ) { $0.connection.urls.append($1) },
        .value(
          "url-file", valueName: "file", complete: .file,
          summary: "Read the URL from the first line of <file>",
          details: "Others must not be able to read the file.", excludes: ["url": ""],
          apply: OptionValue.path { $0.connection.urlFile = $1 }),
        .value("host", valueName: "host", summary: "Use this host instead of the URL's") {
          (settings, value) throws(UsageError) in
          guard !value.isEmpty else { throw UsageError("the host name is empty") }
          guard !value.contains("/"), !value.contains("@") else {
            throw UsageError("this is not a host name or an IP address", advice: "for a URL, use --url")
          }
          // Users may write an IPv6 address in brackets, as in a URL.
          let isBracketed = value.hasPrefix("[") && value.hasSuffix("]")
          settings.connection.host = isBracketed ? String(value.dropFirst().dropLast()) : value
        },
        .value(
          "port", valueName: "port", summary: "Use this port instead of the URL's",
          apply: OptionValue.integer(in: 1...UInt16.max) { $0.connection.port = $1 }),
        .value("vhost", valueName: "name", summary: "Use this virtual host instead of the URL's") {
          $0.connection.vhost = $1
        },
        .value("username", valueName: "name", summary: "User to log in as; needs --password-file") {
          $0.connection.username = $1
        },
        .value(
          "password-file", valueName: "file", complete: .file,
          summary: "Read the password from the first line of <file>",
          details: "Others must not be able to read the file.",
          apply: OptionValue.path { $0.connection.passwordFile = $1 }),
        .value(
          "cacert", valueName: "file", complete: .file,
          summary: "CA certificates to trust (PEM), instead of the system's",
          details: "Like --cert, --key and --insecure, this needs an `amqps` URL.",
          apply: OptionValue.path { $0.connection.caFile = $1 }),
        .value(
          "cert", valueName: "file", complete: .file, summary: "Client certificate (PEM); needs --key",
          apply: OptionValue.path { $0.connection.certificateFile = $1 }),
        .value(
          "key", valueName: "file", complete: .file, summary: "Private key of the client certificate (PEM)",
          details: "The key must not be encrypted.", apply: OptionValue.path { $0.connection.keyFile = $1 }),
        .flag(
          "insecure", short: "k", summary: "Do not verify the broker's certificate",
          details: "Without this option, workq checks its CA, its dates, and its host name or IP address."
        ) { $0.connection.skipsPeerVerification = true },
        .value(
          "connect-timeout", valueName: "duration", default: "5s",
          summary: "Maximum time to connect and log in to one node",
          details: "This includes the time to look up the host name.",
          apply: OptionValue.duration { $0.connection.connectTimeout = $1 }),
        .value(
          "heartbeat", valueName: "duration", default: "30s",
          summary: "Interval of heartbeats; 0 turns them off",
          details: """
            Heartbeats let workq and the broker notice a dead connection. Use whole seconds. If the broker's value \
            is lower, that is used instead.
            """,
          apply: OptionValue.duration { $0.connection.heartbeat = $1 }),
        .value(
          "queue", short: "q", valueName: "name", complete: .workQueues, common: true, default: "task_queue",
          environment: ["WORKQ_QUEUE"],
          summary: "Name of the queue", details: "Queues that are given as arguments take precedence."
        ) { (settings, value) in
          if let previous = settings.connection.queue, previous != value {
            settings.replacedQueues.append(previous)
          }
          settings.connection.queue = value
        },
      ])
  }

  /// The options that decide how much is printed and in which form, together with `--help` and `--version`.
  static var output: OptionGroup {
    OptionGroup(
      title: "Output options",
      options: [
        .flag(
          "verbose", short: "v", common: true, summary: "Report each step on stderr",
          details: "The first line shows the broker, and which option or variable chose it."
        ) { $0.output.isVerbose = true },
        .flag(
          "quiet", common: true, summary: "Print only errors and a few warnings", excludes: ["verbose": ""]
        ) {
          $0.output.isQuiet = true
        },
        .flag(
          "json", common: true, summary: "Print results as JSON, one object per line",
          details: "A failure is printed as an object, too. For the keys, see workq-json(7)."
        ) { $0.output.isJSON = true },
        .value(
          "color", valueName: "when", complete: .values(["auto", "always", "never"]), default: "auto",
          summary: "Colour messages: auto, always or never",
          details: "With `auto`, messages have colours at a terminal, unless NO_COLOR is set.",
          apply: OptionValue.choice([("auto", .auto), ("always", .always), ("never", .never)]) {
            $0.output.colorMode = $1
          }),
        .flag(
          "help", short: "h", common: true, summary: "Print the help",
          details: "-h shows the most used options, and --help shows all of them."
        ) { _ in },  // `CommandLineParser` handles this option itself.
        .flag("version", short: "V", summary: "Print the versions of workq and rabbitmq-c") {
          $0.textToPrint = "\(Version.current) (rabbitmq-c \(Connection.libraryVersion))"
        },
      ])
  }

  /// The options of the program without a subcommand.
  static var program: OptionGroup {
    OptionGroup(
      title: "Other options",
      options: [
        .value(
          "generate-completion-script", valueName: "shell", complete: .values(["bash", "zsh", "fish"]),
          summary: "Print the completions for bash, zsh or fish",
          apply: OptionValue.choice([
            ("bash", ShellCompletions.bashScript), ("zsh", ShellCompletions.zshScript),
            ("fish", ShellCompletions.fishScript),
          ]) { $0.textToPrint = $1 })
      ])
  }
}
