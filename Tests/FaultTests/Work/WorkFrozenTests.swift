import Foundation
import TestSupport
import Testing

/// Tests that a worker keeps serving its tasks while the broker does not respond on one of its connections.
@Suite(.live) struct WorkFrozenTests {
  /// Number of frames from the broker that pass before the connection freezes.
  enum Point: Int, CaseIterable, CustomTestStringConvertible {
    case logIn = 0
    /// After the frames of the login and `channel.open-ok`.
    case declare = 4

    var testDescription: String { "\(self)" }
  }

  /// Without heartbeats and with these timeouts, a blocking wait for the broker would outlast the test.
  private static let options = [
    "--heartbeat", "0", "--connect-timeout", "10m", "--retry-delay", "1h", "-j", "2", "--prefetch", "10",
  ]
  private static let script = """
    read -r task; case $task in fail) exit 1 ;; *) echo begun; exec sleep 600 ;; esac
    """

  private func start(_ proxy: FaultProxy, _ queue: String, at broker: Broker = .shared, timeout: String)
    throws -> RunningProgram
  {
    try worker(queue, Self.options + ["--timeout", timeout], script: Self.script)
      .at(broker.with(url: proxy.url(of: broker))).start()
  }

  /// A work queue and its retry queue for one hour.
  ///
  /// The proxy identifies connections by their order, and a worker that creates a queue opens one more to flush it.
  private func queueWithRetryQueue(in host: OwnVirtualHost) throws -> String {
    let queue = try host.unregisteredQueue()
    try host.workq("declare", retryQueue(of: queue, after: .seconds(3600))).succeed()
    return queue
  }

  /// Waits until the worker prints `text` on stderr, and expects that its request to the broker had not timed out
  /// before.
  ///
  /// On an open connection, a request times out after 30 s.
  private func expectMeanwhile(_ text: String, _ worker: RunningProgram) throws {
    try worker.waitForError(text)
    let before = worker.error.split(separator: text).first ?? ""
    #expect(!before.contains("no answer in time"), "\(worker.error)")
  }

  /// Expects SIGTERM to stop the worker although the broker does not respond.
  private func expectStop(_ worker: RunningProgram) throws {
    worker.signal(SIGTERM)
    try expectMeanwhile("stopping", worker)
    try expect(worker.end().status, equals: 0)
  }

  @Test(arguments: Point.allCases)
  func `timeouts and signals take effect while the retry connection is not answered`(point: Point) throws {
    let host = try OwnVirtualHost()
    let proxy = try FaultProxy(to: .shared)
    defer { proxy.stop() }
    let queue = try host.unregisteredQueue()
    proxy.freeze(2, after: point.rawValue, .frame)
    let worker = try start(proxy, queue, at: host.broker, timeout: "2s")
    try worker.wait(for: .consuming)
    try publish(["fail"], to: queue, at: host.broker)
    try waitUntil("the second connection is frozen") { proxy.hasFrozen }
    try publish(["slow"], to: queue, at: host.broker)
    try expectMeanwhile("timed out after", worker)
    try expectStop(worker)
  }

  @Test func `--count waits until a task is parked although the first retry connection freezes`() throws {
    let host = try OwnVirtualHost()
    let proxy = try FaultProxy(to: .shared)
    defer { proxy.stop() }
    let queue = try host.unregisteredQueue()
    try publish(["a"], to: queue, at: host.broker)
    proxy.freeze(2, after: 0, .frame)
    let options = ["--connect-timeout", "7s", "--count", "1", "--on-failure", "park"]
    let result = try worker(queue, options, script: "read -r t; exit 1")
      .at(Broker.shared.with(url: proxy.url(of: host.broker))).run()
    #expect(result.status == 1, "\(result.error)")
    try expectWaiting(in: "\(queue).failed", at: host.broker, equals: 1)
  }

  @Test func `timeouts and signals take effect while a reconnect is not answered`() throws {
    let host = try OwnVirtualHost()
    let proxy = try FaultProxy(to: .shared)
    defer { proxy.stop() }
    let queue = try host.unregisteredQueue()
    proxy.freeze(2, after: 0, .frame)
    let worker = try start(proxy, queue, at: host.broker, timeout: "5s")
    try worker.wait(for: .consuming)
    try publish(["slow", "last"], to: queue, at: host.broker)
    try waitUntil("both have started") { worker.output.split(separator: "\n").count { $0 == "begun" } == 2 }
    proxy.cut(only: 1)
    try waitUntil("the reconnect is frozen") { proxy.hasFrozen }
    try expectMeanwhile("timed out after", worker)
    worker.signal(SIGTERM)
    try worker.wait(for: .stopping)
    worker.signal(SIGTERM)
    _ = try worker.end()
  }

  // MARK: The consumer's connection

  /// The request that the worker sends on its open connection while a command runs.
  enum Request: CaseIterable, CustomTestStringConvertible {
    case cancel
    case consumeAgain

    var testDescription: String { "\(self)" }
  }

  /// The number of frames from the broker until the worker consumes.
  ///
  /// They are the responses to the login, to the check whether the queue is paused, to `queue.declare`, `basic.qos` and
  /// `basic.consume`, and to the `channel.open` before the last two.
  private static let framesUntilConsuming = 9
  /// Number of frames of a delivery with a short body.
  private static let framesOfTask = 3

  /// A quorum queue, on which RabbitMQ 4.3 accepts a consumer timeout.
  ///
  /// On another queue type the worker has to send a second request.
  private func quorumQueue(_ purpose: String = #function) throws -> String {
    let queue = freshQueue(purpose)
    try expect(Program.workq("declare", "--type", "quorum", queue).run().status, equals: 0)
    return queue
  }

  @Test(arguments: Request.allCases)
  func `timeouts and signals take effect while a request is not answered`(request: Request) throws {
    let proxy = try FaultProxy(to: .shared)
    defer { proxy.stop() }
    let queue = try quorumQueue()
    try publish(["slow"], to: queue)
    var frames = Self.framesUntilConsuming + Self.framesOfTask
    // Let the broker's `basic.cancel` pass, after which the worker consumes again.
    if request == .consumeAgain { frames += 1 }
    proxy.freeze(1, after: frames, .frame)
    let bounds = request == .cancel ? ["--count", "1"] : []
    let worker = try worker(
      queue, ["--heartbeat", "0", "--timeout", "2s", "--retry-delay", "1h"] + bounds,
      script: "echo begun; exec sleep 600"
    ).at(Broker.shared.with(url: proxy.url(of: .shared))).start()
    try worker.waitForOutput("begun")
    if request == .consumeAgain { _ = try Peer.delete(queue) }
    try expectMeanwhile("timed out after", worker)
    #expect(!worker.error.contains("workq: connection lost"), "\(worker.error)")
    try expectImmediateStop(worker)
  }

  @Test func `a second signal stops the worker while a passive declare is not answered`() throws {
    let proxy = try FaultProxy(to: .shared)
    defer { proxy.stop() }
    let queue = try quorumQueue()
    proxy.freeze(1, after: Self.framesUntilConsuming, .frame)
    let worker = try worker(queue, ["--heartbeat", "0", "--drain"], script: "true")
      .at(Broker.shared.with(url: proxy.url(of: .shared))).start()
    try waitUntil("the passive declare is not answered") { proxy.hasFrozen }
    worker.signal(SIGTERM)
    // The unanswered passive declare does not delay the shutdown.
    try expectMeanwhile("stopping", worker)
    try expectImmediateStop(worker)
  }

  /// Expects the worker to exit on a second SIGTERM, although it would wait up to 30 s for a response.
  ///
  /// The signal is repeated, because two pending signals may merge into one.
  private func expectImmediateStop(_ worker: RunningProgram) throws {
    try waitUntil("the worker exits (so far: \(worker.error))", within: 25) {
      worker.signal(SIGTERM)
      return !worker.isRunning
    }
    try expect(worker.end().status, equals: 143)
  }

  @Test func `says that the broker has not confirmed the last results, and exits with 75`() throws {
    let proxy = try FaultProxy(to: .shared)
    defer { proxy.stop() }
    let queue = freshQueue()
    try publish(["a", "b"], to: queue)
    let worker = try worker(queue, ["--heartbeat", "0"], script: "cat; echo; sleep 1")
      .at(Broker.shared.with(url: proxy.url(of: .shared))).start()
    try worker.waitForOutput("b")
    proxy.mute(1)
    worker.signal(SIGTERM)
    try worker.waitForError("for the broker to confirm the last results")
    proxy.cut()
    let result = try worker.end()
    #expect(result.status == 75, "\(result.error)")
    #expect(result.error.contains("and may redeliver their tasks"), "\(result.error)")
  }

  /// How a worker learns that it has lost the connection on which it sent its last ack.
  enum Silence: CaseIterable {
    case unansweredPassiveDeclare
    case missedHeartbeats
    /// A worker with a run limit, which sends no request after its ack, loses the connection.
    case resetAfterAck
    /// The connection is cut before the task ends, and the task has no id by which its redelivery could be recognised.
    case resetDuringAnonymousTask
  }

  @Test(.long, arguments: Silence.allCases)
  func `a worker that is stopped after its last result was lost exits with 75`(silence: Silence) throws {
    let proxy = try FaultProxy(to: .shared)
    defer { proxy.stop() }
    let queue = try emptyQueue()
    let gate = try NamedPipe()
    try SeenMessage.put("a", "{}", to: queue)
    let options =
      switch silence {
      case .missedHeartbeats: ["--heartbeat", "2"]
      case .resetAfterAck: ["--heartbeat", "0", "--max-time", "1h"]
      case .unansweredPassiveDeclare, .resetDuringAnonymousTask: ["--heartbeat", "0", "--drain"]
      }
    let worker = try worker(queue, options + ["--verbose"], script: "cat; echo; read y <'\(gate.path)'")
      .at(Broker.shared.with(url: proxy.url(of: .shared))).start()
    try worker.waitForOutput("a")
    proxy.refuse(true)
    if silence == .resetDuringAnonymousTask {
      proxy.cut()
      try worker.wait(for: .connectionLost)
    } else {
      proxy.mute(1)
    }
    try gate.write("end\n")
    try worker.wait(for: .done("[1] a"))
    if silence == .resetAfterAck { proxy.cut() }
    try worker.wait(for: .connectionLost)
    worker.signal(SIGTERM)
    let result = try worker.end()
    #expect(result.status == 75, "\(result.error)")
    #expect(result.error.contains("and may redeliver their tasks"), "\(result.error)")
  }

  @Test func `the last results arrive when the broker goes on after a while`() throws {
    let broker = try DisposableBroker.get()
    let queue = freshQueue()
    try publish(["a"], to: queue, at: broker)
    let options = ["--drain", "--max-time", "4s", "--heartbeat", "0"]
    let worker = try worker(queue, options, script: "cat; echo; sleep 1").at(broker).start()
    try worker.waitForOutput("a")
    try broker.freeze()
    try worker.waitForError("for the broker to confirm the last results")
    try broker.thaw()
    let result = try worker.end()
    #expect(result.status == 0, "\(result.error)")
    try expectEmpty(queue, at: broker)
  }

  @Test func `a running task keeps its result although the broker is away for longer than --retry-for`()
    throws
  {
    let proxy = try FaultProxy(to: .shared)
    defer { proxy.stop() }
    let queue = freshQueue()
    let gate = try NamedPipe()
    try publish(["a"], to: queue)
    let worker = try worker(queue, ["--retry-for", "1s"], script: "cat; echo; read y <'\(gate.path)'")
      .at(Broker.shared.with(url: proxy.url(of: .shared))).start()
    try worker.waitForOutput("a\n")
    proxy.refuse(true)
    proxy.cut()
    let end = Date.now + 2
    try waitUntil("its time is over") { Date.now > end }
    proxy.refuse(false)
    try worker.wait(for: .reconnected)
    try gate.write("\n")
    try expectEmpty(queue, within: 120)
    try waitUntil("the worker consumes") { try consumers(of: queue) == 1 }
    worker.signal(SIGTERM)
    let result = try worker.end()
    #expect(result.status == 0, "\(result.error)")
    #expect(result.output == "a\n")
  }

  @Test func `a task that was acknowledged when it started does not hold up the stop`() throws {
    let proxy = try FaultProxy(to: .shared)
    defer { proxy.stop() }
    let queue = freshQueue()
    try publish(["a"], to: queue)
    let worker = try worker(queue, ["--heartbeat", "0", "--no-ack"], script: "cat; echo; sleep 1")
      .at(Broker.shared.with(url: proxy.url(of: .shared))).start()
    try worker.waitForOutput("a")
    proxy.mute(1)
    worker.signal(SIGTERM)
    let result = try worker.end()
    #expect(result.status == 0, "\(result.error)")
    #expect(!result.error.contains("confirm"), "\(result.error)")
  }

  @Test func `works and stops although the list of queues does not answer`() throws {
    let host = try OwnVirtualHost()
    let proxy = try FaultProxy(to: .shared)
    defer { proxy.stop() }
    let queue = try queueWithRetryQueue(in: host)
    proxy.freeze(3, after: 0, .frame)
    let worker = try worker(
      queue, ["--retry-delay", "1h"], script: "read -r t; [ $t = good ] && echo $t"
    ).at(Broker.shared.with(url: proxy.url(of: host.broker))).start()
    try publish(["bad"], to: queue, at: host.broker)
    try waitUntil("the list is frozen") { proxy.hasFrozen }
    try publish(["good"], to: queue, at: host.broker)
    try worker.waitForOutput("good")
    worker.signal(SIGTERM)
    let result = try worker.end()
    #expect(result.status == 0, "\(result.error)")
  }

  @Test func `runs and acknowledges tasks while a retry connection's reconnect is not answered`() throws {
    let host = try OwnVirtualHost()
    let proxy = try FaultProxy(to: .shared)
    defer { proxy.stop() }
    let queue = try queueWithRetryQueue(in: host)
    // The reconnect is the fourth connection, because the third is for the queue registry.
    proxy.freeze(4, after: 0, .frame)
    // A task whose retry is not published takes half of the prefetch of two. The last task is delivered when
    // the task before it is acknowledged.
    let worker = try worker(
      queue, ["--heartbeat", "3s", "--connect-timeout", "1h", "--retry-delay", "1h", "--prefetch", "2"],
      script: "read -r t; case $t in fail) exit 1 ;; slow) sleep 6 ;; esac; echo $t"
    ).at(Broker.shared.with(url: proxy.url(of: host.broker))).start()
    try worker.wait(for: .consuming)
    try publish(["fail"], to: queue, at: host.broker)
    // Once the retry is scheduled, the original task is acked and no longer counts against the prefetch.
    try worker.waitForState("1 scheduled for retry")
    proxy.cut(only: 2)
    try publish(["fail"], to: queue, at: host.broker)
    try waitUntil("the reconnect is frozen") { proxy.hasFrozen }
    try publish(["slow", "last"], to: queue, at: host.broker)
    try worker.waitForOutput("last")
    #expect(!worker.error.contains("connection lost"), "\(worker.error)")
    #expect(proxy.connections == 4)
    try expectImmediateStop(worker)
  }
}
