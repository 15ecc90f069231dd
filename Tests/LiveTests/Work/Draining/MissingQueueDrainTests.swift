import Foundation
import TestSupport
import Testing

/// A drain of a queue that does not exist fails, and the commands before it in a pipeline create their queues.
@Suite(.live) struct MissingQueueDrainTests {
  private let host: OwnVirtualHost

  init() throws { host = try OwnVirtualHost() }

  private func existing(_ queues: String...) throws -> [String] {
    try queues.filter { try exists($0, at: host.broker) }
  }

  @Test(arguments: [
    [], ["--also", "low"], ["--then", "next"], ["--retry-for", "1m"], ["--wait-for-retries"],
  ])
  func `a drain of a misspelt queue exits with 78, and creates nothing`(options: [String]) throws {
    try host.sh("workq publish -q mail a")
    let result = try worker("mial", ["--drain", "--quiet"] + options, script: "cat").at(host.broker).run()
    #expect(result.status == 78)
    #expect(result.error.contains("no such queue: 'mial'"), "\(result.error)")
    #expect(result.error.contains("workq declare mial"), "\(result.error)")
    #expect(result.error.count { $0 == "\n" } == 1, "\(result.error)")
    try expect(existing("mial", "low", "next"), equals: [])
  }

  @Test(arguments: ["classic", "quorum"], ["urgent --also mail", "mail --also urgent"])
  func `one queue that exists is enough`(type: String, queues: String) throws {
    try host.sh("workq declare mail --type \(type); seq 3 | workq publish --lines -q mail")
    let result = try host.sh("workq work \(queues) --drain --quiet -- cat")
    #expect(result.output == "123")
    #expect(result.error == "")
    try expect(existing("urgent"), equals: ["urgent"])
  }

  @Test(arguments: [("task_queue", "--drain"), ("q", "--idle-timeout 100ms")])
  func `the default queue is created, and so is the queue of any other worker`(queue: String, option: String)
    throws
  {
    try host.sh("workq work \(queue) \(option) -- cat")
    try expect(existing(queue), equals: [queue])
  }

  @Test(arguments: [
    "workq publish -q q a; workq work q --count 1 --retry-delay 1h -- false",
    "workq publish -q q --delay 1h a",
    "workq declare q q.converting",
  ])
  func `a deleted queue is created if the list has a queue whose tasks return to it`(preparation: String)
    throws
  {
    try host.sh("\(preparation); workq purge q --delete --force")
    try expect(existing("q"), equals: [])
    let result = try host.workq("work", "q", "--drain", "--", "cat").run()
    #expect(result.status == (preparation.contains("--retry-delay") ? 75 : 0), "\(result.error)")
    try expect(existing("q"), equals: ["q"])
  }

  @Test func `a failed queue alone does not make its deleted work queue exist`() throws {
    try host.sh(
      "workq publish -q q a; workq work q --drain -- sh -c 'exit 65' || workq purge q --delete --force")
    try expect(host.workq("work", "q", "--drain", "--", "cat").run().status, equals: 78)
  }

  // MARK: Pipelines

  @Test(arguments: [
    "workq publish -q q --lines </dev/null", "echo name,mail | workq publish -q q --csv",
    "workq publish -q q --null --delay 1h </dev/null", "workq publish -q q --jsonl </dev/null",
    "workq publish -q q --lines --wait </dev/null", "workq publish -q q --lines --spool=spool </dev/null",
    "workq declare first; workq work first --drain --then q -- cat",
    "workq publish -q first a; workq work first --count 1 --then q -- false",
  ])
  func `a step without tasks creates the queue for the next drain`(step: String) throws {
    try host.sh("\(step); workq work q --drain -- false")
    try #expect(host.sh("workq status --all-queues --json").output.contains(#""queue":"q""#))
  }

  @Test func `a worker that stays creates the queue of --then at its start`() throws {
    let running = try worker("first", ["--then", "q"], script: "cat").at(host.broker).start()
    try running.waitForError("waiting for tasks")
    try expect(existing("q"), equals: ["q"])
  }

  @Test func `a worker with a time limit creates the queue of --then when a signal stops it`() throws {
    try host.sh("workq declare first")
    let running = try worker("first", ["--then", "q", "--max-time", "1h"], script: "cat").at(host.broker)
      .start()
    try waitUntil("the worker consumes") { try consumers(of: "first", at: host.broker) == 1 }
    running.signal(SIGTERM)
    try expect(running.end().status, equals: 0)
    try expect(existing("q"), equals: ["q"])
  }

  @Test(arguments: ["-q q --lines --no-declare", "--lines --exchange amq.direct --routing-key q", "--jsonl"])
  func `an empty list creates no queue that its tasks would not create`(options: String) throws {
    try expect(host.sh("workq publish \(options) </dev/null").error, equals: "")
    try expect(existing("q", "task_queue"), equals: [])
  }

  @Test func `an empty list needs no permission, and with a spool no broker`() throws {
    try host.withUser(configure: "^$", write: "^amq.default$", read: "^$") { user in
      try expect(host.sh("workq publish -q q --lines </dev/null", as: user).error, equals: "")
    }
    let spooled = try host.sh("workq publish -q q --lines --spool=spool --url amqp://127.0.0.1:1 </dev/null")
    #expect(spooled.error == "")
    let stranger = host.broker.with(url: host.broker.url.replacing("guest:guest@", with: "guest:wrong@"))
    try expect(Program.workq("publish", "-q", "q", "--lines").at(stranger).run(input: []).status, equals: 77)
  }
}
