import Foundation
import TestSupport
import Testing

/// The bodies of a queue's first tasks, as `peek` shows them.
func bodies(_ queue: String, count: Int = 1_000_000) throws -> [String] {
  try Program.workq("peek", queue, "--json", "-c", "\(count)").succeed().outputLines.compactMap { line in
    try (JSONSerialization.jsonObject(with: Data(line.utf8)) as? [String: Any])?["body"] as? String
  }
}

@Suite(.live) struct PeekTests {
  private func queue(_ tasks: String..., type: String = "classic") throws -> String {
    let queue = freshQueue()
    try expect(Program.workq("declare", queue, "--type", type).run().status, equals: 0)
    if !tasks.isEmpty { try publish(tasks, to: queue) }
    try waitUntil("the tasks are waiting") { try type == "stream" || waiting(in: queue) == tasks.count }
    return queue
  }

  @Test func `workers run the tasks in their order after peek has shown them`() throws {
    let queue = try queue("one", "two", "three")
    try expect(bodies(queue), equals: ["one", "two", "three"])
    try expect(worker(queue, ["--drain"], script: "cat; echo").run().output, equals: "one\ntwo\nthree\n")
  }

  @Test(.everyVersion, arguments: ["classic", "quorum"])
  func `peek leaves hundreds of tasks in order after it shows them`(type: String) throws {
    let queue = try self.queue(type: type)
    let tasks = (0..<450).map { "task \($0)" }
    try publish(tasks, to: queue)
    for count in [400, 33, 1000] {
      try expect(bodies(queue, count: count), equals: Array(tasks.prefix(count)))
    }
    try expect(drain(queue).map(\.text), equals: tasks)
  }

  /// RabbitMQ 4 drops a task after 20 failed deliveries, and counts one for each task that a killed process held.
  @Test(.everyVersion) func `a signal stops a look when its tasks are requeued`() throws {
    let queue = try self.queue(type: "quorum")
    let tasks = (0..<10_000).map(String.init)
    try publish(tasks, to: queue)
    for signal in [SIGINT, SIGTERM, SIGHUP] {
      let look = try Program.workq("peek", queue, "-v", "-c", "10000").start()
      try look.wait(for: .connected)
      look.signal(signal)
      try expect(look.end().status, equals: 128 + signal)
      try expectWaiting(in: queue, equals: tasks.count)
    }
    let first = try Program.workq("peek", queue, "--json", "-c", "1").run()
    #expect(first.output.contains(#""body":"0""#), "\(first.output)")
    if try Broker.shared.version >= RabbitMQVersion(4, 3) {
      #expect(!first.output.contains("x-delivery-count"), "\(first.output)")
    }
  }

  @Test func `peek reports when more tasks wait than it shows, and when the queue is empty`() throws {
    let queue = try queue("one", "two", "three")
    try expect(
      Program.workq("peek", "-c", "2", queue).run().error,
      equals: "workq: showed 2 of 3 waiting tasks (for more, use --count)\n")
    let empty = try self.queue()
    let nothing = try Program.workq("peek", empty).run()
    #expect(nothing.status == 0)
    #expect(nothing.output == "")
    #expect(nothing.error == "workq: no task waits in '\(empty)'\n")
    try expect(Program.workq("peek", "--raw", empty).run().status, equals: 75)
    try expect(Program.workq("peek", freshQueue()).run().status, equals: 78)
  }

  @Test func `peek --raw prints the first body unchanged, and --json encodes it in base64`() throws {
    let queue = freshQueue()
    let body = [UInt8](0...255) + [UInt8](repeating: 7, count: 300_000)
    try expect(Program.workq("publish", "-q", queue).run(input: body).status, equals: 0)
    let raw = try Program.workq("peek", "--raw", queue).run()
    #expect(raw.status == 0)
    #expect(raw.outputBytes == body)
    #expect(raw.error == "")
    let json = try Program.workq("peek", "--json", queue).run()
    let object = try #require(
      try JSONSerialization.jsonObject(with: Data(json.outputBytes)) as? [String: Any])
    #expect(object["body"] == nil)
    #expect(Data(base64Encoded: try #require(object["body_base64"] as? String)) == Data(body))
  }

  @Test func `publish --jsonl says that records name their queue when --queue names another one`() throws {
    let old = try emptyQueue()
    let new = freshQueue()
    let record = Array(#"{"body":"x","queue":"\#(old)"}"#.utf8)
    let result = try Program.workq("publish", "--jsonl", "-q", new).run(input: record + [10] + record)
    #expect(
      result.error
        == "workq: record 1 goes to the queue that it names, '\(old)'; "
        + "--queue is only for records that name none (to use it: jq -c 'del(.queue)')\n")
    try expectWaiting(in: old, equals: 2)
    try expect(Program.workq("publish", "--jsonl", "-q", old).run(input: record).error, equals: "")
  }

  @Test func `publish --jsonl accepts the output of peek --json`() throws {
    // A quorum queue would add a header to the task that was read.
    let queue = try classicQueue()
    let publish = Program.workq("publish", "-q", queue, "-H", "n:=5", "--ttl", "1h", "--type", "t", "again")
    try expect(publish.run().status, equals: 0)
    let shown = try Program.workq("peek", "--json", queue).run()
    let again = try Program.workq("publish", "--jsonl").run(input: shown.outputBytes)
    #expect(again.status == 0, "\(again.error)")
    let both = try Program.workq("peek", "--json", queue).succeed().outputLines
    #expect(both.count == 2)
    let copy = both[0].replacing(
      #""position":1,"redelivered":true"#, with: #""position":2,"redelivered":false"#)
    #expect(copy == both[1])
  }

  /// A task that was requeued once is replaced with a copy, so that it reaches no delivery limit, however low.
  @Test(.everyVersion) func `looks at a quorum queue let the broker count one delivery at most`() throws {
    let queue = try queue("one", type: "quorum")
    let version = try Broker.shared.version
    let counts = try (0..<5).map { _ in
      let result = try Program.workq("peek", queue).run()
      #expect(result.error == "")
      return result.output.firstMatch(of: /x-delivery-count +(\d+)\n/).flatMap { Int($0.1) }
    }
    #expect(counts == (version < RabbitMQVersion(4, 3) ? [nil, 1, nil, 1, nil] : [nil, nil, nil, nil, nil]))
  }

  /// `peek` takes only about as many tasks from a long queue as it shows.
  @Test(.everyVersion) func `looks at the first tasks of a long queue leave the others as they are`() throws {
    let queue = try self.queue(type: "quorum")
    try publish((1...1100).map(String.init), to: queue)
    for _ in 1...2 {
      let look = try Program.workq("peek", queue, "-v", "-c", "5", "--json").run()
      #expect(look.outputLines.count == 5)
      #expect(!look.error.contains("with copies"), "\(look.error)")
    }
    let all = try Program.workq("peek", queue, "--json", "-c", "100").succeed().outputLines
    #expect(all.first?.contains(#""body":"1""#) == true)
    #expect((5...12).contains(all.count { $0.contains(#""redelivered":true"#) }))
    try expect(Set(drain(queue).map(\.text)).count, equals: 1100)
  }

  /// This user cannot replace requeued tasks with copies, so peeks would lose tasks on versions that count each
  /// requeue.
  @Test(.everyVersion, arguments: ["classic", "quorum"])
  func `looks of a user who may only read lose no task`(type: String) throws {
    let queue = freshQueue()
    let limit = type == "quorum" ? ["--delivery-limit", "2"] : []
    try expect(Program.workq(["declare", queue, "--type", type] + limit).run().status, equals: 0)
    try publish(["1", "2", "3"], to: queue)
    let counts = try type == "quorum" && Broker.shared.version < RabbitMQVersion(4, 3)
    try Broker.shared.forUser(configure: "^$", write: "^$") { reader in
      for _ in 1...3 {
        let look = try Program.workq("peek", queue).at(reader).run()
        #expect(look.status == (counts ? 77 : 0), "\(look.error)")
        #expect(look.error.contains("its delivery limit counts each reading") == counts, "\(look.error)")
      }
    }
    try expect(drain(queue).map(\.text), equals: ["1", "2", "3"])
  }

  @Test(.everyVersion) func `peek shows the tasks of a queue without its single active consumer`() throws {
    let queue = freshQueue()
    let options = ["--type", "quorum", "--single-active-consumer"]
    try expect(Program.workq(["declare", queue] + options).run().status, equals: 0)
    try publish(["1", "2", "3"], to: queue)
    for count in [10, 2, 10] {
      try expect(bodies(queue, count: count), equals: Array(["1", "2", "3"].prefix(count)))
    }
    try expectWaiting(in: queue, equals: 3)
  }

  @Test(.disabled(if: TestEnvironment.isSanitized, "a sanitizer needs memory of its own"))
  func `peek prints large tasks as they arrive`() throws {
    let queue = try self.queue()
    let file = try TemporaryFile(String(repeating: "x", count: 10_000_000))
    for _ in 1...12 {
      try Program.workq("publish", "--transient", "-q", queue, "-f", file.path).succeed()
    }
    let script = """
      import resource, subprocess, sys
      subprocess.run(sys.argv[1:], check=True, stdout=subprocess.DEVNULL)
      print(resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss)
      """
    let peek = ["-c", script, TestEnvironment.binary, "peek", queue, "--list", "-c", "12"]
    let result = try Program("/usr/bin/python3", peek).run()
    let kilobytes = try #require(Int(result.output.trimmingCharacters(in: .newlines)), "\(result.error)")
    #expect(kilobytes < 90_000)
  }

  @Test(.everyVersion)
  func `peek exits with 78 on a stream (540) and on a single-active-consumer queue (405)`() throws {
    let stream = try queue("one", type: "stream")
    let refused = try Program.workq("peek", stream).run()
    #expect(refused.status == 78)
    #expect(refused.error.contains("basic.get not supported by stream queues"))
    #expect(refused.error.contains("cannot get tasks of queue '\(stream)'"))
    let single = freshQueue()
    try expect(
      Program.workq("declare", single, "--type", "quorum", "--single-active-consumer").run().status, equals: 0
    )
    let locked = try Program.workq("peek", single).run()
    #expect(locked.status == 78)
    #expect(locked.error.contains("single active consumer"))
    #expect(locked.error.hasSuffix("(a queue with a single active consumer cannot be inspected)\n"))
  }
}
