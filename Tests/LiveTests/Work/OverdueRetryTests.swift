import Foundation
import TestSupport
import Testing

/// `--fail-on-retry` with a retry that was due before the end of the run, and has not started in the worker.
@Suite(.live) struct OverdueRetryTests {
  private static let doubt: String = "workq: 1 task failed, and its retry may still be waiting"

  private let queue = freshQueue("overdue")
  private let gate: NamedPipe

  init() throws { gate = try NamedPipe() }

  /// Returns a worker that runs its second task until the gate opens, while the first task's retry waits behind a third.
  private func startWorker(_ options: [String], type: String = "classic", at broker: Broker = .shared) throws
    -> RunningProgram
  {
    try Program.workq("declare", queue, "--type", type).succeed()
    try publish(["bad", "long", "last"], to: queue)
    let script = "read task; case $task in bad) exit 1 ;; long) echo started; read x <'\(gate.path)' ;; esac"
    let running = try worker(queue, options + ["--retry-delay", "100ms"], script: script).at(broker).start()
    try running.waitForOutput("started")
    try waitUntil("the retry is due") { try waiting(in: queue) == 2 }
    // The worker counts the delay from the confirm, which a busy broker sends after the retry has returned.
    try waitUntil("the worker's state has no scheduled retry") {
      running.signal(SIGUSR1)
      let state = running.error.split(separator: "\n").last { $0.contains(" 1 running, ") }
      return state?.contains("scheduled for retry") == false
    }
    return running
  }

  /// Removes the retry, as another worker would.
  private func takeRetry() throws { try Program.workq("purge", queue, "--grep", "bad", "--force").succeed() }

  private func finish(_ worker: RunningProgram) throws -> Program.Result {
    try gate.write("\n")
    return try worker.end()
  }

  @Test(
    arguments: ["classic", "quorum"],
    [["--drain"], ["--drain", "--wait-for-retries"], ["--idle-timeout", "1h"]])
  func `a retry that a limit leaves behind fails the run`(type: String, options: [String]) throws {
    let result = try finish(startWorker(options + ["--count", "3", "--fail-on-retry"], type: type))
    #expect(result.status == 1)
    #expect(result.error.hasSuffix("\(Self.doubt)\n"), "\(result.error)")
    try expectWaiting(in: queue, equals: 1)
  }

  @Test func `the retry does not fail a run without the option`() throws {
    try expect(finish(startWorker(["--drain", "--count", "3"])).status, equals: 0)
  }

  @Test func `a signal, and not the retry, decides the exit code of a run that it has cut short`() throws {
    let worker = try startWorker(["--drain", "--count", "3", "--fail-on-retry"])
    worker.signal(SIGTERM)
    try worker.waitForError("finishing 1 running task")
    try expect(finish(worker).status, equals: 128 + SIGTERM)
  }

  @Test(arguments: ["classic", "quorum"])
  func `an empty queue shows that another worker has taken the retry`(type: String) throws {
    let worker = try startWorker(["--drain", "--count", "3", "--fail-on-retry"], type: type)
    try takeRetry()
    let result = try finish(worker)
    #expect(result.status == 0, "\(result.error)")
  }

  /// The pipe stays open, so a second read would wait for ever.
  @Test(arguments: ["classic", "quorum"], ["--url-file", "--password-file"])
  func `the count does not read a secret from its pipe again`(type: String, option: String) throws {
    let secret = try NamedPipe()
    try secret.write(option == "--url-file" ? "\(Broker.shared.url)\n" : "guest\n")
    let worker = try startWorker(
      ["--drain", "--count", "3", "--fail-on-retry", option, secret.path], type: type)
    try takeRetry()
    let result = try finish(worker)
    #expect(result.status == 0, "\(result.error)")
    withExtendedLifetime(secret) {}
  }

  @Test func `the count reads a new password from its file`() throws {
    let user = freshQueue("user")
    try Broker.shared.addUser(user, password: "first")
    defer { try? Broker.shared.deleteUser(user) }
    let file = try TemporaryFile("first\n")
    try #require(chmod(file.path, 0o600) == 0)
    let login = ["--username", user, "--password-file", file.path]
    let worker = try startWorker(["--drain", "--count", "3", "--fail-on-retry"] + login)
    try takeRetry()
    try Broker.shared.changePassword(of: user, to: "second")
    try "second\n".write(toFile: file.path, atomically: false, encoding: .utf8)
    let result = try finish(worker)
    #expect(result.status == 0, "\(result.error)")
  }

  @Test(.slow) func `the count begins at the node that the worker has reached`() throws {
    let silentNode = try FaultProxy(to: .shared)
    defer { silentNode.stop() }
    silentNode.set(.frozen)
    let nodes = Broker.shared.with(url: "\(silentNode.url(of: .shared)),\(Broker.shared.url)")
    let worker = try startWorker(["--drain", "--count", "3", "--fail-on-retry"], at: nodes)
    try takeRetry()
    let earlierCount = silentNode.connections
    let result = try finish(worker)
    #expect(result.status == 0, "\(result.error)")
    #expect(earlierCount > 0)
    #expect(silentNode.connections == earlierCount)
  }

  @Test(.slow, arguments: [[], ["--connect-timeout", "1m"]])
  func `the count continues at the next node if the worker's node has gone silent`(options: [String]) throws {
    let nodes = try [FaultProxy(to: .shared), FaultProxy(to: .shared)]
    defer { for node in nodes { node.stop() } }
    nodes[0].refuse(true)
    let broker = Broker.shared.with(url: nodes.map { $0.url(of: .shared) }.joined(separator: ","))
    let worker = try startWorker(["--drain", "--count", "3", "--fail-on-retry"] + options, at: broker)
    try takeRetry()
    nodes[0].refuse(false)
    nodes[1].freezeNewConnections()
    let result = try finish(worker)
    #expect(result.status == 0, "\(result.error)")
    #expect(nodes[0].connections == 1)
  }

  @Test func `the backlog of another queue does not fail the run`() throws {
    let otherQueue = freshQueue("bulk")
    try publish(["other"], to: otherQueue)
    let worker = try startWorker(["--drain", "--count", "3", "--fail-on-retry", "--also", otherQueue])
    try takeRetry()
    let result = try finish(worker)
    #expect(result.status == 0, "\(result.error)")
    try expectWaiting(in: otherQueue, equals: 1)
  }

  /// With `--count 4`, the drain ends first, and gets no connection for its counts, even in place of its own.
  @Test(.slow, arguments: [("3", 1), ("4", 75)] as [(String, Int32)])
  func `a failed count is no success`(count: String, status: Int32) throws {
    let user = freshQueue("user")
    try Broker.shared.addUser(user, password: "secret")
    defer { try? Broker.shared.deleteUser(user) }
    let broker = Broker.shared.with(url: Broker.shared.url.replacing("guest:guest@", with: "\(user):secret@"))
    let worker = try startWorker(["--drain", "--count", count, "--fail-on-retry"], at: broker)
    try takeRetry()
    try Broker.shared.limit(user: user, "max-connections", to: 0)
    let result = try finish(worker)
    #expect(result.status == status, "\(result.error)")
    #expect(result.error.contains("\(Self.doubt): ") == (status == 1), "\(result.error)")
  }
}
