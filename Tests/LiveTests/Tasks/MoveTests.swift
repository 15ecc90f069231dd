import Foundation
import TestSupport
import Testing

@Suite(.live) struct MoveTests {
  private func queues(_ tasks: Int, _ sourceOptions: String..., target: [String] = []) throws -> (
    String, String
  ) {
    let source = freshQueue()
    let goal = freshQueue()
    try expect(Program.workq(["declare", source] + sourceOptions).run().status, equals: 0)
    try expect(Program.workq(["declare", goal] + target).run().status, equals: 0)
    try fill(source, tasks)
    return (source, goal)
  }

  /// Publishes the tasks "0", "1", …; every third has the header "kind: a".
  private func fill(_ queue: String, _ count: Int) throws {
    let lines = (0..<count).map { number in
      let headers = #"{"n": \#(number), "kind": "\#(number % 3 == 0 ? "a" : "b")"}"#
      return #"{"body": "\#(number)", "headers": \#(headers)}"# + "\n"
    }
    try Program.workq("publish", "-q", queue, "--jsonl").succeed(input: Array(lines.joined().utf8))
    try waitUntil("the tasks are waiting") { try waiting(in: queue) == count }
  }

  @Test func `a name of 1.0 stands only for the queue with that name`() throws {
    let queue = try emptyQueue()
    let old = "\(queue).retry.10000"
    let new = "\(queue).retry.10000ms"
    try publish(["new"], to: new)
    try expect(Program.workq("move", old, queue).run().status, equals: 78)
    try publish(["old"], to: old)
    try Program.workq("move", old, queue).succeed()
    try expect(drain(queue).map(\.text), equals: ["old"])
    try expectWaiting(in: new, equals: 1)
  }

  @Test(.everyVersion, arguments: [("quorum", "classic"), ("classic", "quorum")])
  func `moves all waiting tasks in order`(from: String, to: String) throws {
    let (source, target) = try queues(300, "--type", from, target: ["--type", to])
    let move = try Program.workq("move", source, target).run()
    #expect(move.status == 0)
    #expect(move.output == "\(source) -> \(target): 300 moved\n")
    #expect(move.error == "")
    try expectEmpty(source, within: 120)
    try expect(bodies(target), equals: (0..<300).map(String.init))
  }

  @Test func `moves all tasks when the broker first reports an empty queue`() throws {
    let (source, target) = try queues(2, "--type", "quorum")
    let proxy = try FaultProxy(to: .shared)
    defer { proxy.stop() }
    // queue.declare-ok: the name, two waiting tasks, no consumer.
    let start: [UInt8] = [0, 50, 0, 11, UInt8(source.utf8.count)] + source.utf8 + [0, 0, 0]
    proxy.replaceInAnswers(start + [2], by: start + [0])
    let broker = Broker.shared.with(url: proxy.url(of: .shared))
    let move = try Program.workq("move", source, target).at(broker).run()
    #expect(move.status == 0, "\(move.error)")
    #expect(move.output == "\(source) -> \(target): 2 moved\n")
    #expect(move.error == "")
    try expect(bodies(target), equals: ["0", "1"])
  }

  /// The second false status answers the count after the first delivery, when the broker has a task and a consumer.
  @Test(arguments: [1, Int.max])
  func `does not believe a second report of an empty queue`(times: Int) throws {
    let (source, target) = try queues(2, "--type", "quorum")
    let proxy = try FaultProxy(to: .shared)
    defer { proxy.stop() }
    func declareOk(tasks: UInt8, consumers: UInt8) -> [UInt8] {
      [0, 50, 0, 11, UInt8(source.utf8.count)] + source.utf8 + [0, 0, 0, tasks, 0, 0, 0, consumers]
    }
    let empty = declareOk(tasks: 0, consumers: 0)
    proxy.replaceInAnswers(declareOk(tasks: 2, consumers: 0), by: empty)
    proxy.replaceInAnswers(declareOk(tasks: 1, consumers: 1), by: empty, times: times)
    let move = try Program.workq("move", source, target).at(.shared.with(url: proxy.url(of: .shared))).run()
    if times == 1 {
      #expect(move.status == 0, "\(move.error)")
      try expect(bodies(target), equals: ["0", "1"])
    } else {
      #expect(move.status == 75, "\(move.error)")
      #expect(move.error.contains("the broker cannot count its tasks"), "\(move.error)")
      try waitUntil("both tasks are back") { try waiting(in: source) == 2 }
    }
  }

  @Test func `moves tasks to a stream, and refuses a stream or single active consumer as source`() throws {
    let (source, stream) = try queues(3, target: ["--type", "stream"])
    #expect(try Program.workq("move", source, stream).run().output.hasSuffix(" 3 moved\n"))
    let back = try Program.workq("move", stream, source).run()
    #expect(back.status == 78)
    #expect(back.error.contains("basic.get not supported by stream queues"))
    let (single, target) = try queues(0, "--type", "quorum", "--single-active-consumer")
    try expect(Program.workq("move", single, target).run().status, equals: 78)
  }

  @Test func `keeps properties but no x-death and user id, and attempts only with --keep-attempts`() throws {
    let (source, target) = try queues(0)
    let options = [
      "-H", "mine=kept", "-H", "x-workq-attempts:=5", "-H", "x-workq-reason=broken", "-H", "x-death=old",
      "--priority", "4", "--ttl", "1h", "--type", "t", "--user-id", "guest", "--transient", "--message-id",
      "7",
    ]
    for _ in 1...2 {
      try expect(Program.workq(["publish", "-q", source] + options + ["body"]).run().status, equals: 0)
    }
    try expect(Program.workq("move", "-c", "1", source, target).run().status, equals: 0)
    let fresh = try Program.workq("peek", target).run().output
    for line in [
      "header mine    kept", "priority       4", "expires after  3600000 ms", "type           t",
      "delivery mode  transient", "message id     7",
    ] {
      #expect(fresh.contains("  \(line)\n"), "\(fresh)")
    }
    for text in ["attempts", "broken", "x-death", "user id"] { #expect(!fresh.contains(text), "\(fresh)") }
    try expect(Program.workq("purge", "--force", target).run().status, equals: 0)
    try expect(Program.workq("move", "--keep-attempts", source, target).run().status, equals: 0)
    let tried = try Program.workq("peek", target).run().output
    #expect(tried.containsWhole("attempts        5"))
    #expect(tried.contains("broken"))
    #expect(!tried.contains("x-death"))
  }

  @Test func `moves at most as many tasks as --count allows`() throws {
    let (source, target) = try queues(10)
    let move = try Program.workq("move", "--json", "-c", "4", source, target).run()
    #expect(move.output == #"{"from":"\#(source)","left":6,"moved":4,"to":"\#(target)"}"# + "\n")
    try expect(bodies(source), equals: (4..<10).map(String.init))
    try expect(bodies(target), equals: ["0", "1", "2", "3"])
    #expect(try Program.workq("move", "-c", "100", source, target).run().output.hasSuffix(" 6 moved\n"))
    #expect(try Program.workq("move", source, target).run().output.hasSuffix(" 0 moved\n"))
  }

  @Test(.everyVersion, arguments: ["classic", "quorum"])
  func `moves only matching tasks and keeps the order of the others`(type: String) throws {
    let (source, target) = try queues(300, "--type", type)
    let some = try Program.workq("move", "--match", "kind=a", "-c", "10", source, target).run()
    #expect(some.status == 0)
    if type == "classic" { #expect(some.error == "") }
    try expect(bodies(target), equals: (0..<10).map { "\($0 * 3)" })
    try expect(bodies(source), equals: (0..<300).filter { $0 % 3 != 0 || $0 >= 30 }.map(String.init))
    let rest = try Program.workq("move", "--match", "kind=a", source, target).run()
    #expect(rest.output == "\(source) -> \(target): 90 moved, 200 left\n")
    try expect(bodies(source), equals: (0..<300).filter { $0 % 3 != 0 }.map(String.init))
    let both = try Program.workq("move", "--match", "kind=b", "--match", "n:=7", source, target).run()
    #expect(both.output.hasSuffix(" 1 moved, 199 left\n"))
    try expect(bodies(target).last, equals: "7")
  }

  /// The old name of a retry queue stands for both the old and the new queue only as the source of a move.
  @Test func `moves tasks to a queue with the name of a former retry queue, and only there`() throws {
    let base = freshQueue()
    let old = "\(base).retry.10000"
    let new = "\(base).retry.10000ms"
    _ = try Program.workq("declare", base, old, new).succeed()
    try publish(["1"], to: base)
    try publish(["2"], to: new)
    let move = try Program.workq("move", base, old).run()
    #expect(move.output == "\(base) -> \(old): 1 moved\n")
    try expectWaiting(in: old, equals: 1)
    try expectWaiting(in: new, equals: 1)
  }

  @Test func `exits with 78 when the source or the target does not exist`() throws {
    let source = try queues(1).0
    let missing = freshQueue()
    for queues in [[source, missing], [missing, source]] {
      let move = try Program.workq(["move"] + queues).run()
      #expect(move.status == 78)
      #expect(move.error.contains("'\(missing)': there is no such queue"))
    }
    try expectWaiting(in: source, equals: 1)
  }

  /// The source has more tasks than the first consumers of `move` prefetch.
  @Test func `stops when the target is full, and counts the rest, which stays in the source`() throws {
    let (source, target) = try queues(3000, target: ["--max-length", "5", "--overflow", "reject-publish"])
    let move = try Program.workq("move", "--json", source, target).run()
    #expect(move.status == 3)
    #expect(move.error.contains("refused a task: the queue is full"))
    let moved = try waiting(in: target)
    let counts = #""left":\#(3000 - moved),"moved":\#(moved),"#
    #expect(move.outputLines.first?.contains(counts) == true, "\(move.output)")
    #expect(moved >= 5)
    #expect(Set(try bodies(source) + bodies(target)) == Set((0..<3000).map(String.init)))
    let none = try Program.workq("move", source, target).run()
    #expect(none.status == 75)
    #expect(none.output.containsWhole("0 moved"))
    try expectWaiting(in: source, equals: 3000 - moved)
  }

  @Test func `shows the number of moved tasks on a terminal`() throws {
    let (source, target) = try queues(200)
    let move = try Program.workq("move", source, target).inTerminal().run()
    #expect(move.status == 0)
    #expect(move.output.contains(" of 200 moved"))
    #expect(move.output.hasSuffix("\u{1b}[J\(source) -> \(target): 200 moved\r\n"))
  }

  @Test(.everyVersion) func `returns tasks beyond the limit to the queue in order`() throws {
    let (source, target) = try queues(300, "--type", "quorum")
    // The move is repeated, because cancelling a consumer with a task in flight reorders only about one move in 60.
    for _ in 1...10 {
      try expect(Program.workq("move", "-c", "20", source, target).run().status, equals: 0)
    }
    try expect(bodies(source), equals: (200..<300).map(String.init))
    try expect(bodies(target), equals: (0..<200).map(String.init))
  }

  /// A quorum queue puts requeued tasks behind the tasks that were requeued earlier.
  @Test(.everyVersion) func `keeps the order of a queue that was looked at`() throws {
    let (source, target) = try queues(1100, "--type", "quorum")
    try expect(bodies(source).count, equals: 1100)
    try expect(Program.workq("move", "-c", "60", source, target).run().status, equals: 0)
    try expect(bodies(source), equals: (60..<1100).map(String.init))
  }

  /// The tasks that do not match have been peeked at, so up to RabbitMQ 4.2 the move replaces them with copies.
  @Test(.everyVersion) func `doubles no task when the target refuses one of those that match`() throws {
    let source = freshQueue()
    let full = freshQueue("full")
    try Peer.declare(full, #"{"x-max-length": 0, "x-overflow": "reject-publish"}"#)
    try expect(Program.workq("declare", source, "--type", "quorum").run().status, equals: 0)
    try fill(source, 12)
    try expect(bodies(source).count, equals: 12)
    let move = try Program.workq("move", "--match", "n:=11", source, full).run()
    #expect(move.status == 75, "\(move.error)")
    try waitUntil("all are back") { try waiting(in: source) >= 12 }
    try expect(Set(bodies(source)).count, equals: 12)
    try expect(waiting(in: source), equals: 12)
  }

  @Test(.everyVersion) func `loses no task of a quorum queue when it is killed at any moment`() throws {
    let (source, target) = try queues(1200, "--type", "quorum")
    for step in 0..<8 {
      let move = Program(
        "/bin/sh",
        [
          "-c", "timeout -s KILL \(0.01 + 0.01 * Double(step)) \"$0\" move --match kind=a \"$1\" \"$2\"",
          TestEnvironment.binary, source, target,
        ])
      _ = try move.run()
    }
    // The ready count is not exact. An often redelivered task is in the source twice if the process was killed between
    // the confirm of its copy and the ack of the original.
    try waitUntil("all matching tasks are moved") {
      let move = try Program.workq("move", "--match", "kind=a", source, target).run()
      return try move.output.contains(": 0 moved, ") && Set(bodies(source)).count == 800
    }
    try expect(Set(bodies(source)), equals: Set((0..<1200).filter { $0 % 3 != 0 }.map(String.init)))
    try expect(Set(bodies(target)), equals: Set((0..<400).map { "\($0 * 3)" }))
  }
}
