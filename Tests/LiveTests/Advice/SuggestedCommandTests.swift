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
    let match = try #require(message.matches(of: #/: workq ([^)]*)\)/#).last, "\(message)")
    return match.1.split(separator: " ").map(String.init)
  }

  /// Expects that the command in a message of `publish --wait` finds a task that is left.
  private func expectWait(in message: String, finds text: String) throws {
    let arguments = try suggestion(in: message)
    let wait = try Program.workq(arguments + ["--json"]).start()
    try wait.waitForOutput(text)
    #expect(wait.isRunning)
  }

  @Test func `the wait for a delayed task has its delay`() throws {
    try workq("declare", queue).succeed()
    let publisher = try workq("publish", "-q", queue, "--delay", "3601s", "--wait", "--json", "a").start()
    try publisher.waitForOutput(#""event":"published""#)
    publisher.signal(SIGINT)
    try expectWait(in: publisher.end().error, finds: #""scheduled":1"#)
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

  @Test func `a URL is not repeated`() throws {
    try publish(["a"], to: queue, at: host.broker)
    let result = try Program.workq("cancel", "--url", host.broker.url, queue, "some-id").run()
    #expect(result.error.contains("workq move --url URL --id some-id"), "\(result.error)")
  }
}
