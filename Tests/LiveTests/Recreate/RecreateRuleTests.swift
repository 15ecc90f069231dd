import TestSupport
import Testing

/// Tests that `declare --recreate` leaves the queue that the same line would create.
@Suite(.live, .everyVersion) struct RecreateRuleTests {
  private let host: OwnVirtualHost

  init() throws { host = try OwnVirtualHost() }

  private static func hasDefaultQueue() throws -> Bool { try Broker.shared.defaultWorkQueueType == "quorum" }

  @Test(arguments: [
    "workq declare $q", "workq declare $q --dead-letter=dead", "workq declare $q --type quorum",
    "workq declare $q --type classic", "workq declare $q --max-priority 3",
    "workq declare $q --single-active-consumer",
    "WORKQ_QUEUE_TYPE=quorum workq declare $q", "workq declare $q.failed",
    "workq declare $q.failed --type quorum",
  ])
  func `a changed queue has the arguments of a new one`(line: String) throws {
    let suffix = line.contains(".failed") ? ".failed" : ""
    let old = freshQueue()
    let new = freshQueue()
    let result = try shell(
      """
      set -e; PATH=${0%/*}:$PATH
      workq declare $1\(suffix) --type classic --max-length 9 --quiet; workq publish -q $1\(suffix) --quiet a
      q=$2; \(line) --quiet
      q=$1; \(line) --recreate --force; \(line) --recreate --force
      """, old, new
    ).succeed()
    #expect(
      result.outputLines
        == ["recreated", "unchanged"].map { "\(old)\(suffix): \($0), 1 waiting, 0 consumers" })
    try expect(
      Broker.shared.arguments(ofQueue: old + suffix), equals: Broker.shared.arguments(ofQueue: new + suffix))
  }

  @Test(
    .enabled(if: try hasDefaultQueue(), "RabbitMQ 3.13 came with the default queue"),
    arguments: ["quorum", "classic"])
  func `a stated type lets the tutorial declare the queue, and one line says that the safeguards are gone`(
    type: String
  )
    throws
  {
    let kept = try host.sh("workq publish -q q --quiet a; workq declare q --dead-letter --recreate --force")
    #expect(!kept.error.contains("can lose tasks"), "\(kept.error)")
    let shared = try host.sh("workq declare q --type \(type) --recreate --force --quiet")
    let danger = type == "quorum" ? "they are requeued too often" : "the power fails"
    let warning = "'q' can lose tasks if \(danger) or if it becomes full"
    #expect(shared.error.ranges(of: warning).count == 1, "\(shared.error)")
    try Peer.declare("q", type == "quorum" ? #"{"x-queue-type":"quorum"}"# : "{}", at: host.broker)
    try expect(host.broker.taskCount(in: "q"), equals: 1)
  }

  @Test(arguments: [
    ("--dead-letter", "--dead-letter"), ("--type classic --dead-letter=dead", "--dead-letter=dead"),
    ("--type quorum --arg x-dead-letter-exchange=dlx", "--arg x-dead-letter-exchange=dlx"),
    (
      "--type classic --arg x-dead-letter-routing-key=k --arg x-dead-letter-exchange=dlx",
      "--arg x-dead-letter-exchange=dlx --arg x-dead-letter-routing-key=k"
    ),
  ])
  func `the warning and the question name the option for dead letters that would go`(
    old: String, lost: String
  )
    throws
  {
    try host.sh("workq declare q \(old)")
    let change = ["declare", "q", "--type", "quorum", "--max-length", "9", "--recreate"]
    let run = try Program.workq(change).at(host.broker).inTerminal().start()
    try run.waitForOutput("old properties go, including \(lost);")
    try run.type("n\n")
    try expect(run.end().status, equals: 78)
    let forced = try Program.workq(change + ["--force", "--quiet"]).at(host.broker).succeed()
    #expect(forced.error.contains("its \(lost), so the broker discards"), "\(forced.error)")
    let kept = try host.sh(
      "workq declare p \(old); workq declare p --type classic --dead-letter --recreate -f")
    #expect(!kept.error.contains("the broker discards"), "\(kept.error)")
  }

  @Test func `the loss of only the routing key for dead letters is named, too`() throws {
    let declare = "workq declare q --type classic --arg x-dead-letter-exchange=dlx"
    let result = try host.sh("\(declare) --arg x-dead-letter-routing-key=k; \(declare) --recreate --force")
    #expect(result.error.contains("x-dead-letter-routing-key=k, so the broker discards"), "\(result.error)")
  }

  @Test func `the question says what the new queue will be`() throws {
    try host.sh("workq declare q --type classic")
    let untyped = try Self.hasDefaultQueue() ? "the default queue, of the type quorum," : "a classic queue"
    for (options, queue) in [
      (["--dead-letter"], "\(untyped) with --dead-letter"),
      (["--type", "quorum"], "a quorum queue with no further properties"),
    ] {
      let run = try Program.workq(["declare", "q", "--recreate"] + options).at(host.broker).inTerminal()
        .start()
      try run.waitForOutput("[y/N]")
      try run.type("n\n")
      let output = try run.end().output
      #expect(output.contains(" as \(queue)? "), "\(output)")
    }
  }

  /// Such a queue refuses the `basic.get` by which workq verifies that a queue is empty.
  @Test func `a quorum queue with a single active consumer can be changed`() throws {
    let fixture = try RecreateFixture(options: ["--type", "quorum", "--single-active-consumer"])
    try fixture.recreate().succeed()
    try fixture.expectIntact(as: "quorum")
  }

  @Test(arguments: ["--type classic --auto-delete", "--type quorum --dead-letter=dead"])
  func `a queue whose long name hides its type can be changed`(options: String) throws {
    let queue = String(repeating: "x", count: 200)
    try host.sh("workq declare \(queue) \(options); workq publish -q \(queue) a")
    try host.sh("workq declare \(queue) --type classic --max-priority 2 --recreate --force")
    try expect(Broker.shared.queueTypes(in: host.name)[queue], equals: "classic")
    try expect(host.broker.taskCount(in: queue), equals: 1)
  }

  /// Each of these queues would discard the message that tests for delayed retries.
  @Test(arguments: ["--max-length", "--message-ttl", "--delivery-limit"])
  func `a limit of 0 can be removed`(option: String) throws {
    let fixture = try RecreateFixture(taskCount: 0, options: ["--type", "quorum", option, "0"])
    try expect(fixture.recreate().succeed().output.contains("recreated"), equals: true)
  }

  @Test(
    .enabled(if: try Broker.shared.version >= RabbitMQVersion(3, 11), "RabbitMQ 3.11 came with default types")
  )
  func `a line without a type may change a quorum queue if that is the virtual host's default type`() throws {
    let host = try OwnVirtualHost(defaultQueueType: "quorum")
    try host.sh(
      "workq publish -q q a; workq declare q --arg x-single-active-consumer:=true --recreate --force")
    try expect(Broker.shared.queueTypes(in: host.name)["q"], equals: "quorum")
    try expect(host.broker.taskCount(in: "q"), equals: 1)
  }
}
