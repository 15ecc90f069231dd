import Foundation
import TestSupport
import Testing

/// Runs the commands that messages suggest, in a virtual host that only `--vhost` names.
@Suite(.live) final class SuggestedCommandTests {
  private let host: OwnVirtualHost
  private let queue = freshQueue("hint")

  init() throws { host = try OwnVirtualHost() }

  private func workq(_ arguments: String...) -> Program { Program.workq(arguments + ["--vhost", host.name]) }

  private func suggestion(in message: String) throws -> [String] {
    let match = try #require(message.matches(of: #/: workq ([^;)]*)\)/#).last, "\(message)")
    return match.1.split(separator: " ").map(String.init)
  }

  /// Expects that the command in a message of `publish --wait` finds a task that is left.
  private func expectWait(in message: String, finds text: String) throws {
    let arguments = try suggestion(in: message)
    let wait = try Program.workq(["--json"] + arguments).start()
    try wait.waitForOutput(text)
    #expect(wait.isRunning)
  }

  @Test func `the wait for a delayed task has its delay`() throws {
    try workq("declare", queue).succeed()
    var program = workq("publish", "-q", queue, "--delay", "3601s", "--wait", "a")
    program.environment["TERM"] = "xterm"
    let publisher = try program.inTerminal().start()
    // Only the progress line shows that the wait has begun. An earlier signal would stop the publishing instead.
    try publisher.waitForOutput("0 done, 1 left")
    try publisher.type("\u{3}")
    try expectWait(in: publisher.end().output, finds: #""scheduled":1"#)
  }

  @Test func `the wait for a chain has the queue of --then`() throws {
    try workq("declare", queue, "next").succeed()
    let publisher = try workq("publish", "-q", queue, "--wait", "a").start()
    try worker(queue, ["--count", "1", "--then", "next"], script: "cat").at(host.broker).succeed()
    try publisher.waitForError("'next', which has no worker")
    publisher.signal(SIGINT)
    try expectWait(in: publisher.end().error, finds: #""waiting":1"#)
  }

  @Test func `the retry is for the virtual host of the failed task`() throws {
    try publish(["a"], to: queue, at: host.broker)
    _ = try worker(queue, ["--drain"], script: "exit 65").at(host.broker).run()
    let retry = try Program.workq(suggestion(in: workq("failed", queue).succeed().error)).succeed()
    #expect(retry.output == "\(queue).failed -> \(queue): 1 moved\n")
  }

  @Test func `the commands work for a queue whose name looks like an option`() throws {
    func runSuggestion(of program: Program) throws -> String {
      try Program.workq(suggestion(in: program.run().error)).succeed().output
    }
    try workq("declare", "task_queue").succeed()
    let id = try workq("publish", "-q", "-x", "--print-id", "cat.jpg").succeed().outputLines[0]
    try #expect(runSuggestion(of: workq("peek")).contains("cat.jpg"))
    try expectWait(in: workq("wait").run().error, finds: #""waiting":1"#)
    _ = try worker("-x", ["--count", "1"], script: "exit 65").at(host.broker).run()
    try #expect(runSuggestion(of: workq("wait", "-q", "-x")).contains("exit status 65"))
    try expect(runSuggestion(of: workq("failed", "-q", "-x")), equals: "-x.failed -> -x: 1 moved\n")
    let purge = try suggestion(in: workq("cancel", "-q", "-x", id).run().error) + ["--force"]
    try expect(Program.workq(purge).succeed().outputLines.first, equals: "-x: 1 removed")
  }

  @Test func `the pause has all queues, even if a name looks like an option`() throws {
    let worker = try worker(queue, ["--also", "-x"], script: "true").at(host.broker).start()
    for name in [queue, "-x"] {
      try waitUntil("the worker answers") {
        try workq("ps", "-q", name).run().error.containsWhole("1 worker on")
      }
    }
    let pause = try Program.workq("pause", "--vhost", host.name, queue, "--", "true").succeed()
    let replacements = ["workq": TestEnvironment.binary, "COMMAND": "true"]
    try Program.workq(suggestion(in: pause.error).map { replacements[$0] ?? $0 }).succeed()
    try worker.waitForError("starting no tasks from '-x'")
  }

  @Test func `a URL is not repeated`() throws {
    try publish(["a"], to: queue, at: host.broker)
    let result = try Program.workq("cancel", "--url", host.broker.url, queue, "some-id").run()
    #expect(result.error.contains("workq purge --url URL \(queue) --all --id some-id"), "\(result.error)")
  }
}
