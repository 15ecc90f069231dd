import Foundation
import TestSupport
import Testing

/// Runs the resident commands that the manual and the recipes show, each of at most ten lines.
@Suite(.live) struct ResidentExampleTests {
  static let helpers = Example.shown(marked: "helper")

  @Test func `the docs have a resident command of at most ten lines for each of five languages`() {
    let languages = Self.helpers.map { $0.note.split(separator: " ").first.map(String.init) ?? "" }
    #expect(languages == ["sh", "python3", "awk", "perl", "node"])
    for helper in Self.helpers { #expect(helper.lines.count <= 10, "\(helper.place)") }
  }

  @Test(arguments: helpers.map(\.place))
  func `a resident command from the manual processes every task`(place: String) throws {
    let helper = try #require(Self.helpers.first { $0.place == place })
    let bodies = (1...20).map { "it's no. \($0) \\ é" }
    let result = try Self.work(on: bodies, with: helper, lines: helper.lines)
    #expect(result.status == 0, "\(result.error)")
    #expect(result.error.containsWhole("20 done; "), "\(result.error)")
    #expect(result.outputLines == bodies.map { "task: \($0)" })
  }

  /// Each argument has a language, the beginning of its statement that does the work, and code that fails before it.
  @Test(
    .slow,
    arguments: [
      ("sh", "printf ", #"{ [ "$task" != bad ] || ! printf 'one\ntwo\n' >&2; } && "#),
      ("python3", "print(", #"if task["body"] == "bad": raise ValueError("one\ntwo" * 1000)\#n        "#),
      ("awk", #"print "task"#, #"if ($0 == "bad") { print "one\ntwo" > "/dev/stderr"; exit 1 }; "#),
      ("perl", #"print "task"#, #"die "one\ntwo" if $task eq "bad"; "#),
      ("node", "fs.writeFileSync(1", #"if (task.body == 'bad') throw Error('one\ntwo'); "#),
    ])
  func `an error of several lines fails only its own task`(language: String, work: String, failure: String)
    throws
  {
    let helper = try #require(Self.helpers.first { $0.note.contains(" \(language) ") })
    let lines = helper.lines.map { $0.replacing(work, with: failure + work) }
    let result = try Self.work(on: ["a", "bad", "b", "c"], with: helper, lines: lines)
    #expect(result.error.containsWhole("3 done"), "\(result.error)")
    #expect(result.error.containsWhole("1 parked"), "\(result.error)")
    #expect(result.outputLines == ["task: a", "task: b", "task: c"])
  }

  @Test(arguments: ["perl", "node"])
  func `a task whose output cannot be written is not done`(language: String) throws {
    let helper = try #require(Self.helpers.first { $0.note.contains(" \(language) ") })
    let format = try #require(helper.note.split(separator: " ").last)
    let file = try TemporaryFile(helper.lines.joined(separator: "\n") + "\n")
    defer { withExtendedLifetime(file) {} }
    let queue = freshQueue("helper")
    try publish(["a"], to: queue)
    let options = ["work", queue, "--resident=\(format)", "--drain", "--max-attempts", "1", "--"]
    let command = ["sh", "-c", #"exec "$@" >/dev/full"#, "sh", try #require(Self.find(language)), file.path]
    let result = try Program.workq(options + command).run()
    #expect(result.error.contains("1 parked"), "\(result.error)")
    #expect(result.error.lowercased().contains("no space left"), "\(result.error)")
  }

  @Test func `the command in Node waits for a full pipe, also beside other output`() throws {
    let helper = try #require(Self.helpers.first { $0.note.contains(" node ") })
    let lines = helper.lines.map { $0.replacing("const task =", with: "console.log('start'); const task =") }
    let bodies = Array(repeating: String(repeating: "x", count: 1_000_000), count: 3)
    let result = try Self.work(
      on: bodies, with: helper, lines: lines, wrapper: ["sh", "-c", #""$@" | cat"#, "sh"])
    #expect(result.status == 0, "\(result.error.suffix(1000))")
    #expect(result.outputLines.map(\.count) == bodies.flatMap { ["start".count, "task: \($0)".count] })
  }

  @Test(.slow) func `the command in Python gets a new connection after it has lost one`() throws {
    let helper = try #require(Self.helpers.first { $0.note.contains(" python3 ") })
    let database = """
      is_connected = True
      def store(label, body, flush):
          global is_connected
          if body == "disconnect": is_connected = False
          if not is_connected: raise ConnectionError()
          print(label, body, flush=flush)
      """
    let lines: [String] = [database] + helper.lines.map { $0.replacing("print(", with: "store(") }
    let result = try Self.work(on: ["a", "disconnect", "b", "c"], with: helper, lines: lines)
    #expect(result.error.containsWhole("1 parked"), "\(result.error)")
    #expect(result.outputLines == ["task: a", "task: b", "task: c"])
  }

  /// Publishes tasks to a new queue, and drains it with a script in the language and format of `helper`.
  ///
  /// `wrapper` is a command that starts the interpreter.
  private static func work(
    on bodies: [String], with helper: Example.Block, lines: [String], wrapper: [String] = []
  ) throws
    -> Program.Result
  {
    let fields = helper.note.split(separator: " ").map(String.init)
    try #require(fields.count == 2)
    let interpreter = try #require(find(fields[0]), "\(fields[0]) is not installed")
    let queue = freshQueue("helper")
    let publish = Program.workq("publish", "--lines", "-q", queue)
    try #require(publish.run(input: Array(bodies.joined(separator: "\n").utf8)).status == 0)
    let file = try TemporaryFile(lines.joined(separator: "\n") + "\n")
    defer { withExtendedLifetime(file) {} }
    let options = [
      "work", "-q", queue, "--resident=\(fields[1])", "--window", "3", "--drain", "--max-attempts", "1",
      "--wait-for-retries", "--timeout", "60s", "--",
    ]
    let flags = fields[0] == "awk" ? isMawk(interpreter) ? ["-W", "interactive", "-f"] : ["-f"] : []
    return try Program.workq(options + wrapper + [interpreter] + flags + [file.path]).run()
  }

  private static func find(_ name: String) -> String? {
    let directories = ProcessInfo.processInfo.environment["PATH"]?.split(separator: ":") ?? []
    return directories.map { "\($0)/\(name)" }.first { FileManager.default.isExecutableFile(atPath: $0) }
  }

  private static func isMawk(_ path: String) -> Bool {
    URL(fileURLWithPath: path).resolvingSymlinksInPath().lastPathComponent == "mawk"
  }
}
