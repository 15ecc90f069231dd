import Foundation
import TestSupport
import Testing

/// A command's output, which is passed through in order, the recorded end of stderr, and the status line.
@Suite(.live) struct WorkOutputTests {
  private let queue = freshQueue("output")

  private func program(_ options: [String] = [], script: String) -> Program {
    worker(queue, ["--count", "1", "--on-failure", "park"] + options, script: script)
  }

  /// The stderr that is recorded with the parked task.
  private func keptError() throws -> String? {
    try SeenMessage.take(from: "\(queue).failed")?.headers["x-workq-stderr"] as? String
  }

  @Test(arguments: [[], ["--output", "grouped"], ["--batch", "1"]])
  func `failed and call show the error before a long stack trace`(options: [String]) throws {
    try Program.workq("declare", queue).succeed()
    let call = try Program.workq("call", "-q", queue, "--timeout", "2m", "a").start()
    let script = "echo no such bucket >&2; seq -f '    at step %g' 200 >&2; exit 65"
    _ = try TestSupport.worker(queue, ["--count", "1", "--reply"] + options, script: script).run()
    try #expect(call.end().error.hasSuffix("exit status 65: no such bucket\n"))
    try #expect(Program.workq("failed", queue).succeed().output.contains("'a': no such bucket\n"))
    let json = try Program.workq("failed", queue, "--json").succeed().output
    #expect(json.contains(#""error_line":"no such bucket""#), "\(json)")
  }

  /// Writes alternately to stdout and stderr, then fails.
  private static let turns = "for i in 1 2 3 4 5 6 7 8 9; do echo o$i; echo e$i >&2; done; exit 3"
  private static let turnsInOrder = (1...9).map { "o\($0)\ne\($0)\n" }.joined()

  @Test func `passes output through unmodified and records the last kilobyte of stderr`() throws {
    try publish(["a"], to: queue)
    let result = try program(script: "echo out; printf '\\377\\0'; seq 1 40000 >&2; exit 3").run()
    #expect(result.outputBytes == Array("out\n".utf8) + [0xff, 0])
    let written = (1...40_000).map { "\($0)\n" }.joined()
    #expect(result.error.hasPrefix(written + "workq: [1] a: attempt 1 of 5 failed: exit status 3, "))
    try expect(keptError(), equals: String(written.suffix(1024)))
  }

  @Test func `keeps the order of stdout and stderr in one file and records the end of both`() throws {
    try publish(["a"], to: queue)
    let work = program(["--quiet"], script: Self.turns)
    var shell = Program("/bin/sh", ["-c", "exec \"$0\" \"$@\" 2>&1", work.path] + work.arguments)
    shell.environment = work.environment
    let result = try shell.run()
    #expect(result.output.hasPrefix(Self.turnsInOrder), "\(result.output)")
    try expect(keptError(), equals: Self.turnsInOrder)
  }

  /// The shell opens /dev/stderr again for a redirection, which would truncate it if it were a regular file.
  @Test(arguments: ["passthrough", "tagged", "grouped"])
  func `keeps what was written before a command opens /dev/stderr`(mode: String) throws {
    try publish(["a"], to: queue)
    let script = "echo one >&2; echo two >/dev/stderr; echo three >&2; exit 3"
    let result = try program(["--quiet", "--output", mode], script: script).run()
    let tag = mode == "tagged" ? "[1] " : ""
    #expect(result.error.hasPrefix("\(tag)one\n\(tag)two\n\(tag)three\n"), "\(result.error)")
    try expect(keptError(), equals: "one\ntwo\nthree\n")
  }

  @Test func `keeps large output until its task has ended`() throws {
    try publish(["1", "2"], to: queue)
    let options = ["--drain", "-j", "2", "--quiet"]
    let result = try worker(queue, options, script: "read x; seq 100000 | sed \"s/^/$x /\"").run()
    let expected = (1...2).map { task in (1...100_000).map { "\(task) \($0)\n" }.joined() }
    #expect([expected.joined(), expected.reversed().joined()].contains(result.output))
  }

  @Test func `gives the command a terminal of the same size and keeps the order of its output`() throws {
    try publish(["a"], to: queue)
    let script = "[ -t 1 ] && [ -t 2 ] && stty size <&2; \(Self.turns)"
    let work = program(["--quiet"], script: script)
    let line = ([work.path] + work.arguments).map { "'\($0.replacing("'", with: #"'\''"#))'" }
    var shell = Program("/bin/sh", ["-c", "stty rows 33 cols 77; " + line.joined(separator: " ")])
    shell.environment = work.environment
    let result = try shell.inTerminal().run()
    let order = Self.turnsInOrder.replacing("\n", with: "\r\n")
    #expect(result.output.hasPrefix("33 77\r\n\(order)"), "\(result.output)")
    try expect(keptError(), equals: "33 77\n\(Self.turnsInOrder)")
  }

  @Test(arguments: [["--resident=lines"], ["--batch", "2"], ["-j", "2", "--output", "passthrough"]])
  func `passes stderr through in all modes and records it for a failed task`(options: [String]) throws {
    try publish(["a"], to: queue)
    let result = try program(options, script: "read x; echo oops >&2; exit 3").run()
    #expect(result.error.hasPrefix("oops\n") || result.error.hasSuffix("oops\n"), "\(result.error)")
    // When a resident command exits before its first result, no task has failed.
    if options[0] != "--resident=lines" { try expect(keptError(), equals: "oops\n") }
  }

  @Test func `messages begin a line of their own after a command's output without a newline`() throws {
    for options in [[], ["--log", "json"]] {
      try publish(["task"], to: queue)
      let command = worker(
        queue, ["--drain", "--on-failure", "drop"] + options, script: "printf oops >&2; exit 1")
      let lines = try command.run().error.split(separator: "\n")
      #expect(lines.contains("oops"), "\(lines)")
      #expect(lines.count > 1)
      let start = options.isEmpty ? "workq: " : "{"
      #expect(lines.allSatisfy { $0 == "oops" || $0.hasPrefix(start) }, "\(lines)")
    }
  }

  @Test func `--json has each task's own output in its event, however many run at a time`() throws {
    try publish((1...40).map { "\($0)" }, to: queue)
    let result = try worker(queue, ["--drain", "--json", "-j", "8"], script: "cat").run()
    let events = try result.outputLines.compactMap {
      try JSONSerialization.jsonObject(with: Data($0.utf8)) as? [String: Any]
    }.filter { $0["event"] as? String == "done" }
    #expect(events.count == 40, "\(result.error)")
    #expect(events.filter { $0["stdout"] as? String != $0["body_start"] as? String }.isEmpty)
  }

  // MARK: Status line at a terminal

  @Test func `a terminal that is closed lets the running task finish`() throws {
    try publish(["task", "next"], to: queue)
    let terminal = try Tmux(columns: 80, rows: 10)
    let end = try TemporaryFile("")
    let script = "seq 20 | while read -r n; do echo $n; sleep 0.1; done; echo end >>\(end.path)"
    try terminal.type("exec $WORKQ work -q \(queue) -- sh -c '\(script)'")
    try terminal.waitFor("the command's output") { $0.contains("2\n") }
    try terminal.close()
    try waitUntil("the task has ended") { try String(contentsOfFile: end.path, encoding: .utf8) == "end\n" }
    try waitUntil("the next one waits") { try consumers(of: queue) == 0 && waiting(in: queue) == 1 }
  }

  @Test func `shows the progress in one line at a terminal`() throws {
    try publish((1...40).map { "task \($0)" }, to: queue)
    let terminal = try Tmux(columns: 80, rows: 24)
    let options = "-q \(queue) --drain -j 2 --on-failure park"
    try terminal.type(
      "$WORKQ work \(options) -- sh -c 'read -r a n; sleep 0.2; [ $n != 3 ]'; echo ended with $?")
    try terminal.waitFor("a line with counts and a time") { screen in
      screen.split(separator: "\n").contains {
        $0.wholeMatch(of: /\d+ done, 1 failed, .*\d+ waiting, .*\d+ s left/) != nil
      }
    }
    // Failures are printed above the status line.
    try terminal.waitFor("the exit status", within: 60) { $0.contains("ended with 1") }
    let lines = try terminal.screen().split(separator: "\n")
    #expect(lines.contains { $0.hasPrefix("workq: [3] task 3: attempt 1 of 5 failed: ") }, "\(lines)")
    #expect(!lines.contains { $0.contains("task 4") }, "\(lines)")
    #expect(!lines.contains { $0.contains("running") || $0.contains(" left") }, "\(lines)")
  }

  @Test func `clears the status line when the terminal becomes narrower and at Ctrl-C`() throws {
    try publish((1...4).map { "\($0)" }, to: queue)
    let terminal = try Tmux(columns: 80, rows: 10)
    try terminal.type("$WORKQ work -q \(queue) -v --prefetch 4 -- sh -c 'exec sleep 600'")
    try terminal.waitFor("the status line") { $0.containsWhole("0 done, 1 running, 3 waiting") }
    try terminal.resize(columns: 20, rows: 10)
    try terminal.waitFor("a shorter status line") { $0.containsWhole("0 done, 3 waiting\n") }
    #expect(try !terminal.screen().contains("running"))
    try terminal.resize(columns: 80, rows: 10)
    try terminal.press("C-c")
    try terminal.waitFor("the shutdown message") { $0.contains("finishing 1 running task;") }
    try terminal.press("C-c")
    try terminal.waitForPrompt()
    let screen = try terminal.screen()
    #expect(screen.contains("workq: stopped now: 1 task requeued\n"), "\(screen)")
    #expect(screen.contains("workq: [1] 1: stopped after "), "\(screen)")
    #expect(!screen.contains("0 done, "), "\(screen)")
  }

  @Test func `shows no status line with --quiet, --log json, --fake or redirected stderr`() throws {
    for options in ["--quiet", "--log json", "2>/dev/null"] {
      try publish(["a"], to: queue)
      let line = "'\(TestEnvironment.binary)' work -q \(queue) --drain \(options) -- sh -c 'sleep 1'"
      let script = options.hasPrefix("2>") ? line.replacing(" 2>/dev/null", with: "") + " 2>/dev/null" : line
      var shell = Program("/bin/sh", ["-c", script])
      shell.environment["TERM"] = "xterm"
      let result = try shell.inTerminal().run()
      #expect(!result.output.contains("1 running"), "\(options): \(result.output)")
      #expect(!result.output.contains("\u{1b}"), "\(options): \(result.output)")
    }
    try publish(["."], to: queue)
    var fake = Program.workq("work", "-q", queue, "--drain", "--fake")
    fake.environment["TERM"] = "xterm"
    try expect(
      fake.inTerminal().run().output,
      equals: " [*] Waiting for messages. To exit press CTRL+C\r\n [x] Received '.'\r\n [x] Done\r\n")
  }
}
