import Foundation
import TestSupport
import Testing

/// Tests the effect of `workq ps`, `workq cancel` and `workq pause` on workers, whatever the workers run.
@Suite(.live) struct ControlTests {
  private let queue: String
  /// A pipe on which commands block, so that they run until the test writes to it or ends.
  private let gate: NamedPipe

  init() throws {
    queue = try emptyQueue("fleet")
    gate = try NamedPipe()
  }

  private func ps() throws -> [[String: Any]] {
    try Program.workq("ps", queue, "--json").succeed().outputLines.compactMap { line in
      try JSONSerialization.jsonObject(with: Data(line.utf8)) as? [String: Any]
    }
  }

  /// Waits until these tasks are reported as running, and returns them by body.
  private func running(_ bodies: Set<String>) throws -> [String: [String: Any]] {
    var found: [String: [String: Any]] = [:]
    try waitUntil("\(bodies) run") {
      found = [:]
      for task in try ps() where task["state"] as? String == "running" {
        found[task["body_start"] as? String ?? ""] = task
      }
      return Set(found.keys) == bodies
    }
    return found
  }

  private func cancel(_ task: [String: Any]?) throws -> Program.Result {
    try cancel(arguments: "--id", try #require(task?["message_id"] as? String))
  }

  private func cancel(arguments: String...) throws -> Program.Result {
    let cancel = Program.workq(["cancel", queue] + arguments)
    var result: Program.Result?
    // On a busy machine, the worker may list its tasks too late, and `cancel` then asks it for nothing.
    try waitUntil("the worker answers in time") {
      result = try cancel.run()
      return result?.status != 1 || result?.error.contains("not answer") == false
    }
    return try #require(result)
  }

  private func parked() throws -> [(body: String, headers: [String: Any])] {
    try Program.workq("peek", "--json", "\(queue).failed").succeed().outputLines.map { line in
      let object = try JSONSerialization.jsonObject(with: Data(line.utf8)) as? [String: Any]
      return (object?["body"] as? String ?? "", object?["headers"] as? [String: Any] ?? [:])
    }
  }

  @Test(.everyVersion) func `ps shows tasks with their progress, and cancel parks one of them`() throws {
    let script = "read x; echo \"progress=40% of $x\" >&3; read y <'\(gate.path)'"
    let worker = try worker(queue, ["-j", "2"], script: script).start()
    try publish(["a", "b", "c"], to: queue)
    let tasks = try running(["a", "b"])
    try waitUntil("its progress is known") { try ps().contains { $0["progress"] as? String == "40% of a" } }
    #expect(tasks["a"]?["attempt"] as? Int == 1)
    #expect(tasks["a"]?["pid"] as? Int == Int(worker.pid))
    let table = try Program.workq("ps", queue).succeed()
    #expect(table.output.contains("  40% of a  a\n"), "\(table.output)")
    #expect(table.error.containsWhole("1 worker on 1 host, 2 tasks running"), "\(table.error)")
    let result = try cancel(tasks["a"])
    #expect(result.status == 0, "\(result.error)")
    #expect(result.output.contains(": cancelled and parked ("), "\(result.output)")
    let failed = try parked()
    #expect(failed.map(\.body) == ["a"])
    #expect(failed.first?.headers["x-workq-reason"] as? String == "cancelled")
    _ = try running(["b", "c"])
    try worker.waitForError("[1] a: cancelled after ")
  }

  @Test func `ps and cancel see the tasks beside one whose id is no text`() throws {
    let worker = try worker(queue, ["-j", "2"], script: "read y <'\(gate.path)'").start()
    let script = """
      import os, sys, pika
      channel = pika.BlockingConnection(pika.URLParameters(os.environ["AMQP_URL"])).channel()
      channel.confirm_delivery()
      channel.basic_publish("", sys.argv[1], b"odd", pika.BasicProperties(message_id=bytes([255, 1, 254])))
      """
    try Program("/usr/bin/python3", ["-c", script, queue]).succeed()
    try publish(["a"], to: queue)
    let tasks = try running(["odd", "a"])
    try expect(cancel(tasks["a"]).status, equals: 0)
    try expect(parked().map(\.body), equals: ["a"])
    #expect(worker.isRunning)
  }

  @Test func `cancel replaces a resident command, whose other tasks start again`() throws {
    let script = "while read x; do echo \"$x $$\"; read y <'\(gate.path)'; echo 0 >&3; done"
    let options = ["--resident=lines", "--window", "2"]
    let worker = try worker(queue, options, script: script).start()
    try publish(["a", "b"], to: queue)
    let tasks = try running(["a", "b"])
    try worker.waitForOutput("a ")
    try expect(cancel(tasks["a"]).status, equals: 0)
    try worker.waitForOutput("b ")
    let again = try running(["b"])
    #expect(again["b"]?["attempt"] as? Int == 1)
    try expect(parked().map(\.body), equals: ["a"])
  }

  @Test func `cancel splits a batch, whose other tasks run again`() throws {
    let script = "xargs; read y <'\(gate.path)'"
    let worker = try worker(queue, ["--batch", "3", "--batch-wait", "1h"], script: script).start()
    try publish(["a", "b", "c"], to: queue)
    let tasks = try running(["a", "b", "c"])
    try worker.waitForOutput("a b c\n")
    try expect(cancel(tasks["b"]).status, equals: 0)
    try worker.waitForOutput("a\n")
    try expect(parked().map(\.body), equals: ["b"])
    _ = try running(["a", "c"])
  }

  @Test func `cancel ends a command that goes on after its result`() throws {
    let worker = try worker(queue, script: "echo 0 >&3; echo written; exec sleep 600").start()
    try publish(["a"], to: queue)
    try worker.waitForOutput("written")
    let tasks = try running(["a"])
    try expect(cancel(tasks["a"]).status, equals: 0)
    try expect(parked().map(\.body), equals: ["a"])
  }

  @Test func `cancel ends faked work, and a task that only waits in its worker`() throws {
    let worker = try Program.workq("work", "-q", queue, "--fake", "--prefetch", "2").start()
    try worker.waitForOutput("Waiting")
    try publish(["runs " + String(repeating: ".", count: 100), "waits"], to: queue)
    try waitUntil("both are in the worker") { try ps().count == 2 }
    for task in try ps().reversed() { try expect(cancel(task).status, equals: 0) }
    let failed = try parked()
    #expect(Set(failed.map { String($0.body.prefix(5)) }) == ["runs ", "waits"])
    #expect(failed.first { $0.body == "waits" }?.headers["x-workq-attempts"] as? Int == 0)
  }

  @Test func `cancel names the tasks if several begin so, and fails if none does`() throws {
    let worker = try worker(queue, ["-j", "4"], script: "read y <'\(gate.path)'").start()
    let rest = "0000-4a3f-8cd0-f93884e511c0"
    let ids = ["7c1e0000-\(rest)", "7c2f0000-\(rest)"]
    for id in ids + ["7d1", "7d12"] {
      _ = try Program.workq("publish", "-q", queue, "--message-id", id, String(id.prefix(4))).succeed()
    }
    _ = try running(["7c1e", "7c2f", "7d1", "7d12"])
    let several = try cancel(arguments: "--id", "7c")
    #expect(several.status == 64)
    #expect(
      several.error.containsWhole("2 tasks have ids that begin with '7c': \(ids.joined(separator: ", "))"),
      "\(several.error)")
    // A prefix selects only a random id, so "7d" matches nothing, and "7d1" does not match "7d12".
    for (id, status) in [("8", 1), ("7d", 1), ("7c1", 0), ("7d1", 0)] as [(String, Int32)] {
      try expect(cancel(arguments: id).status, equals: status)
    }
    _ = try running(["7c2f", "7d12"])
    #expect(worker.isRunning)
  }

  /// The command exits at about the time of the cancel, so the task is either done or parked.
  @Test func `cancel neither loses nor doubles a task that is just ending`() throws {
    let count = TestEnvironment.count("CANCELS", 6)
    let runs = try TemporaryFile("")
    let script = "read x; echo $x >>'\(runs.path)'; sleep 0.$((x % 6))5"
    let worker = try worker(queue, [], script: script).start()
    try waitUntil("it answers") { try Program.workq("ps", queue).run().error.containsWhole("1 worker on") }
    for number in 1...count {
      _ = try Program.workq("publish", "-q", queue, "--message-id", "id\(number)", "\(number)").succeed()
      try waitUntil("it has started") {
        try String(contentsOfFile: runs.path, encoding: .utf8).split(separator: "\n").count == number
      }
      let result = try Program.workq("cancel", queue, "--id", "id\(number)").run()
      #expect([0, 1].contains(result.status), "\(result.error)")
    }
    try waitUntil("all have ended") { try ps().isEmpty }
    worker.signal(SIGTERM)
    let result = try worker.end()
    let started = try String(contentsOfFile: runs.path, encoding: .utf8).split(separator: "\n").map(
      String.init)
    #expect(started == (1...count).map { "\($0)" }, "\(result.error)")
    let done = result.error.firstMatch(of: /(\d+) done/).flatMap { Int($0.1) } ?? 0
    // On a busy machine every cancel may come too late, so that the failed queue is never created.
    let parked = try exists("\(queue).failed") ? waiting(in: "\(queue).failed") : 0
    #expect(parked + done == count, "\(result.error)")
    try expectEmpty(queue)
  }

  @Test(.slow, .everyVersion) func `a pause keeps a classic queue that expires`() throws {
    let queue = freshQueue("kept")
    let worker = try Peer.keepInUse(queue, type: "classic", expiresAfter: 4) {
      let worker = try TestSupport.worker(queue, script: "cat; echo").start()
      try waitUntil("it answers") { try Program.workq("ps", queue).run().error.containsWhole("1 worker") }
      return worker
    }
    let pause = try Program.workq("pause", queue, "--", "sleep", "6").start()
    try pause.wait(for: .workerPaused)
    try publish(["a", "b"], to: queue)
    let result = try pause.end()
    #expect(result.status == 0, "\(result.error)")
    try worker.waitForOutput("a\nb\n")
    #expect(!worker.hasReported(.declaredMissingQueue), "\(worker.error)")
    worker.signal(SIGTERM)
    try expect(worker.end().status, equals: 0)
  }

  @Test(.everyVersion) func `a classic queue that expires stays while its worker has paused by itself`()
    throws
  {
    let queue = freshQueue("kept")
    let options = ["--pause-after", "1", "--retry-delay", "6s"]
    let worker = try Peer.keepInUse(queue, type: "classic", expiresAfter: 4) {
      let worker = try TestSupport.worker(queue, options, script: "read x; echo $x; [ $x != a ]").start()
      try waitUntil("the worker consumes") { try consumers(of: queue) == 2 }
      return worker
    }
    try publish(["a", "b"], to: queue)
    try worker.waitForOutput("b\n")
    #expect(!worker.hasReported(.declaredMissingQueue), "\(worker.error)")
  }

  @Test(.everyVersion) func `pause runs a command while no task runs, and then the worker goes on`() throws {
    let worker = try worker(queue, ["-j", "2"], script: "read x; read y <'\(gate.path)'; echo \"$x ends\"")
      .start()
    try publish(["a", "b", "c"], to: queue)
    _ = try running(["a", "b"])
    let pause = try Program.workq("pause", queue, "--", "sh", "-c", "echo upgrading; cat; exit 7").start()
    try worker.wait(for: .paused)
    #expect(pause.output == "")
    try gate.write("\n\n")
    let result = try pause.end()
    #expect(result.output == "upgrading\n")
    #expect(result.status == 7)
    #expect(result.error.containsWhole("1 worker is paused, and no task is running"), "\(result.error)")
    try worker.wait(for: .pauseOver)
    _ = try running(["c"])
  }

  @Test func `pause gives its command the environment, passes a signal on, and kills it after a second one`()
    throws
  {
    let script = "trap 'echo asked' TERM; env; echo begins; while :; do sleep 0.1; done"
    let pause = try Program.workq("pause", queue, "--", "sh", "-c", script).start()
    try pause.waitForOutput("begins")
    #expect(pause.output.contains("AMQP_URL="))
    pause.signal(SIGTERM)
    try pause.waitForOutput("asked")
    pause.signal(SIGTERM)
    try expect(pause.end().status, equals: 128 + SIGKILL)
  }

  @Test func `pause says why its command cannot be started, and exits like a shell`() throws {
    try Program.workq("declare", queue).succeed()
    let file = try TemporaryFile(executable: "no program")
    let result = try Program.workq("pause", queue, "--", file.path).run()
    #expect(result.status == 126)
    #expect(result.error.contains("cannot run '\(file.path)': Exec format error"), "\(result.error)")
  }

  @Test func `a signal that is ignored by nohup is ignored by the command of pause, too`() throws {
    let script = #"trap '' HUP; exec "$0" pause "$1" -- sh -c 'kill -HUP $$; echo survived'"#
    let result = try shell(script, queue).run()
    #expect(result.output == "survived\n", "\(result.error)")
  }

  @Test func `pause goes on after a lost connection, before its command and beside it`() throws {
    let worker = try worker(queue, [], script: "read x; read y <'\(gate.path)'").start()
    try publish(["a"], to: queue)
    _ = try running(["a"])
    let proxy = try FaultProxy(to: Broker.shared)
    let pause = try Program.workq("pause", queue, "--", "sh", "-c", "echo begins; read y <'\(gate.path)'")
      .at(Broker.shared.with(url: proxy.url(of: Broker.shared))).start()
    try worker.wait(for: .paused)
    proxy.cut()
    try pause.wait(for: .connectionLost)
    try gate.write("\n")
    try pause.waitForOutput("begins")
    proxy.cut()
    try publish(["b"], to: queue)
    try waitUntil("it has connected again") { proxy.connections > 2 }
    try gate.write("\n")
    try expect(pause.end().status, equals: 0)
    try worker.wait(for: .pauseOver)
  }

  @Test(.slow, .long) func `pause does not begin while a task runs whose worker cannot be heard`() throws {
    let worker = try worker(queue, [], script: "read x; read y <'\(gate.path)'").start()
    try publish(["a"], to: queue)
    _ = try running(["a"])
    let proxy = try FaultProxy(to: Broker.shared)
    let pause = try Program.workq("pause", queue, "--", "echo", "begins")
      .at(Broker.shared.with(url: proxy.url(of: Broker.shared))).start()
    try worker.wait(for: .paused)
    // Outlast the 5 s after which a silent worker counts as gone, and the 8 s that a consumer has for its first reply.
    let start = Date()
    try waitUntil("some time is over") { Date().timeIntervalSince(start) > 9 }
    proxy.set(.frozen)
    try waitUntil("some time is over") { Date().timeIntervalSince(start) > 16 }
    #expect(pause.output == "")
    proxy.set(.normal)
    try gate.write("\n")
    try pause.waitForOutput("begins")
    try expect(pause.end().status, equals: 0)
  }

  @Test(.slow, .long) func `pause pauses a worker, too, that starts while it waits`() throws {
    let worker = try worker(queue, [], script: "read x; read y <'\(gate.path)'").start()
    try publish(["a"], to: queue)
    _ = try running(["a"])
    let pause = try Program.workq("pause", queue, "--", "echo", "ran").start()
    try worker.wait(for: .paused)
    // Outlast the 8 s after which a consumer that has not replied counts as another program.
    let start = Date()
    try waitUntil("some time is over") { Date().timeIntervalSince(start) > 9 }
    let other = try TestSupport.worker(queue, [], script: "cat").start()
    try other.wait(for: .paused)
    try gate.write("\n")
    let result = try pause.end()
    #expect(result.output == "ran\n", "\(result.error)")
  }

  @Test func `pause does not wait for a worker that has ended with its last task`() throws {
    let worker = try worker(queue, ["--count", "1"], script: "read x; read y <'\(gate.path)'").start()
    try publish(["a"], to: queue)
    _ = try running(["a"])
    let pause = try Program.workq("pause", queue, "--timeout", "30s", "--", "echo", "ran").start()
    try worker.wait(for: .paused)
    try gate.write("\n")
    try expect(worker.end().status, equals: 0)
    let result = try pause.end()
    #expect(result.output == "ran\n", "\(result.error)")
  }

  @Test func `pause starts its command although --timeout is shorter than the time for answers`() throws {
    let worker = try worker(queue, [], script: "cat").start()
    try waitUntil("it answers") { try Program.workq("ps", queue).run().error.containsWhole("1 worker on") }
    let result = try Program.workq("pause", queue, "--timeout", "100ms", "--", "echo", "ran").run()
    #expect(result.output == "ran\n", "\(result.error)")
    #expect(worker.isRunning)
  }

  @Test func `pause gives up when tasks run for longer than --timeout`() throws {
    let worker = try worker(queue, [], script: "read x; read y <'\(gate.path)'").start()
    try publish(["a"], to: queue)
    let tasks = try running(["a"])
    let result = try Program.workq("pause", queue, "--timeout", "1s", "--", "echo", "ran").run(limit: 60)
    #expect(result.status == 75)
    #expect(result.output == "")
    #expect(result.error.containsWhole("1 task is still running"), "\(result.error)")
    try worker.wait(for: .pauseOver)
    let id = try #require(tasks["a"]?["message_id"] as? String)
    let ended = try Program.workq("cancel", queue, "--id", id, "--json").succeed()
    #expect(ended.output.contains("\"queue\":\"\(queue)\""), "\(ended.output)")
  }

  @Test(.everyVersion) func `pause does not run the command beside another program's consumer`() throws {
    let consumer = try Peer.amqp("consume", "--queue", queue, "cat").start()
    try waitUntil("it consumes") {
      try Program.workq("status", queue, "--min-consumers", "1").run().status == 0
    }
    let result = try Program.workq("pause", queue, "--", "echo", "ran").run()
    #expect(result.status == 1)
    #expect(result.output == "")
    #expect(result.error.contains("cannot pause '\(queue)': 1 consumer does not answer"), "\(result.error)")
    let forced = try Program.workq("pause", queue, "--force", "--", "echo", "ran").run()
    #expect(forced.output == "ran\n", "\(forced.error)")
    #expect(forced.status == 0)
    #expect(consumer.isRunning)
  }

  @Test(.slow, .long) func `a worker goes on by itself when the pause was killed`() throws {
    let worker = try worker(queue, [], script: "cat").start()
    try waitUntil("it answers") { try Program.workq("ps", queue).run().error.containsWhole("1 worker on") }
    let pause = try Program.workq("pause", queue).start()
    try pause.wait(for: .workerPaused)
    try publish(["a"], to: queue)
    kill(pause.pid, SIGKILL)
    try worker.waitForError("lost contact with 'workq pause'")
    try worker.waitForOutput("a")
  }

  @Test func `a worker with --no-control declares nothing`() throws {
    let worker = try worker(queue, ["--no-control"], script: "cat").start()
    try publish(["a"], to: queue)
    try worker.waitForOutput("a")
    let result = try Program.workq("ps", queue).run()
    #expect(result.error.containsWhole("1 consumer does not answer"), "\(result.error)")
    // Once a worker that started later replies to `ps`, the first worker would have declared its control queue, too.
    let other = try emptyQueue("heard")
    let heard = try TestSupport.worker(other, script: "cat").start()
    try waitUntil("a later worker answers") {
      try Program.workq("ps", other).run().error.containsWhole("1 worker on")
    }
    let names = try Broker.shared.queues()
    #expect(names.contains { $0.hasPrefix("\(other).worker.") })
    #expect(!names.contains { $0.hasPrefix("\(queue).worker.") })
    #expect(heard.isRunning)
  }

  @Test func `a worker without the permission works, and says why nobody can ask it`() throws {
    let user = "fleet-\(UUID().uuidString.prefix(8))"
    try Broker.shared.addUser(user, password: "secret", configure: "^\(queue)$")
    defer { try? Broker.shared.deleteUser(user) }
    let url = Broker.shared.url.replacing("guest:guest", with: "\(user):secret")
    let worker = try worker(queue, ["-v"], script: "cat").at(Broker.shared.with(url: url)).start()
    try worker.waitForError("ps, cancel and pause do not reach this worker: ACCESS_REFUSED")
    try publish(["a"], to: queue)
    try worker.waitForOutput("a")
  }

  @Test(arguments: [true, false]) func `cancel of an orphaned task succeeds when its command has ended`(
    isOtherAWorker: Bool
  ) throws {
    let script = "read x; read y <'\(gate.path)'"
    let proxy = try FaultProxy(to: Broker.shared)
    defer { proxy.stop() }
    let first = try worker(queue, ["-v"], script: script).at(Broker.shared.with(url: proxy.url(of: .shared)))
      .start()
    try Program.workq("publish", "-q", queue, "--message-id", "video", "a").succeed()
    try first.waitForStart(of: 1)
    let options = ["-v", "--worker-priority", "5"] + (isOtherAWorker ? [] : ["--no-control"])
    let other = try worker(queue, options, script: script).start()
    defer { try? gate.write("\n") }
    try other.wait(for: .consuming)
    proxy.cut()
    try other.waitForStart(of: 1)
    let states = isOtherAWorker ? ["running", "stale"] : ["stale"]
    try waitUntil("ps shows the runs") { try ps().compactMap { $0["state"] as? String }.sorted() == states }

    let result = try cancel(arguments: "video")
    #expect(result.status == 0, "\(result.error)")
    #expect(result.output.contains("video: stopped; the broker redelivers it"), "\(result.output)")
    #expect(result.error.contains("the task is not parked") == !isOtherAWorker, "\(result.error)")
    try expect(exists("\(queue).failed"), equals: isOtherAWorker)
  }

  @Test func `cancel tries each id, and fails if any task is missing`() throws {
    let worker = try worker(queue, ["-j", "3"], script: "read y <'\(gate.path)'").start()
    for id in ["a", "b", "c"] { try Program.workq("publish", "-q", queue, "--message-id", id, id).succeed() }
    _ = try running(["a", "b", "c"])
    let result = try cancel(arguments: "--id=x", "--id=a", "--id=y", "--id=b")
    #expect(result.status == 1)
    for id in ["x", "y"] { #expect(result.error.contains("has a task '\(id)'"), "\(result.error)") }
    try expect(parked().map(\.body).sorted(), equals: ["a", "b"])
    try expect(cancel(arguments: "--id=c", "--id=c").status, equals: 0)
    #expect(worker.isRunning)
  }
}
