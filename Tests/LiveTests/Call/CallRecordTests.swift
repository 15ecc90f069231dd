import Foundation
import TestSupport
import Testing

/// Tests `workq call` with many records, and with calls that get no reply.
@Suite(.live) struct CallRecordTests {
  private let queue = freshQueue("records")

  /// Starts a worker that replies to calls with this script, and runs until the test ends.
  private func service(_ script: String, _ options: String...) throws -> RunningProgram {
    let worker = try worker(queue, ["--reply"] + options, script: script).start()
    try waitUntil("the service consumes (\(worker.error))") {
      try exists(queue) && consumers(of: queue) > 0
    }
    return worker
  }

  private func call(_ arguments: String..., input: String) throws -> Program.Result {
    try Program.workq(["call", "-q", queue] + arguments).run(input: Array(input.utf8))
  }

  @Test func `prints the answers in the order of the input, and an empty record for a failed call`() throws {
    let service = try service(
      "read x; [ $x != 3 ] || exit 1; sleep 0.$((9 - x)); echo $x", "-j", "8", "--on-failure", "park")
    let result = try call("--lines", "-j", "8", input: "1\n2\n3\n4\n5\n6\n7\n8\n")
    #expect(result.output == "1\n2\n\n4\n5\n6\n7\n8\n")
    #expect(result.status == 1)
    #expect(result.error.contains("record 3: exit status 1\n"), "\(result.error)")
    #expect(result.error.containsWhole("1 of 8 calls failed"), "\(result.error)")
    let null = try call("--null", input: "1\0" + "2\0")
    #expect(null.output == "1\n\0" + "2\n\0", "\(null.error)")
    _ = service
  }

  @Test func `warns once of answers with several lines, which shift the others`() throws {
    let service = try service("read n; seq $n")
    let result = try call("--lines", input: "1\n3\n2\n")
    #expect(result.output == "1\n1\n2\n3\n1\n2\n")
    let advice = "(to tell replies apart, use --null or --json)"
    #expect(result.error == "workq: the reply to record 2 has several lines \(advice)\n")
    let null = try call("--null", input: "1\0" + "2\0")
    #expect(null.error == "")
    _ = service
  }

  @Test func `refuses a call that would begin after its time, and keeps the place of a blank line`() throws {
    let service = try service("cat")
    let late = try call("--jsonl", "--timeout", "2s", input: #"{"body":"late","delay":"2s"}"#)
    #expect(late.status == 1)
    #expect(late.error.contains("its delay must be shorter than --timeout"), "\(late.error)")
    let blank = try call("--jsonl", "-j", "2", input: "{\"body\":\"a\"}\n\n \n{\"body\":\"b\"}\n")
    #expect(blank.output == "a\n\n\nb\n", "\(blank.error)")
    #expect(blank.status == 0)
    _ = service
  }

  @Test(.everyVersion) func `a call that a full queue refuses is sent again, and costs no other its answer`()
    throws
  {
    let limit = ["--type", "classic", "--max-length", "1", "--overflow", "reject-publish"]
    try expect(Program.workq(["declare", queue] + limit).run().status, equals: 0)
    let service = try service("sleep 0.5; cat", "--prefetch", "1")
    let result = try call("--lines", "-j", "4", "--retry-for", "30s", input: "1\n2\n3\n4\n")
    #expect(result.output == "1\n2\n3\n4\n", "\(result.error)")
    #expect(result.error.contains("the broker refused a task"), "\(result.error)")
    _ = service
  }

  /// The broker refuses a task by closing the channel on which the replies arrive.
  @Test func `a call to a missing exchange costs no other its answer`() throws {
    let service = try service("sleep 0.5; cat", "-j", "4")
    let records = [#"{"body":"1"}"#, #"{"body":"2","exchange":"\#(queue)"}"#, #"{"body":"3"}"#]
    let result = try call("--jsonl", "-j", "4", input: records.joined(separator: "\n"))
    #expect(result.output == "1\n\n3\n", "\(result.error)")
    #expect(result.error.contains("record 2: not published: NOT_FOUND - no exchange"), "\(result.error)")
    _ = service
  }

  @Test func `says how many calls were answered when a signal stops it`() throws {
    let service = try service("cat")
    let pipe = try NamedPipe()
    let running = try shell("exec \"$0\" call --lines -q \"$1\" <\"$2\"", queue, pipe.path).start()
    try pipe.write("1\n2\n")
    try running.waitForOutput("2\n")
    running.signal(SIGTERM)
    let result = try running.end()
    #expect(result.status == 128 + SIGTERM)
    #expect(
      result.error.contains(
        "stopped by SIGTERM: 2 of 2 calls succeeded: the input was not read from record 3 on"),
      "\(result.error)")
    _ = service
  }

  @Test func `exits with 69 and the reason when there is no connection until --timeout`() throws {
    let result = try call("--retry-for", "1m", "--timeout", "1s", "-u", "amqp://127.0.0.1:1", input: "x")
    #expect(result.status == 69, "\(result.error)")
    #expect(result.error.contains("cannot connect: Connection refused (is RabbitMQ"), "\(result.error)")
    #expect(!result.error.contains("no reply"), "\(result.error)")
  }
}
