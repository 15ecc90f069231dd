import Foundation
import TestSupport
import Testing

/// A worker keeps the tasks that its command would finish without seeing them.
@Suite(.live) struct MissedTaskTests {
  private static let readLoop: String = #"while read -r file; do echo "got $file"; done"#
  private static let breakingLoop: String =
    #"while read -r file; do [ "$file" ] || break; echo "got $file"; done"#
  private static let argumentLoop: String = #"for file in "$@"; do echo "got $file"; done"#
  private static let newlineReason: String = "'while read' skips a last line without one"

  private let queue: String = freshQueue("missed")

  private func publish(bodies: String..., type: String = "classic") throws {
    try Program.workq("declare", queue, "--type", type).succeed()
    for body in bodies { try Program.workq("publish", "-q", queue).succeed(input: Array(body.utf8)) }
  }

  // MARK: The command line

  @Test(
    arguments: [
      (["--argument", "--", "sh", "-c", argumentLoop], "the code gets the task as $0"),
      (["-I", "--", "sh", "-c", #"echo "<$1>""#, "{}"], "the code gets the task as $0"),
      (["--", "sh", "-c", "rm -f {}"], "the script gets {} as it is"),
      (["--", "rm", "-f", "{}"], "the command gets '{}' as it is"),
      (["--", "sh", "-c", #"echo "$1""#], "the script uses $1"),
      (["-I", "--", "echo", "{Name}"], "use --fields"),
    ], [["--drain"], ["--quiet"], ["--no-ack"], ["--dry-run"]])
  func `a task that would go to the wrong place is refused before the worker connects`(
    mistake: (words: [String], reason: String), options: [String]
  ) throws {
    let noBroker = ["--url", "amqp://127.0.0.1:1"]
    let result = try Program.workq(["work", "-q", queue] + noBroker + options + mistake.words).run()
    #expect(result.status == 64)
    #expect(result.error.contains(mistake.reason), "\(result.error)")
    #expect(result.error.count { $0 == "\n" } == 1, "\(result.error)")
  }

  @Test func `at a terminal, a script file that needs an argument is refused, too`() throws {
    let file = try TemporaryFile(executable: "#!/usr/bin/env sh\necho \"$1\"\n")
    try publish(bodies: "a", "b")
    let result = try Program.workq("work", queue, "--drain", "--", file.path).inTerminal().run()
    #expect(result.status == 64)
    #expect(result.output.contains("the script uses $1, but the task is on its stdin"), "\(result.output)")
    try expectWaiting(in: queue, equals: 2)
  }

  @Test(arguments: [["-I", "--", "gzip {}"], ["--", "./missing", "{}"], ["--", "./missing", "{file}"]])
  func `a command that cannot be run keeps its own message`(words: [String]) throws {
    try publish(bodies: #"{"file": "a"}"#)
    let result = try Program.workq(["work", queue, "--drain"] + words).run()
    #expect(result.status == 78)
    #expect(result.error.hasPrefix("workq: cannot run '"), "\(result.error)")
    #expect(!result.error.contains("--stdin"), "\(result.error)")
    try expectWaiting(in: queue, equals: 1)
  }

  @Test(arguments: [["--drain"], ["--quiet"], ["--no-ack"]])
  func `a worker without a command leaves real tasks alone`(options: [String]) throws {
    try publish(bodies: "a", "b")
    for queues in [["-q", queue], ["-q", "task_queue", "--also", queue]] {
      let result = try Program.workq(["work"] + queues + options).run()
      #expect(result.status == 64)
      #expect(result.error.contains("no command given"), "\(result.error)")
      #expect(result.error.contains("add --fake"), "\(result.error)")
    }
    try expectWaiting(in: queue, equals: 2)
  }

  @Test(arguments: ["-q task_queue", "-q hello", "-q orders --fake", "-q orders --dot 1ms"])
  func `work is simulated on the queues of the tutorials, or on request`(options: String) throws {
    let queue = options.split(separator: " ")[1]
    let result = try OwnVirtualHost().sh(
      "workq publish --quiet -q \(queue) a; workq work \(options) --count 1")
    #expect(result.outputLines.suffix(2) == [" [x] Received 'a'", " [x] Done"])
    #expect(result.error == "")
  }

  // MARK: One task

  @Test(arguments: ["classic", "quorum"], [[], ["--stdin"], ["--no-ack"], ["--batch", "9"]])
  func `'while read' gets the newline that a task lacks`(type: String, options: [String]) throws {
    try publish(bodies: "a\n", "b", "c\nd", type: type)
    let result = try worker(queue, ["--drain", "--quiet"] + options, script: Self.readLoop).succeed()
    #expect(result.outputLines.sorted() == ["got a", "got b", "got c", "got d"])
    #expect(result.error == "")
    try expectEmpty(queue)
  }

  @Test(arguments: [
    (#"set -e; read -r a; echo "<$a>"; wc -c"#, "a", "<a>\n0\n"),
    (#"set -e; read -r a; echo "<$a>"; wc -c"#, "a\nbc", "<a>\n2\n"), ("wc -c", "abc", "3\n"),
  ])
  func `a single read gets a newline only if it would fail, and other programs get the exact bytes`(
    script: String, body: String, output: String
  ) throws {
    try publish(bodies: body)
    try expect(worker(queue, ["--drain", "--quiet"], script: script).succeed().output, equals: output)
  }

  @Test(arguments: ["classic", "quorum"], [["--quiet"], ["--no-ack"]])
  func `a loop with 'break' gets only the tasks that end with a newline, and the others are parked`(
    type: String, options: [String]
  ) throws {
    try publish(bodies: "a\n", "b", "c\n", type: type)
    let result = try worker(queue, ["--drain"] + options, script: Self.breakingLoop).run()
    #expect(result.status == 1)
    #expect(result.output == "got a\ngot c\n")
    #expect(result.error.contains(Self.newlineReason), "\(result.error)")
    try expect(drain("\(queue).failed").map(\.text), equals: ["b"])
    try expectEmpty(queue)
  }

  @Test func `a dry run names the task that 'while read' would skip`() throws {
    try publish(bodies: "a\n", "b")
    let result = try worker(queue, ["--dry-run", "--quiet"], script: Self.breakingLoop).run()
    #expect(result.status == 1)
    #expect(result.error.contains("would park 'b': the task has no final newline"), "\(result.error)")
  }

  @Test(arguments: [("a", "got a\n"), ("a\nb", "")])
  func `in a batch, a task is parked only if a line would reach 'while read' without a newline`(
    body: String, output: String
  ) throws {
    try publish(bodies: body)
    let result = try worker(queue, ["--drain", "--batch", "9"], script: Self.breakingLoop).run()
    #expect(result.output == output)
    #expect(result.error.contains(Self.newlineReason) == output.isEmpty, "\(result.error)")
  }

  @Test(arguments: [
    ([], #"set -e; read -r a; sed "s/^/$a /""#, "top b"),
    ([], #"while read -r line || [ -n "$line" ]; do echo "$line"; done"#, "top\nb\n"),
    (["--stdin"], #"while read -r line; do echo "$line"; done; [ -z "$line" ] || echo "$line""#, "top\nb\n"),
    (["--stdin"], "while read -r line; do break; done; cat", "b"),
  ])
  func `a script that can read an unterminated task runs`(options: [String], script: String, output: String)
    throws
  {
    try publish(bodies: "top\nb")
    let result = try worker(queue, ["--drain", "--quiet"] + options, script: script).succeed()
    #expect(result.output == output)
    #expect(result.error == "")
  }

  // MARK: The run

  @Test(
    arguments: ["classic", "quorum"], [["--quiet"], ["--no-ack"], ["--batch", "2"], ["--on-exit", "1=ack"]])
  func `a script that takes any arguments, and succeeds without reading its task, has not done it`(
    type: String, options: [String]
  ) throws {
    let status = options.contains("--on-exit") ? 1 : 0
    let file = try TemporaryFile(executable: "#!/usr/bin/env sh\n\(Self.argumentLoop)\nexit \(status)\n")
    try publish(bodies: "a", "b", type: type)
    let result = try Program.workq(["work", queue, "--drain"] + options + ["--", file.path]).run()
    #expect(result.status == 1)
    #expect(result.error.contains("use --argument --stdin"), "\(result.error)")
    try expect(drain("\(queue).failed").map(\.text), equals: ["a", "b"])
  }

  @Test(arguments: [
    ([], #"sort "$@"; true"#, "a\n"), (["--stdin"], #"echo b "$@""#, "b\n"),
    ([], #"sort /dev/stdin "$@"; true"#, "a\n"), ([], #"cp /proc/self/fd/0 /dev/stdout "$@"; true"#, "a"),
    ([], #"gzip "$@" | gunzip"#, "a"),
  ])
  func `such a script has done a task that it has read, or if --stdin says so`(
    options: [String], script: String, output: String
  ) throws {
    try publish(bodies: "a")
    let result = try worker(queue, ["--drain", "--quiet"] + options, script: script).succeed()
    #expect(result.output == output)
    #expect(result.error == "")
    try expectEmpty(queue)
  }

  @Test func `such a script is retried if it fails without reading its task`() throws {
    try publish(bodies: "a")
    let result = try worker(queue, ["--count", "1"], script: #"false "$@""#).succeed()
    #expect(result.error.contains("exit status 1"), "\(result.error)")
    #expect(result.error.contains("retry in 10 s"), "\(result.error)")
  }
}
