import Foundation
import TestSupport
import Testing

/// `work --dry-run` shows what a real run then does.
@Suite(.live) struct DryRunTests {
  private let queue = freshQueue("dry-run")

  private func dryRun(_ arguments: String...) throws -> Program.Result {
    try Program.workq(["work", "-q", queue, "--dry-run"] + arguments).run()
  }

  @Test(arguments: [
    ["--", "od", "-c"], ["-I", "--", "printf", "<%s>", "{}", "", "{/.}"],
    ["--batch", "2", "--batch-format", "null", "--", "cat"],
    ["--batch", "2", "--argument", "--", "printf", "<%s>"],
  ])
  func `the pasted lines have the output of a real run`(options: [String]) throws {
    // The tasks that do not fit a batch's format run alone. They come first, so that the order does not depend on timing.
    let bodies: [[UInt8]] = [
      [0x61, 0, 0x31], Array("a\n\u{1b}b\n".utf8), [0xff, 0x61], Array("it's $(echo x) \\n %s ü/*.a".utf8),
    ]
    for body in bodies { try Program.workq("publish", "-q", queue).succeed(input: body) }
    let shown = try Program.workq(["work", queue, "--dry-run", "--drain"] + options).run()
    #expect(!shown.output.contains("\u{1b}"))
    let pasted = try Program("/bin/bash", ["-c", shown.output]).succeed()
    try expectWaiting(in: queue, equals: bodies.count)
    let real = try Program.workq(["work", queue, "--drain"] + options).run()
    #expect(!real.outputBytes.isEmpty)
    #expect(pasted.outputBytes == real.outputBytes, "\(shown.output)")
    #expect(shown.status == real.status)
  }

  @Test func `shows ten tasks, runs and creates nothing, and leaves the tasks in their order`() throws {
    let scratch = try ScratchDirectory()
    let path = "\(scratch.path)/file"
    let tasks = (1...12).map { "touch \(path) # \($0)" }
    try publish(tasks, to: queue)
    let result = try dryRun(
      "--shell", "--no-ack", "-j", "4", "--output-dir", path, "--metrics", path, "--then", "\(queue)-next")
    #expect(result.status == 0)
    #expect(result.outputLines == tasks.prefix(10).map { "sh -c '\($0)'" })
    #expect(result.error.contains("showed 10 of 12 waiting tasks"), "\(result.error)")
    #expect(!FileManager.default.fileExists(atPath: path))
    try expect(exists("\(queue)-next"), equals: false)
    try expectWaiting(in: queue, equals: tasks.count)
    try expect(drain(queue).map(\.text), equals: tasks)
  }

  @Test func `names the task that a run with --fields then parks`() throws {
    try publish([#"{"Name": "a b"}"#, #"{"id": 1}"#], to: queue)
    let reason = "the task has no field 'name' (it has 'id'; for literal braces, write {{ }})"
    let shown = try dryRun("--fields", "--json", "--", "echo", "{name}")
    #expect(shown.status == 1)
    try #require(shown.outputLines.count == 3, "\(shown.output)")
    #expect(shown.outputLines[0].hasPrefix(#"{"arguments":["echo","a b"],"command":"echo 'a b'","#))
    #expect(shown.outputLines[1].hasPrefix(#"{"action":"park","#))
    #expect(shown.error.contains(reason), "\(shown.error)")
    try expect(exists("\(queue).failed"), equals: false)

    try expectWaiting(in: queue, equals: 2)
    let real = try Program.workq("work", queue, "--drain", "--fields", "--", "echo", "{name}").run()
    #expect(real.output == "a b\n")
    #expect(real.error.contains(reason), "\(real.error)")
    try expectWaiting(in: "\(queue).failed", equals: 1)
  }

  @Test func `names a task that has used up its attempts`() throws {
    try Program.workq("publish", "-q", queue, "-H", "x-workq-attempts:=5", "a").succeed()
    let result = try dryRun("--", "cat")
    #expect(result.status == 1)
    #expect(result.error.contains("would park 'a': it has had 5 attempts"), "\(result.error)")
  }

  @Test func `a task in a failed queue starts its attempts again, as in a worker`() throws {
    try publish(["a"], to: queue)
    _ = try worker(queue, ["--drain", "--max-attempts", "1"], script: "exit 1").run()
    let work = ["work", "\(queue).failed", "--drain", "--max-attempts", "1"]
    let shown = try Program.workq(work + ["--dry-run", "--", "cat"]).run()
    #expect(shown.output == "printf %s 'a' | cat\n", "\(shown.error)")
    try expectWaiting(in: "\(queue).failed", equals: 1)
    try expect(Program.workq(work + ["--", "cat"]).run().output, equals: "a")
  }

  @Test func `counts tasks over all queues, and keeps their batches apart`() throws {
    try publish(["a", "b", "c"], to: queue)
    try publish(["d", "e"], to: "\(queue)-low")
    let result = try dryRun(
      "--also", "\(queue)-low", "--count", "4", "--batch", "2", "--argument", "--", "echo")
    #expect(result.outputLines == ["echo a b", "echo c", "echo d"])
  }

  @Test func `fails for a missing queue, and refuses a mistake even if no task waits`() throws {
    try expect(dryRun("--", "cat").status, equals: Program.workq("peek", queue).run().status)
    try expect(exists(queue), equals: false)
    try Program.workq("declare", queue).succeed()
    let empty = try dryRun("--", "cat")
    #expect(empty.status == 0)
    #expect(empty.output == "")
    #expect(empty.error.contains("no task waits"), "\(empty.error)")
    let result = try dryRun("--", "rm", "{}")
    #expect(result.status == 64)
    #expect(result.error.contains("gets '{}' as it is"), "\(result.error)")
  }

  @Test(arguments: [[], ["--dot", "1s"], ["--fake"], ["--resident", "--", "cat"]])
  func `refuses what has no command line for a task`(options: [String]) throws {
    let result = try Program.workq(["work", "-q", queue, "--dry-run"] + options).run()
    #expect(result.status == 64)
    #expect(result.error.contains(/needs a command|cannot be used together/), "\(result.error)")
  }

  @Test(arguments: [(12, "echo 9 10 11 12"), (11, "echo 9 10 11"), (30, "echo 9 10 11 12")])
  func `reads on until the last batch is full or the queue ends`(count: Int, lastLine: String) throws {
    try publish((1...count).map(String.init), to: queue)
    let result = try dryRun("--batch", "4", "--argument", "--", "echo")
    #expect(result.outputLines == ["echo 1 2 3 4", "echo 5 6 7 8", lastLine])
    #expect(result.error.contains("showed 12 of") == (count > 12), "\(result.error)")
  }

  @Test func `fills the last batch although some tasks join none`() throws {
    try Program.workq("publish", "-q", queue, "a\nb").succeed()
    try publish((1...30).map(String.init), to: queue)
    let result = try dryRun("--batch", "4", "--argument", "--", "echo")
    #expect(result.outputLines.dropFirst() == ["echo 1 2 3 4", "echo 5 6 7 8", "echo 9 10 11 12"])
    #expect(result.error.containsWhole("showed 13 of 31"), "\(result.error)")
  }

  @Test func `shows the whole of a batch of more than ten tasks`() throws {
    try publish((1...15).map(String.init), to: queue)
    try expect(
      dryRun("--batch", "12", "--argument", "--", "echo").outputLines,
      equals: ["echo 1 2 3 4 5 6 7 8 9 10 11 12"])
  }
}
