import Foundation
import TestSupport
import Testing

/// Tests what `declare --recreate` refuses, before any task moves.
@Suite(.live) struct RecreateRefusalTests {
  @Test(arguments: [
    (line: "--type quorum --recreate --force --dead-letter $q", status: 64, reason: "exactly one queue"),
    (line: "$q other --type quorum --recreate --force", status: 64, reason: "exactly one queue"),
    (line: "$q --type quorum --force", status: 64, reason: "--recreate"),
    (line: "$q --type quorum --recreate", status: 64, reason: "its bindings and its old properties go"),
    (
      line: "$q --type quorum --recreate --force --max-length 19 --overflow reject-publish", status: 75,
      reason: "no room"
    ),
    (line: "$q --type stream --recreate --force", status: 78, reason: "a classic or a quorum queue"),
    (line: "$q.retry.1000ms --type quorum --recreate --force", status: 78, reason: "whole delay"),
  ])
  func `an incomplete or impossible command changes nothing`(line: String, status: Int, reason: String) throws
  {
    let fixture = try RecreateFixture()
    let result = try fixture.sh("workq declare \(line) || echo $?")
    #expect(result.output == "\(status)\n")
    #expect(result.error.contains(reason), "\(result.error)")
    try fixture.expectIntact(as: "classic")
  }

  @Test(arguments: [
    "--max-length 1000", "--max-bytes 8000", "--arg x-max-length:=5", "--message-ttl 1h", "--expires 1h",
    "--max-length 5 --arg x-overflow=reject-publish-dlx", "--type classic --auto-delete",
    "--type classic --transient",
  ])
  func `a property that discards tasks is refused only while tasks wait`(options: String) throws {
    let fixture = try RecreateFixture()
    let recreate = fixture.recreate(options.split(separator: " ").map(String.init))
    let result = try recreate.run()
    #expect(result.status == 78)
    #expect(result.error.contains("could discard its waiting tasks"), "\(result.error)")
    try fixture.expectIntact(as: "classic")
    if options == "--max-length 1000" { try recreate.succeed() }
  }

  @Test(
    .everyVersion,
    arguments: [(["--max-priority", "5"], "x-max-priority"), (["--bind", "missing:k"], "no exchange")])
  func `what the broker refuses is found on a probe`(options: [String], reason: String) throws {
    let fixture = try RecreateFixture()
    let result = try fixture.recreate(options).run()
    #expect(result.status == 78)
    #expect(result.error.contains(reason), "\(result.error)")
    #expect(!result.error.contains("to finish"))
    try fixture.expectIntact(as: "classic")
  }

  @Test(
    .everyVersion,
    arguments: ["workq declare $q --max-priority 5", "WORKQ_QUEUE_TYPE=classic workq declare $q"])
  func `a quorum queue becomes classic only with --type classic`(line: String) throws {
    let fixture = try RecreateFixture(options: RecreateFixture.quorumOptions)
    let result = try fixture.sh("\(line) --recreate --force || echo $?")
    #expect(result.output == "78\n")
    #expect(result.error.contains("add --type classic"), "\(result.error)")
    try expect(Broker.shared.queueTypes()[fixture.queue], equals: "quorum")
    try fixture.sh("\(line) --recreate --force --type classic")
    try fixture.expectIntact(as: "classic")
  }

  @Test(.everyVersion) func `a refused change leaves a quorum queue's tasks untouched`() throws {
    let fixture = try RecreateFixture(options: RecreateFixture.quorumOptions)
    try expect(fixture.recreate(["--message-ttl", "1h"]).run().status, equals: 78)
    try fixture.expectIntact(as: "quorum")
  }

  @Test(.everyVersion) func `a task that another client holds keeps a quorum queue from being deleted`()
    throws
  {
    let fixture = try RecreateFixture(options: RecreateFixture.quorumOptions)
    let script = """
      import signal, sys, pika
      channel = pika.BlockingConnection(pika.URLParameters(sys.argv[1])).channel()
      channel.basic_get(sys.argv[2])
      print("holding", flush=True)
      signal.pause()
      """
    let holder = try Program("/usr/bin/python3", ["-c", script, Broker.shared.url, fixture.queue]).start()
    try holder.waitForOutput("holding")
    try expect(fixture.recreate().run().status, equals: 75)
    holder.signal(SIGKILL)
    try expectWaiting(in: fixture.queue, equals: 20)
  }

  @Test(.everyVersion) func `a queue that can keep dead letters out of sight is not replaced`() throws {
    let strategy = ["--dead-letter", "--arg", "x-dead-letter-strategy=at-least-once"]
    let fixture = try RecreateFixture(options: RecreateFixture.quorumOptions + strategy)
    let result = try fixture.recreate().run()
    #expect(result.status == 78)
    #expect(result.error.contains("x-dead-letter-strategy"), "\(result.error)")
    try fixture.expectIntact(as: "quorum")
  }

  @Test(.everyVersion) func `a quorum queue does not pass for one with --max-priority`() throws {
    let fixture = try RecreateFixture(options: ["--type", "quorum"])
    let result = try fixture.recreate(["--max-priority", "3"]).run()
    #expect(result.status == 78)
    #expect(result.error.contains("use --type classic"), "\(result.error)")
    try fixture.expectIntact(as: "quorum")
  }

  @Test(.everyVersion) func `a stream is not replaced`() throws {
    let fixture = try RecreateFixture(taskCount: 1, options: ["--type", "stream"])
    try expect(fixture.recreate().run().status, equals: 78)
    try expect(Broker.shared.queueTypes()[fixture.queue], equals: "stream")
  }

  @Test(arguments: ["", ".failed"])
  func `a stopping worker that still holds a task protects the queue and its failed queue`(suffix: String)
    throws
  {
    let fixture = try RecreateFixture(taskCount: 1, options: ["--dead-letter"])
    let options = ["--prefetch", "2", "--output", "passthrough"]
    let worker = try worker(fixture.queue, options, script: "echo started; exec sleep 600").start()
    try worker.waitForOutput("started")
    try waitUntil("the worker answers") { try fixture.sh("workq ps $q --json").output.contains("body") }
    worker.signal(SIGTERM)
    try waitUntil("the worker is no consumer") { try consumers(of: fixture.queue) == 0 }
    let result = try fixture.sh("workq declare $q\(suffix) --type quorum --recreate --force || echo $?")
    #expect(result.output == "75\n")
    #expect(result.error.contains("'\(fixture.queue)' is in use"), "\(result.error)")
  }

  @Test func `a limit below the backlog is also refused if the queue is deleted already`() throws {
    let fixture = try RecreateFixture()
    try fixture.sh(
      "workq declare $q.converting --type quorum; workq move $q $q.converting; workq purge $q --delete -f")
    try expect(
      fixture.recreate(["--max-length", "19", "--overflow", "reject-publish"]).run().status, equals: 75)
    try expect(exists(fixture.queue), equals: false)
  }

  @Test func `a dead-letter queue that the broker refuses leaves the old queue`() throws {
    let fixture = try RecreateFixture()
    try expect(fixture.recreate(["--dead-letter=amq.reserved"]).run().status, equals: 77)
    try fixture.expectIntact(as: "classic")
  }

  @Test func `another program's classic queue with the temporary name keeps its tasks`() throws {
    let fixture = try RecreateFixture()
    try Peer.fill([fixture.temporary], with: ["foreign"], at: .shared)
    try expect(fixture.recreate(["--type", "classic"]).run().status, equals: 78)
    try expect(drain(fixture.temporary).map(\.text), equals: ["foreign"])
  }

  @Test func `a quorum queue with the temporary name keeps its tasks if it has a consumer`() throws {
    let fixture = try RecreateFixture()
    try fixture.sh(
      "workq declare $q.converting --type quorum; seq 3 | workq publish --lines -q $q.converting")
    let worker = try worker(fixture.temporary, ["--grace", "0"], script: "exec sleep 600").start()
    defer { worker.signal(SIGTERM) }
    try expectWaiting(in: fixture.temporary, equals: 2)
    try expect(fixture.recreate().run().status, equals: 75)
    try expect(waiting(in: fixture.temporary), equals: 2)
    try expect(waiting(in: fixture.queue), equals: 20)
  }

  @Test func `no task moves back beside a consumer, which would hide a policy's losses`() throws {
    let fixture = try RecreateFixture(taskCount: 0)
    try fixture.sh("workq declare $q.converting --type quorum; workq publish -q $q.converting a")
    let run = try Program.workq("declare", fixture.queue, "--type", "classic", "--recreate").inTerminal()
      .start()
    try run.waitForOutput("[y/N]")
    let worker = try worker(fixture.queue, script: "true").start()
    defer { worker.signal(SIGTERM) }
    try waitUntil("the worker consumes") { try consumers(of: fixture.queue) == 1 }
    try run.type("y\n")
    let result = try run.end()
    #expect(result.status == 75)
    #expect(result.output.contains("workq pause \(fixture.queue) -- workq declare"), "\(result.output)")
    try expectWaiting(in: fixture.temporary, equals: 1)
  }

  @Test func `a second run is refused while the first asks, and the answer no changes nothing`() throws {
    let fixture = try RecreateFixture()
    let first = try Program.workq("declare", fixture.queue, "--type", "quorum", "--recreate").inTerminal()
      .start()
    try first.waitForOutput(
      "its bindings and its old properties go; its tasks stay, but a new task can be lost unless you stop its publishers first. [y/N]"
    )
    let second = try fixture.recreate().run()
    #expect(second.status == 75)
    #expect(second.error.contains("another --recreate is running"), "\(second.error)")
    try first.type("n\n")
    try expect(first.end().status, equals: 78)
    try fixture.expectIntact(as: "classic")
  }

  @Test(arguments: RecreateFixture.oldQueues)
  func `a worker that starts during the question keeps the queue from being deleted`(old: [String]) throws {
    let fixture = try RecreateFixture(options: old)
    let run = try Program.workq("declare", fixture.queue, "--type", "quorum", "--recreate").inTerminal()
      .start()
    try run.waitForOutput("[y/N]")
    let options = ["--grace", "0", "--output", "passthrough"]
    let worker = try worker(fixture.queue, options, script: "echo started; exec sleep 600").start()
    try worker.waitForOutput("started")
    try run.type("y\n")
    try expect(run.end().status, equals: 75)
    worker.signal(SIGTERM)
    _ = try worker.end()
    try expectWaiting(in: fixture.queue, equals: 20)
    guard !old.isEmpty else { return try fixture.expectIntact(as: "classic") }
    try expect(Broker.shared.arguments(ofQueue: fixture.queue).contains("x-overflow"), equals: true)
  }
}
