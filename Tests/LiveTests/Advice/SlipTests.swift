import Foundation
import TestSupport
import Testing

/// Tests what a pasted dash and a comment in a service's file do to exit codes and queues.
@Suite(.live) struct SlipTests {
  private let queue = freshQueue("slip")

  /// Runs a worker with the variables of a service, whose words the shell splits as systemd would.
  private func runService(options: String = "", command: String, queue name: String? = nil) throws
    -> Program.Result
  {
    var program = shell(#"exec "$0" work --drain --quiet $WORKQ_OPTIONS -- $WORKQ_COMMAND"#, queue)
    program.environment["WORKQ_QUEUE"] = name ?? queue
    program.environment["WORKQ_OPTIONS"] = options
    program.environment["WORKQ_COMMAND"] = command
    return try program.run()
  }

  @Test(arguments: ["--argument # --jobs 4", "--argument #some note", "# --no-such-option"])
  func `a comment after the options of a service is a usage error`(options: String) throws {
    try publish(["a"], to: queue)
    let result = try runService(options: options, command: "echo")
    #expect(result.status == 64)
    #expect(
      result.error.contains(/^workq: .*WORKQ_OPTIONS: .*a comment needs its own line/), "\(result.error)")
    try expectWaiting(in: queue, equals: 1)
  }

  @Test func `shell syntax in the command of a service gets a warning, and still runs`() throws {
    try publish(["a|b"], to: queue)
    let result = try runService(command: "cut -d | -f 2")
    #expect(result.status == 0)
    #expect(result.output == "b\n")
    #expect(result.error.hasPrefix("workq: WORKQ_COMMAND: the command gets '|'"), "\(result.error)")
  }

  @Test func `a comment after the queue of a service gets a warning, unless an option names the queue`()
    throws
  {
    let name = "\(queue) # note"
    try Program.workq("declare", name, queue).succeed()
    let result = try runService(command: "cat", queue: name)
    #expect(result.status == 0)
    #expect(result.error.hasPrefix("workq: WORKQ_QUEUE: "), "\(result.error)")
    try expect(runService(options: "-q \(queue)", command: "cat", queue: name).error, equals: "")
  }

  @Test func `a pasted dash is refused at a terminal`() throws {
    let result = try Program.workq("publish", "-q", queue, "–delay", "1h", "a").inTerminal().run()
    #expect(result.status == 64)
    #expect(result.output.contains("write --delay"), "\(result.output)")
    try expect(exists(queue), equals: false)
  }

  @Test func `a slip that is only a warning does not hide a usage error`() throws {
    let result = try Program.workq("publish", "-q", queue, "--ttl", "nonsense", "–v").run()
    #expect(result.status == 64)
    #expect(result.error.contains(/--ttl: invalid duration.*typographic dash/), "\(result.error)")
  }

  @Test func `a script gets a warning of a pasted dash, and its task is published`() throws {
    let result = try Program.workq("publish", "--quiet", "-q", queue, "–lines").succeed()
    #expect(result.error.contains("write --lines"), "\(result.error)")
    try expect(drain(queue).map(\.text), equals: ["–lines"])
  }

  @Test(arguments: [String.Encoding.utf8, .utf16LittleEndian, .utf16BigEndian])
  func `a worker names the byte order mark of a script`(encoding: String.Encoding) throws {
    let directory = try ScratchDirectory()
    let script = try #require("\u{feff}#!/bin/sh\n".data(using: encoding))
    try publish(["a"], to: queue)
    let result = try shell(
      #"cat >"$2" && chmod +x "$2" && "$0" work -q "$1" --drain -- "$2""#, queue, "\(directory.path)/job"
    ).run(input: Array(script))
    #expect(result.status == 78)
    #expect(result.error.contains("byte order mark before its #!"), "\(result.error)")
  }
}
