import Foundation
import TestSupport
import Testing

/// Tests `workq call` while workers die and connections are lost.
@Suite(.live) struct CallFaultTests {
  @Test func `each of many calls gets its own answer while workers are killed and connections are cut`()
    throws
  {
    let queue = freshQueue()
    let proxy = try FaultProxy(to: .shared)
    defer { proxy.stop() }
    func worker() throws -> RunningProgram {
      try TestSupport.worker(
        queue, ["--reply", "--quiet", "-j", "4"], script: "read x; echo \"answer to $x\""
      ).start()
    }
    var workers = try (0..<3).map { _ in try worker() }
    defer { for worker in workers { worker.signal(SIGKILL) } }
    try waitUntil("the workers consume") { try exists(queue) && consumers(of: queue) == 3 }
    let options = ["--lines", "-j", "50", "--timeout", "2m", "--retry-for", "2m"]
    let caller = try Program.workq(["call", "-q", queue] + options)
      .at(Broker.shared.with(url: proxy.url(of: .shared)))
      .start(input: Array((1...300).map { "\($0)\n" }.joined().utf8))
    for round in 1...6 {
      try waitUntil("answers arrive (\(caller.error))") { caller.output.count { $0 == "\n" } >= round * 40 }
      workers.removeFirst().signal(SIGKILL)
      workers.append(try worker())
      if round.isMultiple(of: 3) { proxy.cut() }
    }
    let result = try caller.end()
    #expect(result.status == 0, "\(result.error)")
    #expect(result.outputLines == (1...300).map { "answer to \($0)" })
  }

  /// The broker refuses the oversized call by closing the channel on which the replies arrive.
  @Test func `calls after one that is too large for the broker are answered`() throws {
    let broker = try DisposableBroker.get()
    let queue = freshQueue()
    let service = try worker(queue, ["--reply", "-j", "4"], script: "sleep 0.5; wc -c").at(broker).start()
    try waitUntil("it consumes") { try exists(queue, at: broker) && consumers(of: queue, at: broker) == 1 }
    let sizes = [1, DisposableBroker.largestMessage, DisposableBroker.largestMessage + 1, 100_000, 2]
    let records = sizes.map { String(repeating: "x", count: $0) }.joined(separator: "\n")
    let call = Program.workq("call", "-q", queue, "--lines").at(broker)
    let result = try call.run(input: Array(records.utf8))
    #expect(result.output == "1\n\(sizes[1])\n\n100000\n2\n", "\(result.error)")
    #expect(
      result.error.contains("record 3: not published: PRECONDITION_FAILED - message size"), "\(result.error)")
    #expect(result.status == 1)
    service.signal(SIGTERM)
    _ = try service.end()
  }

  @Test func `ten thousand calls can be in flight`() throws {
    let queue = freshQueue()
    let script = #"while read -r x; do echo '{"exit_status":0,"body":"'$x'"}' >&3; done"#
    let options = ["--reply", "--quiet", "--resident=lines", "--window", "1000", "--prefetch", "2000"]
    let service = try worker(queue, options, script: script).start()
    defer { service.signal(SIGKILL) }
    try waitUntil("the service consumes") { try exists(queue) && consumers(of: queue) == 1 }
    let input = (1...10_000).map { "\($0)\n" }.joined()
    let caller = Program.workq("call", "-q", queue, "--lines", "-j", "10000", "--timeout", "2m")
    let result = try caller.run(input: Array(input.utf8))
    #expect(result.status == 0, "\(result.error)\(service.error)")
    #expect(result.output == input)
  }

  @Test func `a worker without the right to publish exits with 77, and its task stays`() throws {
    let queue = freshQueue()
    let user = "silent-\(UUID().uuidString.prefix(8))"
    try Broker.shared.addUser(user, password: "secret", write: "^$")
    defer { try? Broker.shared.deleteUser(user) }
    try publish(["x"], to: queue)
    try expect(Program.workq("declare", "\(queue).answers").run().status, equals: 0)
    let task = try Program.workq("publish", "-q", queue, "--reply-to", "\(queue).answers", "y").run()
    #expect(task.status == 0, "\(task.error)")
    let url = Broker.shared.url.replacing("guest:guest@", with: "\(user):secret@")
    let result = try worker(queue, ["--reply", "--drain"], script: "cat").at(Broker.shared.with(url: url))
      .run()
    #expect(result.status == 77, "\(result.error)")
    try waitUntil("the task is back") { try waiting(in: queue) == 1 }
  }
}
