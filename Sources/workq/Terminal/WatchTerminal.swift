internal import AMQP
internal import Glibc
internal import SystemSupport
internal import WorkQueue

/// What a command with `--watch` shows.
protocol WatchReport<Reading> {
  associatedtype Reading
  /// Why it is out of date.
  var connectionWarning: String? { get set }
  /// Takes a reading; `time` is since the start.
  mutating func record(_ reading: Reading, at time: Duration, from address: Address)
  /// Prints the last reading, where there is no screen.
  func printReading(to console: Console)
  /// The screen; no line is wider than `columns`, and there are at most `rows`.
  func lines(columns: Int, rows: Int) -> [ScreenLine]
}

extension Settings {
  static func watchOption(atLeast shortest: Duration) -> Option {
    .optionalValue(
      "watch", valueName: "duration", acceptsNextWord: { $0.first?.isNumber == true }, common: true,
      default: "2s",
      summary: "Repeat after this time, until Ctrl-C",
      details:
        "At least \(shortest.milliseconds)ms. The next word is read as <duration> if it begins with a digit.",
      apply: { (settings, value) throws(UsageError) in
        settings.watchInterval = try OptionValue.parseDuration(value ?? "2s", atLeast: shortest)
      })
  }

  /// Looks again and again, and shows it, until a signal ends that.
  func watch<Reading>(
    for purpose: String, every interval: Duration, report: some WatchReport<Reading>,
    poll look: @escaping (inout Connection) throws(AMQPError) -> Reading
  ) throws {
    var report = report
    let (console, terminal) = (output.console, WatchTerminal(output.console))
    let brokers = try connection.resolveBrokers(console: console)
    defer { terminal.leaveAlternateScreen() }
    try withBrokerLocationInErrors(brokers) {
      var watch = PeriodicMonitor(
        every: interval, on: brokers, options: connection.connectionOptions(for: purpose, console: console),
        read: look
      ) { event in
        switch event {
        case .started: terminal.enterAlternateScreen()
        case .reading(let reading, let time, let address):
          report.connectionWarning = nil
          report.record(reading, at: time, from: address)
          if !terminal.usesAlternateScreen { report.printReading(to: console) }
        case .connectionLost(let error, let retry):
          report.connectionWarning = terminal.reportDisconnect(error, retryDelay: retry)
        case .resized: break
        case .suspended: return terminal.leaveAlternateScreen()
        }
        terminal.draw(report.lines)
      }
      try watch.connect()
      try watch.run(signals: watch.catchSignals())
    }
  }
}

struct ScreenLine: Equatable {
  enum Style {
    case plain
    case title
    case warning
  }

  let text: String
  var style = Style.plain

  /// A screen of these parts.
  ///
  /// Omitted first is the footer, then blank lines, then all notes but one, then lines of the table.
  static func layOutScreen(
    title: String, table: [String], notes: [String], footer: [String] = [], columns: Int, rows: Int
  ) -> [ScreenLine] {
    var (table, notes, footer, blank) = (table, notes, footer, [ScreenLine(text: "")])
    if 1 + table.count + notes.count + footer.count > rows - 3 { footer = [] }
    let surplus = 1 + table.count + notes.count + footer.count - rows
    if surplus > -2 { blank = [] }
    if surplus > 0 { notes = Array(notes.prefix(max(1, notes.count - surplus))) }
    let room = max(2, rows - 1 - notes.count)
    if table.count > room {
      table = Array(table.prefix(room - 1)) + ["… and \(table.count - (room - 1)) more"]
    }
    var all = [ScreenLine(text: title, style: .title)] + blank + table.map { ScreenLine(text: $0) }
    if !notes.isEmpty { all += blank + notes.map { ScreenLine(text: $0, style: .warning) } }
    if !footer.isEmpty { all += blank + footer.map { ScreenLine(text: $0) } }
    return all.prefix(max(rows, 0)).map {
      ScreenLine(text: $0.text.prefix(fittingWidth: columns), style: $0.style)
    }
  }
}

/// Where `--watch` shows what it sees: a screen of its own at a terminal, else lines.
private final class WatchTerminal {
  private let console: Console
  let usesAlternateScreen: Bool
  private var isOnAlternateScreen = false

  init(_ console: Console) {
    self.console = console
    usesAlternateScreen = Console.stdoutSupportsRedraw && !console.isJSON
  }

  /// Switches to xterm's alternate screen, without a cursor.
  func enterAlternateScreen() {
    isOnAlternateScreen = usesAlternateScreen
    if isOnAlternateScreen { write("\u{1b}[?1049h\u{1b}[?25l\u{1b}[H\u{1b}[2J") }
  }

  /// Switches back to the normal screen.
  func leaveAlternateScreen() {
    if isOnAlternateScreen { write("\u{1b}[?25h\u{1b}[?1049l") }
    isOnAlternateScreen = false
  }

  /// Draws what a function makes for a number of columns and rows over the old contents: a cleared screen would flicker.
  func draw(_ lines: (_ columns: Int, _ rows: Int) -> [ScreenLine]) {
    guard isOnAlternateScreen else { return }
    let (columns, rows) = Terminal.size(of: STDOUT_FILENO)
    let shown = lines(columns, rows).map { "\(styled($0))\u{1b}[K" }
    write("\u{1b}[H" + shown.joined(separator: "\r\n") + "\u{1b}[J")
  }

  private func styled(_ line: ScreenLine) -> String {
    guard console.showsColor(on: STDOUT_FILENO) else { return line.text }
    return switch line.style {
    case .plain: line.text
    case .title: "\u{1b}[1m\(line.text)\u{1b}[0m"
    case .warning: "\u{1b}[33m\(line.text)\u{1b}[0m"
    }
  }

  private func write(_ text: String) { console.print(bytes: Array(text.utf8)) }

  /// Reports a lost connection, unless there is a screen.
  ///
  /// - Returns: what the screen says of it.
  func reportDisconnect(_ error: AMQPError, retryDelay retry: Duration) -> String {
    let trouble = "connection lost: \(error.detail); reconnecting in \(retry.formatted)"
    guard !usesAlternateScreen else { return trouble }
    console.warning(trouble)
    if console.isJSON {
      console.print([
        .time: WallClock.iso8601, .event: "disconnected", .error: error.detail, .retryInSeconds: retry,
      ])
    }
    return trouble
  }
}
