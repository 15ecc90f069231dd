import TestSupport
import Testing

/// Tests other programs' queues whose names look like those of retry and delay queues.
@Suite(.live, .everyVersion) struct ForeignQueueTests {
  private static let queue = "x.retry.60000ms"
  private static let saved = #"{"body":"a","delivery":{"state":"scheduled"}}"#
  private let host: OwnVirtualHost

  init() throws { host = try OwnVirtualHost() }

  private func expirations(in queue: String) throws -> [String?] {
    try drain(queue, at: host.broker).map { $0.properties["expiration"] as? String }
  }

  @Test(arguments: [
    (queue, "{}"), (queue, #"{"x-expires": 3600000}"#), (queue, #"{"x-message-ttl": 86400000}"#),
    (queue, #"{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "other"}"#),
    (String(repeating: "x", count: 230) + queue, "{}"),
    ("x.delay.60000ms.2020w10", #"{"x-expires": 3600000}"#),
  ])
  func `tasks get no expiration but --ttl, and no other queue is created`(queue: String, arguments: String)
    throws
  {
    try Peer.declare(queue, arguments, at: host.broker)
    try host.sh(
      """
      workq publish -q \(queue) spooled --spool=spool --url amqp://127.0.0.1:1
      workq publish -q \(queue) plain --spool=spool; workq publish -q \(queue) short --ttl 1h
      """)
    try expect(expirations(in: queue), equals: [nil, nil, "3600000"])
    try expect(host.broker.queueTypes(in: host.name), equals: [queue: "classic"])
  }

  @Test func `neither a missing permission, a saved record nor a worker adds an expiration`() throws {
    try Peer.declare(Self.queue, #"{"x-message-ttl": 86400000}"#, at: host.broker)
    try host.withUser(configure: "^$", write: ".*", read: ".*") { user in
      try host.sh("workq publish -q \(Self.queue) a", as: user)
    }
    try host.sh(
      """
      echo '\(Self.saved)' | workq publish --jsonl -q \(Self.queue)
      workq publish -q q a; workq work q -c 1 --on-failure park --failed-queue \(Self.queue) -- false || [ $? = 1 ]
      """)
    try expect(expirations(in: Self.queue), equals: [nil, nil, nil])
  }

  @Test func `a saved retry is refused by a queue without a delay`() throws {
    try Peer.declare(Self.queue, "{}", at: host.broker)
    let result = try host.workq("publish", "--jsonl", "-q", Self.queue).run(input: Array(Self.saved.utf8))
    #expect(result.status == 78)
    #expect(result.error.contains("may never become due (rescue them with 'workq move'"), "\(result.error)")
  }

  @Test(arguments: [14, 60]) func `the weekly queue of an earlier version is workq's own`(days: Int) throws {
    let arguments = """
      {"x-message-ttl": 3600000, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "x", "x-queue-type": "quorum",
       "x-dead-letter-strategy": "at-least-once", "x-overflow": "reject-publish", "x-expires": \(3_600_000 + days * 86_400_000)}
      """
    try Peer.declare("x.delay.3600000ms.2020w10", arguments, at: host.broker)
    try host.sh("workq publish -q x.delay.3600000ms.2020w10 a")
    try expectWaiting(in: delayQueue(of: "x", by: .seconds(3600)), at: host.broker, equals: 1)
    try #expect(exists("x", at: host.broker))
  }

  @Test(arguments: [
    #""x-message-ttl": 100"#, #""x-message-ttl": 100, "x-expires": 3600000"#,
    #""x-message-ttl": 60000, "x-max-length": 10"#, #""x-max-priority": 2"#,
  ])
  func `a missing work queue is created for the tasks that are dead-lettered to it`(arguments: String) throws
  {
    let target = #""x-dead-letter-exchange": "", "x-dead-letter-routing-key": "x""#
    try Peer.declare(Self.queue, "{\(target), \(arguments)}", at: host.broker)
    try host.sh("workq publish -q \(Self.queue) --ttl 1s a")
    try expectWaiting(in: "x", at: host.broker, equals: 1)
  }

  @Test func `a user who may configure only the work queue creates that queue`() throws {
    try host.sh("workq publish -q \(Self.queue) a; workq purge x --delete --force")
    try host.withUser(configure: "^x$", write: ".*", read: ".*") { user in
      try host.sh("workq publish -q \(Self.queue) b", as: user)
    }
    try #expect(exists("x", at: host.broker))
    try expectWaiting(in: Self.queue, at: host.broker, equals: 2)
  }

  @Test func `a queue with the delay of its name gets its work queue, and is listed`() throws {
    // A policy can supply the dead-letter target, which no declare shows.
    try Peer.declare("x.retry.777000ms", #"{"x-message-ttl": 777000}"#, at: host.broker)
    try host.sh("workq publish -q x.retry.777000ms needle")
    try #expect(exists("x", at: host.broker))
    try #expect(host.workq("peek", "x", "--all", "--json").succeed().output.contains("needle"))
  }
}
