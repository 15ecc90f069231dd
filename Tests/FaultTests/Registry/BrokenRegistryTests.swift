import Foundation
import TestSupport
import Testing

/// Tests the manual's repair of a registry that a crash of the broker has broken.
///
/// RabbitMQ starts its stream coordinator for the first stream, and writes the coordinator's name to disk up to a second
/// later. After a kill within that second, the stream's definition exists, but no coordinator knows the stream.
@Suite(.live, .long) struct BrokenRegistryTests {
  @Test(.everyVersion) func `the manual's command repairs a list that a crash has broken`() throws {
    // The broker is not from the pool, where a failure of this test would leave the broken list to other tests.
    let broker = try Broker.start()
    defer { try? broker.stop() }
    try parkTask(of: "before", at: broker)
    // Deleting the coordinator has the effect of the kill, which a busy machine could not send in time.
    try broker.evaluate("ok = ra:force_delete_server(coordination, {rabbit_stream_coordinator, node()})")
    try broker.stop()
    try broker.restart()
    let listFailures = Program.workq("failed", "--all-queues").at(broker)
    let broken = try listFailures.run()
    #expect(broken.status != 0, "\(broken.output)")
    #expect(broken.error.contains("see THE LIST OF QUEUES in workq-queues(7)"), "\(broken.error)")
    let atTerminal = try Program.workq("failed").at(broker).inTerminal().run().output
    #expect(atTerminal.contains("looking only at 'task_queue'"), "\(atTerminal)")
    try Program.workq("publish", "-q", "meanwhile", "task").at(broker).succeed()
    let retry = try Program.workq("retry", "--now", "--quiet", "meanwhile").at(broker).succeed()
    #expect(retry.error.contains("only queues with the usual names are found"), "\(retry.error)")
    let save = Program.workq("peek", "meanwhile", "--all", "--delay", "all", "--count", "all", "--json")
    let saved = try save.at(broker).run()
    // RabbitMQ 4.3 answers with INTERNAL_ERROR, while 3.10 and 4.0 report that the stream's node is down.
    #expect(saved.status == (saved.error.contains("INTERNAL_ERROR") ? 69 : 75), "\(saved.error)")
    #expect(saved.error.contains("see THE LIST OF QUEUES in workq-queues(7)"), "\(saved.error)")
    try expectWaitToExplainThatItCannotSearch(at: broker)

    try repair(broker)
    try parkTask(of: "after", at: broker)
    let repaired = try listFailures.run()
    #expect(repaired.output.contains("after"), "\(repaired.error)")
    #expect(!repaired.output.contains("before"), "the list is a new one")
    try expect(waiting(in: "before.failed", at: broker), equals: 1)
  }

  /// Without the list, `publish --wait` cannot know that a purged task is in no retry queue.
  private func expectWaitToExplainThatItCannotSearch(at broker: Broker) throws {
    let publish = try Program.workq("publish", "--wait", "-q", "meanwhile", "purged").at(broker).start()
    try waitUntil("the task is there") { try waiting(in: "meanwhile", at: broker) == 2 }
    try Program.workq("purge", "--force", "meanwhile").at(broker).succeed()
    try publish.waitForError("lost tasks would not be noticed")
    #expect(publish.error.contains("cannot read the list of queues"), "\(publish.error)")
    publish.signal(SIGTERM)
    _ = try publish.end()
  }

  /// Parks one task, and returns when its queue is in the registry.
  private func parkTask(of queue: String, at broker: Broker) throws {
    try publish(["task"], to: queue, at: broker)
    let worker = try worker(queue, script: "exit 65").at(broker).start()
    try waitUntil("the queue is listed") {
      try Program.workq("status", "--all-queues").at(broker).run().output.contains("\(queue).failed")
    }
    worker.signal(SIGTERM)
    _ = try worker.end()
  }

  /// Runs the documented repair for the broker's metadata store, with the broker's own `rabbitmqctl`.
  private func repair(_ broker: Broker) throws {
    let page = try String(
      contentsOfFile: "\(TestEnvironment.repository)/docs/troubleshooting.md", encoding: .utf8)
    let usesKhepri = try broker.evaluate("rabbit_feature_flags:is_enabled(khepri_db)") == "true"
    let pattern =
      usesKhepri
      ? /rabbitmqctl eval 'rabbit_db_queue:[^']*'/ : /rabbitmqctl eval 'mnesia:[^']*'/
    let command = try #require(page.firstMatch(of: pattern)).output
    let script = #"broker=$0 directory=$1; rabbitmqctl() { "$broker" ctl "$directory" "$@"; }; "# + command
    let brokerScript = "\(TestEnvironment.repository)/Tests/TestSupport/broker"
    try Program("/bin/sh", ["-c", script, brokerScript, broker.directory]).succeed()
  }
}
