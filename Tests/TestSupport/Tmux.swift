import Foundation

/// A terminal whose screen a test can read, provided by a private tmux(1) server that is killed in `deinit`.
public final class Tmux {
  private let directory: ScratchDirectory
  /// Whether Ctrl-C has been pressed before.
  private var isStopping = false

  /// Starts `sh`, with the broker's URL and the path of the program under test ($WORKQ) in the environment.
  public init(columns: Int, rows: Int, at broker: Broker = .shared) throws {
    directory = try ScratchDirectory(prefix: "workq-tmux")
    let variables = ["AMQP_URL=\(broker.url)", "WORKQ=\(TestEnvironment.binary)", "NO_COLOR=1"]
    try run(
      ["-f", "/dev/null", "new-session", "-d", "-x", "\(columns)", "-y", "\(rows)"]
        + variables.flatMap { ["-e", $0] } + ["sh"])
    try type("PS1='ready$ '; clear")
    try waitFor("the shell's prompt") { $0.hasPrefix("ready$") }
  }

  deinit {
    // The server may already have exited.
    _ = try? Program("/usr/bin/tmux", ["-S", socket, "kill-server"]).run()
  }

  public func type(_ line: String) throws { try send(line + "\n") }

  /// Types text without a newline.
  public func send(_ text: String) throws {
    if !text.isEmpty { try run(["send-keys", "-l", text]) }
  }

  /// Presses a key, given by its tmux name, such as "C-c".
  ///
  /// Every Ctrl-C after the first is delayed by 150 ms, because workq ignores a stop signal within 100 ms of the last.
  public func press(_ key: String) throws {
    if key == "C-c" {
      if isStopping { usleep(150_000) }
      isStopping = true
    }
    try run(["send-keys", key])
  }

  public func resize(columns: Int, rows: Int) throws {
    try run(["resize-window", "-x", "\(columns)", "-y", "\(rows)"])
  }

  /// Closes the window, as a user does.
  public func close() throws { try run(["kill-window"]) }

  /// Returns the visible lines.
  public func screen() throws -> String { try run(["capture-pane", "-p"]) }

  /// Waits until the text on the screen satisfies a condition.
  public func waitFor(_ what: String, within limit: Double = 30, _ condition: (String) -> Bool) throws {
    var seen = ""
    try waitUntil("the screen shows \(what); it shows:\n\(seen)", within: limit) {
      seen = try screen()
      return condition(seen)
    }
  }

  /// Waits until the shell shows its prompt.
  ///
  /// Text that is typed earlier, while a program shows its own screen, is not shown again afterwards.
  public func waitForPrompt() throws {
    try waitFor("the prompt") { $0.split(separator: "\n").last == "ready$" }
  }

  private var socket: String { directory.url.appending(path: "socket").path }

  @discardableResult
  private func run(_ arguments: [String]) throws -> String {
    try Program("/usr/bin/tmux", ["-S", socket] + arguments).succeed().output
  }
}
