import TestSupport
import Testing

/// Tests the work queue that workq creates without a stated type; `WorkQueueRequestTests` has all its arguments.
@Suite(.live, .everyVersion) struct NewWorkQueueTests {
  private static let arguments =
    #"{"x-queue-type": "quorum", "x-delivery-limit": 1000000000, "x-overflow": "reject-publish"}"#
  private static func isQuorum() throws -> Bool { try Broker.shared.defaultWorkQueueType == "quorum" }

  private let host: OwnVirtualHost

  init() throws { host = try OwnVirtualHost() }

  private func type(of queue: String) throws -> String? { try Broker.shared.queueTypes(in: host.name)[queue] }

  /// Creates a work queue in each way, and returns their names.
  private func createInEachWay(variable: String) throws -> [String] {
    try host.sh(
      """
      \(variable)
      workq publish a; workq publish -q delayed --delay 1h a; workq publish -q once --once-per 1h a
      workq work task_queue --drain --then next -- cat; workq work worked --also second --also next --drain -- true
      workq declare declared; workq declare durable --durable
      workq publish -q retried a; workq work retried --drain --max-attempts 1 -- false || [ $? = 1 ]
      workq purge retried --delete --force; workq retry retried
      """)
    return ["task_queue", "delayed", "once", "next", "worked", "second", "declared", "durable", "retried"]
  }

  @Test func `each way of creating a work queue gives the default queue`() throws {
    let arguments = try Self.isQuorum() ? Self.arguments : "{}"
    for queue in try createInEachWay(variable: "") {
      try expect(type(of: queue), equals: Broker.shared.defaultWorkQueueType, "\(queue)")
      try Peer.declare(queue, arguments, at: host.broker)
    }
  }

  @Test(arguments: [("classic", "{}"), ("quorum", #"{"x-queue-type": "quorum"}"#)])
  func `WORKQ_QUEUE_TYPE and --type give a queue that pika can declare`(type: String, arguments: String)
    throws
  {
    let result = try host.sh(
      "WORKQ_QUEUE_TYPE=\(type) workq declare silent; workq declare typed --type \(type)")
    #expect(result.error == "")
    for queue in try createInEachWay(variable: "export WORKQ_QUEUE_TYPE=\(type)") + ["typed"] {
      try expect(self.type(of: queue), equals: type, "\(queue)")
      try Peer.declare(queue, arguments, at: host.broker)
    }
  }

  @Test func `a worker creates the default queue after its queue was deleted`() throws {
    try Peer.declare("q", "{}", at: host.broker)
    let running = try worker("q", script: "true").at(host.broker).start()
    try running.wait(for: .consuming)
    try Peer.delete("q", at: host.broker)
    try running.waitForError(Broker.shared.reportOfNewQueue("q"))
    try expect(type(of: "q"), equals: Broker.shared.defaultWorkQueueType)
  }

  @Test func `the default queue keeps a task whose consumers die more than 20 times`() throws {
    try host.sh("workq publish -q q a")
    for _ in 1...25 { try Peer.borrow(1, from: "q", for: 0, at: host.broker) }
    try expect(host.broker.taskCount(in: "q"), equals: 1)
  }

  @Test(.enabled(if: try isQuorum(), "RabbitMQ 3.13 came with the default queue"))
  func `under a policy with only a length limit, the default queue refuses tasks and keeps its oldest`()
    throws
  {
    try Broker.shared.setPolicy("short", #"{"max-length":2}"#, for: "^q$", priority: 1, in: host.name)
    let result = try host.sh(
      """
      for task in $(seq 20); do workq publish --quiet -q q $task || { echo $?; break; }; done
      workq work q --count 1 --quiet --argument -- echo
      """)
    #expect(result.outputLines == ["75", "1"])
  }

  @Test(arguments: ["--durable", "--message-ttl 1h", "--max-length 5 --dead-letter", "--max-priority 5"])
  func `a declare can be repeated on a classic queue, and on the queue that it creates`(options: String)
    throws
  {
    try host.sh("workq declare old \(options) --type classic; workq declare old new \(options)")
    let again = try host.sh("workq declare old new \(options)")
    #expect(again.outputLines == ["old: 0 waiting, 0 consumers", "new: 0 waiting, 0 consumers"])
    #expect(again.error == "")
    try expect(type(of: "old"), equals: "classic")
  }

  @Test(.enabled(if: try isQuorum(), "RabbitMQ 3.13 came with the default queue"))
  func `declare accepts the default queue as a quorum queue, and names a property that it lacks`() throws {
    let result = try host.sh(
      """
      workq publish -q q --quiet a
      workq declare q --durable; workq declare q --type quorum; workq declare q --recreate --force
      """)
    let counts = "1 waiting, 0 consumers"
    #expect(result.outputLines == ["q: \(counts)", "q: \(counts)", "q: unchanged, \(counts)"])
    for (option, value) in [("--max-priority", "5"), ("--max-length", "5"), ("--type", "classic")] {
      let refusal = try host.workq("declare", "q", option, value).run()
      #expect(refusal.status == 78)
      #expect(refusal.error.contains("its \(option) is "), "\(refusal.error)")
      #expect(refusal.error.contains("(to change it, add --recreate; "), "\(refusal.error)")
    }
  }

  @Test(.enabled(if: try isQuorum(), "RabbitMQ 3.13 came with the default queue"))
  func `--type quorum says at a terminal that the default queue cannot be shared`() throws {
    try host.sh("workq declare q; workq declare plain --type quorum; workq declare q.failed")
    let declare = host.workq("declare", "q", "plain", "q.failed", "--type", "quorum")
    try expect(declare.succeed().error, equals: "")
    let output = try declare.inTerminal().succeed().output
    #expect(output.contains(/'q' .* other clients cannot declare it .*add --recreate/), "\(output)")
    #expect(output.ranges(of: "--recreate").count == 1)
  }

  @Test(arguments: [
    "--max-priority 5", "--expires 1h", "--auto-delete", "--arg x-overflow=reject-publish-dlx",
  ])
  func `some properties give a classic queue and dead-letter queue, with one warning`(options: String) throws
  {
    let result = try host.sh("workq declare q \(options) --dead-letter")
    try expect([type(of: "q"), type(of: "q.failed")], equals: ["classic", "classic"])
    try expect(result.error.ranges(of: "a power cut").count, equals: Self.isQuorum() ? 1 : 0)
  }

  @Test func `declare names the type of a new queue only at a terminal, and does not warn about it`() throws {
    let script = try host.workq("declare", "a", "--dead-letter").succeed()
    #expect(script.output + script.error == "a: 0 waiting, 0 consumers\n")
    let terminal = host.workq("declare", "b").inTerminal()
    let note = try "0 consumers (new \(Broker.shared.defaultWorkQueueType) queue)"
    try expect(terminal.succeed().output.contains(note), equals: true)
    try expect(terminal.succeed().output.contains("new"), equals: false)
  }

  @Test(.enabled(if: try isQuorum(), "RabbitMQ 3.13 came with the default queue"))
  func `publish mentions a priority only if that has no effect in the new queue`() throws {
    let low = try host.workq("publish", "-q", "low", "--priority", "4", "a").succeed().error
    let high = try host.workq("publish", "-q", "high", "--priority", "5", "a").succeed().error
    if try Broker.shared.version >= RabbitMQVersion(4, 0) {
      #expect(low.hasSuffix("does not make a task urgent in the quorum queue 'low' (use 5 or more)\n"))
      try expect(high, equals: "workq: \(Broker.shared.reportOfNewQueue("high"))\n")
    } else {
      for error in [low, high] { #expect(error.contains("--type classic --max-priority 10 --recreate")) }
    }
  }

  @Test(.enabled(if: try isQuorum(), "RabbitMQ 3.13 came with the default queue"), arguments: ["0", "3"])
  func `publish says so if a low priority runs after the tasks without one`(priority: String) throws {
    let note = try host.workq("publish", "-q", "q", "--priority", priority, "low").succeed().error
    try publish(["plain"], to: "q", at: host.broker)
    let runsLast = try drain("q", at: host.broker).map(\.text) == ["plain", "low"]
    try expect(runsLast, equals: Broker.shared.version >= RabbitMQVersion(4, 3))
    #expect(note.contains("runs after all tasks without a priority") == runsLast, "\(note)")
  }

  @Test(
    .enabled(if: try isQuorum(), "RabbitMQ 3.13 came with the default queue"),
    arguments: [
      (
        "x-consumer-timeout:=5000", "leave out --arg, and see --consumer-timeout",
        "--consumer-timeout 5s --recreate"
      ),
      (
        "x-quorum-initial-group-size:=1", "state a --type",
        "--arg x-quorum-initial-group-size:=1 --type quorum --recreate"
      ),
    ])
  func `declare --arg on the default queue names a change that works`(
    argument: String, advice: String, options: String
  ) throws {
    try host.workq("publish", "-q", "q", "a").succeed()
    let result = try host.workq("declare", "q", "--arg", argument).run()
    #expect(result.status == 78)
    #expect(result.error.contains("which --arg leaves out"), "\(result.error)")
    #expect(result.error.contains(advice), "\(result.error)")
    #expect(!result.error.contains("--overflow"))
    try host.sh("workq declare q \(options) --force")
    try expect(type(of: "q"), equals: "quorum")
    try expectWaiting(in: "q", at: host.broker, equals: 1)
  }

  @Test func `declare --arg names --overflow if the user has given it to the queue`() throws {
    try host.sh("workq declare q --type quorum --overflow reject-publish")
    let result = try host.workq("declare", "q", "--type", "quorum", "--arg", "x-team=a").run()
    #expect(result.error.contains("its --overflow is 'reject-publish'"), "\(result.error)")
  }

  @Test(.enabled(if: try isQuorum(), "RabbitMQ 3.13 came with the default queue"))
  func `the refusal of a conditional delete names a variable with which it works`() throws {
    try host.sh("workq declare q; WORKQ_QUEUE_TYPE=classic workq declare c")
    let refusal = try host.workq("purge", "q", "--delete", "--if-empty", "--force").run()
    #expect(refusal.status == 64)
    #expect(refusal.error.contains("WORKQ_QUEUE_TYPE=classic"))
    try host.sh("workq purge c --delete --if-empty --force")
  }
}
