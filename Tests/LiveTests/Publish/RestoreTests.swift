import Foundation
import TestSupport
import Testing

/// Tests `publish --jsonl` with the records of `peek --all --json`.
@Suite(.live, .everyVersion) struct RestoreTests {
  private static let parked =
    #"{"queue":"dead","body":"x","headers":{"x-workq-queue":"q"},"delivery":{"state":"parked","routing_key":"dead"}}"#
  private static let oldDelayQueue = "q.delay.3600000ms.2020w10"

  private let host: OwnVirtualHost

  init() throws { host = try OwnVirtualHost() }

  private func record(in queue: String, state: String = "delayed") -> String {
    #"{"queue":"\#(queue)","body":"x","headers":{"x-workq-attempts":2},"#
      + #""delivery":{"state":"\#(state)","routing_key":"\#(queue)"}}"#
  }

  private func restore(_ records: [String], _ options: String..., as user: Broker? = nil) throws
    -> Program.Result
  {
    try Program.workq(["publish", "--jsonl"] + options).at(user ?? host.broker)
      .run(input: Array(records.joined(separator: "\n").utf8))
  }

  private func listedTasks() throws -> [String] {
    try host.sh(#"workq peek q --all --json | jq -r '"\(.queue) \(.delivery.attempt // 0)"'"#).outputLines
  }

  @Test(.slow) func `10,000 tasks of every state move to another virtual host, and each runs there`() throws {
    let target = try OwnVirtualHost()
    let result = try host.sh(
      #"""
      save() { workq peek q --all --count all --json; }
      facts() { jq -c '[.body, .priority, .delivery.state, .delivery.attempt, .delivery.error]' | sort; }
      workq declare q --max-priority 5 >&2
      seq 1 40 | workq publish -l -q q --priority 3
      workq work q --count 20 --quiet -- sh -c 'exit 65' || true
      workq work q --count 20 --quiet --retry-delay 47m -- false
      seq 41 3000 | workq publish -l -q q --delay 2h --priority 2
      seq 3001 10000 | workq publish -l -q q --priority 1
      save >saved; facts <saved >before
      export AMQP_URL=\#(target.broker.url)
      workq declare q --max-priority 5 >&2
      workq publish --jsonl --file saved
      save | facts | cmp - before
      workq retry q --now --delay all >&2; workq retry q --now >&2
      workq work q --count 10000 --batch 500 -- cat >ran
      seq 10000 >published; sort -n ran | cmp - published
      """#)
    #expect(result.error.ranges(of: "whole delay again").count == 1)
  }

  @Test func `missing queues are declared and listed, and a delayed task goes to this week's queue`() throws {
    let records = [
      record(in: "q.retry.777000ms", state: "scheduled"), record(in: "q.retry.888000", state: "scheduled"),
      record(in: Self.oldDelayQueue), Self.parked,
    ]
    try expect(restore(records).status, equals: 0)
    let thisWeek = delayQueue(of: "q", by: .seconds(3600))
    try expect(
      listedTasks(), equals: ["q.retry.777000ms 2", "q.retry.888000ms 2", "\(thisWeek) 2", "dead 0"])
    try #expect(exists("q", at: host.broker))
  }

  @Test func `a restored task becomes due, also after a stay in the spool`() throws {
    try expect(restore([record(in: "q.retry.100ms")]).status, equals: 0)
    try host.sh(
      """
      echo '\(record(in: "q.delay.100ms.2020w10"))' | workq publish --jsonl --spool=spool -u amqp://127.0.0.1:1
      workq publish --flush-spool --spool=spool
      """)
    try expectWaiting(in: "q", at: host.broker, equals: 2)
  }

  @Test(arguments: [0, 7200]) func `--delay replaces the delay, and keeps the attempts`(seconds: Int) throws {
    try expect(
      restore([record(in: Self.oldDelayQueue), Self.parked], "--delay", "\(seconds)").status, equals: 0)
    let queue = seconds == 0 ? "q" : delayQueue(of: "q", by: .seconds(seconds))
    try expect(listedTasks(), equals: ["\(queue) 2", "dead 0"])
  }

  @Test func `a name is ordinary if the state does not say otherwise, or if the user has changed it`() throws
  {
    let records = [
      record(in: "q.failed", state: "waiting"), record(in: "q.retry.3", state: "waiting"),
      Self.parked.replacing(#"{"queue":"dead""#, with: #"{"queue":"other""#),
      Self.parked.replacing(#"{"queue":"dead""#, with: #"{"queue":"other.failed""#),
    ]
    try expect(restore(records).status, equals: 0)
    for queue in ["q.failed", "q.retry.3", "other", "other.failed"] {
      try expectWaiting(in: queue, at: host.broker, equals: 1)
    }
    try #expect(!exists("q", at: host.broker))
  }

  @Test func `--no-declare and a user who may only publish need existing queues`() throws {
    let records = [record(in: Self.oldDelayQueue), Self.parked]
    try host.withUser(configure: "^$", write: "^amq.default$", read: "^$") { user in
      try expect(restore(records, "--no-declare").status, equals: 78)
      try expect(restore(records, as: user).status, equals: 77)
      try expect(host.broker.queueTypes(in: host.name), equals: [:])
      try host.sh("workq declare \(Self.oldDelayQueue) dead")
      try expect(restore(records, "--no-declare").status, equals: 0)
      try expect(restore(records, as: user).status, equals: 0)
    }
    for queue in [Self.oldDelayQueue, "dead"] { try expectWaiting(in: queue, at: host.broker, equals: 2) }
  }

  @Test func `a task that the broker has dead-lettered keeps its reason`() throws {
    try host.sh("workq declare q --max-length 1 --dead-letter; seq 2 | workq publish -l -q q")
    try expectWaiting(in: "q.failed", at: host.broker, equals: 1)
    let result = try host.sh(
      "workq peek q --all --json >saved; workq purge q --all -f; workq publish --jsonl -f saved; workq failed q"
    )
    #expect(result.output.contains("'q' was full"), "\(result.output)")
  }

  @Test(arguments: ["classic", "quorum"])
  func `a plain queue with the name of a delay queue is refused until its tasks are rescued`(type: String)
    throws
  {
    let plain = delayQueue(of: "q", by: .seconds(3600))
    try Peer.declare(plain, #"{"x-queue-type": "\#(type)"}"#, at: host.broker)
    try host.workq("publish", "--no-declare", "-q", plain, "stuck").succeed()
    let result = try host.workq("publish", "-q", "q", "--delay", "1h", "new").run()
    #expect(result.status == 78)
    #expect(result.error.hasSuffix("then delete it with 'workq purge --delete')\n"), "\(result.error)")
    try host.sh("workq move \(plain) q; workq purge \(plain) --delete -f; workq publish -q q --delay 1h new")
    try expect(listedTasks(), equals: ["q 0", "\(plain) 0"])
  }

  @Test(arguments: ["q.delay.50ms", "q.retry.50ms"])
  func `another program's delay queue with such a name is used as it is`(queue: String) throws {
    let arguments =
      #"{"x-message-ttl": 50, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "real"}"#
    try Peer.declare(queue, arguments, at: host.broker)
    try host.sh("workq declare real; workq publish -q \(queue) task")
    try expectWaiting(in: "real", at: host.broker, equals: 1)
  }

  @Test func `--ttl ends no delay, and the new work queue is reported once`() throws {
    let result = try restore(
      [record(in: "q", state: "waiting"), record(in: Self.oldDelayQueue)], "--ttl", "1m")
    #expect(result.error.ranges(of: "declared the missing queue").count == 1, "\(result.error)")
    let delayed = try #require(drain(delayQueue(of: "q", by: .seconds(3600)), at: host.broker).first)
    #expect(delayed.properties["expiration"] as? String != "60000")
  }

  @Test func `a saved task loses CC, and the user id of another login`() throws {
    try host.sh("workq declare q other")
    let records = [
      #"{"queue":"q","body":"own","user_id":"guest","headers":{"CC":["other"]},"delivery":{}}"#,
      #"{"queue":"q","body":"foreign","user_id":"ann","delivery":{}}"#,
      #"{"queue":"q","body":"new","headers":{"CC":["other"]}}"#,
    ]
    try expect(restore(records).status, equals: 0)
    try expect(
      drain("q", at: host.broker).map { $0.properties["user_id"] as? String }, equals: ["guest", nil, nil])
    try expect(drain("other", at: host.broker).map(\.text), equals: ["new"])
  }

  @Test func `a user who may not configure a retry queue still creates its work queue, and lists it`() throws
  {
    try host.sh("workq declare q.retry.777000ms")
    try host.withUser(configure: "^(q|workq.queues)$", write: ".*", read: ".*") { user in
      try expect(restore([record(in: "q.retry.777000ms", state: "scheduled")], as: user).status, equals: 0)
    }
    try #expect(exists("q", at: host.broker))
    try expect(listedTasks(), equals: ["q.retry.777000ms 2"])
  }

  @Test(arguments: [true, false]) func `only an impersonator keeps the user ids of others`(
    isImpersonator: Bool
  ) throws {
    let users = (0..<60).map { "user\($0 % 3)" }
    try host.withUser(configure: ".*", write: ".*", read: ".*") { user in
      let name = try #require(URLComponents(string: user.url)?.user)
      if isImpersonator {
        try user.evaluate(
          #"rabbit_auth_backend_internal:set_tags(<<"\#(name)">>, [impersonator], <<"tests">>)"#)
      }
      let records = users.map { #"{"queue":"q","body":"x","user_id":"\#($0)","delivery":{}}"# }
      try expect(restore(records, as: user).status, equals: 0)
    }
    let restored = try drain("q", at: host.broker).map { $0.properties["user_id"] as? String }
    #expect(restored == users.map { isImpersonator ? $0 : nil })
  }
}
