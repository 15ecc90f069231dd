import Foundation
import TestSupport
import Testing

/// Tests `peek --all`, the filters of `peek`, and the other commands that tell the states of tasks apart.
@Suite(.live) struct TaskOverviewTests {
  private let host: OwnVirtualHost

  init() throws { host = try OwnVirtualHost() }

  private func workq(_ line: String) -> Program {
    Program.workq(line.split(separator: " ").map(String.init)).at(host.broker)
  }

  /// Leaves a parked task, a retry and two delayed tasks, whose ids are their bodies.
  private func fillRelatedQueues() throws {
    for id in ["65", "1"] { try workq("publish -q mail --message-id \(id) \(id)").succeed() }
    _ = try worker("mail", ["--drain", "--retry-delay", "5h"], script: "exit $(cat)").at(host.broker).run()
    for id in ["7h", "2h"] { try workq("publish -q mail --message-id \(id) --delay \(id) \(id)").succeed() }
  }

  private func withBusyWorker(_ options: String..., body: () throws -> Void) throws {
    let running = try worker("mail", ["--grace", "0s"] + options, script: "exec sleep 600").at(host.broker)
      .start()
    try waitUntil("the worker answers") { try workq("ps mail --json").run().output.contains("running") }
    try body()
    running.signal(SIGTERM)
    try expect(running.end().status, equals: 0)
  }

  /// Runs `peek` until the worker has answered in time, which it may not do on a busy machine.
  private func peek(_ options: String) throws -> Program.Result {
    var result: Program.Result?
    try waitUntil("all consumers answer") {
      result = try workq("peek mail \(options)").run()
      return result?.error.contains("do not answer") == false
    }
    return try #require(result)
  }

  private func rows(_ result: Program.Result) -> [String] {
    result.outputLines.map { $0.replacing(#/  +/#, with: "|") }
  }

  private func values(of key: String, in result: Program.Result) throws -> [String] {
    try result.outputLines.compactMap { line in
      let task = try JSONSerialization.jsonObject(with: Data(line.utf8)) as? [String: Any]
      return (task?[key] ?? (task?["delivery"] as? [String: Any])?[key]) as? String
    }
  }

  @Test(.everyVersion) func `one list has the tasks of every state, and leaves them there`() throws {
    try fillRelatedQueues()
    for id in ["a", "b"] { try workq("publish -q mail --message-id \(id) \(id)").succeed() }
    try withBusyWorker {
      let table = try peek("--all")
      #expect(table.error == "")
      #expect(
        rows(table) == [
          "STATE|ID|DUE|ATTEMPTS|REASON|BODY", "running|a|-|0|-|'a'", "waiting|b|-|0|-|'b'",
          "retry|1|in 5 h|1|exit status 1|'1'",
          "delayed|2h|in 2 h|0|-|'2h'", "delayed|7h|in 7 h|0|-|'7h'", "parked|65|-|1|exit status 65|'65'",
        ])
      let json = try peek("--all --json")
      try expect(
        values(of: "state", in: json),
        equals: ["running", "waiting", "scheduled", "delayed", "delayed", "parked"])
      let restored = try workq("publish --jsonl --json").run(input: json.outputBytes)
      try expect(
        values(of: "event", in: restored).sorted(),
        equals: ["failed"] + Array(repeating: "published", count: 5))
    }
  }

  @Test func `delayed tasks come by their due time, which needs a timestamp`() throws {
    let records = """
      {"body":"late","delay":"2h","timestamp":"2026-01-02T00:00:00Z"}
      {"body":"early","delay":"3h","timestamp":"2026-01-01T00:00:00Z"}
      """
    try workq("publish -q mail --jsonl").succeed(input: Array(records.utf8))
    try Peer.amqp(
      "publish", "-r", delayQueue(of: "mail", by: .seconds(7200)), "-b", "unknown", at: host.broker
    ).succeed()
    try expectWaiting(in: delayQueue(of: "mail", by: .seconds(7200)), at: host.broker, equals: 2)
    try expect(
      values(of: "due", in: peek("--all --json")), equals: ["2026-01-01T03:00:00Z", "2026-01-02T02:00:00Z"])
    try expect(rows(peek("--all")).map { $0.split(separator: "|")[2] }, equals: ["DUE", "now", "now", "?"])
  }

  @Test func `--count applies to each state, and only the head of a queue is read`() throws {
    try fillRelatedQueues()
    try publish((1...30).map { "task \($0)" }, to: "mail", at: host.broker)
    let head = try peek("--all --count 1 --json")
    try expect(values(of: "body", in: head), equals: ["task 1", "1", "2h", "65"])
    #expect(head.error == "workq: 29 more are waiting, 1 more is delayed (to see them, add --count all)\n")
    let all = try peek("--all --count all --json").outputLines
    #expect(all.count == 34)
    #expect(all.count { $0.contains(#""redelivered":false"#) } == 29)
  }

  @Test func `a filter searches whole queues, and exits with 1 without a match`() throws {
    try publish((1...30).map { "task-\($0)" }, to: "mail", at: host.broker)
    let id = try workq("publish -q mail --delay 2h -H to=bob --print-id late").succeed().output.prefix(8)
    try expect(peek("--grep task-2 --json").outputLines.count, equals: 11)
    try expect(
      peek("--grep task-2 --count 2").error,
      equals: "workq: showed 2 of 11 matching tasks (for more, use --count)\n")
    try expect(peek("--grep 30 --raw").output, equals: "task-30")
    for filter in ["--id \(id)", "--match to=bob", "--grep late"] {
      let missed = try peek(filter)
      #expect(missed.status == 1)
      #expect(missed.error.contains("add --all"))
      try expect(values(of: "body", in: peek("\(filter) --all --json")), equals: ["late"])
    }
    try #expect(peek("--all --id \(id) --id absent").error.hasSuffix("has the id 'absent'\n"))
    try expect(peek("--all --grep absent").status, equals: 1)
    try expect(workq("peek missing --all").run().status, equals: 78)
  }

  @Test func `the last line counts the tasks in workers that were not searched`() throws {
    let padding = String(repeating: "x", count: 500)
    try publish(["start\(padding)middle\(padding)", "next"], to: "mail", at: host.broker)
    try withBusyWorker("--prefetch", "2") {
      try expect(values(of: "state", in: peek("--all --grep start --json")), equals: ["running"])
      for filter in ["--grep middle", "--match a=b"] {
        let result = try peek("--all \(filter)")
        #expect(result.status == 1)
        #expect(result.error.contains("not searched: 1 task that workers have prefetched; 1 task running"))
      }
    }
  }

  @Test(.everyVersion) func `a queue that cannot be read gives its exit code, and the others are listed`()
    throws
  {
    try fillRelatedQueues()
    try workq("purge mail --delete --force").succeed()
    try workq("declare mail --type stream").succeed()
    let result = try peek("--all --json")
    #expect(result.status == 78)
    try expect(values(of: "body", in: result), equals: ["1", "2h", "7h", "65"])
    let search = try peek("--all --grep absent")
    #expect(search.status == 78)
    #expect(!search.error.contains("no matching task"))
  }

  @Test func `parked tasks are listed behind those of another queue`() throws {
    for queue in ["post", "mail"] {
      try publish([queue], to: queue, at: host.broker)
      _ = try worker(queue, ["--drain", "--failed-queue", "bad"], script: "exit 65").at(host.broker).run()
    }
    try expect(values(of: "body", in: peek("--all --count 1 --json")), equals: ["mail"])
    try expect(workq("peek mail.failed --all").run().status, equals: 64)
  }

  @Test func `failed --list has the states only at a terminal`() throws {
    try fillRelatedQueues()
    let screen = try workq("failed mail --list").inTerminal().succeed().output
    #expect(screen.contains(#/parked +65 /#))
    #expect(screen.contains(#/retry +1 /#))
    try expect(rows(workq("failed mail --list").succeed()).first, equals: "ID|AGE|ATTEMPTS|REASON|BODY")
  }

  @Test func `retry starts delayed tasks only with --delay, and then no others`() throws {
    try fillRelatedQueues()
    try #expect(workq("retry mail --now --id 7h").succeed().error.contains("add --delay all"))
    for options in ["mail --delay all", "--all-queues --now --delay all"] {
      try expect(workq("retry \(options)").run().status, equals: 64)
    }
    try workq("retry mail --now --delay all --dry-run").succeed()
    try workq("retry mail --now --delay all --grep absent").succeed()
    try workq("retry mail --now --delay 7h").succeed()
    try expect(values(of: "body", in: peek("--json")), equals: ["7h"])
    try workq("retry mail --now --delay all").succeed()
    try expect(
      values(of: "state", in: peek("--all --json")), equals: ["waiting", "waiting", "scheduled", "parked"])
  }

  @Test func `publish --delay tells only a terminal when the task is due`() throws {
    let publish = workq("publish -q mail --delay 2h task")
    try #expect(
      publish.inTerminal().succeed().output.contains(/due in 2 h, on \d{4}-\d\d-\d\d at \d\d:\d\d:\d\d/))
    try expect(publish.succeed().error, equals: "")
  }

  @Test func `commands that find no task name the list`() throws {
    try workq("declare mail").succeed()
    for line in [
      "cancel mail 0b5c4a1e", "retry mail", "purge mail --grep absent --force",
      "purge mail --id absent --force",
    ] {
      try #expect(workq(line).run().error.contains("workq peek mail --all"), "\(line)")
    }
  }

  @Test func `status --watch --summary counts every state again and again`() throws {
    try fillRelatedQueues()
    try publish(["task"], to: "mail", at: host.broker)
    let watch = try workq("status mail --watch=200ms --summary").start()
    try waitUntil("the task waits") { watch.output.contains(/mail +1 +0 +1 +2 +1 +0\n/) }
    try withBusyWorker {
      try waitUntil("the task runs") { watch.output.contains(/mail +0 +1 +1 +2 +1 +1\n/) }
    }
    watch.signal(SIGTERM)
    try expect(watch.end().status, equals: 0)
  }
}
