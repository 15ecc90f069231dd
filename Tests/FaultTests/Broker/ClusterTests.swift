import Foundation
import TestSupport
import Testing

/// Tests queues on a three-node cluster whose nodes are stopped and killed.
@Suite(.live, .serialized, .longSerialized) struct ClusterTests {
  /// The number of tasks, which is smaller when the test is repeated on other versions, where only the faults matter.
  private static let count = TestEnvironment.count(
    "CLUSTER_TASKS", TestEnvironment.runsOnlyVersionTests ? 4000 : 10_000)

  /// RabbitMQ 3.10 nacks every task on a channel whose first task found the queue without a leader.
  ///
  /// This test comes first so that the cluster is fresh. In a cluster whose nodes had been restarted, 3.10 elected no
  /// leader in one of six runs.
  @Test(.everyVersion) func `publish --retry-for succeeds when the quorum queue has a leader again`()
    throws
  {
    let cluster = try Cluster.get()
    let queue = freshQueue()
    let nodes = cluster.nodes
    try expect(Program.workq("declare", "--type", "quorum", queue).at(nodes[0]).run().status, equals: 0)
    try waitUntil("node 1 leads") { try nodes[0].leader(ofQueue: queue) == "workq\(nodes[0].port)@localhost" }
    // Node 2 alone cannot elect a leader.
    try nodes[2].freeze()
    try nodes[0].stop()
    let options = ["--retry-for", "10m", "--confirm-timeout", "5s", "-q", queue, "task"]
    let publisher = try Program.workq(["publish"] + options).at(nodes[1]).start()
    try publisher.waitForError("again")
    try nodes[2].thaw()
    let result = try publisher.end(within: 240)
    #expect(result.status == 0, "\(result.error)")
    // RabbitMQ 4.3 delays the task instead of nacking it, so the task may arrive twice.
    try waitUntil("the task arrives") { try waiting(in: queue, at: nodes[1]) >= 1 }
  }

  @Test(.everyVersion)
  func `the workers complete every confirmed task when cluster nodes are stopped and killed`() throws {
    let cluster = try Cluster.get()
    let queue = freshQueue()
    let nodes = cluster.nodes
    try expect(Program.workq("declare", "--type", "quorum", queue).at(nodes[0]).run().status, equals: 0)
    let workers = try (0..<3).map { number in
      try Program.workq(
        "work", "--fake", "-q", queue, "--json", "--prefetch", "50", "--heartbeat", "5s", "-u",
        cluster.urls(from: number)
      ).start()
    }
    for worker in workers { try worker.waitForOutput(#""event":"consuming""#) }
    let script = "exec \"$0\" publish -l --print-id --retry-for 10m -q \"$1\" -u \"$2\" <\"$3\""
    let pipe = try NamedPipe()
    let publisher = try shell(script, queue, cluster.urls(from: 0), pipe.path).start()

    // A fifth of the tasks is sent just before each fault.
    var sent = 0
    func send() throws {
      let part = sent..<sent + Self.count / 5
      sent = part.upperBound
      try pipe.write(part.map { "\($0)\n" }.joined())
    }
    func waitUntilConfirmed(_ tenths: Int) throws {
      let count = Self.count * tenths / 10
      // On a busy machine a leader election takes minutes, and the publisher's back-off grows.
      try waitUntil("\(count) tasks are confirmed (\(publisher.error))", within: 600) {
        confirmed(by: publisher) >= count
      }
    }
    try send()
    try waitUntilConfirmed(1)
    try expect(nodes[1].leader(ofQueue: queue), equals: "workq\(nodes[0].port)@localhost")
    try send()
    try nodes[0].stop()
    try waitUntilConfirmed(3)
    try send()
    try waitUntilConfirmed(5)
    try send()
    // Only one of three nodes remains, and without a majority the broker confirms nothing.
    try nodes[1].kill()
    try nodes[1].restart()
    try waitUntilConfirmed(7)
    try send()
    try nodes[0].restart()
    try pipe.close()

    let result = try publisher.end(within: 600)
    #expect(result.status == 0, "\(result.error)")
    #expect(result.error.contains("will be sent again"), "\(result.error)")
    let ids = Set(result.outputLines)
    #expect(ids.count == Self.count)
    // Parsing the workers' output is slow, so it begins only when the workers have received the last tasks.
    try waitUntil("no task is waiting") { try waiting(in: queue, at: nodes[2]) == 0 }
    try waitUntil("all tasks are done") { try Set(workers.flatMap(done)).count >= Self.count }
    // The workers may still hold duplicates, which a stop would requeue.
    try expectEmpty(queue, at: nodes[2], within: 120)
    for worker in workers { worker.signal(SIGTERM) }
    for worker in workers { try expect(worker.end().status, equals: 0, "\(worker.output.suffix(2000))") }
    let all = try workers.flatMap(done)
    #expect(ids.subtracting(all).isEmpty, "a confirmed task is lost")
    #expect(Set(all).count == Self.count)
    // The third worker's own node was never down.
    for worker in workers[..<2] { #expect(worker.output.contains(#""event":"reconnected""#)) }
    print("\(all.count - Self.count) of \(Self.count) tasks were done twice")
  }

  /// The broker either nacks the task or sends `basic.return`, depending on its version and on whether it has noticed
  /// yet that the node is down.
  @Test(.everyVersion)
  func `exits with 75 while a classic queue's node is down, and publishes after its restart`() throws {
    let cluster = try Cluster.get()
    let queue = freshQueue()
    let home = cluster.nodes[0]
    let other = cluster.nodes[1]
    let scratch = try ScratchDirectory()
    let spool = "\(scratch.path)/spool"
    try classicQueue(queue, at: home)
    let worker = try Program.workq("work", "-q", queue, "--count", "4", "--", "cat").at(other).start()
    try waitUntil("the worker consumes") { try consumers(of: queue, at: other) == 1 }
    try home.stop()
    let both = other.with(url: "\(other.url),\(cluster.nodes[2].url)")
    for (broker, options) in [(other, []), (both, []), (other, ["--no-declare"])] {
      let publish = try Program.workq(["publish", "-q", queue, "x"] + options).at(broker).run()
      #expect(publish.status == 75, "\(publish.error)")
      #expect(publish.error.contains(/NOT_FOUND - |temporarily unavailable/), "\(publish.error)")
    }
    for subcommand in ["status", "peek", "declare"] {
      let result = try Program.workq(subcommand, queue).at(other).run()
      #expect(result.status == 75, "\(subcommand): \(result.error)")
    }
    let many = Array((1...3).map { "\($0)\n" }.joined().utf8)
    let kept = try Program.workq("publish", "-l", "--spool=\(spool)", "-q", queue).at(other).run(input: many)
    #expect(kept.status == 0, "\(kept.error)")
    let retrying = try Program.workq("publish", "--retry-for", "10m", "-q", queue, "4").at(both).start()
    try retrying.wait(for: .retrying)
    try home.restart()
    let published = try retrying.end()
    #expect(published.status == 0, "\(published.error)")
    let flush = try Program.workq("publish", "--flush-spool", "--spool=\(spool)").at(other).run()
    #expect(flush.status == 0, "\(flush.error)")
    let done = try worker.end()
    #expect(done.status == 0, "\(done.error)")
    #expect(Set(done.output) == Set("1234"))
  }

  @Test(.everyVersion)
  func `publish --wait outlives the restart of the node that has its completion queue`() throws {
    let cluster = try Cluster.get()
    let queue = freshQueue()
    let home = cluster.nodes[0]
    let other = cluster.nodes[1]
    try Program.workq("declare", queue).at(other).succeed()
    let publish = try Program.workq(
      "publish", "-l", "--wait", "--json", "-q", queue, "-u", cluster.urls(from: 0)
    )
    .start(input: Array("1\n2\n3\n".utf8))
    try publish.waitForOutput("published", count: 3)
    try home.stop()
    let worker = try Program.workq("work", "-q", queue, "--", "cat").at(other).start()
    try worker.waitForOutput("123")
    try publish.waitForError("cannot consume from queue '\(queue).worker.")
    try home.restart()
    let result = try publish.end(within: 240)
    #expect(result.status == 0, "\(result.error)")
    withExtendedLifetime(worker) {}
  }

  @Test(.everyVersion, .withTransactions)
  func `a held task returns when the leader of its queue, or the node of its worker, is killed`() throws {
    let nodes = try Cluster.get().nodes
    let withKilledLeader = try LongTask(queueType: "quorum", at: nodes[1], home: nodes[0])
    let withKilledNode = try LongTask(queueType: "quorum", at: nodes[0], home: nodes[1])
    for node in nodes[...1] { try node.waitForHolds(1) }
    for task in [withKilledLeader, withKilledNode] { try task.runShortTasks() }
    try nodes[0].kill()
    // These acks go through a new leader.
    try withKilledLeader.runShortTasks()
    for task in [withKilledLeader, withKilledNode] {
      task.worker.signal(SIGKILL)
      try task.expectInQueue(at: nodes[1])
    }
  }

  private func confirmed(by publisher: RunningProgram) -> Int { publisher.output.utf8.count / 37 }

  /// Returns the ids of the tasks that a worker has completed, including orphaned tasks, which the broker redelivers.
  private func done(by worker: RunningProgram) throws -> [String] {
    try worker.output.split(separator: "\n").compactMap { line in
      guard line.contains(#""event":"done"#) || line.contains(#""event":"stale"#) else { return nil }
      let event = try JSONSerialization.jsonObject(with: Data(line.utf8)) as? [String: Any]
      return event?["message_id"] as? String
    }
  }

  // MARK: Retries

  private var tasks: [String] { ["1", "2", "3"] }

  private func fail(_ queue: String, at node: Broker) throws {
    try publish(tasks, to: queue, at: node)
    let options = ["--count", "\(tasks.count)", "--retry-delay", "5s"]
    let result = try worker(queue, options, script: "exit 1").at(node).run()
    #expect(result.error.containsWhole("3 scheduled for retry"), "\(result.error)")
  }

  private func work(on queue: String, at node: Broker) throws {
    let worker = try worker(queue, script: "cat; echo").at(node).start()
    try waitUntil("all tasks are done (\(worker.output + worker.error))") {
      Set(worker.output.split(separator: "\n").map(String.init)) == Set(tasks)
    }
    worker.signal(SIGTERM)
    try expect(worker.end().status, equals: 0)
  }

  /// Expects a worker that has one queue on a dead node to run the tasks of its other queue, and to stop at once.
  ///
  /// In RabbitMQ 4.3, a passive declare of a queue on the dead node gets no response for half a minute.
  private func expectWork(of worker: RunningProgram, on queue: String, at node: Broker) throws {
    try publish(["a", "b"], to: queue, at: node)
    try worker.waitForOutput("a\nb\n")
    worker.signal(SIGTERM)
    let result = try worker.end()
    #expect(result.status == 0, "\(result.error)")
    #expect(!result.error.contains("for the broker to confirm"), "\(result.error)")
  }

  @Test(.everyVersion)
  func `no retry is lost, and other workers go on, when a queue's node or its retry queue's leader is down`()
    throws
  {
    let cluster = try Cluster.get()
    let classic = freshQueue("classic")
    let quorum = freshQueue("quorum")
    let nodes = cluster.nodes
    for node in nodes { try node.retryDeadLettersOften() }
    let alive = freshQueue("alive")
    let dead = freshQueue("dead")
    try Program.workq("declare", alive).at(nodes[1]).succeed()
    try Program.workq("declare", dead).at(nodes[2]).succeed()
    let options = ["--also", dead, "--on-failure", "park", "-u", "\(nodes[1].url),\(nodes[2].url)"]
    let other = try worker(alive, options, script: "read x; echo $x; [ $x != bad ]").start()
    try waitUntil("it consumes both queues") { try consumers(of: dead, at: nodes[1]) == 1 }
    // Make the worker reconnect for this queue to the node that will be killed, so that this node is the broker that
    // the worker has used last. The worker must not depend on that node to park a task of its other queue.
    try nodes[1].closeConsumers(of: dead)
    try other.waitForError("connected again")
    // The work queue is on the node that is killed. Its retry queue's leader is on another node.
    try expect(Program.workq("declare", classic, "--type", "classic").at(nodes[2]).run().status, equals: 0)
    try fail(classic, at: nodes[0])
    // The work queue is replicated. Its retry queue's leader is on the node that is killed.
    try expect(Program.workq("declare", quorum, "--type", "quorum").at(nodes[0]).run().status, equals: 0)
    try fail(quorum, at: nodes[2])
    try nodes[2].kill()
    try publish(["bad"], to: alive, at: nodes[1])
    try waitUntil("it is parked") { try exists("\(alive).failed", at: nodes[1]) }
    try expectWork(of: other, on: alive, at: nodes[1])
    try work(on: quorum, at: nodes[0])
    let retry = retryQueue(of: classic, after: .seconds(5))
    try waitUntil("the other retries are due") { try waiting(in: retry, at: nodes[0]) == 0 }
    try nodes[2].restart()
    try work(on: classic, at: nodes[0])
  }

  @Test func `long tasks start once through the maintenance and a restart of each node`()
    throws
  {
    let cluster = try Cluster.get()
    let fleet = try LongTaskFleet(
      type: "quorum", at: cluster.nodes[0].with(url: cluster.urls(from: 0)), urls: (0..<3).map(cluster.urls))
    for (number, node) in cluster.nodes.enumerated() {
      try node.drainForMaintenance()
      try fleet.expectRecovery(after: "the maintenance of node \(number + 1)")
      try node.revive()
    }
    for (number, node) in cluster.nodes.enumerated() {
      try node.stop()
      try node.restart()
      try fleet.expectRecovery(after: "the restart of node \(number + 1)")
    }
    try fleet.finish()
  }
}
