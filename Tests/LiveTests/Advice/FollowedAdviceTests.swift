import Foundation
import TestSupport
import Testing

/// Follows the advice of a worker's refusal literally, and checks that the work is then done.
@Suite(.live) struct FollowedAdviceTests {
  private let queue: String = freshQueue("followed")
  private let directory: ScratchDirectory

  init() throws {
    directory = try ScratchDirectory()
    try directory.write(Array("four".utf8), to: "a b.txt")
    try directory.write(Array("three".utf8), to: "c.txt")
    try directory.write(Array(#"wc -c <"$1""#.utf8), to: "job")
  }

  /// Runs a line as a user types it after `workq`, where QUEUE stands for the queue.
  private func type(_ line: String) throws -> Program.Result {
    try shell(#"cd "$2" && "$0" "# + line.replacing("QUEUE", with: queue), queue, directory.path).run()
  }

  private func publishFiles() throws { try publish(["a b.txt", "c.txt"], to: queue) }

  private func expectDone(_ result: Program.Result, printing lines: [String]) throws {
    #expect(result.status == 0, "\(result.error)")
    #expect(result.outputLines == lines)
    try expectEmpty(queue)
  }

  @Test func `a worker without a command is shown a line that simulates work`() throws {
    try publish(["a"], to: queue)
    let refusal = try type("work QUEUE --drain").error
    let line = try #require(refusal.firstMatch(of: /simulated work: ([^;]+);/), "\(refusal)").1
    let result = try type("\(line) --drain")
    try expectDone(
      result, printing: [" [*] Waiting for messages. To exit press CTRL+C", " [x] Received 'a'", " [x] Done"])
  }

  @Test(arguments: [
    "wc -c <{} >{.}.cnt; cat {.}.cnt", #"wc -c <"{}" | cat"#, #"wc -c <'{}' | cat"#,
    #": \' "'"; wc -c <{} | cat"#,
  ])
  func `a quoted line with placeholders is shown in a form that runs`(line: String) throws {
    try publishFiles()
    let refusal = try Program.workq("work", queue, "--drain", "-I", "--", line).run().error
    let command = try #require(refusal.firstMatch(of: /needs a shell: (.+); if each task/), "\(refusal)").1
    try expectDone(type("work QUEUE --drain -I -- \(command)"), printing: ["4", "5"])
  }

  @Test(arguments: [
    [#"echo "$(basename {})""#], [#"cat {} | sh -c "wc -l {}""#], [#"echo '["{}"]'"#], ["cp {}", "dest/"],
  ])
  func `a line that cannot be rewritten safely is shown only as a pattern`(command: [String]) throws {
    let refusal = try Program.workq(["work", queue, "-I", "--"] + command).run().error
    #expect(refusal.contains(#"sh -c '... "$1"' sh '{}';"#), "\(refusal)")
  }

  @Test func `a quoted line with fields is shown in a form that runs`() throws {
    try publish([#"{"the file": "a b.txt"}"#], to: queue)
    let refusal = try type("work QUEUE --drain --fields -- 'wc -c <{the file}'").error
    let command = try #require(refusal.firstMatch(of: /needs a shell: (.+); if each task/), "\(refusal)").1
    try expectDone(type("work QUEUE --drain --fields -- \(command)"), printing: ["4"])
  }

  @Test(arguments: ["QUEUE -I KEY", "-q QUEUE -I KEY", "-I KEY QUEUE", "--replace KEY -q QUEUE"])
  func `a name after -I is refused in favour of braces`(options: String) throws {
    try publishFiles()
    let refusal = try type("work --drain \(options) -- echo KEY")
    #expect(refusal.status == 64)
    #expect(refusal.error.contains("takes no name (leave out 'KEY', and write {}"), "\(refusal.error)")
    let corrected = "work --drain \(options.replacing("KEY", with: "")) -- echo {}"
    try expectDone(type(corrected), printing: ["a b.txt", "c.txt"])
  }

  @Test(arguments: [("", "{{}}", "{}"), ("--stdin", "{}", #"{"name":"a","pay":7}"#)])
  func `braces beside a field in JSON are refused until they say what they mean`(
    option: String, braces: String, value: String
  ) throws {
    try publish([#"{"name":"a","pay":7}"#], to: queue)
    let refusal = try type(#"work QUEUE --drain --fields -- echo '{"name":"{name}","settings":{}}'"#)
    #expect(refusal.status == 64)
    #expect(refusal.error.contains("write {{}}; if the row is meant, add --stdin"), "\(refusal.error)")
    let result = try type(
      #"work QUEUE --drain --fields \#(option) -- echo '{"name":"{name}","settings":\#(braces)}'"#)
    try expectDone(result, printing: [#"{"name":"a","settings":\#(value)}"#])
  }

  @Test func `code that uses no argument is refused, and shown how to use one`() throws {
    try publishFiles()
    let refusal = try type("work QUEUE --drain --argument -- sh -c 'sh job'")
    #expect(refusal.status == 64)
    #expect(refusal.error.contains(#"-c '... "$1"' sh;"#), "\(refusal.error)")
    try expectDone(type(#"work QUEUE --drain --argument -- sh -c 'sh job "$1"' sh"#), printing: ["4", "5"])
  }

  @Test func `a script that would do one task of a batch is shown a loop that hides no failure`() throws {
    try publish(["missing"], to: queue)
    try publishFiles()
    let line = "work QUEUE --drain --batch 5 --max-attempts 1 --argument -- sh job"
    let refusal = try type(line)
    #expect(refusal.status == 64)
    let loop = try #require(refusal.error.firstMatch(of: /for task .*; done/), "\(refusal.error)").0
    try directory.write(Array(loop.replacing("...", with: #"wc -c <"$task""#).utf8), to: "job")
    let result = try type(line)
    #expect(result.status == 1)
    #expect(Set(result.outputLines) == ["4", "5"])
    try expect(drain("\(queue).failed").map(\.text), equals: ["missing"])
    try expectEmpty(queue)
  }
}
