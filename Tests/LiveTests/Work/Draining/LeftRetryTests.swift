import Foundation
import TestSupport
import Testing

/// `workq work --drain` beside a retry that an earlier run has scheduled.
@Suite(.live) final class LeftRetryTests {
  private static let types = ["classic", "quorum"]
  private static let notice =
    "workq: 1 task of 'q' is scheduled for retry, and no other worker is consuming "
    + "(to run retries before the exit, add --wait-for-retries)\n"
  private let host: OwnVirtualHost

  init() throws { host = try OwnVirtualHost() }

  private func leaveRetry(in queue: String = "q", type: String = "quorum") throws {
    try host.sh(
      """
      workq declare \(queue) --type \(type); workq publish -q \(queue) a
      workq work \(queue) --count 1 --retry-delay 1h -- false
      """)
  }

  private func drain(_ options: String..., of queue: String = "q") -> Program {
    worker(queue, ["--drain"] + options, script: "cat").at(host.broker)
  }

  private func startWaitingDrain() throws -> RunningProgram {
    let drain = try drain("--wait-for-retries").start()
    try drain.waitForError("waiting for 1 task of 'q' that another run has scheduled for retry")
    return drain
  }

  // MARK: The last worker

  @Test(.everyVersion, arguments: types) func `the last worker exits with 75`(type: String) throws {
    try leaveRetry(type: type)
    let result = try drain().run()
    #expect(result.status == 75)
    #expect(result.error == Self.notice)
    try expect(drain("--fail-on-retry").run().status, equals: 1)
    try expect(drain("--idle-timeout", "1m").run().status, equals: 75)
    try expect(drain("--also", "q", of: "other").run().status, equals: 75)
  }

  @Test(arguments: [([], 75), (["--fail-on-retry"], 1)] as [([String], Int32)])
  func `with --quiet, only a drain that has run a task names the retry`(options: [String], status: Int32)
    throws
  {
    try leaveRetry()
    let drain = worker("q", ["--drain", "--quiet"] + options, script: "true").at(host.broker)
    let idle = try drain.run()
    #expect(idle.status == status)
    #expect(idle.output + idle.error == "")
    try publish(["b"], to: "q", at: host.broker)
    try expect(drain.run().error, equals: Self.notice)
  }

  @Test(.everyVersion, arguments: types) func `the retry belongs to a worker that stays`(type: String) throws
  {
    try leaveRetry(type: type)
    let service = try worker("q", script: "true").at(host.broker).start()
    defer { service.signal(SIGKILL) }
    try service.waitForError("waiting for tasks")
    try expect(drain().succeed().error, equals: "")
    try drain("--wait-for-retries").succeed()
  }

  @Test(.everyVersion, arguments: types)
  func `of several drains that end together, at least one exits with 75`(type: String) throws {
    try leaveRetry(type: type)
    let drains = try (1...8).map { _ in try drain().start() }
    let statuses = try Set(drains.map { try $0.end().status })
    #expect(statuses.subtracting([0]) == [75])
  }

  @Test func `delayed and parked tasks hold up no drain`() throws {
    try host.sh("workq publish -q q.failed a; workq publish -q q --delay 1h b")
    try drain().succeed()
    try drain("--wait-for-retries").succeed()
  }

  @Test func `--idle-timeout without --drain succeeds beside the retry`() throws {
    try leaveRetry()
    try worker("q", ["--idle-timeout", "1s"], script: "true").at(host.broker).succeed()
  }

  // MARK: --wait-for-retries

  @Test(arguments: types) func `a drain stays, and runs the retry`(type: String) throws {
    try leaveRetry(type: type)
    let drain = try startWaitingDrain()
    try host.sh("workq retry q --now")
    let result = try drain.end()
    #expect(result.status == 0, "\(result.error)")
    #expect(result.output == "a")
  }

  @Test func `a drain ends when somebody purges the retry`() throws {
    try leaveRetry()
    let drain = try startWaitingDrain()
    try host.sh("workq purge q --all --force")
    try expect(drain.end().status, equals: 0)
  }

  @Test func `a signal ends the wait`() throws {
    try leaveRetry()
    let drain = try startWaitingDrain()
    drain.signal(SIGTERM)
    try expect(drain.end().status, equals: 128 + SIGTERM)
  }

  @Test func `a drain that waits does not delete a queue with auto-delete`() throws {
    try leaveRetry()
    let declare = "workq declare q --type classic --auto-delete"
    try host.sh("workq purge q --delete --force; \(declare)")
    let drain = try startWaitingDrain()
    try host.sh("\(declare); workq retry q --now")
    let result = try drain.end()
    #expect(result.output == "a")
    #expect(!result.error.contains("was deleted"), "\(result.error)")
  }

  @Test(.slow, arguments: [false, true]) func `--max-time gives 0, and names the retry`(isBusy: Bool) throws {
    try leaveRetry()
    if isBusy { try publish(["b"], to: "q", at: host.broker) }
    let options = ["--drain", "--wait-for-retries", "--fail-on-retry", "--max-time", "5s"]
    let drain = worker("q", options, script: "sleep 6").at(host.broker)
    let error = try drain.succeed().error
    #expect(error.contains("has ended the drain, with 1 task of 'q' scheduled for retry"), "\(error)")
  }

  @Test func `--idle-timeout ends the wait, and names the retry`() throws {
    try leaveRetry()
    let error = try drain("--wait-for-retries", "--idle-timeout", "3s").succeed().error
    #expect(error.contains("but 1 task is scheduled for retry"), "\(error)")
  }

  // MARK: Finding the retry queues

  @Test(.everyVersion, arguments: ["q", "задачи"])
  func `without the list of queues, a drain tries the names of its options`(queue: String) throws {
    try leaveRetry(in: queue)
    let script = """
      export WORKQ_QUEUE_LIST=off
      for delay in 1h 7s; do workq work \(queue) --drain --retry-delay $delay -- true && echo 0 || echo $?; done
      """
    try expect(host.sh(script).outputLines, equals: ["75", "0"])
  }

  @Test(arguments: ["1h", "10s"])
  func `a drain finds an unlisted retry only by a delay that it was given`(delay: String) throws {
    try host.sh(
      "workq publish -q q a; WORKQ_QUEUE_LIST=off workq work q --count 1 --retry-delay \(delay) -- false")
    try expect(drain("--retry-delay", delay).run().status, equals: 75)
    try drain().succeed()
  }

  private func permitOneConnection() throws {
    try waitUntil("all clients have left") { try Broker.shared.connectionCount(in: host.name) == 0 }
    try Broker.shared.limit(virtualHost: host.name, "max-connections", to: 1)
  }

  @Test(.everyVersion, arguments: types)
  func `at a limit on connections, a drain still counts the retry`(type: String) throws {
    try leaveRetry(type: type)
    try permitOneConnection()
    let result = try drain().run()
    #expect(result.status == 75)
    #expect(result.error == Self.notice)
  }

  @Test(arguments: types) func `at a limit on connections, a drain waits for the retry, and runs it`(
    type: String
  ) throws {
    try leaveRetry(type: type)
    try permitOneConnection()
    let drain = try startWaitingDrain()
    try Broker.shared.limit(virtualHost: host.name, "max-connections", to: 10)
    try host.workq("retry", "q", "--now").succeed()
    let result = try drain.end()
    #expect(result.status == 0, "\(result.error)")
    #expect(result.output == "a")
  }

  @Test(.everyVersion) func `a drain that may not read the list tries the names of its options`() throws {
    try leaveRetry()
    try host.withUser(configure: "^q", write: ".*", read: "^q") { user in
      try expect(drain("--retry-delay", "1h").at(user).run().status, equals: 75)
    }
  }

  @Test(.everyVersion) func `a drain that may not count the retry queue ends without that count`() throws {
    try leaveRetry()
    let allButRetries = #"^(?!.*\.retry\.)"#
    try host.withUser(configure: allButRetries, write: allButRetries, read: allButRetries) { user in
      // Older versions of RabbitMQ need no permission for a passive declare.
      let isRefused = try host.workq("status", "q.retry.3600000ms").at(user).run().status != 0
      try expect(drain().at(user).run().status, equals: isRefused ? 0 : 75)
    }
  }

  /// Returns the errors of this virtual host in the broker's log, up to a new error about the missing queue `marker`.
  private func loggedErrors(before marker: String) throws -> [String] {
    _ = try host.workq("peek", marker).run()
    try waitUntil("the log has the marker") { try !host.logLines(with: marker).isEmpty }
    return try host.logLines(with: "exception").filter { !$0.contains("marker") }
  }

  @Test(.everyVersion) func `counting creates no queue, and logs no error`() throws {
    try leaveRetry()
    let errors = try loggedErrors(before: "marker1")
    // The broker would log its refusal of a new queue.
    try Broker.shared.limit(virtualHost: host.name, "max-queues", to: 1)
    try expect(drain("--no-control").run().error, equals: Self.notice)
    try expect(loggedErrors(before: "marker2"), equals: errors)
  }
}
