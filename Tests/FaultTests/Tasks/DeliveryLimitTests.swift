import Foundation
import TestSupport
import Testing

/// Tests that the delivery limit of quorum queues loses no task, and that tasks that never ran are not parked.
///
/// Since RabbitMQ 4.0, a quorum queue by default drops or dead-letters a task that has been requeued 20 times.
@Suite(.live) struct DeliveryLimitTests {
  private func quorumQueue(
    _ tasks: [String], limit: Int? = nil, _ name: String = #function
  ) throws -> String {
    let queue = freshQueue(name)
    let argument = limit.map { ",\"x-delivery-limit\":\($0)" } ?? ""
    try Peer.declare(queue, #"{"x-queue-type":"quorum"\#(argument)}"#)
    try publish(tasks, to: queue)
    return queue
  }

  private func isMissing(_ queue: String) throws -> Bool {
    try Program.workq("declare", "--check", queue).run().status == 78
  }

  @Test(.everyVersion)
  func `parks a task that repeatedly kills its worker, and completes the other tasks`() throws {
    let queue = try quorumQueue(["killer", "innocent 1", "innocent 2", "innocent 3"])
    let script = "read t; [ \"$t\" = killer ] && kill -9 $PPID && sleep 1; echo \"$t\""
    let options = ["--max-attempts", "0", "--prefetch", "5", "--drain"]
    var kills = 0
    var done: [String] = []
    var last: Program.Result
    repeat {
      last = try worker(queue, options, script: script).run()
      done += last.outputLines.filter { $0 != "killer" }
      kills += last.status == 137 ? 1 : 0
    } while last.status == 137 && kills < 40
    #expect(last.status == 1)
    #expect(last.error.contains("its workers died"))
    // Workers record a task's starts after three redeliveries, and allow five unfinished starts. The number of kills
    // varies, because a killed worker may lose an ack.
    #expect((8...13).contains(kills))
    #expect(Set(done) == ["innocent 1", "innocent 2", "innocent 3"])
    let parked = try drain("\(queue).failed", usesGet: false)
    #expect(Set(parked.map(\.text)) == ["killer"])
    let headers = parked.first?.properties["headers"] as? [String: Any]
    #expect(headers?["x-workq-starts"] as? Int == 5)
    // The reason has no number, because the recorded starts are fewer than the deaths that the user has seen.
    #expect(headers?["x-workq-reason"] as? String == "its workers died")
    #expect(headers?["x-workq-attempts"] as? Int == 5)
    #expect(headers?["x-delivery-count"] == nil)
  }

  @Test func `parks only the task that kills its worker, and none that runs beside it`() throws {
    let queue = freshQueue()
    let others = (1...20).map { "\($0)" }
    try publish(["killer"] + others, to: queue)
    let script = "read t; [ \"$t\" = killer ] && kill -9 $PPID && sleep 1; echo \"$t\""
    var kills = 0
    var done = Set<String>()
    var status: Int32 = 137
    while status == 137, kills < 30 {
      let result = try worker(queue, ["-j", "8", "--drain"], script: script).run()
      kills += 1
      status = result.status
      done.formUnion(result.outputLines)
    }
    try expect(drain("\(queue).failed").map(\.text), equals: ["killer"])
    #expect(done.isSuperset(of: others))
  }

  @Test func `a run that the worker has stopped is no sign of a dead worker`() throws {
    let queue = freshQueue()
    try expect(Program.workq("declare", queue).run().status, equals: 0)
    try SeenMessage.put("task", #"{"headers": {"x-workq-starts": 3}}"#, to: queue)
    let worker = try worker(queue, ["--grace", "0s"], script: "echo started >&2; exec sleep 60").start()
    try worker.wait(for: .started)
    worker.signal(SIGTERM)
    try expect(worker.end().status, equals: 0)
    let headers = try drain(queue).first?.properties["headers"] as? [String: Any]
    #expect(headers?["x-workq-starts"] as? Int == 3)
  }

  @Test(.everyVersion) func `loses none of 30 prefetched tasks when the worker is stopped 24 times`() throws {
    let tasks = (1...30).map { "\($0)" }
    let queue = try quorumQueue(tasks)
    for _ in 0..<24 {
      let worker = try worker(queue, ["-v", "--prefetch", "30", "--grace", "50ms"], script: "exec sleep 60")
        .start()
      try worker.waitForStart(of: 1)
      worker.signal(SIGTERM)
      let result = try worker.end()
      #expect(result.status == 0)
    }
    let rest = try worker(queue, ["--drain", "--prefetch", "30"], script: "cat; echo").run()
    #expect(rest.status == 0)
    #expect(rest.outputLines.sorted() == tasks.sorted())
    #expect(try isMissing("\(queue).failed"))
  }

  @Test(.everyVersion, arguments: [["--prefetch", "20"], ["--no-ack"]])
  func `a limit of 2 drops no task that workers return when they stop`(options: [String]) throws {
    let tasks = (1...20).map { "\($0)" }
    let queue = try quorumQueue(tasks, limit: 2)
    var done: Set<String> = []
    for _ in 1...5 {
      let worker = try worker(queue, ["-v"] + options, script: "cat; echo").start()
      try worker.wait(for: .consuming)
      try waitUntil("it has all tasks") { try waiting(in: queue) == 0 }
      worker.signal(SIGTERM)
      done.formUnion(try worker.end().outputLines)
    }
    done.formUnion(try worker(queue, ["--drain"], script: "cat; echo").run().outputLines)
    #expect(done == Set(tasks))
  }

  @Test(.everyVersion)
  func `completes 5 prefetched tasks and parks none when the connection is cut 16 times`() throws {
    let tasks = (1...5).map { "\($0)" }
    let queue = try quorumQueue(tasks)
    let proxy = try FaultProxy(to: .shared)
    defer { proxy.stop() }
    let gate = try TemporaryFile("")
    let script = "read t; while [ -e '\(gate.path)' ]; do sleep 0.1; done; echo $t"
    // With an unlimited prefetch, the worker holds all five tasks, and the duplicates of any task that it was replacing
    // with a copy when the connection was cut.
    let worker = try worker(queue, ["-v", "--prefetch", "0"], script: script)
      .at(Broker.shared.with(url: proxy.url(of: .shared))).start()
    try worker.waitForStart(of: 1)
    for cut in 1...16 {
      proxy.cut()
      try waitUntil("the worker has reconnected \(cut) times") {
        worker.error.ranges(of: "connected again").count >= cut
      }
      try waitUntil("the tasks are delivered") { try waiting(in: queue) == 0 }
    }
    try FileManager.default.removeItem(atPath: gate.path)
    try waitUntil("all are done") { Set(worker.output.split(separator: "\n").map(String.init)) == Set(tasks) }
    try expectEmpty(queue, within: 120)
    worker.signal(SIGTERM)
    let result = try worker.end()
    #expect(result.status == 0)
    #expect(!result.error.contains("parked"))
    #expect(try isMissing("\(queue).failed"))
  }

  @Test(.everyVersion) func `loses no task that is requeued 30 times`() throws {
    let queue = try quorumQueue(["a", "b", "c"])
    let log = try TemporaryFile("")
    let script = "read t; echo $t >> '\(log.path)'; [ $(grep -c $t '\(log.path)') -gt 30 ] && echo $t"
    let options = ["--on-failure", "requeue", "--max-attempts", "0", "--drain"]
    let result = try worker(queue, options, script: script).run()
    #expect(result.status == 0)
    #expect(result.outputLines.sorted() == ["a", "b", "c"])
    try expectEmpty(queue)
    #expect(try isMissing("\(queue).failed"))
  }

  @Test(.everyVersion, arguments: ["classic", "quorum"])
  func `counts the attempts of a task that is requeued`(
    type: String
  ) throws {
    let queue = freshQueue()
    try Peer.declare(queue, #"{"x-queue-type":"\#(type)"}"#)
    try publish(["task"], to: queue)
    let options = ["--on-failure", "requeue", "--max-attempts", "3", "--drain"]
    let result = try worker(queue, options, script: "echo $WORKQ_ATTEMPT; exit 1").run()
    #expect(result.outputLines == ["1", "2", "3"])
    #expect(result.status == 1)
    let parked = try #require(try SeenMessage.take(from: "\(queue).failed"))
    #expect(parked.headers["x-workq-attempts"] as? Int == 3)
  }

  @Test(.everyVersion) func `loses no task when 12 peeks and 12 moves return it to the queue`() throws {
    let tasks = (1...20).map { "\($0)" }
    let queue = try quorumQueue(tasks)
    let other = freshQueue()
    try Peer.declare(other, "{}")
    var notes = ""
    for _ in 0..<12 {
      let look = try Program.workq("peek", "-c", "100", "--json", "-v", queue).run()
      #expect(look.outputLines.count == tasks.count)
      let move = try Program.workq("move", "-v", "--match", "no=one", queue, other).run()
      #expect(move.output == "\(queue) -> \(other): 0 moved, 20 left\n")
      notes += look.error + move.error
    }
    // Only versions before 4.3 count a peek towards the delivery limit, so only there are tasks replaced with copies.
    let isReplaced = try Broker.shared.version < RabbitMQVersion(4, 3)
    #expect(notes.contains("with copies at the end of '\(queue)'") == isReplaced)
    let rest = try worker(queue, ["--drain"], script: "cat; echo").run()
    #expect(rest.outputLines.sorted() == tasks.sorted())
    #expect(rest.status == 0)
  }

  /// The alarm blocks copies, and without copies each peek would count towards RabbitMQ 4.0's delivery limit of 20.
  @Test(.everyVersion) func `looks lose no task during a memory alarm`() throws {
    let broker = try DisposableBroker.get()
    for type in ["classic", "quorum"] {
      let queue = freshQueue(type)
      try expect(Program.workq("declare", queue, "--type", type).at(broker).run().status, equals: 0)
      try expect(Program.workq("publish", "-q", queue, "task").at(broker).run().status, equals: 0)
      try broker.raise(.memory)
      defer { try? broker.clear(.memory) }
      try waitUntil("the alarm is raised") { try broker.evaluate("rabbit_alarm:get_alarms()") != "[]" }
      let look = try Program.workq("peek", queue).at(broker).run()
      let isRefused = try type == "quorum" && broker.version < RabbitMQVersion(4, 3)
      #expect(look.status == (isRefused ? 75 : 0), "\(look.error)")
      #expect(look.error.contains("the broker blocks publishers") == isRefused, "\(look.error)")
      #expect(!look.error.contains("permission"), "\(look.error)")
    }
  }

  /// The broker confirms the first message during an alarm, and a busy broker sends `connection.blocked` only afterwards.
  @Test(
    .everyVersion,
    .enabled(if: try Broker.shared.version < RabbitMQVersion(4, 3), "RabbitMQ 4.3 does not count a peek"))
  func `a peek takes no task during an alarm that the broker has not announced yet`() throws {
    let broker = try DisposableBroker.get()
    let queue = freshQueue()
    try Program.workq("declare", queue, "--type", "quorum").at(broker).succeed()
    try publish(["task"], to: queue, at: broker)
    let proxy = try FaultProxy(to: broker)
    defer { proxy.stop() }
    // The method ids turn `connection.blocked` into `connection.unblocked`, which has no effect on this connection.
    let reason = Array("low on memory".utf8)
    proxy.replaceInAnswers([0, 10, 0, 60, 13] + reason, by: [0, 10, 0, 61, 13] + reason)
    try broker.raise(.memory)
    defer { try? broker.clear(.memory) }
    try waitUntil("the alarm is raised") { try broker.evaluate("rabbit_alarm:get_alarms()") != "[]" }
    let peek = try Program.workq("peek", queue).at(broker.with(url: proxy.url(of: broker))).start()
    try waitUntil("the peek publishes") { proxy.connections == 2 }
    try expectIdle(peek)
    #expect(peek.output == "")
    try broker.clear(.memory)
    let result = try peek.end()
    #expect(result.status == 0, "\(result.error)")
    #expect(result.output.contains("'task'"), "\(result.output)")
  }

  @Test(.everyVersion) func `looks warn of a task that is too large for a copy`() throws {
    let broker = try DisposableBroker.get()
    let queue = freshQueue()
    try expect(Program.workq("declare", queue, "--type", "quorum").at(broker).run().status, equals: 0)
    let body = [UInt8](repeating: 7, count: 100_000)
    try expect(Program.workq("publish", "-q", queue).at(broker).run(input: body).status, equals: 0)
    try broker.setMaxMessageSize(10_000)
    defer { try? broker.setMaxMessageSize(DisposableBroker.largestMessage) }
    let looks = try (1...7).map { _ in try Program.workq("peek", queue).at(broker).run() }
    #expect(looks.map(\.status) == Array(repeating: 0, count: 7))
    let counts = try broker.version < RabbitMQVersion(4, 3)
    // The first peek does not warn, because the task has not been redelivered yet.
    let warnings = looks.map { $0.error.contains("a delivery limit may drop them") }
    #expect(warnings == [false] + Array(repeating: counts, count: 6), "\(looks[6].error)")
    try expect(drain(queue, at: broker).map(\.bytes.count), equals: [body.count])
  }

  @Test(.everyVersion) func `looks at a task that waits for its time do not make it wait again`() throws {
    let queue = freshQueue()
    let delayed = try Program.workq("publish", "-q", queue, "--delay", "1h", "--lines")
      .run(input: Array("looked at\nother\n".utf8))
    try #require(delayed.status == 0, "\(delayed.error)")
    let delays = delayQueue(of: queue, by: .seconds(3600))
    for _ in 1...12 {
      let look = try Program.workq("peek", "-c", "1", delays).run()
      #expect(!look.error.contains("a copy"), "\(look.error)")
    }
    // A copy would start its delay again, and would be behind the other task.
    try expect(drain(delays).map(\.text), equals: ["looked at", "other"])
  }

  @Test(.everyVersion) func `runs a task that was returned often when the user may not publish a copy of it`()
    throws
  {
    let queue = try quorumQueue(["task"])
    let options = ["--on-failure", "requeue", "--max-attempts", "0", "--count", "10"]
    try expect(worker(queue, options, script: "exit 1").run().status, equals: 0)
    try waitUntil("the task is requeued") { try waiting(in: queue) == 1 }
    let user = "reader-\(UUID().uuidString.prefix(8))"
    try Broker.shared.addUser(user, password: "secret", write: "^$")
    defer { try? Broker.shared.deleteUser(user) }
    let reader = Broker.shared.with(
      url: Broker.shared.url.replacing("guest:guest@", with: "\(user):secret@"))
    let result = try worker(queue, ["--drain"], script: "cat; echo").at(reader).run()
    #expect(result.error.contains("cannot replace an often redelivered task with a copy"))
    #expect(result.status == 0)
    #expect(result.output == "task\n")
    try expectEmpty(queue)
  }
}
