import Foundation
import TestSupport
import Testing

/// The output and exit codes of `workq declare`.
@Suite(.live) struct DeclareBasicsTests {
  private func publish(_ count: Int, to queue: String) throws {
    try TestSupport.publish((0..<count).map { "task \($0)" }, to: queue)
  }

  @Test func `declare creates a missing queue as durable and prints its tasks and consumers`() throws {
    let queue = freshQueue()
    let declare = try Program.workq("declare", queue).run()
    #expect(declare.status == 0)
    #expect(declare.error == "")
    #expect(declare.output == "\(queue): 0 waiting, 0 consumers\n")
    try expect(Program.workq("declare", "--durable", queue).run().status, equals: 0)
    try publish(2, to: queue)
    try expect(Program.workq("declare", queue).run().output, equals: "\(queue): 2 waiting, 0 consumers\n")
  }

  @Test func `declare uses --queue or WORKQ_QUEUE when its arguments name no queue`() throws {
    let queue = freshQueue()
    #expect(try Program.workq("declare", "-q", queue).run().output.hasPrefix("\(queue): "))
    var program = Program.workq("declare", "--check")
    program.environment["WORKQ_QUEUE"] = queue
    #expect(try program.run().output.hasPrefix("\(queue): "))
  }

  @Test func `declare --check creates nothing and exits with 78 when a queue is missing`() throws {
    let here = freshQueue()
    let missing = freshQueue()
    try expect(Program.workq("declare", here).run().status, equals: 0)
    for _ in 0..<2 {
      let check = try Program.workq("declare", "--check", here, missing).run()
      #expect(check.status == 78)
      #expect(check.output == "\(here): 0 waiting, 0 consumers\n")
      #expect(check.error == "workq: 127.0.0.1:\(Broker.shared.port)/: no such queue: '\(missing)'\n")
    }
  }

  @Test func `declare --json prints one object per queue`() throws {
    let first = freshQueue()
    let second = freshQueue()
    try expect(Program.workq("declare", first).run().status, equals: 0)
    let declare = try Program.workq("declare", "--json", first, second).run()
    let objects = try declare.outputLines.map { line in
      try #require(try JSONSerialization.jsonObject(with: Data(line.utf8)) as? [String: Any])
    }
    #expect(objects.map { $0["queue"] as? String } == [first, second])
    #expect(objects.map { $0["waiting"] as? Int } == [0, 0])
    #expect(objects.map { $0["consumers"] as? Int } == [0, 0])
    #expect(objects.map { $0["created"] as? Bool } == [false, true])
  }

  /// The 406 error is explained: the property, the requested value and the broker's value.
  @Test func `declare exits with 78 and lists the difference when a queue has another property`() throws {
    let queue = freshQueue()
    try expect(Program.workq("declare", queue).run().status, equals: 0)
    let declare = try Program.workq("declare", "--transient", queue).run()
    #expect(declare.status == 78)
    #expect(declare.output == "")
    #expect(declare.error.contains("queue '\(queue)' exists with other properties"))
    #expect(declare.error.contains("its --durable is 'true'"), "\(declare.error)")
  }

  @Test func `one consumer is singular only at a terminal`() throws {
    let queue = try emptyQueue("singular")
    let worker = try worker(queue, script: "cat").start()
    let declare = Program.workq("declare", queue)
    try waitUntil("the worker consumes") { try declare.succeed().output.hasSuffix(" 1 consumers\n") }
    try expect(declare.inTerminal().succeed().output, equals: "\(queue): 0 waiting, 1 consumer\r\n")
    #expect(worker.isRunning)
  }

  @Test func `a binding without a key is shown with an empty key`() throws {
    let result = try Program.workq("declare", "q", "--bind", "amq.fanout").run()
    #expect(result.status == 64)
    #expect(result.error.contains("use EXCHANGE:KEY, or 'amq.fanout:' for an empty key"), "\(result.error)")
  }
}
