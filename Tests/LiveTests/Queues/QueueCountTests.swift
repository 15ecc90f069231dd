import TestSupport
import Testing

/// Tests queues for which the broker reports no counts, either at all or to this user.
@Suite(.live) struct QueueCountTests {
  /// A quorum queue with a task and without a leader: the broker reports no tasks and no consumers.
  private func queueWithoutLeader() throws -> String {
    let queue = freshQueue()
    try expect(Program.workq("declare", queue, "--type", "quorum").run().status, equals: 0)
    try publish(["task"], to: queue)
    try Broker.shared.evaluate(
      "ok = ra:stop_server(quorum_queues, {binary_to_atom(<<\"%2F_\(queue)\">>), node()})")
    return queue
  }

  @Test(.everyVersion)
  func `status, purge and publish --unless-waiting exit with 75 when a queue has no leader`() throws {
    let queue = try queueWithoutLeader()
    let other = freshQueue()
    try expect(Program.workq("declare", other).run().status, equals: 0)
    let table = try Program.workq("status", queue, other).run()
    #expect(table.status == 75)
    #expect(table.error.contains("cannot get tasks of queue '\(queue)': "), "\(table.error)")
    let cells = table.outputLines.dropFirst().map { $0.split(separator: " ").map(String.init) }
    #expect(cells == [[queue, "unknown", "-"], [other, "0", "0"]])
    for command in [
      ["status", "--max-waiting", "5", queue], ["purge", "--force", queue],
      ["publish", "--unless-waiting", "1", "-q", queue, "again"],
    ] {
      let result = try Program.workq(command).run()
      #expect(result.status == 75, "\(command): \(result.error)")
      #expect(result.output == "")
    }
    let deleted = try Program.workq("purge", "--delete", "--force", queue).run()
    #expect(deleted.status == 0, "\(deleted.error)")
    #expect(deleted.output == "\(queue): deleted, with an unknown number of tasks\n")
  }

  @Test(.everyVersion) func `status reports an empty queue of each type as empty, and the next one, too`()
    throws
  {
    let types = [
      [], ["--type", "quorum"], ["--type", "quorum", "--single-active-consumer"], ["--type", "stream"], [],
    ]
    let queues = types.map { _ in freshQueue() }
    for (queue, options) in zip(queues, types) {
      try expect(Program.workq(["declare", queue] + options).run().status, equals: 0)
      if options.contains("stream") { try waitUntilCountedAsEmpty(stream: queue) }
    }
    let result = try Program.workq(["status", "--max-waiting", "0", "--json"] + queues).run()
    #expect(result.status == 0, "\(result.error)")
    #expect(result.outputLines.count == queues.count)
    #expect(result.outputLines.allSatisfy { $0.containsWhole(#""waiting":0"#) })
  }

  @Test(.everyVersion, .enabled(if: try Broker.shared.version.limitsNacks, "RabbitMQ 4.0 to 4.2 limit nacks"))
  func `a count requeues no task while the leader stalls for a moment`() throws {
    let queue = freshQueue()
    try Program.workq("declare", queue, "--type", "quorum").succeed()
    try publish(["task"], to: queue)
    try Broker.shared.evaluate(
      "Leader = binary_to_atom(<<\"%2F_\(queue)\">>), sys:suspend(Leader), timer:apply_after(900, sys, resume, [Leader])"
    )
    try expect(
      Program.workq("declare", "--check", queue).succeed().output,
      equals: "\(queue): 1 waiting, 0 consumers\n")
    let task = try Program.workq("peek", queue, "--json").succeed().output
    #expect(task.contains(#""redelivered":false"#))
  }

  /// From RabbitMQ 4.2.6 on, a passive declare of a missing queue needs a permission for its name.
  @Test(.everyVersion) func `status, purge and publish need no permission for the names of 1.0`() throws {
    let queue = freshQueue()
    let names = #"^\#(queue)(\.failed|\.retry\.[0-9]+ms|\.delay\.[0-9]+ms(\.[0-9]{4}w[0-9]{2})?)?$"#
    try Broker.shared.addUser(
      queue, password: "secret", configure: names, write: #"^amq\.default$"#, read: names)
    defer { _ = try? Broker.shared.deleteUser(queue) }
    let broker = Broker.shared.with(
      url: Broker.shared.url.replacing("guest:guest", with: "\(queue):secret"))
    for command in [
      ["declare", queue], ["status", queue], ["status", "--max-failed", "0", queue], ["failed", queue],
      ["publish", "--unless-waiting", "1", "--delay", "1d", "-q", queue, "task"],
      ["purge", "--delete", "--all", "--delay", "1d", "--force", queue],
    ] {
      let result = try Program.workq(command).at(broker).run()
      #expect(result.status == 0, "\(command): \(result.error)")
    }
  }
}
