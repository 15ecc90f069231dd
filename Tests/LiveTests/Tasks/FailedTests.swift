import Foundation
import TestSupport
import Testing

@Suite(.live) struct FailedTests {
  /// A work queue whose failed queue, declared by a worker, holds the tasks 0, 1 and so on.
  private func parked(_ count: Int) throws -> String {
    let queue = try emptyQueue()
    let first = Program.workq("publish", "-q", queue, "--message-id", "first", "0")
    try expect(first.run().status, equals: 0)
    let options = ["-q", queue, "--on-failure", "park", "--drain", "--quiet"]
    let worker = Program.workq(["work"] + options + ["--", "sh", "-c", "echo no such file >&2; exit 2"])
    try expect(worker.run().status, equals: 1)
    let lines = (1..<count).map { number in
      let headers = #"{"x-workq-exit-status": \#(number % 2 == 0 ? 2 : 3), "n": \#(number)}"#
      return #"{"body": "\#(number)", "message_id": "id-\#(number)", "headers": \#(headers)}"# + "\n"
    }
    let publish = Program.workq("publish", "-q", "\(queue).failed", "--jsonl")
    try expect(publish.run(input: Array(lines.joined().utf8)).status, equals: 0)
    return queue
  }

  /// The bodies in the order in which `failed --list` prints them.
  private func listed(_ queue: String) throws -> [String] {
    try Program.workq("failed", queue, "--list", "--json").run().outputLines.compactMap { line in
      try (JSONSerialization.jsonObject(with: Data(line.utf8)) as? [String: Any])?["body"] as? String
    }
  }

  @Test func `retry warns once of a password that others can see`() throws {
    let queue = freshQueue()
    try publish(["task"], to: "\(queue).failed")
    try expect(Program.workq("declare", queue).run().status, equals: 0)
    let result = try Broker.shared.forUser { try Program.workq("retry", "--url", $0.url, queue).run() }
    #expect(result.status == 0, "\(result.error)")
    #expect(result.error.ranges(of: "other users can see the password").count == 1, "\(result.error)")
  }

  /// On RabbitMQ 4.0, a queue without a delivery limit puts requeued tasks behind all others.
  @Test(.everyVersion) func `a look at some parked tasks keeps the order of all`() throws {
    let queue = try parked(12)
    try expect(Program.workq("peek", "-c", "5", "\(queue).failed").run().status, equals: 0)
    try expect(Program.workq("retry", queue, "-c", "1").run().status, equals: 0)
    try expect(bodies(queue), equals: ["0"])
    try expect(bodies("\(queue).failed"), equals: (1...11).map(String.init))
  }

  /// The queue has more tasks than the first consumers of `failed` prefetch.
  @Test func `counts parked tasks by reason and keeps their order`() throws {
    let queue = try parked(4500)
    let count = 4500
    for _ in 1...2 {
      let result = try Program.workq("failed", queue, "--json").run()
      #expect(result.status == 0)
      let rows = try result.outputLines.map {
        try #require(try JSONSerialization.jsonObject(with: Data($0.utf8)) as? [String: Any])
      }
      #expect(rows.compactMap { $0["error"] as? String }.sorted() == ["exit status 2", "exit status 3"])
      #expect(rows.compactMap { $0["tasks"] as? Int } == [count / 2, count / 2])
    }
    try expect(drain("\(queue).failed").map(\.text), equals: (0..<count).map(String.init))
  }

  @Test func `shows the tasks that wait for a retry, and why they failed`() throws {
    let queue = freshQueue()
    try publish(["task"], to: queue)
    let options = ["--drain", "--retry-delay", "1h"]
    try expect(worker(queue, options, script: "echo no such file >&2; exit 3").run().status, equals: 75)
    let result = try Program.workq("failed", queue).run()
    #expect(result.status == 0)
    #expect(result.output.contains("    1  exit status 3 (retry within 1 h)  "), "\(result.output)")
    #expect(result.output.contains("'task': no such file"))
    #expect(
      result.error.contains("workq: 1 task scheduled for retry (to retry it: workq retry \(queue) --now)"),
      "\(result.error)")
    // An empty failed queue hides no retry.
    try Program.workq("declare", "\(queue).failed").succeed()
    let list = try Program.workq("failed", queue, "--list", "--json").run()
    #expect(list.output.contains(#""queue":"\#(retryQueue(of: queue, after: .seconds(3600)))""#))
  }

  @Test func `retry brings back only the queue's own tasks from a failed queue that others use, too`() throws
  {
    let one = freshQueue("one")
    let other = freshQueue("other")
    let failed = ["--failed-queue", "\(one).bad"]
    for queue in [one, other] {
      try publish(["of \(queue)"], to: queue)
      let options = ["--drain", "--on-failure", "park"] + failed
      try expect(worker(queue, options, script: "exit 1").run().status, equals: 1)
    }
    let look = try Program.workq(["failed", other, "--list"] + failed).run()
    #expect(look.outputLines.count == 2, "\(look.output)")
    #expect(look.error.contains("'\(one).bad' also has 1 task from other queues"), "\(look.error)")
    #expect(look.error.containsWhole("1 task parked in '\(one).bad'"), "\(look.error)")
    let retry = try Program.workq(["retry", other] + failed).run()
    #expect(retry.output == "\(one).bad -> \(other): 1 moved, 1 left\n", "\(retry.error)")
    try expect(bodies(other), equals: ["of \(other)"])
  }

  @Test func `retry takes only what its queue has dead-lettered from another work queue`() throws {
    let mail = freshQueue("mail")
    let source = freshQueue("source")
    try expect(Program.workq("declare", mail).run().status, equals: 0)
    try expect(Program.workq("declare", source, "--dead-letter", mail).run().status, equals: 0)
    try publish(["of mail"], to: mail)
    try publish(["dropped"], to: source)
    try expect(worker(source, ["--drain", "--on-failure", "drop"], script: "exit 1").run().status, equals: 1)
    try waitUntil("the task is dead-lettered") { try waiting(in: mail) == 2 }
    let result = try Program.workq("retry", source).run()
    #expect(result.output == "\(mail) -> \(source): 1 moved, 1 left\n", "\(result.error)")
    try expect(bodies(source), equals: ["dropped"])
  }

  @Test func `names the failed queue in its advice`() throws {
    let queue = freshQueue()
    try publish(["task"], to: "\(queue).bad")
    let other = try Program.workq("failed", "--failed-queue", "\(queue).bad").run()
    #expect(other.error.contains("(to retry it: workq retry QUEUE --failed-queue \(queue).bad)"))
    let result = try Program.workq("failed", queue, "--failed-queue", "\(queue).bad").run()
    #expect(result.error.contains("(to retry it: workq retry \(queue) --failed-queue \(queue).bad)"))
  }

  /// Lets a task of each queue fail with this format of printf(1) on stderr, and be parked unless `options` say otherwise.
  private func fail(
    in queues: [String], on host: OwnVirtualHost, stderr: String, type: String = "classic",
    options: String = "--max-attempts 1", status: Int = 1
  ) throws {
    for queue in queues {
      try host.sh(
        """
        workq declare \(queue) --type \(type); workq publish -q \(queue) task
        workq work \(queue) --drain \(options) -- sh -c 'printf "\(stderr)" >&2; exit 1' || [ $? = \(status) ]
        """)
    }
  }

  @Test(arguments: ["classic", "quorum"])
  func `a terminal is told where the rest of an error is, always with the same queue`(type: String) throws {
    let host = try OwnVirtualHost()
    try fail(in: ["a"], on: host, stderr: #"no such file\n"#, type: type)
    try fail(in: ["d", "b", "c"], on: host, stderr: #"odd height\nConversion failed!\n"#, type: type)
    for _ in 1...3 {
      let screen = try host.workq("failed").inTerminal().succeed().outputLines
      #expect(screen.last?.contains("(to see more: workq peek b.failed --id ") == true, "\(screen)")
    }
    #expect(try host.workq("peek", "b.failed").succeed().output.contains("odd height"))
  }

  @Test(arguments: ["classic", "quorum"])
  func `the suggested peek shows the error although many older tasks are parked`(type: String) throws {
    let host = try OwnVirtualHost()
    try host.sh(
      "workq declare video video.failed --type \(type); seq 20 | workq publish --lines -q video.failed")
    try fail(in: ["video"], on: host, stderr: #"odd height\nConversion failed!\n"#, type: type)
    let screen = try host.workq("failed", "video").inTerminal().succeed().output
    let suggestion = try #require(screen.firstMatch(of: /to see more: workq (.*)\)/), "\(screen)")
    let details = try shell(#""$0" \#(suggestion.1)"#, "", at: host.broker).succeed().output
    #expect(details.contains("odd height"), "\(details)")
  }

  @Test func `only the table at a terminal has the note, and only for several lines of a parked task`() throws
  {
    let host = try OwnVirtualHost()
    try fail(in: ["long"], on: host, stderr: #"one\ntwo\n"#)
    try fail(in: ["short"], on: host, stderr: #"\none\n \n"#)
    try fail(in: ["retried"], on: host, stderr: #"one\ntwo\n"#, options: "--retry-delay 1h", status: 75)
    for words in ["short", "retried", "long --list", "long --json", "long --quiet", "long | cat"] {
      let screen = try shell(#""$0" failed \#(words)"#, "", at: host.broker).inTerminal().succeed().output
      #expect(screen.contains("exit status 1"), "\(words): \(screen)")
      #expect(!screen.contains("peek"), "\(words): \(screen)")
    }
  }

  /// This test also covers `peek`, which browses a queue in the same way.
  @Test(.slow, .everyVersion)
  func `loses no task when it is killed, and keeps the order unless that is repeated`()
    throws
  {
    let queue = try parked(1200)
    func look(for seconds: Double) throws {
      let kill = "timeout -s KILL \(seconds) \"$0\" failed \"$1\""
      _ = try Program("/bin/sh", ["-c", kill, TestEnvironment.binary, queue]).run()
    }
    try look(for: 0.05)
    try waitUntil("all tasks are requeued") { try listed(queue).count == 1200 }
    let all = (0..<1200).map(String.init)
    try expect(listed(queue), equals: all)
    // On versions that count each requeue, the next run replaces the tasks with copies. Up to 100 copies may be in
    // flight at each kill, and become duplicates.
    for seconds in [0.02, 0.04, 0.07, 0.1] { try look(for: seconds) }
    try waitUntil("no task is lost") { try Set(listed(queue)) == Set(all) }
    try #expect(listed(queue).count <= 1600)
  }

  @Test(.everyVersion) func `two people who look at the same moment both see all parked tasks`() throws {
    let queue = try parked(4)
    for _ in 1...3 {
      let looks = try (1...2).map { _ in try Program.workq("failed", queue, "--list", "--json").start() }
      for look in looks { try expect(look.end().output.split(separator: "\n").count, equals: 4) }
    }
  }

  @Test func `exits with 0 when there is no failed queue, and with 78 when there is no queue at all`() throws
  {
    let queue = freshQueue()
    let misspelt = try Program.workq("failed", queue).run()
    #expect(misspelt.status == 78)
    try expect(Program.workq("declare", queue).run().status, equals: 0)
    let result = try Program.workq("failed", queue).run()
    #expect(result.status == 0)
    #expect(result.output == "")
    #expect(result.error == "workq: no failed tasks in '\(queue)'\n")
  }

  @Test(arguments: ["failed", "retry"])
  func `says when a named failed queue is missing, and refuses the name of the failed queue`(
    command: String
  ) throws {
    let queue = freshQueue()
    let missing = freshQueue()
    try publish(["task"], to: queue)
    let misspelt = try Program.workq(command, queue, "--failed-queue", missing).run()
    #expect(misspelt.status == 0, "\(misspelt.error)")
    #expect(misspelt.error.contains("there is no queue '\(missing)'; "), "\(misspelt.error)")
    try publish(["task"], to: "\(queue).failed")
    let copied = try Program.workq(command, "\(queue).failed").run()
    #expect(copied.status == 78)
    #expect(copied.error.hasSuffix("(for the tasks in '\(queue).failed': workq \(command) \(queue))\n"))
  }

  @Test func `refuses a stream (78)`() throws {
    let queue = freshQueue()
    try expect(Program.workq("declare", queue, "--type", "stream").run().status, equals: 0)
    let result = try Program.workq("failed", "other", "--failed-queue", queue).run()
    #expect(result.status == 78)
  }

  @Test(.long) func `says that another consumer may hold the parked tasks`() throws {
    let queue = try emptyQueue("held")
    try publish(["a"], to: "\(queue).failed")
    let holder = try worker("\(queue).failed", script: "echo running; exec sleep 600").start()
    try holder.waitForOutput("running")
    let result = try Program.workq("failed", queue).succeed()
    #expect(result.error.contains("somebody else reads '\(queue).failed', too"), "\(result.error)")
  }
}
