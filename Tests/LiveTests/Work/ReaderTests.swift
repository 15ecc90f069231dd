import Foundation
import TestSupport
import Testing

@testable import WorkQueue

/// `workq work --drain` and `workq wait` beside a reader such as `workq peek`, whose tasks no count includes.
@Suite(.live, .everyVersion) final class ReaderTests {
  private static let types = ["classic", "quorum"]
  private let host: OwnVirtualHost

  init() throws { host = try OwnVirtualHost() }

  private func fill(_ queue: String, type: String, with tasks: [String] = ["1", "2", "3"]) throws {
    try Peer.declare(queue, #"{"x-queue-type": "\#(type)"}"#, at: host.broker)
    if !tasks.isEmpty { try publish(tasks, to: queue, at: host.broker) }
  }

  /// Starts a reader that holds the readers' lock and the first task, until it is killed.
  private func startReader(of queue: String, consumes: Bool = false) throws -> RunningProgram {
    let script = """
      import os, sys, pika
      queue, lock, consumes = sys.argv[1:]
      connection = pika.BlockingConnection(pika.URLParameters(os.environ["AMQP_URL"]))
      channel = connection.channel()
      channel.queue_declare(lock, exclusive=True)
      if consumes == "true":
          channel.basic_qos(prefetch_count=1)
          next(channel.consume(queue))
      else:
          assert channel.basic_get(queue)[0]
      print("ready", flush=True)
      connection.sleep(300)
      """
    let lock = RelatedQueueNames.readingLock(for: queue)
    let reader = try Program("/usr/bin/python3", ["-c", script, queue, lock, "\(consumes)"]).at(host.broker)
      .start()
    try reader.waitForOutput("ready")
    return reader
  }

  private func drain(_ queue: String, _ options: String...) -> Program {
    worker(queue, ["--drain"] + options, script: "cat; echo").at(host.broker)
  }

  // MARK: Drains

  @Test(arguments: types, ["q", "задачи"])
  func `a drain waits for a reader, and runs what the reader returns`(type: String, queue: String) throws {
    try fill(queue, type: type)
    let reader = try startReader(of: queue)
    let worker = try drain(queue).start()
    try worker.waitForError("waiting up to 30 s for another command that reads '\(queue)'")
    reader.signal(SIGKILL)
    let result = try worker.end()
    #expect(result.status == 0, "\(result.error)")
    #expect(result.outputLines == ["2", "3", "1"])
    #expect(!result.error.contains("connection lost"), "\(result.error)")
  }

  @Test(.slow, .long) func `a drain exits with 75 if the reader stays, even with --quiet`() throws {
    try fill("q", type: "quorum")
    let reader = try startReader(of: "q")
    defer { reader.signal(SIGKILL) }
    let result = try drain("q", "--quiet").run()
    #expect(result.status == 75)
    #expect(
      result.error
        == "workq: tasks may be left: another command has been reading 'q' for 30 s, or was reading it "
        + "through a node that is down (try again when the command has ended, or the node is back)\n")
  }

  @Test func `a signal ends a drain that waits for a reader`() throws {
    try fill("q", type: "classic")
    let reader = try startReader(of: "q")
    defer { reader.signal(SIGKILL) }
    let worker = try drain("q", "--json").start()
    try worker.waitForOutput(#""event":"awaiting_reader""#)
    worker.signal(SIGTERM)
    try expect(worker.end().status, equals: 128 + SIGTERM)
  }

  @Test(arguments: types) func `a dozen drains that end together all succeed`(type: String) throws {
    try fill("q", type: type, with: [])
    let workers = try (1...12).map { _ in try drain("q", "--quiet").start() }
    try expect(workers.map { try $0.end().status }, equals: Array(repeating: 0, count: 12))
  }

  @Test func `drains that end together do not take each other for readers`() throws {
    try fill("q", type: "classic", with: [])
    let workers = try (1...40).map { _ in try drain("q").start() }
    try expect(Set(workers.map { try $0.end().error }), equals: [""])
    try expect(host.logLines(with: "resource_locked"), equals: [])
  }

  @Test func `a drain does not miss the retry of another run that a reader holds`() throws {
    try fill("q", type: "classic", with: ["1"])
    try host.sh("workq work q --count 1 --retry-delay 1h -- false")
    let reader = try startReader(of: "q.retry.3600000ms")
    let worker = try drain("q").start()
    try worker.waitForError("another command that reads 'q.retry.3600000ms'")
    reader.signal(SIGKILL)
    try expect(worker.end().status, equals: 75)
  }

  /// Starts a drain behind a proxy, and returns when the drain runs a task that lasts until the gate is opened.
  private func startGatedDrain(behind proxy: FaultProxy, gate: NamedPipe) throws -> RunningProgram {
    let queue = try host.unregisteredQueue()
    try publish(["1"], to: queue, at: host.broker)
    let drain = try worker(queue, ["--drain", "-v"], script: "read line <'\(gate.path)'")
      .at(host.broker.with(url: proxy.url(of: host.broker))).start()
    try drain.waitForStart(of: 1)
    return drain
  }

  @Test func `a drain looks for readers again if that connection is lost`() throws {
    let proxy = try FaultProxy(to: host.broker)
    defer { proxy.stop() }
    let gate = try NamedPipe()
    let drain = try startGatedDrain(behind: proxy, gate: gate)
    proxy.refuse(true)
    try gate.write("\n")
    try drain.waitForError("counting again")
    proxy.refuse(false)
    try expect(drain.end().status, equals: 0)
  }

  @Test(.slow, .long) func `a drain exits with 75 if its look for readers gets no answer`() throws {
    let proxy = try FaultProxy(to: host.broker)
    defer { proxy.stop() }
    let gate = try NamedPipe()
    let drain = try startGatedDrain(behind: proxy, gate: gate)
    proxy.freezeNewConnections()
    try gate.write("\n")
    let result = try drain.end()
    #expect(result.status == 75)
    #expect(result.error.contains("tasks may be left: they could not be counted for 30 s"), "\(result.error)")
  }

  // MARK: Waits

  @Test(arguments: types, [true, false])
  func `a wait outlasts a reader, and then waits for its task`(type: String, consumes: Bool) throws {
    try fill("q", type: type, with: ["1"])
    let reader = try startReader(of: "q", consumes: consumes)
    let wait = try host.workq("wait", "q").start()
    try wait.waitForError(
      "another command is reading 'q', and may hold its tasks; still waiting (to ignore that, use --force)")
    try host.workq("wait", "q", "--force").succeed()
    reader.signal(SIGKILL)
    try wait.waitForError("'q' has no worker")
    try drain("q").succeed()
    try expect(wait.end().status, equals: 0)
  }

  @Test(arguments: types) func `a wait does not miss a parked task that a reader holds`(type: String) throws {
    try fill("q", type: type, with: [])
    try fill("q.failed", type: type, with: ["1"])
    let reader = try startReader(of: "q.failed")
    let wait = try host.workq("wait", "q").start()
    try wait.waitForError("another command is reading 'q.failed'")
    reader.signal(SIGKILL)
    try expect(wait.end().status, equals: 1)
  }

  // MARK: A lock that the broker refuses

  @Test(arguments: ["q", "задачи"])
  func `without the permission for the lock, a drain and a wait assume no reader`(queue: String) throws {
    try fill(queue, type: "classic")
    try host.withUser(configure: #"^(?!.*\.once\.)"#, write: ".*", read: ".*") { user in
      let result = try drain(queue, "--quiet").at(user).succeed()
      #expect(result.outputLines == ["1", "2", "3"])
      #expect(result.error == "")
      try host.workq("wait", queue).at(user).succeed()
    }
  }

  @Test(arguments: types) func `at a limit on connections, a drain still waits for a reader`(type: String)
    throws
  {
    try fill("q", type: type)
    let reader = try startReader(of: "q")
    try waitUntil("only the reader is connected") { try Broker.shared.connectionCount(in: host.name) == 1 }
    try Broker.shared.limit(virtualHost: host.name, "max-connections", to: 2)
    let worker = try drain("q").start()
    try worker.waitForError("for another command that reads 'q'")
    reader.signal(SIGKILL)
    let result = try worker.end()
    #expect(result.status == 0, "\(result.error)")
    #expect(result.outputLines == ["2", "3", "1"])
  }

  @Test func `a drain succeeds with a single connection`() throws {
    try fill("task_queue", type: "classic")
    try waitUntil("the publisher has left") { try Broker.shared.connectionCount(in: host.name) == 0 }
    try Broker.shared.limit(virtualHost: host.name, "max-connections", to: 1)
    try expect(drain("task_queue").succeed().outputLines, equals: ["1", "2", "3"])
  }

  @Test func `at a limit on queues, a drain and a wait still end`() throws {
    try fill("task_queue", type: "classic")
    try Broker.shared.limit(virtualHost: host.name, "max-queues", to: 1)
    try expect(drain("task_queue").succeed().outputLines, equals: ["1", "2", "3"])
    try host.workq("wait").succeed()
  }
}
