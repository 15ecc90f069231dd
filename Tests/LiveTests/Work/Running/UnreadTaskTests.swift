import Foundation
import TestSupport
import Testing

/// What a worker at a terminal does about a command that succeeds without reading its task.
@Suite(.live) struct UnreadTaskTests {
  private static let stopMessage: String = "the command has run without reading its task"
  private static let note: String = "may have ignored its task"

  private let queue: String = freshQueue("unread")
  private let directory: ScratchDirectory

  init() throws {
    directory = try ScratchDirectory()
    // Behind flock(1), the worker does not see that this script expects an argument.
    try directory.write(Array(#"echo "<$1>" >>ledger; echo output"#.utf8), to: "job")
    try directory.write([], to: "ledger")
  }

  private func work(_ words: [String]) -> Program {
    Program("/usr/bin/env", ["-C", directory.path, TestEnvironment.binary, "work", queue] + words)
  }

  private var hiddenScript: [String] { ["--", "flock", "lock", "sh", "job"] }
  private func ledger() throws -> String { String(decoding: try directory.bytes("ledger"), as: UTF8.self) }

  @Test(
    arguments: ["classic", "quorum"],
    [
      [], ["--drain", "--quiet"], ["--count", "1"], ["--prefetch", "3"], ["--on-exit", "0=ack"],
      ["--batch", "2", "--prefetch", "3", "--count", "3"],
    ])
  func `in an interactive shell, an unread task is requeued, and stops the worker`(
    type: String, options: [String]
  )
    throws
  {
    let next = freshQueue("next")
    try Program.workq("declare", queue, next, "--type", type).succeed()
    try publish(["a", "b", "c"], to: queue)
    let result = try work(options + ["--then", next] + hiddenScript).inInteractiveShell().run()
    #expect(result.status == 64)
    #expect(result.output.contains(Self.stopMessage), "\(result.output)")
    #expect(
      result.output.contains("use --argument; if the command is right, add --stdin)"), "\(result.output)")
    try expect(ledger(), equals: "<>\n")
    try expectWaiting(in: queue, equals: 3)
    try expectEmpty(next)
  }

  @Test(arguments: [("--argument", "<a>\n<b>\n"), ("--stdin", "<>\n<>\n")])
  func `each cure of the message lets the worker do all tasks`(cure: String, runs: String) throws {
    try publish(["a", "b"], to: queue)
    try expect(work(["--drain"] + hiddenScript).inInteractiveShell().run().status, equals: 64)
    try directory.write([], to: "ledger")
    let result = try work(["--drain", cure] + hiddenScript).inInteractiveShell().succeed()
    #expect(!result.output.contains(Self.note), "\(result.output)")
    try expect(ledger().split(separator: "\n").sorted(), equals: runs.split(separator: "\n"))
    try expectEmpty(queue)
  }

  @Test(arguments: ["classic", "quorum"])
  func `with --no-ack, the unread task is parked`(type: String) throws {
    try Program.workq("declare", queue, "--type", type).succeed()
    try publish(["a", "b", "c"], to: queue)
    let result = try work(["--no-ack"] + hiddenScript).inInteractiveShell().run()
    #expect(result.status == 64)
    #expect(result.output.contains("so the task is parked"), "\(result.output)")
    try expect(drain("\(queue).failed").map(\.text), equals: ["a"])
    try expectWaiting(in: queue, equals: 2)
  }

  @Test func `with --no-ack, the reply about an unread task has no output`() throws {
    let replies = freshQueue("replies")
    try Program.workq("declare", replies).succeed()
    try Program.workq("publish", "-q", queue, "--reply-to", replies, "a").succeed()
    try expect(work(["--no-ack", "--reply"] + hiddenScript).inInteractiveShell().run().status, equals: 64)
    try expect(drain(replies).map(\.text), equals: [""])
  }

  @Test func `the unread tasks of all jobs are requeued`() throws {
    try publish(["a", "b", "c", "d"], to: queue)
    try expect(work(["--jobs", "3", "--", "true"]).inInteractiveShell().run().status, equals: 64)
    try expectWaiting(in: queue, equals: 4)
  }

  @Test(arguments: [
    "[ -e seen ] || cat >seen", "sort /dev/stdin",
    "python3 -c 'import mmap; mmap.mmap(0, 0, prot=mmap.PROT_READ)'",
  ])
  func `a command that has read one task in any way is trusted`(script: String) throws {
    try publish(["a", "b"], to: queue)
    let result = try work(["--drain", "--", "sh", "-c", script]).inInteractiveShell().succeed()
    #expect(!result.output.contains(Self.note), "\(result.output)")
    try expectEmpty(queue)
  }

  @Test func `a job that has read its task vouches for the other jobs while it runs`() throws {
    try publish(["a", "b", "c"], to: queue)
    // Tasks b and c share the second job, so task c starts only after task b was judged.
    let script = """
      if [ $WORKQ_SLOT = 1 ]; then cat >first; until [ -e third ]; do sleep 0.1; done; exit; fi
      until [ -s first ]; do sleep 0.1; done
      if [ -e second ]; then touch third; else touch second; fi
      """
    try work(["--drain", "--jobs", "2", "--", "sh", "-c", script]).inInteractiveShell().succeed()
    try expectEmpty(queue)
  }

  @Test(arguments: [[], ["--batch", "2"]])
  func `an empty task needs no reading`(options: [String]) throws {
    try Program.workq("publish", "-q", queue, "--", "").succeed()
    try work(["--drain"] + options + ["--", "true"]).inInteractiveShell().succeed()
    try expectEmpty(queue)
  }

  @Test func `a command that fails without reading its task is retried`() throws {
    try publish(["a"], to: queue)
    let result = try work(["--count", "1", "--", "false"]).inInteractiveShell().succeed()
    #expect(result.output.contains("retry in 10 s"), "\(result.output)")
  }

  @Test func `without job control, the worker only makes a note, once`() throws {
    try publish(["a", "b"], to: queue)
    let result = try work(["--drain"] + hiddenScript).inTerminal().succeed()
    #expect(result.output.ranges(of: Self.note).count == 1, "\(result.output)")
    try expectEmpty(queue)
  }
}
