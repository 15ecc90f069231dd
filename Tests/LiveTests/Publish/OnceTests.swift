import Foundation
import TestSupport
import Testing

/// Tests `publish --once-per`, with which only one of many machines publishes a task.
@Suite(.live) struct OnceTests {
  private let queue = freshQueue("once")

  private func publish(_ options: String..., at broker: Broker = .shared) -> Program {
    Program.workq(["publish", "--once-per", "1h", "-q", queue] + options).at(broker)
  }

  /// Returns the name of the queue that holds the deduplication token, from the message of a skipped publish.
  private func mark(_ result: Program.Result) throws -> String {
    let name = try #require(result.error.firstMatch(of: /workq purge ([^ ]+)\)/), "\(result.error)")
    return String(name.1)
  }

  @Test(.everyVersion) func `of twelve publishers at the same time, one publishes the task`() throws {
    let publishers = try (1...12).map { _ in try publish("task").start() }
    for publisher in publishers {
      let result = try publisher.end()
      #expect(result.status == 0, "\(result.error)")
      #expect(result.output == "")
    }
    try expectWaiting(in: queue, equals: 1)
  }

  /// Each publisher is killed after the broker has acted on one of its requests, but before the response arrives.
  @Test func `a publisher that is killed after any step leaves one task or two, never none`() throws {
    func start(_ queue: String, frozenAfter frames: Int?) throws -> (proxy: FaultProxy, RunningProgram) {
      let proxy = try FaultProxy(to: .shared)
      proxy.freeze(frames == nil ? 0 : 1, after: frames ?? 0, .frame)
      let broker = Broker.shared.with(url: proxy.url(of: .shared))
      return (proxy, try Program.workq("publish", "--once-per", "1h", "-q", queue, "x").at(broker).start())
    }
    let (whole, program) = try start(queue, frozenAfter: nil)
    try expect(program.end().status, equals: 0)
    let frames = whole.unitsPassed[0]
    whole.stop()
    let runs = try (3..<frames - 1).map { step in
      let queue = "\(queue)-\(step)"
      return (queue, try start(queue, frozenAfter: step))
    }
    var counts: Set<Int> = []
    for (queue, (proxy, program)) in runs {
      try waitUntil("the connection is frozen") { proxy.hasFrozen }
      program.signal(SIGKILL)
      _ = try program.end()
      proxy.stop()
      let next = try Program.workq("publish", "--once-per", "1h", "-q", queue, "x").run()
      #expect(next.status == 0, "\(next.error)")
      counts.insert(try waiting(in: queue))
    }
    #expect(counts == [1, 2])
  }

  @Test func `says that it skips a task at a terminal, with -v and --json, and how to permit it again`()
    throws
  {
    try expect(publish("--print-id", "a").run().outputLines.count, equals: 1)
    for options in [["a"], ["--print-id", "a"]] {
      let silent = try Program.workq(["publish", "--once-per", "60m", "-q", queue] + options).run()
      #expect(silent.output + silent.error == "")
    }
    let json = try publish("--json", "a").run()
    #expect(json.output == #"{"event":"skipped","queue":"\#(queue)"}"# + "\n")
    let terminal = try publish("a").inTerminal().run()
    #expect(terminal.output.contains("skipped: already published in the last 1 h"))
    let verbose = try publish("-v", "a").run()
    try Program.workq("purge", "--force", mark(verbose)).succeed()
    try expectWaiting(in: queue, equals: 1)
    try expect(publish("a").run().status, equals: 0)
    try expectWaiting(in: queue, equals: 2)
  }

  @Test func `compares the keys instead of the bodies with --once-key`() throws {
    for (key, body) in [("disk", "97 %"), ("disk", "98 %"), ("memory", "98 %")] {
      try expect(publish("--once-key", key, body).run().status, equals: 0)
    }
    try expect(drain(queue).map(\.text), equals: ["97 %", "98 %"])
  }

  @Test func `publishes a delayed task once, too`() throws {
    for _ in 1...2 { try expect(publish("--delay", "1s", "a").run().status, equals: 0) }
    try waitUntil("the task is in the queue") { try waiting(in: queue) == 1 }
    try expectEmpty(delayQueue(of: queue, by: .seconds(1)))
    try expect(waiting(in: queue), equals: 1)
  }

  @Test func `a task that was refused leaves no mark, and the next publisher tries again`() throws {
    let missing = try publish("--no-declare", "a").run()
    #expect(missing.status == 78)
    #expect(missing.error.contains("(to create it, leave out --no-declare)"), "\(missing.error)")
    try Program.workq(
      "declare", queue, "--type", "classic", "--max-length", "1", "--overflow", "reject-publish"
    ).succeed()
    try expect(publish("a").run().status, equals: 0)
    try expect(publish("b").run().status, equals: 75)
    try expect(drain(queue).map(\.text), equals: ["a"])
    try expect(publish("b").run().status, equals: 0)
    try expect(drain(queue).map(\.text), equals: ["b"])
  }

  @Test func `names the missing permission, and publishes nothing`() throws {
    try Program.workq("declare", queue).succeed()
    try Broker.shared.addUser(queue, password: "secret", configure: "^\(queue)$")
    defer { try? Broker.shared.deleteUser(queue) }
    let url = Broker.shared.url.replacing("guest:guest", with: "\(queue):secret")
    let result = try publish("a", at: Broker.shared.with(url: url)).run()
    #expect(result.status == 77)
    #expect(result.error.contains("cannot declare queue '\(queue).once.3600000ms."), "\(result.error)")
    #expect(result.error.contains("needs permission to configure it"), "\(result.error)")
    try expectEmpty(queue)
  }

  @Test func `uses other queues when the one with the mark does not answer`() throws {
    try expect(publish("a").run().status, equals: 0)
    let name = try mark(publish("-v", "a").run())
    try Broker.shared.suspend(classicQueue: name)
    let moved = try publish("-v", "--confirm-timeout", "2s", "a").run()
    #expect(moved.status == 0, "\(moved.error)")
    #expect(moved.error.contains("no answer in time; trying again with other queues"), "\(moved.error)")
    try expectWaiting(in: queue, equals: 2)
    try expect(mark(publish("-v", "--confirm-timeout", "2s", "a").run()), equals: "\(name.dropLast())2")
    try Broker.shared.resume(classicQueue: name)
  }

  @Test func `waits for the owner of the lock, also after a lost connection, and publishes when it has gone`()
    throws
  {
    try expect(publish("a").run().status, equals: 0)
    let name = try mark(publish("-v", "a").run())
    try Program.workq("purge", "--force", name).succeed()
    let owner = try Peer.holder(ofExclusive: "\(name).lock")
    try owner.waitForOutput("ready")
    let proxy = try FaultProxy(to: .shared)
    defer { proxy.stop() }
    let publisher = try publish("-v", "a", at: Broker.shared.with(url: proxy.url(of: .shared))).start()
    try publisher.waitForError("is publishing the same task")
    proxy.cut()
    try waitUntil("it connects again") { proxy.connections == 2 }
    try expectWaiting(in: queue, equals: 1)
    owner.signal(SIGKILL)
    let result = try publisher.end()
    #expect(result.status == 0, "\(result.error)")
    try expectWaiting(in: queue, equals: 2)
  }

  /// The static release build ignores the file, and the debug build has no digest with it.
  @Test(.everyVersion) func `different tasks are not taken for one where OpenSSL lacks its FIPS provider`()
    throws
  {
    let queue = try emptyQueue()
    let configuration = try TemporaryFile(
      "openssl_conf=init\n[init]\nalg_section=algorithms\n[algorithms]\ndefault_properties=fips=yes\n")
    let isStatic = try !Program("/usr/bin/readelf", ["-d", TestEnvironment.binary]).succeed().output.contains(
      "NEEDED")
    for task in ["a", "b"] {
      var publish = Program.workq("publish", "-q", queue, "--once-per", "1h", task)
      publish.environment["OPENSSL_CONF"] = configuration.path
      try expect(publish.run().status, equals: isStatic ? 0 : 78)
    }
    try expect(drain(queue).map(\.text), equals: isStatic ? ["a", "b"] : [])
  }
}
