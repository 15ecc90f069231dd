internal import AMQP
internal import SystemSupport
internal import WorkQueue

/// The content that a subcommand shows with `--watch`, which is built from periodic snapshots.
protocol WatchReport<Snapshot> {
  associatedtype Snapshot
  /// The warning that says why the last snapshot is out of date, or nil while the connection works.
  var connectionWarning: String? { get set }
  /// Adds a snapshot that was taken at `time` after the start of the watch.
  mutating func record(_ snapshot: Snapshot, at time: Duration, from address: Address)
  /// Prints the last snapshot as lines, for an output that cannot be redrawn.
  func printSnapshot(to console: Console)
  /// Returns the screen as at most `rows` lines, none of which is wider than `columns`.
  func lines(columns: Int, rows: Int) -> [ScreenLine]
}

extension Settings {
  /// Returns the option `--watch`, whose interval must not be shorter than `minInterval`.
  static func watchOption(atLeast minInterval: Duration) -> Option {
    .optionalValue(
      "watch", valueName: "duration", acceptsNextWord: { $0.first?.isNumber == true }, common: true,
      default: "2s", summary: "Repeat after this time, until Ctrl-C",
      details: """
        At least \(minInterval.milliseconds)ms. Even without `=`, a word after this option is read as <duration> \
        if it begins with a digit.
        """,
      apply: { (settings, value) throws(UsageError) in
        settings.watchInterval = try OptionValue.parseDuration(value ?? "2s", atLeast: minInterval)
      })
  }

  /// Takes a snapshot with `poll` at each interval and shows it, until a signal stops the program.
  func watch<Snapshot>(
    for purpose: String, every interval: Duration, report: some WatchReport<Snapshot>,
    poll: @escaping (inout Connection) throws(AMQPError) -> Snapshot
  ) throws {
    var report = report
    let console = output.console
    let terminal = WatchTerminal(output.console)
    let brokers = try connection.resolveBrokers(console: console)
    defer { terminal.leaveAlternateScreen() }
    try withBrokerLocationInErrors(brokers) {
      var monitor = PeriodicMonitor(
        every: interval, on: brokers,
        options: connection.connectionOptions(for: purpose, to: brokers, console: console),
        read: poll
      ) { event in
        switch event {
        case .started: terminal.enterAlternateScreen()
        case .snapshot(let snapshot, let time, let address):
          report.connectionWarning = nil
          report.record(snapshot, at: time, from: address)
          if !terminal.usesAlternateScreen { report.printSnapshot(to: console) }
        case .connectionLost(let error, let retryDelay):
          let warning = "connection lost: \(error.detail); reconnecting in \(retryDelay.formatted)"
          report.connectionWarning = warning
          if !terminal.usesAlternateScreen {
            terminal.printDisconnect(warning, error: error, retryDelay: retryDelay)
          }
        case .resized: break
        case .suspended: terminal.leaveAlternateScreen()
        }
        terminal.draw(report.lines)
      }
      try monitor.connect()
      try monitor.run(signals: monitor.catchSignals())
    }
  }
}
