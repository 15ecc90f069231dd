import Foundation
import TestSupport
import Testing

/// Tests that `ps`, `cancel` and `pause` reach all their workers, including workers that start or reconnect meanwhile.
@Suite(.live) struct ControlReachTests {
  private let queue: String
  private let other: String

  init() throws {
    queue = try emptyQueue("reach")
    other = try emptyQueue("other")
  }

  private func waitForAnswer(_ queue: String) throws {
    try waitUntil("it answers") { try Program.workq("ps", queue).run().error.containsWhole("1 worker") }
  }

  /// The status of a queue then takes longer than the time between two pause requests.
  @Test func `pause starts its command over a network with a round trip of 200 ms`() throws {
    let worker = try worker(queue, [], script: "true").start()
    try waitForAnswer(queue)
    let proxy = try FaultProxy(to: .shared)
    defer { proxy.stop() }
    proxy.set(.slow(0.1))
    let result = try Program.workq("pause", queue, "--url", proxy.url(of: .shared), "--", "echo", "started")
      .succeed()
    #expect(result.output == "started\n")
    try worker.wait(for: .paused)
  }

  @Test(.slow, .everyVersion)
  func `workers that start during a pause, for one task or a drain, wait for its end`()
    throws
  {
    let gate = try NamedPipe()
    let third = try emptyQueue("third")
    let command = ["--", "sh", "-c", "echo begins; read y <'\(gate.path)'"]
    let pause = try Program.workq(["pause", queue, other, third] + command).start()
    try pause.waitForOutput("begins")
    let workers = try [(queue, ["--drain"]), (other, ["--count", "1"]), (third, ["--no-control"])].map {
      try publish(["a", "b"], to: $0)
      return try worker($0, $1, script: "cat; echo").start()
    }
    for worker in workers { try worker.wait(for: .paused) }
    try expectWaiting(in: queue, equals: 2)
    #expect(workers.map(\.output) == ["", "", ""])
    try gate.write("\n")
    try expect(pause.end().status, equals: 0)
    try expect(workers[0].end().output, equals: "a\nb\n")
    try expect(workers[1].end().output, equals: "a\n")
    try workers[2].waitForOutput("a\nb\n")
  }

  @Test(.everyVersion) func `a worker whose own queue a clean-up has deleted answers again`() throws {
    let worker = try worker(queue, script: "cat").start()
    try waitForAnswer(queue)
    let name = try #require(Broker.shared.queues().first { $0.hasPrefix("\(queue).worker.") })
    try Broker.shared.evaluate(
      """
      {ok, Q} = rabbit_amqqueue:lookup({resource, <<"/">>, queue, <<"\(name)">>}),
      rabbit_amqqueue:delete(Q, false, false, <<"tests">>)
      """)
    try waitUntil("another one is there") {
      try Broker.shared.queues().contains { $0.hasPrefix("\(queue).worker.") && $0 != name }
    }
    try waitForAnswer(queue)
    #expect(worker.isRunning)
  }

  @Test func `cancel needs no queue, and fails for a task that only waits`() throws {
    let id = "cancel-\(queue)"
    try Program.workq("publish", "-q", other, "--message-id", id, "x").succeed()
    let waits = try Program.workq("cancel", other, id).run()
    #expect(waits.status == 1)
    #expect(waits.error.contains("no worker of '\(other)' has a task '\(id)'"), "\(waits.error)")
    let worker = try worker(queue, ["--also", other], script: "sleep 600").start()
    try waitUntil("it runs") { try Program.workq("ps", other).run().output.contains("cancel-") }
    let result = try Program.workq("cancel", id).run()
    #expect(result.output.hasPrefix("\(id): cancelled and parked"), "\(result.error)")
    #expect(worker.isRunning)
  }

  /// Both tasks are running while `cancel` sends its requests, and its user has no permission to declare the queues.
  ///
  /// The test runs alone, because `cancel` waits only 300 ms for the second worker's reply.
  @Test(.alone) func `cancel refuses the beginning of ids in several queues, and stops nothing`() throws {
    let start = String(UUID().uuidString.prefix(7))
    let rest = "-0000-4a3f-8cd0-f93884e511c0"
    let user = "visitor-\(start)"
    for (queue, letter) in [(queue, "a"), (other, "b")] {
      try Program.workq("publish", "-q", queue, "--message-id", "\(start)\(letter)\(rest)", "x").succeed()
    }
    let workers = try [queue, other].map { try worker($0, script: "sleep 600").start() }
    for queue in [queue, other] { try waitForAnswer(queue) }
    try Broker.shared.addUser(user, password: "secret", configure: "^$")
    defer { try? Broker.shared.deleteUser(user) }
    let visitor = Broker.shared.with(url: Broker.shared.url.replacing("guest:guest", with: "\(user):secret"))
    let result = try Program.workq("cancel", start).at(visitor).run()
    #expect(result.status == 64)
    #expect(result.error.contains("tasks of several queues have ids that begin"), "\(result.error)")
    #expect(workers.filter(\.isRunning).count == 2)
    try #expect(Program.workq("ps", queue).run().output.contains(start))
  }

  @Test func `Ctrl-C is for the command of pause, however often it comes`() throws {
    let terminal = try Tmux(columns: 90, rows: 20)
    let script = "trap 'echo canceled' INT; echo begins; cat; cat; cat; echo ends"
    try terminal.type("$WORKQ pause \(queue) -- sh -c \"\(script)\"")
    try terminal.waitFor("the command") { $0.contains("\nbegins\n") }
    for count in 1...3 {
      try terminal.press("C-c")
      try terminal.waitFor("the command's answer") { $0.ranges(of: "canceled\n").count == count }
    }
    try terminal.waitFor("the command's end") { $0.contains("\nends\n") }
  }

  @Test func `the command of a worker uses no other broker by mistake`() throws {
    try publish(["a", "b"], to: queue)
    let script = "AMQP_URL=amqp://127.0.0.1:1 '\(TestEnvironment.binary)' publish -q '\(other)' x"
    let result = try worker(queue, ["--drain", "--max-attempts", "1", "--output", "grouped"], script: script)
      .run()
    #expect(
      result.error.contains("cannot use 127.0.0.1:1/, from AMQP_URL: this is the command of a worker at "),
      "\(result.error)")
    #expect(result.error.containsWhole("2 tasks failed: exit status 64; "), "\(result.error)")
  }

  /// The test runs alone, because `ps` waits only a second for the answer.
  @Test(.alone) func `ps shows only one worker, by its host, its number or that of its command`() throws {
    let worker = try worker(queue, script: "sleep 60").start()
    try waitForAnswer(queue)
    var name = [CChar](repeating: 0, count: 256)
    gethostname(&name, 255)
    let host = String(decoding: name.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self)
    try publish(["1"], to: queue)
    var command: String?
    try waitUntil("a command runs") {
      command = try Program.workq("ps", queue).run().output.split(separator: "\n").dropFirst().first?
        .split(separator: " ").dropFirst(2).first.map(String.init)
      return command != nil
    }
    let names = [host, "\(host):\(worker.pid)", "\(worker.pid)", command ?? ""]
    for (name, status) in names.map({ ($0, 0) }) + [("nobody", 1), ("1", 1)] as [(String, Int32)] {
      try expect(Program.workq("ps", queue, "--worker", name).run().status, equals: status)
    }
    #expect(worker.isRunning)
  }

  @Test(arguments: [["ps", "--all-queues"], ["cancel", "some-id"]])
  func `a request to all workers that the user may not send is an error`(arguments: [String]) throws {
    let result = try Broker.shared.forUser(write: "^$") { try Program.workq(arguments).at($0).run() }
    #expect(result.status == 77)
    #expect(result.error.contains("cannot ask all workers: ACCESS_REFUSED"), "\(result.error)")
  }
}
