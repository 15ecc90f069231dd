import Foundation
import TestSupport
import Testing

/// A worker warns before its command succeeds without seeing a task.
@Suite(.live) struct MissedTaskTests {
  private static let readLoop: String = #"while read -r file; do echo "got $file"; done"#
  private static let argumentLoop: String = #"for file in "$@"; do echo "got $file"; done"#
  private static let newlineWarning: String = "'while read' skips a last line without a newline"

  private let queue: String = freshQueue("missed")

  private func publish(bodies: String...) throws {
    for body in bodies { try Program.workq("publish", "-q", queue).succeed(input: Array(body.utf8)) }
  }

  @Test(arguments: [
    (readLoop, newlineWarning), (argumentLoop, "the script uses $@, but the task is on its stdin"),
  ])
  func `a script file that would miss its tasks is named once in a log, unless --quiet`(
    script: String, warning: String
  ) throws {
    let file = try TemporaryFile(executable: "#!/usr/bin/env sh\n\(script)\n")
    try publish(bodies: "a", "b")
    let logged = try Program.workq("work", queue, "--drain", "--", file.path).succeed()
    #expect(logged.error.ranges(of: warning).count == 1, "\(logged.error)")
    #expect(!logged.error.contains("Ctrl-C"), "\(logged.error)")
    try publish(bodies: "c")
    try expect(
      Program.workq("work", queue, "--drain", "--quiet", "--", file.path).succeed().error, equals: "")
  }

  @Test(arguments: [[], ["--no-ack"], ["-j", "4"]], [readLoop, argumentLoop])
  func `at a terminal, Ctrl-C after the warning keeps all tasks`(options: [String], script: String) throws {
    try publish(bodies: "a", "b")
    let running = try worker(queue, ["--drain"] + options, script: script).inTerminal().start()
    try running.waitForOutput("press Ctrl-C within 5 s to keep the tasks")
    try running.type("\u{3}")
    _ = try running.end()
    try expectWaiting(in: queue, equals: 2)
  }

  @Test func `at a terminal, the worker continues by itself after the warning`() throws {
    try publish(bodies: "a\n", "b", "c\n")
    let output = try worker(queue, ["--drain"], script: Self.readLoop).inTerminal().succeed().output
    let parts = output.split(separator: Self.newlineWarning)
    try #require(parts.count == 2, "\(output)")
    #expect(parts[0].contains("got a"), "\(output)")
    #expect(parts[1].contains("got c"), "\(output)")
    try expectEmpty(queue)
  }

  @Test(arguments: [([], "a\n", false), (["--batch", "9"], "a", false), (["--batch", "9"], "a\nb", true)])
  func `'while read' is named only if a line reaches it without a newline`(
    options: [String], body: String, isNamed: Bool
  ) throws {
    try publish(bodies: body)
    let result = try worker(queue, ["--drain"] + options, script: Self.readLoop).succeed()
    #expect(result.output == "got a\n")
    #expect(result.error.contains(Self.newlineWarning) == isNamed, "\(result.error)")
  }

  @Test(arguments: [
    (["--argument", "--", "sh", "-c", argumentLoop], "the code gets the task as $0"),
    (["-I", "--", "sh", "-c", #"echo "<$1>""#, "{}"], "the code gets the task as $0"),
    (["--", "sh", "-c", "rm -f {}"], "the script gets {} as it is"),
    (["--", "rm", "-f", "{}"], "the command gets '{}' as it is"),
  ])
  func `a task that is passed to the wrong place is named in a log`(options: [String], warning: String) throws
  {
    try publish(bodies: "a")
    let result = try Program.workq(["work", "-q", queue, "--drain"] + options).succeed()
    #expect(result.error.contains(warning), "\(result.error)")
  }

  @Test(arguments: [["--drain"], ["--dry-run"]])
  func `a forgotten --fields is named once`(options: [String]) throws {
    try publish(bodies: #"{"file": "a"}"#, #"{"file": "b"}"#)
    let result = try Program.workq(["work", queue] + options + ["--", "echo", "{file}"]).succeed()
    #expect(result.error.ranges(of: "the command gets '{file}' as it is").count == 1, "\(result.error)")
  }

  @Test func `at a terminal, Ctrl-C after the warning about --fields keeps all tasks`() throws {
    try publish(bodies: #"{"file": "a"}"#, #"{"file": "b"}"#)
    let running = try Program.workq("work", queue, "--drain", "--", "echo", "{file}").inTerminal().start()
    try running.waitForOutput("press Ctrl-C within 5 s to keep the tasks")
    try running.type("\u{3}")
    _ = try running.end()
    try expectWaiting(in: queue, equals: 2)
  }

  @Test func `a single read of a complete first line gets no warning`() throws {
    try publish(bodies: "top\nb")
    let result = try worker(queue, ["--drain"], script: #"set -e; read -r a; sed "s/^/$a /""#).succeed()
    #expect(result.output == "top b")
    #expect(!result.error.contains("newline"), "\(result.error)")
  }
}
