internal import AMQP

extension OptionGroup {
  /// The broker and the queue.
  static var connection: OptionGroup {
    OptionGroup(
      title: "Connection options",
      options: [
        .value(
          "url", short: "u", aliases: ["uri"], "url", repeats: true, common: true,
          default: "amqp://guest:guest@localhost:5672/%2f",
          environment: ConnectionSettings.urlVariables, "URL of the broker",
          """
          The form is `amqp://user:password@host:port/vhost`, or `amqps://...` with TLS. For a cluster, \
          repeat the option or separate URLs with commas. See URLS in the manual.
          """
        ) { $0.connection.urls.append($1) },
        .value(
          "url-file", "file", complete: .file, "Read the URL from the first line of <file>",
          "Only you may have access to the file (mode 0600).", excludes: ["url": ""],
          apply: OptionValue.path { $0.connection.urlFile = $1 }),
        .value("host", "host", "Use this host instead of the URL's") { (settings, value) throws(UsageError) in
          guard !value.isEmpty else { throw UsageError("the host name is empty") }
          guard !value.contains("/"), !value.contains("@") else {
            throw UsageError("this is not a host name or an IP address", advice: "for a URL, use --url")
          }
          // An IPv6 address is in brackets in a URL.
          let isBracketed = value.hasPrefix("[") && value.hasSuffix("]")
          settings.connection.host = isBracketed ? String(value.dropFirst().dropLast()) : value
        },
        .value(
          "port", "port", "Use this port instead of the URL's",
          apply: OptionValue.integer(1...UInt16.max) { $0.connection.port = $1 }),
        .value("vhost", "name", "Use this virtual host instead of the URL's") { $0.connection.vhost = $1 },
        .value("username", "name", "User to log in as; needs --password-file") {
          $0.connection.username = $1
        },
        .value(
          "password-file", "file", complete: .file, "Read the password from the first line of <file>",
          "Only you may have access to the file (mode 0600).",
          apply: OptionValue.path { $0.connection.passwordFile = $1 }),
        .value(
          "cacert", "file", complete: .file, "CA certificates to trust (PEM), instead of the system's",
          "Like --cert, --key and --insecure, this needs an `amqps` URL.",
          apply: OptionValue.path { $0.connection.cacert = $1 }),
        .value(
          "cert", "file", complete: .file, "Client certificate (PEM); needs --key",
          apply: OptionValue.path { $0.connection.cert = $1 }),
        .value(
          "key", "file", complete: .file, "Private key of the client certificate (PEM)",
          "The key must not be encrypted.",
          apply: OptionValue.path { $0.connection.key = $1 }),
        .flag(
          "insecure", short: "k", "Do not verify the broker's certificate",
          "Without this option, workq checks its CA, its dates, and its host name or IP address."
        ) { $0.connection.insecure = true },
        .value(
          "connect-timeout", "duration", default: "5s",
          "Maximum time to connect and log in to one node",
          "This includes the time to look up the host name.",
          apply: OptionValue.duration { $0.connection.connectTimeout = $1 }),
        .value(
          "heartbeat", "duration", default: "30s", "Interval of heartbeats; 0 turns them off",
          "Use whole seconds. If the broker's value is lower, that is used instead.",
          apply: OptionValue.duration { $0.connection.heartbeat = $1 }),
        .value(
          "queue", short: "q", "name", common: true, default: "task_queue", environment: ["WORKQ_QUEUE"],
          "Name of the queue", "Queues that are given as arguments take precedence."
        ) { (settings, value) in
          if let first = settings.connection.queue, first != value {
            settings.notes.append("--queue was given twice; using the last one, '\(value)'")
          }
          settings.connection.queue = value
        },
      ])
  }

  /// How much is printed, and in which form; help and version.
  static var output: OptionGroup {
    OptionGroup(
      title: "Output options",
      options: [
        .flag(
          "verbose", short: "v", common: true, "Report each step on stderr",
          "The first line shows the broker, and which option or variable chose it."
        ) { $0.output.isVerbose = true },
        .flag("quiet", common: true, "Print errors only", excludes: ["verbose": ""]) {
          $0.output.isQuiet = true
        },
        .flag(
          "json", common: true, "Print results as JSON, one object per line",
          "A failure is printed as an object, too. For the keys, see workq-json(7)."
        ) { $0.output.isJSON = true },
        .value(
          "color", "when", complete: .values(["auto", "always", "never"]), default: "auto",
          "Colour messages: auto, always or never",
          "With `auto`, messages have colours at a terminal, unless NO_COLOR is set.",
          apply: OptionValue.choice([("auto", nil as Bool?), ("always", true), ("never", false)]) {
            $0.output.hasColor = $1
          }),
        .flag(
          "help", short: "h", common: true, "Print the help",
          "-h shows the most used options, and --help shows all of them."
        ) { _ in },  // the parser answers it
        .flag("version", short: "V", "Print the versions of workq and rabbitmq-c") {
          $0.answer = "\(Version.current) (rabbitmq-c \(Connection.libraryVersion))"
        },
      ])
  }

  /// The options of the program without a subcommand.
  static var program: OptionGroup {
    OptionGroup(
      title: "Other options",
      options: [
        .value(
          "generate-completion-script", "shell", complete: .values(["bash", "zsh", "fish"]),
          "Print the completions for bash, zsh or fish",
          apply: OptionValue.choice([
            ("bash", Completions.bash), ("zsh", Completions.zsh), ("fish", Completions.fish),
          ]) { $0.answer = $1 })
      ])
  }
}
