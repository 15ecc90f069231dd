import TestSupport
import Testing

@Suite(.live) struct EmptyDrainAdviceTests {
  private static let note = "got no task from"

  private let queue = freshQueue("drain")

  @Test(arguments: ["classic", "quorum"])
  func `a drain without a task says so, but only at a terminal`(type: String) throws {
    try Program.workq("declare", queue, "--type", type).succeed()
    let drain = worker(queue, ["--drain"], script: "cat")
    let screen = try drain.inTerminal().succeed().output
    #expect(screen.contains("\(Self.note) '\(queue)'"), "\(screen)")
    #expect(!screen.contains("stdin"), "\(screen)")
    try expect(drain.succeed(input: Array("a.log\n".utf8)).error, equals: "")
    try publish(["task"], to: queue)
    try #expect(!drain.inTerminal().succeed().output.contains(Self.note))
  }

  @Test(arguments: [true, false])
  func `a list on stdin stays unread, and the note names the command for it`(isDeclared: Bool) throws {
    if isDeclared { try Program.workq("declare", queue).succeed() }
    let script = #"echo a.log | { "$0" work "$1" --drain -I -- gzip {}; sed 's/^/unread: /'; }"#
    let screen = try shell(script, queue).inTerminal().succeed().output
    #expect(screen.contains("\(isDeclared ? Self.note : "no such queue:") '\(queue)'"), "\(screen)")
    #expect(screen.contains("tasks do not come from stdin"), "\(screen)")
    #expect(screen.contains("workq publish --lines -q \(queue))"), "\(screen)")
    #expect(screen.contains("unread: a.log"), "\(screen)")
  }

  @Test(arguments: [
    ["--drain", "--quiet", "--", "cat"], ["--drain", "--json", "--", "cat"],
    ["--drain", "--log", "json", "--", "cat"], ["--drain", "--verbose", "--", "cat"], ["--drain", "--fake"],
    ["--idle-timeout", "100ms", "--", "cat"],
  ])
  func `other runs without a task get no note`(options: [String]) throws {
    let screen = try Program.workq(["work", emptyQueue()] + options).inTerminal().succeed().output
    #expect(!screen.contains(Self.note), "\(screen)")
  }

  /// Each search gives up after two seconds, which a busy broker can need.
  @Test(arguments: [
    (
      ["task_queue"], "workq publish task; workq work --count 1 --retry-delay 1h -- false",
      "scheduled for retry"
    ),
    ([], "workq publish -q mail task", "'mail' has waiting tasks"),
  ])
  func `advice that explains the empty drain replaces the note`(
    operands: [String], script: String, advice: String
  ) throws {
    let host = try OwnVirtualHost()
    try host.sh(script)
    let drain = Program.workq(["work"] + operands + ["--drain", "--", "cat"]).at(host.broker)
    var screen = ""
    try waitUntil("the drain gives the advice") {
      screen = try drain.inTerminal().run().output
      return screen.contains(advice)
    }
    #expect(!screen.contains(Self.note), "\(screen)")
  }
}
