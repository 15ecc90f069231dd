import Foundation
import TestSupport
import Testing

/// Tests readings that are repeated at the next address, while the broker keeps the tasks of the first connection.
@Suite(.live) struct RepeatedReadingTests {
  /// Runs a command whose first connection ends while it holds some or all of the tasks in `source`.
  ///
  /// The user may not declare the lock, which a dead node would release, but a half-open connection would keep.
  private func read(
    _ source: String, type: String, taskCount: Int, id: (Int) -> String = { "task\($0)" },
    with arguments: [String]
  ) throws -> Program.Result {
    let host = try OwnVirtualHost()
    try host.workq("declare", "q", "q.failed", "--type", type).succeed()
    // The bodies are large, so that the slow proxy needs long for the first consumer's ten tasks.
    let body = String(repeating: "x", count: 300_000)
    let records = (1...taskCount).map { #"{"message_id":"\#(id($0))","body":"\#(body)"}"# + "\n" }
    try host.workq("publish", "--jsonl", "-q", source).succeed(input: Array(records.joined().utf8))
    var result: Program.Result?
    try host.withUser(configure: "^$", write: ".*", read: ".*") { user in
      let proxy = try FaultProxy(to: user)
      defer { proxy.stop() }
      proxy.set(.limited(100_000))
      let reader = try Program.workq(["--url", "\(proxy.url(of: user)),\(user.url)"] + arguments).start()
      try waitUntil("the reader holds tasks") {
        try waiting(in: source, at: host.broker) == max(0, taskCount - 10)
      }
      proxy.halfOpen(untilStop: true)
      result = try reader.end()
    }
    return try #require(result)
  }

  @Test(
    arguments: ["classic", "quorum"],
    [["peek", "q.failed", "-c", "all"], ["peek", "q", "--all", "-c", "all"], ["failed", "q", "--list"]])
  func `a repeat that finds fewer tasks prints them, and exits with 75`(type: String, command: [String])
    throws
  {
    let result = try read("q.failed", type: type, taskCount: 12, with: command + ["--json", "--quiet"])
    #expect(result.status == 75)
    #expect(result.error.contains("tasks may be missing"))
    #expect(result.outputLines.count { $0.contains(#""position":"#) } == 2)
  }

  @Test func `failed does not report a queue as empty whose tasks the first attempt holds`() throws {
    let result = try read("q.failed", type: "quorum", taskCount: 5, with: ["failed", "q"])
    #expect(result.status == 75)
    #expect(!result.error.contains("no failed tasks"))
  }

  @Test(arguments: [[], ["--all"], ["--grep", "x"], ["--all", "--grep", "x"]])
  func `a repeat that finds as many tasks as --count asks for succeeds`(options: [String]) throws {
    let result = try read(
      "q", type: "quorum", taskCount: 20, with: ["peek", "q", "-c", "10", "--json"] + options)
    #expect(result.status == 0, "\(result.error)")
    #expect(result.outputLines.count == 10)
  }

  @Test(arguments: [[], ["--all"]], ["task1", "task12"])
  func `a repeated search for an id succeeds only if it finds the task`(options: [String], id: String) throws
  {
    let result = try read("q", type: "quorum", taskCount: 12, with: ["peek", "q", "--id", id] + options)
    #expect(result.status == (id == "task12" ? 0 : 75), "\(result.error)")
  }

  @Test(arguments: ["classic", "quorum"])
  func `a dry run does not report a queue as empty whose tasks the first attempt holds`(type: String) throws {
    let result = try read("q", type: type, taskCount: 5, with: ["work", "q", "--dry-run", "--", "true"])
    #expect(result.status == 75)
    #expect(result.error.contains("tasks may be missing"))
    #expect(!result.error.contains("no task waits"))
  }

  @Test(arguments: [(taskCount: 12, status: 75), (taskCount: 20, status: 0)])
  func `a repeated dry run prints what it finds, and succeeds only with ten tasks`(
    taskCount: Int, status: Int
  ) throws {
    let result = try read(
      "q", type: "quorum", taskCount: taskCount, with: ["work", "q", "--dry-run", "--", "true"])
    #expect(Int(result.status) == status, "\(result.error)")
    #expect(result.outputLines.count == taskCount - 10)
  }

  /// The first attempt holds the tasks 1 to 10.
  @Test(
    arguments: [["retry", "q"], ["move", "q.failed", "q"]],
    [
      (options: ["--id", "00000012"], status: 0), (options: ["--id", "00000001"], status: 75),
      (options: ["--id", "00000001", "--id", "00000012"], status: 75),
      (options: ["--id", "00000001", "--id", "00000012", "--count", "1"], status: 0),
    ])
  func `a repeated search for abbreviated ids succeeds only if it moves all that was asked for`(
    command: [String], search: (options: [String], status: Int)
  ) throws {
    let result = try read(
      "q.failed", type: "quorum", taskCount: 12,
      id: { String(format: "%08d-0000-4000-8000-000000000000", $0) },
      with: command + search.options)
    #expect(Int(result.status) == search.status, "\(result.error)")
    #expect(!result.error.contains("has the id"))
  }
}
