import Foundation
import TestSupport
import Testing

/// Tests that people can tell which task a line is about, and can name that task to another subcommand.
@Suite(.live) struct TaskIdentityTests {
  private static let folder = "/srv/data/incoming/2026-12-24/customers/north-west"
  private static let ids = [
    "0b5c4a1e-7d55-4d1f-9e0e-0c7b1a8f5b3a", "0b5c4a1e-9999-4d1f-9e0e-0c7b1a8f5b3a",
    "7c1e55aa-7d55-4d1f-9e0e-0c7b1a8f5b3a", "7c1e55aa", "feedbeef-7d55-4d1f-9e0e-0c7b1a8f5b3a", "deadbeef-2",
  ]

  private let queue: String
  private var failedQueue: String { "\(queue).failed" }

  init() throws { queue = try emptyQueue() }

  private func events(in text: String, named name: String) throws -> [[String: Any]] {
    try text.split(separator: "\n").compactMap { line in
      let object = try JSONSerialization.jsonObject(with: Data(line.utf8)) as? [String: Any]
      return object?["event"] as? String == name ? object : nil
    }
  }

  /// Parks a task for each of `ids`, whose body is its id.
  private func parkTasks() throws {
    let lines = Self.ids.map { #"{"body": "\#($0)", "message_id": "\#($0)"}"# + "\n" }
    try Program.workq("publish", "-q", failedQueue, "--jsonl").succeed(input: Array(lines.joined().utf8))
  }

  // MARK: Bodies

  @Test func `the worker's log, failed and peek show the name of the file`() throws {
    try publish(["\(Self.folder)/beta.csv", "\(Self.folder)/gamma.csv"], to: queue)
    let log = try worker(queue, ["--drain"], script: "read x; echo \"bad ${#x}\" >&2; exit 65").run().error
    var texts = [log]
    for arguments in [["failed", queue], ["failed", queue, "--list"], ["peek", failedQueue, "--list"]] {
      texts.append(try Program.workq(arguments).succeed().output)
      texts.append(try Program.workq(arguments).inTerminal().succeed().output)
    }
    for text in texts {
      #expect(text.contains("west/beta.csv"), "\(text)")
      #expect(text.contains("west/gamma.csv"), "\(text)")
    }
    #expect(!log.contains("incoming/2026"), "\(log)")
  }

  @Test func `ps shows the end of a long URL, without its token`() throws {
    let gate = try NamedPipe()
    let url = "https://example.com\(String(repeating: Self.folder, count: 20))/beta.csv?token=SECRET"
    try publish([url], to: queue)
    let worker = try worker(queue, script: "read x <'\(gate.path)'").start()
    try waitUntil("the task is running") {
      try Program.workq("ps", queue).run().output.contains("beta.csv?…\n")
    }
    try #expect(Program.workq("ps", queue).inTerminal().run().output.contains("beta.csv?…\r\n"))
    try gate.write("end\n")
    #expect(worker.isRunning)
  }

  @Test func `the last event of a task has its body with --json, but not in a log`() throws {
    let path = "\(Self.folder)/alpha.csv"
    let long = "x" + String(repeating: "é", count: 3000)
    for body in [Array(path.utf8), Array(long.utf8), [0xff, 0xfe]] {
      try Program.workq("publish", "-q", queue).succeed(input: body)
    }
    let result = try worker(queue, ["--drain", "--json", "--log", "json"], script: "cat >/dev/null").succeed()
    let done = try events(in: result.output, named: "done")
    try #require(done.count == 3)
    #expect(done.map { $0["body"] as? String } == [path, String(long.prefix(2048)), nil])
    #expect(done.map { $0["body_truncated"] as? Bool } == [nil, true, nil])
    #expect(done[2]["body_base64"] as? String == "//4=")
    #expect(done[0]["body_start"] as? String == String(path.prefix(40)))
    try expect(events(in: result.error, named: "done").count, equals: 3)
    #expect(!result.error.contains("alpha.csv"), "\(result.error)")
  }

  // MARK: Ids

  @Test(.everyVersion) func `retry and move take the beginning of a UUID, and an exact id means only itself`()
    throws
  {
    try parkTasks()
    let retry = try Program.workq("retry", queue, "--id", "feedbeef", "--id", "7c1e55aa").succeed()
    #expect(retry.error == "")
    let move = try Program.workq("move", failedQueue, queue, "--id", "0b5c4a1e-9").succeed()
    #expect(move.error == "")
    try expect(drain(queue).map(\.text), equals: [Self.ids[3], Self.ids[4], Self.ids[1]])
    try expect(drain(failedQueue).map(\.text), equals: [Self.ids[0], Self.ids[2], Self.ids[5]])
  }

  @Test func `moves nothing if several ids begin alike`() throws {
    try parkTasks()
    let result = try Program.workq("retry", queue, "--id", "feedbeef", "--id", "0b5c4a1e").run()
    #expect(result.status == 64)
    #expect(result.error.contains("begin with '0b5c4a1e': \(Self.ids[0]), \(Self.ids[1])"), "\(result.error)")
    try expect(waiting(in: queue), equals: 0)
  }

  @Test(arguments: ["--quiet", "--dry-run"]) func `names the ids that match nothing, and exits with 0`(
    option: String
  ) throws {
    try parkTasks()
    let options = [option, "--id", "deadbeef", "--id", "feed", "--id", Self.ids[0]]
    for arguments in [["move", failedQueue, queue], ["retry", queue]] {
      let error = try Program.workq(arguments + options).succeed().error
      #expect(error.contains("no task in '\(failedQueue)' has the ids "), "\(error)")
      let list = arguments[0] == "retry" ? "; to see all tasks: workq peek \(queue) --all" : ""
      #expect(
        error.contains("'deadbeef' and 'feed' (give at least eight characters of a random id\(list))"),
        "\(error)")
    }
  }

  @Test func `cancel names ps if it gets the text of a task`() throws {
    try Program.workq("declare", queue).succeed()
    let error = try Program.workq("cancel", queue, "film.mkv").run().error
    #expect(error.contains("to see the ids: workq ps \(queue);"), "\(error)")
    #expect(!error.contains("--id film.mkv"), "\(error)")
  }

  @Test func `cancel names the command that removes a waiting task`() throws {
    let id = try Program.workq("publish", "-q", queue, "--print-id", "task").succeed().output.prefix(8)
    let result = try Program.workq("cancel", queue, String(id)).run()
    #expect(result.status == 1)
    let command = try #require(result.error.firstMatch(of: /to remove a task that still waits: (.*)\)/)).1
    try shell(command.replacing("workq ", with: "\"$0\" ").description + " --force", queue).succeed()
    try expectEmpty(queue)
  }
}
