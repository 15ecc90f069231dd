internal import AMQP
internal import Glibc

/// The output of `--watch`, which is the alternate screen at a terminal, and a sequence of lines anywhere else.
final class WatchTerminal {
  /// The control sequences of xterm that the screen is drawn with.
  private enum Control {
    static let enterAlternateScreen: String = "\u{1b}[?1049h"
    static let leaveAlternateScreen: String = "\u{1b}[?1049l"
    static let hideCursor: String = "\u{1b}[?25l"
    static let showCursor: String = "\u{1b}[?25h"
    static let moveToTopLeft: String = "\u{1b}[H"
    static let eraseScreen: String = "\u{1b}[2J"
    static let eraseRestOfScreen: String = "\u{1b}[J"
    static let eraseRestOfLine: String = "\u{1b}[K"
    static let bold: String = "\u{1b}[1m"
    static let yellow: String = "\u{1b}[33m"
    static let resetStyle: String = "\u{1b}[0m"
  }

  private let console: Console
  /// Whether snapshots are drawn on the alternate screen instead of being printed as lines.
  let usesAlternateScreen: Bool
  private var isOnAlternateScreen: Bool = false

  init(_ console: Console) {
    self.console = console
    usesAlternateScreen = Console.stdoutSupportsRedraw && !console.isJSON
  }

  /// Switches to the alternate screen and hides the cursor, if the output uses that screen.
  func enterAlternateScreen() {
    isOnAlternateScreen = usesAlternateScreen
    guard isOnAlternateScreen else { return }
    write(Control.enterAlternateScreen + Control.hideCursor + Control.moveToTopLeft + Control.eraseScreen)
  }

  /// Switches back to the normal screen.
  func leaveAlternateScreen() {
    if isOnAlternateScreen { write(Control.showCursor + Control.leaveAlternateScreen) }
    isOnAlternateScreen = false
  }

  /// Draws the lines that the closure returns for the terminal's current size.
  ///
  /// The lines overwrite the old contents, because clearing the screen first would make it flicker.
  func draw(_ lines: (_ columns: Int, _ rows: Int) -> [ScreenLine]) {
    guard isOnAlternateScreen else { return }
    let (columns, rows) = Terminal.size(of: STDOUT_FILENO)
    let styledLines = lines(columns, rows).map { styled($0) + Control.eraseRestOfLine }
    write(Control.moveToTopLeft + styledLines.joined(separator: "\r\n") + Control.eraseRestOfScreen)
  }

  private func styled(_ line: ScreenLine) -> String {
    guard console.showsColor(on: STDOUT_FILENO) else { return line.text }
    return switch line.style {
    case .plain: line.text
    case .title: Control.bold + line.text + Control.resetStyle
    case .warning: Control.yellow + line.text + Control.resetStyle
    }
  }

  private func write(_ text: String) { console.print(bytes: Array(text.utf8)) }

  /// Prints the warning about a lost connection, and with `--json` also an event on stdout.
  func printDisconnect(_ warning: String, error: AMQPError, retryDelay: Duration) {
    console.warning(warning)
    if console.isJSON {
      console.print([
        .time: WallClock.iso8601, .event: "disconnected", .error: error.detail, .retryInSeconds: retryDelay,
      ])
    }
  }
}
