import Foundation
import TestSupport
import Testing

/// The installed completions in real shells on a terminal: the result of pressing Tab.
@Suite(.live) struct ShellCompletionTests {
  /// How a shell is started, and how it loads completions that are installed below a prefix.
  struct Shell: CustomTestStringConvertible, Sendable {
    let testDescription: String
    let start: String
    let settings: String
  }

  static let shells = [
    Shell(
      testDescription: "bash", start: "bash --norc --noprofile",
      settings: ". /usr/share/bash-completion/bash_completion; bind 'set show-all-if-ambiguous on'"),
    Shell(
      testDescription: "zsh", start: "zsh -f",
      settings: "fpath=($PREFIX/share/zsh/site-functions $fpath); autoload -Uz compinit; compinit -D -u"),
    Shell(
      testDescription: "fish", start: "fish --no-config",
      settings: "source $PREFIX/share/fish/vendor_completions.d/workq.fish"),
  ]

  /// A shell on a terminal with the installed completions.
  private struct Session {
    private let root: ScratchDirectory
    private let terminal: Tmux

    init(_ shell: Shell, at broker: Broker = .shared) throws {
      root = try ScratchDirectory()
      let prefix = "\(root.path)/usr"
      let home = root.url.appending(path: "home")
      try FileManager.default.createDirectory(at: home, withIntermediateDirectories: true)
      try Data().write(to: home.appending(path: "tasks.txt"))
      try Data().write(to: home.appending(path: "at-02:00.txt"))
      try Program("/bin/cp", ["/bin/true", "\(home.path)/worker"]).succeed()
      try FileManager.default.createDirectory(
        at: home.appending(path: "spooled"), withIntermediateDirectories: true)
      let arguments = [
        "-C", TestEnvironment.repository, "install", "RELEASE=\(TestEnvironment.binary)",
        "DESTDIR=\(root.path)", "PREFIX=/usr",
      ]
      let install = try Program("/usr/bin/make", arguments).run()
      try #require(install.status == 0, "\(install.error)")
      terminal = try Tmux(columns: 100, rows: 40)
      let variables = [
        "HOME=\(home.path)", "PATH=\(prefix)/bin:/usr/bin:/bin", "PREFIX=\(prefix)", "TERM=xterm",
        "XDG_DATA_DIRS=\(prefix)/share:/usr/share", "LC_ALL=C.UTF-8", "NO_COLOR=1",
        "WORKQ_URL=\(broker.url)",
      ]
      try terminal.type("cd \(home.path); exec env -i \(variables.joined(separator: " ")) \(shell.start)")
      try terminal.type(shell.settings)
    }

    /// Types the start of a line, presses Tab, types the rest, and waits until the screen shows all expected texts.
    func press(_ text: String, then rest: String = "", shows expected: String..., within limit: Double = 30)
      throws
    {
      try terminal.type("clear; echo wor''king")
      try terminal.waitFor("that the shell is there") { $0.contains("\nworking") || $0.hasPrefix("working") }
      try terminal.send(text)
      try terminal.press("Tab")
      try terminal.send(rest)
      let result = Result {
        try terminal.waitFor("\(expected) after '\(text)'", within: limit) {
          expected.allSatisfy($0.contains)
        }
      }
      try terminal.press("C-c")
      try result.get()
    }
  }

  @Test(.slow, arguments: shells)
  func `completes subcommands, options, values, files and commands when Tab is pressed`(shell: Shell) throws {
    let session = try Session(shell)
    try session.press("workq pu", shows: "publish", "purge")
    try session.press("workq publish --pri", shows: "--priority", "--print-id")
    try session.press("workq declare --type ", shows: "classic", "quorum", "stream")
    try session.press("workq publish --file ta", shows: "workq publish --file tasks.txt")
    try session.press("workq work --log \"js", shows: "workq work --log \"json")
    try session.press("workq publish --file at-02:0", shows: ":00.txt")
    try session.press("workq publish --file=at-02:", shows: ":00.txt")
    // Joined to the option.
    try session.press("workq work --output=t", shows: "workq work --output=tagged")
    try session.press("workq work --output=", shows: "passthrough", "tagged", "grouped")
    try session.press("workq publish --file=ta", shows: "workq publish --file=tasks.txt")
    try session.press("workq publish --spool=sp", shows: "workq publish --spool=spooled/")
    // Options before the subcommand.
    try session.press("workq --qu", shows: "--queue", "--quiet")
    try session.press("workq --queue=mail -v pub", shows: "workq --queue=mail -v publish")
    try session.press("workq -q mail work --output t", shows: "workq -q mail work --output tagged")
    // After two dashes, a command and its files, but no options of workq.
    try session.press("workq work -j 2 -- ./wor", shows: "workq work -j 2 -- ./worker")
    try session.press("workq -q mail work --drain -- printen", shows: "work --drain -- printenv")
    try session.press("workq work -- cat tas", shows: "workq work -- cat tasks.txt")
    try session.press("workq work -- --pre", then: "X", shows: "workq work -- --preX")
    // fish is started without the completions of other programs.
    guard shell.testDescription != "fish" else { return }
    try session.press("workq work -j 2 -- ls --recur", shows: "workq work -j 2 -- ls --recursive")
  }

  @Test(.slow, arguments: shells) func `completes the names of queues, and runs none of them`(shell: Shell)
    throws
  {
    let host = try OwnVirtualHost()
    try host.workq("declare", "links", "app:mail", "my queue", "ops@home", #"win\dir"#, "x$(echo${IFS}ran)")
      .succeed()
    let session = try Session(shell, at: host.broker)
    let completions = [
      ("workq status li", "workq status links"), ("workq work --queue=li", "workq work --queue=links"),
      ("workq peek app:m", "workq peek app:mail"), ("workq status x", "IFS"),
      (#"workq cancel my\ q"#, #"cancel my\ queue"#), ("workq status 'my q", "status 'my queue'"),
      ("workq status ops@h", "status ops@home"), (#"workq status win\\d"#, #"status win\\dir"#),
    ]
    for (typed, completed) in completions {
      // A Tab gives up after two seconds, which a busy broker can need.
      try waitUntil("Tab completes '\(typed)'") {
        (try? session.press(typed, shows: completed, within: 5)) != nil
      }
    }
    guard shell.testDescription == "bash" else { return }
    try session.press("workq status \"x", then: "END", shows: "workq status \"xEND")
  }

  /// Starts a worker that runs a task for each id until the gate is closed; the bodies imitate a directive.
  private func runTasks(ids: [String], in queue: String, until gate: NamedPipe) throws -> RunningProgram {
    try Program.workq("declare", queue).succeed()
    // Another client publishes the tasks, because workq refuses an id with a control character.
    for id in ids {
      let properties = String(decoding: try JSONEncoder().encode(["message_id": id]), as: UTF8.self)
      try SeenMessage.put("a\tb\n:command words[$(echo)]", properties, to: queue)
    }
    let worker = try worker(queue, ["-v", "--jobs=\(ids.count)"], script: "read x <'\(gate.path)'").start()
    try worker.waitForStart(of: ids.count)
    return worker
  }

  @Test func `no id or body becomes a directive, an option, a line or a field, whatever script is installed`()
    throws
  {
    let queue = freshQueue("tab")
    let gate = try NamedPipe()
    let ids = [":command words[$(echo)]", ":\u{301}x", "\n:file", "a\tb", "\u{1b}[2J", "--json", "plain"]
    let worker = try runTasks(ids: ids, in: queue, until: gate)
    defer { withExtendedLifetime((worker, gate)) {} }
    var lines: [String] = []
    try waitUntil("the worker answers in time") {
      lines = try Program.workq("__complete", "cancel", queue, "").succeed().outputLines
      return !lines.isEmpty
    }
    #expect(lines.map { Array($0.split(separator: "\t").dropLast()) } == [["plain"]])
  }

  @Test(arguments: shells) func `completes an id beside one that looks like a directive`(shell: Shell) throws
  {
    let queue = freshQueue("tab")
    let gate = try NamedPipe()
    let worker = try runTasks(ids: [":command words[$(echo)]", #"my id@a\b"#], in: queue, until: gate)
    defer { withExtendedLifetime((worker, gate)) {} }
    let session = try Session(shell)
    try waitUntil("Tab completes the id") {
      (try? session.press(#"workq cancel \#(queue) my\ id@"#, shows: #" my\ id@a\\b"#, within: 5)) != nil
    }
  }

  @Test(arguments: ["bash": "workq.bash", "zsh": "_workq", "fish": "workq.fish"])
  func `the committed completions match the binary, and the shell can parse them`(shell: String, file: String)
    throws
  {
    let path = "\(TestEnvironment.repository)/completions/\(file)"
    let generated = try Program.workq("--generate-completion-script", shell).run()
    #expect(generated.status == 0)
    let committed = try String(contentsOfFile: path, encoding: .utf8)
    let isCommitted = generated.output == committed
    #expect(isCommitted, "these have changed: make record")
    let read = try Program("/usr/bin/\(shell)", ["-n", path]).run()
    #expect(read.status == 0, "\(read.error)")
    #expect(read.error == "", "\(read.error)")
  }
}
