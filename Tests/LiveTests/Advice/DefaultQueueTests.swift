import Foundation
import TestSupport
import Testing

/// Tests what subcommands say when they fall back to `task_queue` while the work is in other queues.
@Suite(.live) struct DefaultQueueTests {
  private let host: OwnVirtualHost

  init() throws { host = try OwnVirtualHost() }

  @Test func `each subcommand names the queue that has the work, and leaves that queue alone`() throws {
    try host.workq("declare", "task_queue", "empty").succeed()
    try publish(["parked", "waiting"], to: "mail", at: host.broker)
    _ = try worker("mail", ["--count", "1"], script: "exit 65").at(host.broker).run()
    for (arguments, subject) in [
      (["retry"], "failed tasks"), (["failed"], "failed tasks"), (["status"], "tasks or workers"),
      (["peek"], "waiting tasks"), (["purge", "--force"], "waiting tasks"), (["wait"], "tasks or workers"),
    ] {
      let name = arguments[0]
      let result = try Program.workq(arguments).at(host.broker).run()
      #expect(result.status == 0, "\(result.error)")
      let remedy = name == "purge" ? "for another queue: workq purge QUEUE" : "for them: workq \(name) mail"
      let advice = "'\(name)' uses only 'task_queue', but 'mail' has \(subject) (\(remedy))"
      #expect(result.error.contains(advice), "\(result.error)")
    }
    try expect(waiting(in: "mail", at: host.broker), equals: 1)
    try expect(waiting(in: "mail.failed", at: host.broker), equals: 1)
    try #expect(
      host.workq("retry", "--count", "1").run().error.contains("(for them, add mail to this command)"))
    let work = host.workq("work", "--drain", "--", "cat")
    try #expect(work.inTerminal().succeed().output.contains("(for them: workq work mail -- COMMAND)"))
    try expect(work.succeed().error, equals: "")
    try #expect(!host.workq("retry", "task_queue").run().error.contains("mail"))
  }

  @Test func `a script that finds its work in task_queue gets no advice`() throws {
    for queue in ["task_queue", "mail"] { try publish(["task"], to: queue, at: host.broker) }
    try expect(host.workq("peek").succeed().error, equals: "")
    try #expect(host.workq("peek").inTerminal().succeed().output.contains("'mail' has waiting tasks"))
  }

  @Test func `ps names the queue whose tasks run, also with --json, unless it shows a task`() throws {
    try host.workq("declare", "task_queue", "mail").succeed()
    let advice = "'ps' uses only 'task_queue', but 'mail' has workers (for them: workq ps mail)"
    func startWorker(of queue: String) throws -> RunningProgram {
      let worker = try worker(queue, ["--verbose", "--grace", "0"], script: "exec sleep 600").at(host.broker)
        .start()
      try waitUntil("the worker answers") {
        try host.workq("ps", queue).run().error.containsWhole("1 worker on")
      }
      return worker
    }
    func psError() throws -> String { try host.workq("ps", "--json").succeed().error }
    let mailWorker = try startWorker(of: "mail")
    try waitUntil("ps names the only queue with workers") { try psError().contains(advice) }
    let defaultWorker = try startWorker(of: "task_queue")
    try waitUntil("ps is silent while all workers are idle") { try psError().isEmpty }
    try publish(["a"], to: "mail", at: host.broker)
    try waitUntil("ps names the busy queue") { try psError().contains(advice) }
    try publish(["b"], to: "task_queue", at: host.broker)
    try defaultWorker.waitForStart(of: 1)
    try waitUntil("ps is silent while it shows a task") { try psError().isEmpty }
    for worker in [mailWorker, defaultWorker] {
      worker.signal(SIGTERM)
      _ = try worker.end()
    }
  }

  @Test(.slow) func `pause names the workers that it does not pause, also if task_queue is missing`() throws {
    // The queue is not in the registry, so only its worker's reply shows it.
    try host.workq("declare", "mail", "--expires", "1h").succeed()
    let worker = try worker("mail", script: "true").at(host.broker).start()
    try waitUntil("the worker answers") {
      try host.workq("ps", "mail").run().error.containsWhole("1 worker on")
    }
    let advice = "'mail' has workers (for them: workq pause mail -- COMMAND)"
    let missing = try host.workq("pause", "--json", "--", "true").run()
    #expect(missing.status == 78)
    #expect(missing.error.contains(advice), "\(missing.error)")
    try host.workq("declare", "task_queue").succeed()
    let paused = try host.workq("pause", "--", "true").succeed()
    #expect(paused.error.contains(advice), "\(paused.error)")
    #expect(paused.error.contains("no workers are running for 'task_queue'"), "\(paused.error)")
    #expect(!paused.error.contains("Ctrl-C"), "\(paused.error)")
    let start = Date.now
    let screen = try host.workq("pause", "--", "date", "+started at %s.%N").inTerminal().succeed().output
    #expect(screen.contains("\(advice); press Ctrl-C within 5 s"), "\(screen)")
    let commandStart = try #require(screen.firstMatch(of: /started at ([\d.]+)/).flatMap { Double($0.1) })
    #expect(commandStart >= start.timeIntervalSince1970 + 5)
    #expect(!worker.error.contains("paused"))
  }

  @Test func `retry --all-queues does not try every retry queue of a missing task_queue`() throws {
    try host.workq("retry", "--all-queues").succeed()
    try expect(host.workq("status", "after").run().status, equals: 78)
    try waitUntil("the last command is in the log") { try !host.logLines(with: "no queue 'after'").isEmpty }
    try expect(host.logLines(with: "no queue 'task_queue.retry").count, equals: 2)
  }
}
