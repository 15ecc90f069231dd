import Foundation
import TestSupport
import Testing

/// Tests how retry, delay and failed queues are declared, depending on the broker's features and the user's
/// permissions.
@Suite(.live) struct DeclaredQueueTests {
  private let queue = freshQueue("waiting")

  // MARK: The failed queue

  /// In an ordinary quorum queue, RabbitMQ 4 drops a task that has been requeued 20 times.
  @Test(.everyVersion) func `peeking at the failed queue 22 times loses no task and keeps the order`() throws
  {
    try publish(["1", "2", "3"], to: queue)
    let park = ["--count", "3", "--on-failure", "park"]
    try expect(worker(queue, park, script: "exit 1").run().status, equals: 1)
    let failed = "\(queue).failed"
    for _ in 1...22 { try expect(bodies(failed), equals: ["1", "2", "3"]) }
    try expect(drain(failed).map(\.text), equals: ["1", "2", "3"])
  }

  @Test func `the worker parks a task in an existing failed queue that has other properties`() throws {
    let failed = "\(queue).failed"
    try Peer.declare(failed, #"{"x-max-length": 7}"#)
    try publish(["task"], to: queue)
    try expect(
      worker(queue, ["--count", "1", "--on-failure", "park"], script: "exit 1").run().status, equals: 1)
    try expectWaiting(in: failed, equals: 1)
  }

  // MARK: Brokers without quorum queues

  /// Up to RabbitMQ 3.11 quorum queues are a feature flag; later versions always have them.
  private static func hasFeatureFlag() throws -> Bool {
    try Broker.shared.version < RabbitMQVersion(3, 12)
  }

  @Test(
    .slow, .everyVersion,
    .enabled(if: try hasFeatureFlag(), "RabbitMQ 3.12 and later always have quorum queues"))
  func `uses classic queues and reports it with -v when the broker has no quorum queues`() throws {
    let broker = try Broker.start { directory in
      let settings = "[{rabbit, [{forced_feature_flags_on_init, []}]}]."
      try settings.write(toFile: "\(directory)/advanced.config", atomically: true, encoding: .utf8)
    }
    defer { try? broker.stop() }
    let publish = try Program.workq("publish", "-v", "--delay", "300ms", "-q", queue, "task").at(broker).run()
    #expect(publish.status == 0, "\(publish.error)")
    #expect(publish.error.contains("using a classic queue"), "\(publish.error)")
    let options = ["--count", "2", "--max-attempts", "2", "--retry-delay", "300ms"]
    let work = try worker(queue, options, script: "exit 1").at(broker).run()
    #expect(work.error.containsWhole("0 done, 1 parked; "), "\(work.error)")
    #expect(!work.error.contains("classic"), "\(work.error)")
    let types = try broker.queueTypes()
    let names = [
      delayQueue(of: queue, by: .milliseconds(300)), retryQueue(of: queue, after: .milliseconds(300)),
      "\(queue).failed",
    ]
    for name in names { #expect(types[name] == "classic", "\(types)") }
  }

  @Test func `the worker uses an existing classic retry queue when the broker has quorum queues`() throws {
    let retry = retryQueue(of: queue, after: .milliseconds(300))
    let arguments = """
      {"x-queue-type": "classic", "x-message-ttl": 300, "x-dead-letter-exchange": "",
       "x-dead-letter-routing-key": "\(queue)"}
      """
    try Peer.declare(retry, arguments)
    try publish(["task"], to: queue)
    let options = ["--count", "2", "--max-attempts", "2", "--retry-delay", "300ms"]
    let result = try worker(queue, options, script: "exit 1").run()
    #expect(result.error.containsWhole("0 done, 1 parked; "), "\(result.error)")
  }

  // MARK: Permissions

  /// A user that may configure and read the queues of this pattern, and write to the default exchange.
  private func user(_ pattern: String) throws -> Broker {
    let name = freshQueue("user")
    try Broker.shared.addUser(
      name, password: "secret", configure: pattern, write: #"^amq\.default$"#, read: pattern)
    return Broker.shared.with(url: "amqp://\(name):secret@127.0.0.1:\(Broker.shared.port)/%2f")
  }

  @Test(.everyVersion)
  func `without the permission for a delay queue, its name is reported and no task is lost`() throws {
    let user = try user(#"^\#(queue)(\.failed|\.(retry|delay)\.[0-9]+)?$"#)
    let delayed = try Program.workq("publish", "--delay", "300ms", "-q", queue, "task").at(user).run()
    #expect(delayed.status == 77, "\(delayed.error)")
    #expect(delayed.error.contains("'\(queue).delay.300ms."), "\(delayed.error)")
    try Program.workq("publish", "-q", queue, "task").at(user).succeed()
    let worker = try worker(queue, ["--retry-delay", "300ms"], script: "exit 1").at(user).start()
    try worker.waitForError("'\(queue).retry.300ms'")
    worker.signal(SIGTERM)
    _ = try worker.end()
    try expectWaiting(in: queue, equals: 1)
    try expect(
      Broker.shared.queues().filter { $0.hasPrefix("\(queue).") && $0.hasSuffix(".300") }, equals: [])
  }

  /// The pattern is the one in the manual.
  @Test(.everyVersion) func `the permissions in the manual suffice for delayed, retried and parked tasks`()
    throws
  {
    let user = try user(
      #"^\#(queue)(\.failed|\.retry\.[0-9]+ms|\.delay\.[0-9]+ms(\.[0-9]{4}w[0-9]{2})?)?$"#)
    let publish = try Program.workq("publish", "--delay", "300ms", "-q", queue, "task").at(user).run()
    #expect(publish.status == 0, "\(publish.error)")
    try expect(publish.error, equals: "workq: \(Broker.shared.reportOfNewQueue(queue))\n")
    let options = ["--count", "2", "--max-attempts", "2", "--retry-delay", "300ms"]
    let work = try worker(queue, options, script: "exit 1").at(user).run()
    #expect(work.error.containsWhole("0 done, 1 parked; "), "\(work.error)")
  }

  // MARK: Status

  /// The broker logs each passive declare of a missing queue, and monitoring runs `status` every minute.
  @Test func `status with a limit adds no lines about missing queues to the broker's log`() throws {
    try Peer.declare(queue, "{}")
    try expect(Program.workq("status", "--max-waiting", "1", queue).run().status, equals: 0)
    try expect(Program.workq("status", "\(queue).last").run().status, equals: 78)
    func errors(_ name: String) throws -> Int {
      try Broker.shared.logLines(with: "no queue '\(name)").count
    }
    try waitUntil("the last look is in the log") { try errors("\(queue).last'") >= 1 }
    try expect(errors("\(queue)'"), equals: 0)
    try expect(errors("\(queue).failed'"), equals: 0)
    try expect(errors("\(queue).retry"), equals: 0)
  }

  /// The broker logs a warning for each client that exits without waiting for its connection to close.
  @Test func `ordinary commands leave no warning in the broker's log`() throws {
    let host = "log-\(queue)"
    try Broker.shared.addVirtualHost(host)
    defer { try? Broker.shared.deleteVirtualHost(host) }
    for task in 1...5 { _ = try Program.workq("publish", "--vhost", host, "\(task)").succeed() }
    _ = try Program.workq("work", "--vhost", host, "--drain", "--", "true").succeed()
    _ = try Program.workq("status", "--vhost", host).succeed()
    func ends() throws -> [String] {
      try Broker.shared.logLines(with: "vhost: '\(host)'").filter { $0.contains("closing AMQP connection") }
    }
    try waitUntil("all ends are in the log") { try ends().count >= 7 }
    try expect(ends().filter { !$0.contains("[info]") }, equals: [])
  }
}
