import Foundation
import TestSupport
import Testing

@Suite(.live) struct PublishTests {
  @Test func `publish sends the tutorial's greeting when it has no arguments, stdin or queue name`() throws {
    let host = "greeting-\(UUID().uuidString)"
    try Broker.shared.addVirtualHost(host)
    defer { try? Broker.shared.deleteVirtualHost(host) }
    try expect(Program.workq("publish", "--vhost", host).run().status, equals: 0)
    let peek = try Program.workq("peek", "--vhost", host, "--raw").run()
    #expect(peek.output == "Hello World!")
  }

  @Test func `publish exits with 64 when a queue or exchange is given but no task`() throws {
    let queue = freshQueue()
    var named = Program.workq("publish")
    named.environment["WORKQ_QUEUE"] = queue
    for publish in [named, Program.workq("publish", "-e", "amq.fanout")] {
      let result = try publish.run()
      #expect(result.status == 64)
      #expect(result.output == "")
      #expect(
        result.error == "workq: no task given (type it as words, or pass it on stdin; see --help)\n")
    }
    try expect(exists(queue), equals: false)
  }

  @Test func `a full queue behind an exchange gives the others no task twice`() throws {
    let full = freshQueue("full")
    let other = freshQueue("other")
    let key = UUID().uuidString
    let limit = ["--type", "classic", "--max-length", "1", "--overflow", "reject-publish"]
    try Program.workq(["declare", full, "--bind", "amq.direct:\(key)"] + limit).succeed()
    try Program.workq("declare", other, "--bind", "amq.direct:\(key)").succeed()
    for status in [0, 75] as [Int32] {
      let publish = Program.workq("publish", "-e", "amq.direct", "--routing-key", key, "x")
      try expect(publish.run().status, equals: status)
    }
    try expectWaiting(in: other, equals: 2)
  }

  @Test func `publish prints the task it sent on a terminal unless --quiet is given`() throws {
    let queue = try emptyQueue()
    let publish = try Program.workq("publish", "-q", queue, "it's", "a\nlist").inTerminal().run()
    #expect(publish.output.hasSuffix(#" [x] Sent "it's a\nlist""# + " to \(queue)\r\n"), "\(publish.output)")
    #expect(publish.status == 0)
    let long = String(repeating: "x", count: 1000)
    let shortened = try Program.workq("publish", "-q", queue, long).inTerminal().run()
    #expect(
      shortened.output == " [x] Sent '\(long.prefix(32))…\(long.suffix(65))' (1,000 bytes) to \(queue)\r\n")
    let quiet = try Program.workq("publish", "--quiet", "-q", queue, "x").inTerminal().run()
    #expect(quiet.output == "")
    #expect(quiet.status == 0)
  }

  @Test(arguments: [
    Array(0...255), [0xff, 0xfe, 0x2e], [UInt8](repeating: 0x61, count: 1_000_000),
    [UInt8](repeating: 0x62, count: 2 * (131_072 - 8)),
  ])
  func `publish sends stdin as one task unchanged`(body: [UInt8]) throws {
    let queue = freshQueue()
    try expect(Program.workq("publish", "-q", queue).run(input: body).status, equals: 0)
    try expect(Peer.amqp("get", "-q", queue).run().outputBytes, equals: body)
  }

  @Test(arguments: [[], ["-f", "-"]])
  func `publish exits with 65 and sends nothing when stdin is empty`(options: [String]) throws {
    let queue = freshQueue()
    let publish = try Program.workq(["publish", "-q", queue] + options).run(input: [])
    #expect(publish.status == 65)
    #expect(publish.error.hasPrefix("workq: nothing was published: stdin is empty"), "\(publish.error)")
    #expect(publish.error.split(separator: "\n").count == 1)
    try expect(exists(queue), equals: false)
  }

  @Test func `publish works with closed stdin, stdout and stderr when the task is an argument`() throws {
    let queue = freshQueue()
    let shell = Program(
      "/bin/sh", ["-c", "exec \"$0\" publish -q \"$1\" word <&- >&- 2>&-", TestEnvironment.binary, queue])
    try expect(shell.run().status, equals: 0)
    try expect(Peer.amqp("get", "-q", queue).run().output, equals: "word")
  }

  @Test func `publish sends its arguments as one task, even if not UTF-8, and prints nothing`() throws {
    let queue = try emptyQueue()
    let script = "exec \"$0\" publish -q \"$1\" \"$(printf 'K\\344se\\377')\" x"
    let publish = try shell(script, queue).run()
    #expect(publish.status == 0)
    #expect(publish.output == "")
    #expect(publish.error == "")
    try expect(
      Peer.amqp("get", "-q", queue).run().outputBytes, equals: [0x4b, 0xe4, 0x73, 0x65, 0xff, 0x20, 0x78])
  }

  @Test func `a parameter of another program is ignored in AMQP_URL, and refused in WORKQ_URL`() throws {
    let script = #"exec env -i "$3=$2?socket_timeout=5&channel_max=0" "$0" publish -v -q "$1" x"#
    let shared = try shell(script, freshQueue(), Broker.shared.url, "AMQP_URL").run()
    #expect(shared.status == 0)
    #expect(shared.error.contains("the URL's parameter 'socket_timeout' has no effect"), "\(shared.error)")
    let own = try shell(script, freshQueue(), Broker.shared.url, "WORKQ_URL").run()
    #expect(own.status == 64)
    #expect(own.error.contains("its parameter 'socket_timeout' is unknown"), "\(own.error)")
  }

  @Test func `publish declares a missing queue as durable and sends the task to it`() throws {
    let queue = freshQueue()
    let publish = try Program.workq("publish", "-v", "-q", queue, "x").run()
    #expect(publish.status == 0)
    #expect(publish.error.contains("does not exist; declaring it"))
    try expect(Program.workq("declare", "--durable", queue).run().status, equals: 0)
    try expectWaiting(in: queue, equals: 1)
  }

  @Test(arguments: [
    #"{"x-queue-type": "quorum"}"#, #"{"x-message-ttl": 600000, "x-max-length": 5, "x-max-priority": 3}"#,
  ])
  func `publish uses an existing queue with other arguments`(arguments: String) throws {
    let queue = freshQueue()
    try Peer.declare(queue, arguments)
    let publish = try Program.workq("publish", "-q", queue, "x").run()
    #expect(publish.status == 0)
    #expect(publish.error == "")
    try waitUntil("the task is in '\(queue)'") { try waiting(in: queue) == 1 }
  }

  @Test func `publish sends persistent tasks with a message id, or transient ones with --transient`() throws {
    let queue = freshQueue()
    let json = try Program.workq("publish", "--json", "-q", queue, "one").run()
    try expect(Program.workq("publish", "--transient", "-q", queue, "two").run().status, equals: 0)
    let result = try #require(
      try JSONSerialization.jsonObject(with: Data(json.outputBytes)) as? [String: Any])
    #expect(result["event"] as? String == "published")
    #expect(result["queue"] as? String == queue)
    #expect(result["bytes"] as? Int == 3)
    let id = try #require(result["message_id"] as? String)
    #expect(UUID(uuidString: id) != nil)
    let tasks = try drain(queue)
    #expect(tasks.first?.id == id)
    #expect(tasks.map { $0.properties["delivery_mode"] as? Int } == [2, 1])
  }

  /// The first round trip pipelines the protocol header, the login and the task, and the second closes the connection.
  @Test func `publish sends a task with one round trip to the broker, and ends with another`() throws {
    let queue = try emptyQueue()
    let scratch = try ScratchDirectory()
    let trace = "\(scratch.path)/trace"
    let arguments = ["-o", trace, "-e", "trace=network", TestEnvironment.binary]
    let strace = Program("/usr/bin/strace", arguments + ["publish", "-q", queue, "counted"])
    try #require(try strace.run().status == 0)
    let lines = try String(contentsOfFile: trace, encoding: .utf8).split(separator: "\n")
    // From the protocol header on, a receive that follows a send is a round trip.
    let start = try #require(lines.firstIndex { $0.contains("\"AMQP") })
    var waits = 0
    var hasSent = false
    for line in lines[start...] {
      if line.hasPrefix("send") { hasSent = true }
      if line.hasPrefix("recv") && !line.contains(" = -1 ") && hasSent {
        waits += 1
        hasSent = false
      }
    }
    #expect(waits == 2, "\(lines[start...].joined(separator: "\n"))")
    try expectWaiting(in: queue, equals: 1)
  }
}
