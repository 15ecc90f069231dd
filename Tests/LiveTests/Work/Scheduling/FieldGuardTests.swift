import Foundation
import TestSupport
import Testing

/// A worker refuses `-I` with a field's name in braces, if the command could not see its task at all.
@Suite(.live) struct FieldGuardTests {
  private let queue = freshQueue("fields")

  private func publishTable(type: String = "classic", _ options: [String] = []) throws {
    try Program.workq("declare", queue, "--type", type).succeed()
    try Program.workq(["publish", "--csv", "-q", queue] + options).succeed(input: Array("Name\nA\nB\n".utf8))
  }

  @Test(
    arguments: ["classic", "quorum"],
    [["--drain"], ["--drain", "--quiet"], ["--no-ack"], ["--count", "1"], ["-j", "4"], ["--dry-run"]])
  func `a command that cannot see its task does not run, and the tasks stay`(type: String, options: [String])
    throws
  {
    try publishTable(type: type)
    let result = try Program.workq(["work", queue] + options + ["-I", "--", "echo", "{name}"]).run()
    #expect(result.status == 78)
    #expect(result.output == "")
    #expect(result.error.contains("use --fields instead of -I"), "\(result.error)")
    try expectWaiting(in: queue, equals: 2)
  }

  @Test(arguments: ["classic", "quorum"])
  func `the trace context that publish adds by itself does not lift the refusal`(type: String) throws {
    try Program.workq("declare", queue, "--type", type).succeed()
    var publisher = Program.workq("publish", "--csv", "-q", queue)
    publisher.environment["TRACEPARENT"] = "00-11111111111111111111111111111111-2222222222222222-01"
    publisher.environment["TRACESTATE"] = "ci=1"
    try publisher.succeed(input: Array("Name\nA\nB\n".utf8))
    try #expect(Program.workq("peek", queue, "--json").succeed().output.contains("tracestate"))
    let result = try Program.workq("work", queue, "--drain", "--quiet", "-I", "--", "echo", "{Name}").run()
    #expect(result.status == 78)
    try expectWaiting(in: queue, equals: 2)
  }

  /// Each refusal requeues the first task, which then gets headers from the broker and from its replacement.
  @Test(.slow, .everyVersion) func `a worker that is restarted after each refusal loses no task`() throws {
    try publishTable(type: "quorum")
    for _ in 1...25 {
      try expect(
        Program.workq("work", queue, "--drain", "-I", "--", "echo", "{Name}").run().status, equals: 78)
    }
    let cured = try Program.workq("work", queue, "--count", "2", "--fields", "--", "echo", "{Name}").succeed()
    #expect(cured.outputLines.sorted() == ["A", "B"])
  }

  @Test(arguments: [
    ["--", "echo", "{Name}"], ["-I", "--", "echo", "{}", "{Name}"],
    ["-I", "--stdin", "--", "echo", "{Name}"],
    ["-I", "--argument", "--", "echo", "{Name}"], ["-I", "--", "echo", "{other}"], ["-I", "--", "echo", "x"],
  ])
  func `a command runs if it can see its task, or names no field`(options: [String]) throws {
    try publishTable()
    let result = try Program.workq(["work", queue, "--drain", "--quiet"] + options).succeed()
    #expect(result.outputLines.count == 2)
    #expect(result.error == "")
    try expectEmpty(queue)
  }

  @Test func `a command that fills in a field from the id of its task runs`() throws {
    try Program.workq("publish", "-q", queue, "--message-id", "7", #"{"id": 7}"#).succeed()
    let job = try TemporaryFile(executable: "#!/bin/sh\necho \"$1\" | sed \"s/{id}/$WORKQ_MESSAGE_ID/\"\n")
    let result = try Program.workq("work", queue, "--drain", "-I", "--", job.path, "out/{id}").succeed()
    #expect(result.output == "out/7\n")
  }

  @Test func `a command that fills in a name from a header runs`() throws {
    try publishTable(["--header", "customer=acme"])
    let job = try TemporaryFile(
      executable: "#!/bin/sh\necho \"$1\" | sed \"s/{Name}/$WORKQ_HEADER_CUSTOMER/\"\n")
    let result = try Program.workq("work", queue, "--drain", "-I", "--", job.path, "out/{Name}").succeed()
    #expect(result.outputLines == ["out/acme", "out/acme"])
  }
}
