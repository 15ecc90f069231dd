import Foundation
import TestSupport
import Testing

/// Workers whose failed queue has a length limit, from a policy that workq cannot see.
@Suite(.live) final class FullFailedQueueTests {
  private static let types = ["classic", "quorum"]
  private static let warning = "'q.failed' is full or unavailable, so failed tasks wait in retry queues"
  private let host: OwnVirtualHost

  init() throws { host = try OwnVirtualHost() }

  private func limit(_ pattern: String, to length: Int, overflow: String? = nil) throws {
    let overflowKey = overflow.map { #", "overflow": "\#($0)""# } ?? ""
    try Broker.shared.setPolicy(
      "limit", #"{"max-length": \#(length)\#(overflowKey)}"#, for: pattern, priority: 0, in: host.name)
  }

  /// Returns a drain that prints each task that it runs, and parks all but "good".
  private func drain(_ options: String...) -> Program {
    worker("q", ["--drain", "--quiet"] + options, script: "read t; echo $t; [ $t = good ] || exit 65")
      .at(host.broker)
  }

  private func count(in queue: String) throws -> Int {
    try host.workq("peek", queue, "--count", "all", "--json").succeed().outputLines.count
  }

  /// Runs 20 bad tasks and a good one, of which the failed queue takes about five.
  private func overfill(type: String = "quorum") throws -> Program.Result {
    try limit(#"^q[.]failed$"#, to: 5)
    try host.sh("workq declare q --type \(type); { seq 20; echo good; } | workq publish --lines -q q")
    return try drain("--wait-for-retries").run()
  }

  @Test(.everyVersion, arguments: types)
  func `a full failed queue drops no task, holds up no task, and fails the drain`(type: String) throws {
    let result = try overfill(type: type)
    #expect(result.status == 1)
    #expect(result.outputLines == (1...20).map(String.init) + ["good"])
    #expect(result.error.ranges(of: Self.warning).count == 1, "\(result.error)")
    let parkedCount = try count(in: "q.failed")
    #expect(result.error.containsWhole("\(20 - parkedCount) waiting to be parked"), "\(result.error)")
    try expect(count(in: "q.retry.10000ms"), equals: 20 - parkedCount)
    let next = try drain().run()
    #expect([1, 75].contains(next.status), "\(next.error)")
    #expect(next.output == "")
  }

  @Test(.everyVersion, .slow, arguments: types)
  func `a task is parked without another run when there is room, and keeps its failure`(type: String) throws {
    _ = try overfill(type: type)
    try limit(#"^q[.]failed$"#, to: 100)
    let result = try drain("--wait-for-retries", "--rate", "1/h").run()
    #expect(result.status == 1)
    #expect(result.output == "")
    for _ in 1...20 {
      let parked = try #require(try SeenMessage.take(from: "q.failed", at: host.broker))
      #expect(parked.headers["x-workq-exit-status"] as? Int == 65)
      #expect(parked.headers["x-workq-attempts"] as? Int == 1)
      #expect(parked.headers["x-workq-parking-postponed"] == nil)
    }
    try drain().succeed()
  }

  @Test func `retry --now runs the waiting tasks again, like the parked ones`() throws {
    try limit(#"^q[.]failed$"#, to: 1)
    try host.sh("seq 5 | workq publish --lines -q q")
    _ = try worker("q", ["--drain", "--max-attempts", "1", "--retry-delay", "1h"], script: "false")
      .at(host.broker).run()
    try host.workq("retry", "q", "--now").succeed()
    let result = try worker("q", ["--drain", "--max-attempts", "1"], script: "echo $WORKQ_ATTEMPT")
      .at(host.broker).succeed()
    #expect(result.outputLines == Array(repeating: "1", count: 5))
  }

  @Test func `publish --wait and cancel learn of a task that waits to be parked`() throws {
    try Peer.declare("q.failed", #"{"x-max-length":0,"x-overflow":"reject-publish"}"#, at: host.broker)
    let script = "read t; echo $t; [ $t = bad ] && exit 65; exec sleep 600"
    let worker = try worker("q", script: script).at(host.broker).start()
    let publisher = try host.workq("publish", "--wait", "-q", "q", "bad").run()
    #expect(publisher.status == 1)
    #expect(publisher.error.contains("exit status 65"), "\(publisher.error)")
    try host.workq("publish", "-q", "q", "--message-id", "long-task", "long").succeed()
    try worker.waitForOutput("long\n")
    try waitUntil("the worker answers") { try host.workq("ps", "q").run().output.contains("long") }
    let cancel = try host.workq("cancel", "q", "--id", "long-task").succeed()
    #expect(cancel.output.contains("waiting for room in its failed queue"), "\(cancel.output)")
  }

  @Test(.slow) func `a task waits twice as long each time, and a later drain does not wait without end`()
    throws
  {
    _ = try overfill()
    let waitingCount = try 20 - count(in: "q.failed")
    // A drain that has postponed one task does not wait for the others to become due.
    try waitUntil("all tasks are due", within: 60) { try waiting(in: "q", at: host.broker) == waitingCount }
    let result = try drain("--wait-for-retries").run()
    #expect(result.status == 1)
    #expect(result.output == "")
    #expect(result.error.contains(Self.warning), "\(result.error)")
    try expect(count(in: "q.retry.20000ms"), equals: waitingCount)
  }

  @Test(.everyVersion) func `a policy with drop-head lets old failures fall out`() throws {
    try limit(#"^q[.]failed$"#, to: 2, overflow: "drop-head")
    try host.sh("seq 5 | workq publish --lines -q q")
    let result = try drain().run()
    #expect(result.error.containsWhole("5 parked"), "\(result.error)")
    try expect(count(in: "q.failed"), equals: 2)
  }

  @Test func `a task stays in its work queue if the user may not create a retry queue`() throws {
    try Peer.declare("q.failed", #"{"x-max-length":0,"x-overflow":"reject-publish"}"#, at: host.broker)
    try publish(["bad"], to: "q", at: host.broker)
    try host.withUser(configure: #"^q([.]failed)?$"#, write: ".*", read: ".*") { user in
      let worker = try worker("q", ["--count", "1"], script: "exit 65").at(user).start()
      try worker.waitForError("could not publish the copy of task 1 to 'q.failed'")
      try Peer.delete("q.failed", at: host.broker)
      let result = try worker.end()
      #expect(result.error.containsWhole("1 parked"), "\(result.error)")
    }
  }

  @Test(.everyVersion) func `declare names the type that a worker's failed queue needs`() throws {
    try publish(["bad"], to: "q", at: host.broker)
    _ = try drain().run()
    let result = try host.workq("declare", "q.failed", "--durable").run()
    let needsType = try Broker.shared.defaultWorkQueueType != "quorum"
    #expect(needsType ? result.error.contains("add --type quorum") : result.status == 0, "\(result.error)")
    try host.workq("declare", "q.failed", "--durable", "--type", "quorum").succeed()
  }

  @Test(.everyVersion) func `the queue of --dead-letter refuses tasks, too`() throws {
    try host.workq("declare", "q", "--type", "quorum", "--dead-letter=dead").succeed()
    let limit = try Broker.shared.version >= RabbitMQVersion(4, 0) ? #""x-delivery-limit":-1,"# : ""
    try Peer.declare(
      "dead", #"{"x-queue-type":"quorum",\#(limit)"x-overflow":"reject-publish"}"#, at: host.broker)
  }

  @Test(.everyVersion, arguments: ["q.failed", "lost"])
  func `declare accepts a failed queue with and without reject-publish`(name: String) throws {
    let hasLimit = try Broker.shared.version >= RabbitMQVersion(4, 0)
    let declare = "workq declare \(name) --type quorum\(hasLimit ? " --arg x-delivery-limit:=-1" : "")"
    try host.sh(
      "workq publish -q q a; workq work q --drain --failed-queue \(name) -- sh -c 'exit 65' || \(declare)")
    try Peer.delete(name, at: host.broker)
    let limit = hasLimit ? #","x-delivery-limit":-1"# : ""
    try Peer.declare(name, #"{"x-queue-type":"quorum"\#(limit)}"#, at: host.broker)
    try host.sh(declare)
  }

  @Test(.everyVersion) func `declare --recreate gives the failed queue of an earlier release its safeguard`()
    throws
  {
    let limit = try Broker.shared.version >= RabbitMQVersion(4, 0) ? #","x-delivery-limit":-1"# : ""
    try Peer.declare("q.failed", #"{"x-queue-type":"quorum"\#(limit)}"#, at: host.broker)
    let recreate = "workq declare q.failed --type quorum --recreate --force"
    let result = try host.sh("workq publish -q q.failed a; \(recreate); \(recreate)")
    let counts = "1 waiting, 0 consumers"
    #expect(
      result.outputLines.suffix(2) == ["q.failed: recreated, \(counts)", "q.failed: unchanged, \(counts)"])
    let arguments = #"{"x-queue-type":"quorum","x-overflow":"reject-publish"\#(limit)}"#
    try Peer.declare("q.failed", arguments, at: host.broker)
  }
}
