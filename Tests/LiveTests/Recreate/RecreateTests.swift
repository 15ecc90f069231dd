import Foundation
import TestSupport
import Testing

/// Tests the changes that `declare --recreate` makes.
@Suite(.live) struct RecreateTests {
  @Test(.everyVersion, arguments: RecreateFixture.oldQueues, ["quorum", "classic"])
  func `a queue gets new properties, keeps its tasks in order, and is then left alone`(
    old: [String], type: String
  )
    throws
  {
    let fixture = try RecreateFixture(taskCount: 2500, options: old)
    let recreate = fixture.recreate(["--type", type, "--dead-letter"])
    try expect(recreate.succeed().output, equals: "\(fixture.queue): recreated, 2500 waiting, 0 consumers\n")
    try expect(recreate.succeed().output, equals: "\(fixture.queue): unchanged, 2500 waiting, 0 consumers\n")
    #expect(try Broker.shared.arguments(ofQueue: fixture.queue).contains("x-dead-letter-routing-key"))
    try fixture.expectIntact(as: type)
  }

  @Test(.everyVersion) func `a missing queue is created without a question, and JSON says what has happened`()
    throws
  {
    let queue = freshQueue()
    let outputs = try [["classic"], ["classic"], ["quorum", "--force"]].map {
      try Program.workq(["declare", queue, "--recreate", "--json", "--type"] + $0).succeed().output
    }
    let expected = [(true, false), (false, false), (false, true)].map {
      #"{"consumers":0,"created":\#($0.0),"queue":"\#(queue)","recreated":\#($0.1),"waiting":0}"# + "\n"
    }
    #expect(outputs == expected)
  }

  @Test(.everyVersion)
  func `a failed queue keeps each task's reason and work queue, and gets workq's arguments`()
    throws
  {
    let fixture = try RecreateFixture(taskCount: 1, options: ["--dead-letter"])
    try fixture.sh(
      "workq work $q --count 1 --max-attempts 1 -- false || true; workq publish -q $q --ttl 1ms late")
    let failedQueue = "\(fixture.queue).failed"
    try expectWaiting(in: failedQueue, equals: 2)
    let listing = "workq failed $q --json"
    let before = try fixture.sh(listing).output
    #expect(before.contains("expired in"))

    let advice = try fixture.recreate(["--dead-letter"]).succeed().error
    #expect(
      advice.contains("(to change it: workq declare --type quorum --recreate \(failedQueue))"), "\(advice)")
    for outcome in ["recreated", "unchanged"] {
      let output = try fixture.sh("workq declare --type quorum --recreate --force $q.failed").output
      #expect(output == "\(failedQueue): \(outcome), 2 waiting, 0 consumers\n")
    }
    try expect(fixture.sh(listing).output, equals: before)
    try expect(
      Broker.shared.arguments(ofQueue: failedQueue).contains("x-delivery-limit"),
      equals: Broker.shared.version >= RabbitMQVersion(4, 0))
  }

  @Test(.slow, .everyVersion) func `busy workers are refused, and paused workers resume on the new queue`()
    throws
  {
    let fixture = try RecreateFixture(taskCount: 200)
    let directory = try ScratchDirectory.inMemory()
    let script = "cat; echo; [ -e '\(directory.path)/fast' ] || sleep 0.3"
    let worker = try worker(fixture.queue, ["--quiet"], script: script).start()
    try worker.waitForOutput("1\n")
    let refusal = try fixture.recreate().run()
    #expect(refusal.status == 75)
    let command = "workq declare \(fixture.queue) --type quorum --recreate --force"
    #expect(refusal.error.contains("workq pause \(fixture.queue) -- \(command))"), "\(refusal.error)")

    try fixture.sh("workq pause $q -- \(command)")
    try directory.write([], to: "fast")
    try worker.waitForOutput("200\n")
    worker.signal(SIGTERM)
    try expect(worker.end().outputLines, equals: fixture.tasks)
    try expect(Broker.shared.queueTypes()[fixture.queue], equals: "quorum")
  }

  /// The states are: old and partly moved; missing; created by a publisher; new and partly filled.
  @Test(
    .everyVersion,
    arguments: [
      "workq move $q $q.converting --count 5",
      "workq move $q $q.converting; workq purge $q --delete --force",
      "workq move $q $q.converting; workq purge $q --delete --force; workq declare $q --type classic",
      "workq move $q $q.converting; workq purge $q --delete --force; workq declare $q --type quorum; "
        + "workq move $q.converting $q --count 5",
    ])
  func `the same command finishes an interrupted change`(earlierSteps: String) throws {
    let fixture = try RecreateFixture()
    try fixture.sh("workq declare $q.converting --type quorum; \(earlierSteps)")
    try expect(
      fixture.recreate().succeed().output, equals: "\(fixture.queue): recreated, 20 waiting, 0 consumers\n")
    try fixture.expectIntact(as: "quorum")
  }

  @Test(.slow, .everyVersion, arguments: [SIGKILL, SIGTERM], RecreateFixture.oldQueues)
  func `a signal during either move loses no task`(signal: Int32, old: [String]) throws {
    let fixture = try RecreateFixture(taskCount: 5000, options: old)
    for source in [fixture.queue, fixture.temporary] {
      let run = try fixture.recreate().start()
      try waitUntil("tasks leave '\(source)'") {
        try consumers(of: source) > 0 || !run.output.isEmpty
      }
      run.signal(signal)
      let result = try run.end()
      guard signal == SIGTERM, result.status != 0 else { continue }
      #expect(result.error.contains("stopped: tasks may wait in '\(fixture.temporary)'"), "\(result.error)")
    }
    try fixture.recreate().succeed()
    guard signal == SIGKILL else { return try fixture.expectIntact(as: "quorum") }
    try expect(Set(drain(fixture.queue).map(\.text)), equals: Set(fixture.tasks))
  }

  @Test(.everyVersion, arguments: RecreateFixture.oldQueues)
  func `the tasks move back if a publisher keeps the queue from being deleted`(old: [String]) throws {
    let fixture = try RecreateFixture(options: old)
    let publisher = try shell(
      #"while echo new; do sleep 0.05; done | "$0" publish --lines -q "$1""#, fixture.queue
    ).start()
    defer { publisher.signal(SIGKILL) }
    try waitUntil("the publisher has begun") { try waiting(in: fixture.queue) > 20 }
    let result = try fixture.recreate().run()
    #expect(result.status == 75)
    #expect(
      result.error.contains(
        "; the tasks are in '\(fixture.queue)' (to finish, correct that, and run: workq declare"),
      "\(result.error)")
    #expect(
      result.error.contains(
        "delayed tasks are falling due, repeat the command; otherwise, stop its publishers"),
      "\(result.error)")
    try expect(exists(fixture.temporary), equals: false)
    let tasks = try fixture.sh("workq peek $q --count all --json | jq -r .body | grep -v new").outputLines
    #expect(tasks == fixture.tasks)
  }

  @Test(.everyVersion, arguments: ["quorum", "classic"])
  func `a new queue that is full leaves the other tasks in the temporary queue`(type: String) throws {
    let fixture = try RecreateFixture(taskCount: 1500)
    let limit = ["--type", type, "--max-bytes", "300", "--overflow", "reject-publish"]
    let result = try fixture.recreate(limit).run()
    #expect(result.status == 75)
    #expect(result.error.contains("tasks may wait in '\(fixture.temporary)'"), "\(result.error)")
    let tasks = try (drain(fixture.queue) + drain(fixture.temporary)).map(\.text)
    #expect(tasks.sorted() == fixture.tasks.sorted())
  }

  /// The full queue interrupts the move back at a certain point, at which the move holds tasks of the temporary queue.
  @Test(
    .everyVersion,
    .enabled(if: try Broker.shared.version >= RabbitMQVersion(4, 3), "RabbitMQ 4.3 has delayed retries"),
    arguments: ["quorum", "classic"], ["all", "returned"])
  func `a repeated change keeps all tasks under a policy with delayed retries`(
    type: String, retryType: String
  ) throws {
    let fixture = try RecreateFixture(taskCount: 1000)
    let retries = #"{"delayed-retry-type":"\#(retryType)","delayed-retry-min":600000}"#
    try Broker.shared.setPolicy(fixture.queue, retries, for: "^\(fixture.temporary)$", priority: 0, in: "/")
    let limit = ["--type", "classic", "--max-bytes", "300", "--overflow", "reject-publish"]
    try expect(fixture.recreate(limit).run().status, equals: 75)
    try fixture.recreate(["--type", type]).succeed()
    try expect(drain(fixture.queue).map(\.text).sorted(), equals: fixture.tasks.sorted())
  }

  @Test(.everyVersion) func `a policy's limit for the temporary queue loses no task`() throws {
    let fixture = try RecreateFixture(taskCount: 1000)
    try Broker.shared.setPolicy(
      fixture.queue, #"{"max-length":100}"#, for: "^\(fixture.temporary)$", priority: 0, in: "/")
    let result = try fixture.recreate().run()
    #expect(result.status == 75)
    #expect(result.error.contains("shows its policies); the tasks are in"), "\(result.error)")
    try expect(drain(fixture.queue).map(\.text).sorted(), equals: fixture.tasks.sorted())
  }

  @Test(.everyVersion) func `a policy that discards moved tasks stops the change with exit code 3`() throws {
    let fixture = try RecreateFixture(taskCount: 3000)
    try Broker.shared.setPolicy(
      fixture.queue, #"{"max-length":100,"overflow":"drop-head"}"#, for: "^\(fixture.temporary)$",
      priority: 0, in: "/")
    let result = try fixture.recreate().run()
    #expect(result.status == 3)
    let lostCount = try Self.lostCount(in: result)
    #expect(lostCount < 1500)
    try expectWaiting(in: fixture.queue, equals: 3000 - lostCount)
    try expect(Broker.shared.queueTypes()[fixture.queue], equals: "classic")
  }

  /// The TTL ends while the old queue must stay empty, unless the machine is so busy that it ends during the first move.
  @Test(.everyVersion) func `tasks that expire in the temporary queue are reported`() throws {
    let fixture = try RecreateFixture()
    try Broker.shared.setPolicy(
      fixture.queue, #"{"message-ttl":500}"#, for: "^\(fixture.temporary)$", priority: 0, in: "/")
    let result = try fixture.recreate().run()
    #expect(result.status == 3)
    #expect(try Self.lostCount(in: result) > 0)
  }

  private static func lostCount(in result: Program.Result) throws -> Int {
    let match = try #require(result.error.firstMatch(of: #/has lost ([0-9,]+) task/#), "\(result.error)")
    return try #require(Int(match.1.replacing(",", with: "")))
  }

  @Test(.everyVersion) func `the manual's permissions allow the change of a queue and of its failed queue`()
    throws
  {
    let host = try OwnVirtualHost()
    let names = #"mail(\.(failed|(failed\.)?converting|worker\.[0-9a-f]+|once\..*))?"#
    try host.withUser(
      configure: #"^(workq\.(queues|flush\.[0-9]+)|\#(names))$"#, write: #"^amq\.(default|direct)$"#,
      read: #"^(amq\.direct|workq\.queues|\#(names))$"#
    ) { user in
      let script = """
        workq declare mail --type classic --dead-letter; workq publish -q mail a; workq publish -q mail.failed b
        workq declare mail --type quorum --dead-letter --recreate --force
        workq declare mail.failed --type quorum --recreate --force
        workq status --all-queues --json | jq -r .queue
        """
      try expect(
        Array(host.sh(script, as: user).outputLines.dropFirst()),
        equals: [
          "mail: recreated, 1 waiting, 0 consumers", "mail.failed: recreated, 1 waiting, 0 consumers", "mail",
          "mail.failed",
        ])
    }
  }

  @Test func `a change names the publishers before, and the bindings after a deletion`() throws {
    let fixture = try RecreateFixture()
    let refusal = try Program.workq("declare", fixture.queue, "--type", "quorum", "--recreate").run()
    #expect(refusal.error.contains("can be lost unless you stop its publishers"), "\(refusal.error)")
    try expect(
      fixture.recreate(["--type", "classic", "--max-priority", "2", "--quiet"]).succeed().error, equals: "")
    #expect(
      try fixture.recreate().succeed().error.contains("any old bindings of '\(fixture.queue)' are gone"))
    try expect(fixture.recreate().succeed().error, equals: "")
  }

  @Test(.everyVersion) func `transient tasks cause a warning only in a classic queue`() throws {
    let fixture = try RecreateFixture()
    try fixture.sh("seq 2 | workq publish --lines --transient -q $q")
    try Peer.amqp("publish", "-r", fixture.queue, "-b", "hello").succeed()
    let warning = try fixture.recreate(["--type", "classic", "--max-priority", "2"]).succeed().error
    #expect(warning.contains("a restart of the broker will remove 3 tasks"), "\(warning)")
    #expect(try !fixture.recreate().succeed().error.contains("restart"))
  }

  @Test(.everyVersion) func `a declare that only lacks the type is not sent to a conversion`() throws {
    let queue = freshQueue()
    try Program.workq("declare", queue, "--type", "quorum").succeed()
    let result = try Program.workq("declare", queue, "--durable").run()
    #expect(result.status == 78)
    #expect(result.error.contains("(add --type quorum; to use it as it is"), "\(result.error)")
  }
}
