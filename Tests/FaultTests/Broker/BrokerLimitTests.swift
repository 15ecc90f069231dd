import Foundation
import TestSupport
import Testing

/// Workers and control requests on a broker that has reached its limit of connections or queues.
@Suite(.live, .long) final class BrokerLimitTests {
  private let host: OwnVirtualHost

  init() throws {
    host = try OwnVirtualHost()
    try host.workq("declare", "q").succeed()
  }

  private func limit(_ what: String, to number: Int) throws {
    try Broker.shared.limit(virtualHost: host.name, what, to: number)
  }

  private func waitForConnections(_ count: Int) throws {
    try waitUntil("there are \(count) connections") {
      try Broker.shared.connectionCount(in: host.name) == count
    }
  }

  /// Starts a worker, and returns when the worker has a control queue and no other connection than that of its tasks.
  private func startListeningWorker(script: String) throws -> RunningProgram {
    var program = worker("q", script: script).at(host.broker)
    // The connection for the registry opens at the same moment as the control queue.
    program.environment["WORKQ_QUEUE_LIST"] = "off"
    let worker = try program.start()
    try waitUntil("the worker has a control queue") {
      try Broker.shared.queueTypes(in: host.name).keys.contains { $0.hasPrefix("q.worker.") }
    }
    try waitForConnections(1)
    return worker
  }

  @Test func `an idle worker gives up all connections but one, and opens them again when it needs them`()
    throws
  {
    let worker = try worker("q", ["--retry-delay", "100ms"], script: "[ $WORKQ_ATTEMPT = 2 ] && cat").at(
      host.broker
    )
    .start()
    try host.workq("publish", "-q", "q", "--wait", "a").succeed()
    try host.workq("ps", "q").succeed()
    try waitForConnections(1)
    try host.workq("publish", "-q", "q", "--wait", "b").succeed()
    #expect(worker.output == "ab")
    #expect(!worker.error.contains("cannot"), "\(worker.error)")
  }

  @Test func `a worker says that it cannot report a task, and reports it when a connection is free`() throws {
    let gate = try NamedPipe()
    let worker = try startListeningWorker(script: "echo running; read line <'\(gate.path)'")
    let publish = try host.workq("publish", "-q", "q", "--wait", "a").start()
    try worker.waitForOutput("running")
    try limit("max-connections", to: 1)
    try gate.write("end\n")
    try worker.waitForError(
      "cannot report finished tasks to 'publish --wait', which may count them as lost: NOT_ALLOWED")
    try limit("max-connections", to: -1)
    try expect(publish.end().status, equals: 0)
  }

  @Test(arguments: [false, true])
  func `pause does not vouch for a worker that has no connection for its answer`(isForced: Bool) throws {
    // A quorum queue would still count the paused worker as a consumer.
    try replaceByClassicQueue("q", at: host.broker)
    try publish(["a"], to: "q", at: host.broker)
    let worker = try startListeningWorker(script: "echo running; exec sleep 600")
    try worker.waitForOutput("running")
    try limit("max-connections", to: 2)
    let options = isForced ? ["--force"] : []
    let result = try Program.workq(["pause", "q"] + options + ["--", "echo", "ran"]).at(host.broker).run()
    #expect(result.status == (isForced ? 0 : 75))
    #expect(result.output == (isForced ? "ran\n" : ""))
    let consequence = isForced ? " (--force)" : ", and may still run tasks"
    #expect(result.error.containsWhole("1 consumer has not answered\(consequence)"), "\(result.error)")
    try worker.waitForError("cannot answer ps, cancel, pause and wait: NOT_ALLOWED")
  }

  @Test func `pause runs its command after a consumer has exited without an answer`() throws {
    let worker = try worker("q", ["--no-control"], script: "cat").at(host.broker).start()
    try waitUntil("the worker consumes") { try consumers(of: "q", at: host.broker) == 1 }
    let pause = try host.workq("pause", "q", "--", "echo", "ran").start()
    try waitUntil("the first request is published") {
      try exists("q.worker.0", at: host.broker) && waiting(in: "q.worker.0", at: host.broker) == 1
    }
    worker.signal(SIGKILL)
    try expect(pause.end().output, equals: "ran\n")
  }

  @Test func `pause does not advise permissions at a limit of queues`() throws {
    try limit("max-queues", to: 1)
    let result = try host.workq("pause", "q", "--", "true").succeed()
    #expect(result.error.contains("queue limit in vhost"), "\(result.error)")
    #expect(!result.error.contains("permit"), "\(result.error)")
  }

  @Test(.everyVersion) func `a worker answers once the broker allows its control queue`() throws {
    try limit("max-queues", to: 1)
    let worker = try worker("q", script: "cat").at(host.broker).start()
    try worker.waitForError("ps, cancel, pause and wait do not reach this worker: PRECONDITION_FAILED")
    try limit("max-queues", to: -1)
    try worker.waitForError("ps, cancel, pause and wait reach this worker now")
    try waitUntil("the worker answers") { try host.workq("ps", "q").run().error.containsWhole("1 worker on") }
  }

  /// The broker samples the unacked tasks of its channels, until the source is empty.
  @Test(arguments: [["move", "q.failed", "q"], ["retry", "q"]])
  func `moving a whole queue keeps at most 500 tasks unacked`(arguments: [String]) throws {
    // The statistics of a quorum queue are seconds old.
    try classicQueue("q.failed", at: host.broker)
    try publish((1...5000).map { "\($0)" }, to: "q.failed", at: host.broker)
    let key = "{peak, <<\"\(host.name)\">>}"
    try Broker.shared.evaluate(
      """
      {ok, Q} = rabbit_amqqueue:lookup({resource, <<"\(host.name)">>, queue, <<"q.failed">>}),
      spawn(fun() -> (fun Sample(Peak) ->
        case rabbit_amqqueue:info(Q, [messages, messages_unacknowledged]) of
          [{_, 0}, _] -> persistent_term:put(\(key), Peak);
          [_, {_, Unacked}] -> Sample(max(Peak, Unacked))
        end end)(0) end), ok
      """)
    try expect(
      Program.workq(arguments).at(host.broker).succeed().output, equals: "q.failed -> q: 5000 moved\n")
    var peak: Int?
    try waitUntil("the samples have ended") {
      peak = Int(try Broker.shared.evaluate("persistent_term:get(\(key), none)"))
      return peak != nil
    }
    #expect((1...500).contains(peak ?? 0), "\(peak ?? 0)")
  }

  @Test func `--if-empty deletes a queue during an alarm with the user's only connection`() throws {
    let broker = try DisposableBroker.get()
    let queue = freshQueue()
    try Peer.declare(queue, "{}", at: broker)
    try broker.forUser { user in
      try broker.limit(user: #require(URLComponents(string: user.url)?.user), "max-connections", to: 1)
      try broker.raise(.memory)
      defer { try? broker.clear(.memory) }
      try Program.workq("purge", queue, "--delete", "--if-empty", "--force").at(user).succeed()
    }
    try #expect(!exists(queue, at: broker))
  }

  @Test func `--if-empty does not fill a limit of connections during an alarm`() throws {
    let broker = try DisposableBroker.get()
    let queue = freshQueue()
    try Peer.declare(queue, "{}", at: broker)
    let consumer = try Peer.exclusiveConsumer(of: queue, at: broker)
    defer { withExtendedLifetime(consumer) {} }
    try broker.forUser { user in
      try broker.limit(user: #require(URLComponents(string: user.url)?.user), "max-connections", to: 3)
      try broker.raise(.memory)
      defer { try? broker.clear(.memory) }
      try Program.workq("purge", queue, "--delete", "--if-empty", "--force").at(user).succeed()
    }
    try #expect(!exists(queue, at: broker))
  }
}
