import Foundation
import TestSupport
import Testing

/// A worker stops before a task that has a field whose name in braces would reach the command as it is.
@Suite(.live) struct FieldGuardTests {
  private let queue = freshQueue("fields")

  private func publishTable(type: String = "classic", _ options: [String] = []) throws {
    try Program.workq("declare", queue, "--type", type).succeed()
    try Program.workq(["publish", "--csv", "-q", queue] + options).succeed(input: Array("Name\nA\nB\n".utf8))
  }

  @Test(
    arguments: ["classic", "quorum"],
    [["--drain"], ["--drain", "--quiet"], ["--no-ack"], ["--count", "1"], ["-j", "4"], ["--dry-run"]])
  func `a command that would get a field's name does not run, and the tasks stay`(
    type: String, options: [String]
  )
    throws
  {
    try publishTable(type: type)
    let result = try Program.workq(["work", queue] + options + ["--", "echo", "{name}"]).run()
    #expect(result.status == 64)
    #expect(result.output == "")
    #expect(result.error.contains("for its value, use --fields"), "\(result.error)")
    try expectWaiting(in: queue, equals: 2)
  }

  @Test(arguments: [
    ["-I", "--", "echo", "{}", "{Name}"], ["--argument", "--", "echo", "{Name}"],
    ["--fields", "--", "echo", "{Name}", "{{Name}}"],
  ])
  func `neither another way to the task nor a header lifts the refusal`(words: [String]) throws {
    try publishTable(["--header", "customer=acme"])
    try expect(Program.workq(["work", queue, "--drain", "--quiet"] + words).run().status, equals: 64)
    try expectWaiting(in: queue, equals: 2)
  }

  @Test(arguments: ["classic", "quorum"])
  func `a task without the field does not lift the refusal for the others`(type: String) throws {
    try Program.workq("declare", queue, "--type", type).succeed()
    try publish([#"{"other": 1}"#, #"{"Name": "A"}"#], to: queue)
    try expect(Program.workq("work", queue, "--dry-run", "--", "echo", "{Name}").run().status, equals: 64)
    try expect(Program.workq("work", queue, "--drain", "--", "echo", "{Name}").run().status, equals: 64)
    try #expect(drain(queue).map(\.text).contains(#"{"Name": "A"}"#))
  }

  /// Each refusal requeues the first task, which then gets headers from the broker and from its replacement.
  ///
  /// A queue above its length limit refuses that replacement.
  @Test(
    .slow, .everyVersion,
    arguments: ["--type quorum", "--type quorum --delivery-limit 5", "", "--max-length 1"])
  func `a worker that is restarted after each refusal neither parks nor drops a task`(properties: String)
    throws
  {
    let host = try OwnVirtualHost()
    let result = try host.sh(
      """
      workq declare q \(properties) >/dev/null
      printf 'Name\\nA\\nB\\nC\\nD\\n' | workq publish --csv -q q --print-id >accepted || [ $? = 3 ]
      for round in $(seq 25); do workq work q -- echo {Name} || echo $? >>statuses; done
      workq work q --drain --fields -- sh -c 'echo $WORKQ_MESSAGE_ID' sh {Name} | sort >done
      sort accepted | diff - done
      uniq -c statuses
      """)
    #expect(result.output.split(whereSeparator: \.isWhitespace) == ["25", "64"])
  }

  @Test(arguments: [
    ["--stdin", "--", "echo", "{Name}"], ["-I", "--stdin", "--", "echo", "{Name}"],
    ["--", "echo", "{other}"],
    ["-I", "--", "echo", "{}", "{other}"],
  ])
  func `a command runs with --stdin, or if it names no field`(options: [String]) throws {
    try publishTable()
    let result = try Program.workq(["work", queue, "--drain", "--quiet"] + options).succeed()
    #expect(result.outputLines.count == 2)
    #expect(result.error == "")
    try expectEmpty(queue)
  }

  @Test func `a command that fills in a field from the id of its task runs with --stdin`() throws {
    try Program.workq("publish", "-q", queue, "--message-id", "7", #"{"id": 7}"#).succeed()
    let job = try TemporaryFile(executable: "#!/bin/sh\necho \"$1\" | sed \"s/{id}/$WORKQ_MESSAGE_ID/\"\n")
    let result = try Program.workq("work", queue, "--drain", "--stdin", "--", job.path, "out/{id}").succeed()
    #expect(result.output == "out/7\n")
  }

  @Test func `a command that fills in a name from a header runs with --stdin`() throws {
    try publishTable(["--header", "customer=acme"])
    let job = try TemporaryFile(
      executable: "#!/bin/sh\necho \"$1\" | sed \"s/{Name}/$WORKQ_HEADER_CUSTOMER/\"\n")
    let result = try Program.workq("work", queue, "--drain", "--stdin", "--", job.path, "out/{Name}")
      .succeed()
    #expect(result.outputLines == ["out/acme", "out/acme"])
  }
}
