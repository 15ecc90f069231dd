import Foundation
import TestSupport
import Testing

/// `publish --spool` as a shell runs it.
@Suite(.live) final class SpooledPublishTests {
  static let nowhere = "amqp://guest:guest@127.0.0.1:9"

  private let scratch: ScratchDirectory
  var directory: String { "\(scratch.path)/spool" }
  let queue = freshQueue("spool")

  init() throws { scratch = try ScratchDirectory.inMemory() }

  func publish(_ arguments: [String], isAway: Bool = false) -> Program {
    var program = Program.workq(["publish", "-q", queue, "--spool=\(directory)"] + arguments)
    if isAway { program.environment["AMQP_URL"] = Self.nowhere }
    return program
  }

  var flush: Program { Program.workq("publish", "--flush-spool", "--spool=\(directory)") }

  func segments() throws -> [String] {
    try FileManager.default.contentsOfDirectory(atPath: directory).filter { $0.hasSuffix(".tasks2") }.sorted()
  }

  @Test func `publish spools tasks while the broker is unreachable and sends them first afterwards`() throws {
    for body in ["1", "2"] {
      let kept = try publish([body], isAway: true).run()
      #expect(kept.status == 0, "\(kept.error)")
      #expect(kept.output == "", "\(kept.error)")
      #expect(kept.error == "", "\(kept.error)")
    }
    try expect(publish(["-l"], isAway: true).run(input: Array("3\n4".utf8)).status, equals: 0)
    try expect(segments().count, equals: 3)
    try expect(publish(["5"]).run().status, equals: 0)
    try expect(drain(queue).map(\.text), equals: ["1", "2", "3", "4", "5"])
    try expect(segments(), equals: [])
  }

  @Test(.slow) func `stores large tasks in files of their own, which later publishes read one by one`() throws
  {
    let file = try TemporaryFile(String(repeating: "x", count: 9 << 20))
    try expect(publish(["-f", file.path, "-f", file.path], isAway: true).run().status, equals: 0)
    try expect(segments().count, equals: 2)
  }

  @Test(.slow) func `a signal that stops --flush-spool is reported, with what stays`() throws {
    let lines = (1...20_000).map { "\($0)\n" }.joined()
    try expect(publish(["-l"], isAway: true).run(input: Array(lines.utf8)).status, equals: 0)
    let proxy = try FaultProxy(to: .shared)
    defer { proxy.stop() }
    proxy.set(.limited(200_000))
    let flush = try flush.at(Broker.shared.with(url: proxy.url(of: .shared))).start()
    try waitUntil("some have arrived") { try exists(queue) && waiting(in: queue) > 0 }
    flush.signal(SIGTERM)
    let result = try flush.end()
    #expect(result.status == 128 + SIGTERM, "\(result.error)")
    #expect(result.error.contains("stopped by SIGTERM: "), "\(result.error)")
    #expect(result.error.contains(" published; the others stay in '\(directory)'"), "\(result.error)")
  }

  /// Such a signal comes from a system shutdown, or from timeout(1) in a cron job.
  @Test(arguments: [true, false])
  func `stores a single task when a signal stops the publish that waits for the broker`(isWord: Bool) throws {
    let options = ["--retry-for", "1m", "-v"] + (isWord ? ["task"] : [])
    let publish = try publish(options, isAway: true).start(input: isWord ? nil : Array("task".utf8))
    try publish.wait(for: .retrying)
    publish.signal(SIGTERM)
    let result = try publish.end()
    #expect(result.status == 128 + SIGTERM)
    #expect(result.error.contains("stopped by SIGTERM: 0 of 1 published, 1 spooled"), "\(result.error)")
    try expect(flush.run().status, equals: 0)
    try expect(drain(queue).map(\.text), equals: ["task"])
  }

  @Test func `a signal ends a publish that waits for its task`() throws {
    let pipe = try NamedPipe()
    let publish = try shell(
      #"exec "$0" publish --spool="$1" <"$2""#, directory, pipe.path, at: .shared
    ).start()
    try pipe.write("a part")
    try waitUntil("it has read the part") { pipe.unread == 0 }
    publish.signal(SIGTERM)
    try expect(publish.end().status, equals: 128 + SIGTERM)
  }

  @Test func `a spooled task keeps its id, properties and headers`() throws {
    let options = [
      "--print-id", "-H", "n:=1", "--priority", "3", "--type", "t", "--transient", "--delay", "1ms", "x",
    ]
    let kept = try publish(options, isAway: true).run()
    try expect(flush.run().status, equals: 0)
    try waitUntil("the task is in the queue") { try waiting(in: queue) == 1 }
    let task = try #require(try drain(queue).first)
    #expect(kept.output == "\(task.id ?? "")\n")
    #expect(task.properties["priority"] as? Int == 3)
    #expect(task.properties["type"] as? String == "t")
    #expect(task.properties["delivery_mode"] as? Int == 1)
    #expect((task.properties["headers"] as? [String: Any])?["n"] as? Int == 1)
  }

  @Test func `publish uses a separate default spool directory for each broker`() throws {
    var program = Program.workq("publish", "-q", queue, "--spool", "--verbose", "x")
    program.environment["AMQP_URL"] = Self.nowhere
    program.environment["XDG_STATE_HOME"] = directory
    try expect(program.run().status, equals: 0)
    let own = "\(directory)/workq/spool/127.0.0.1_9_%2f"
    #expect(try FileManager.default.contentsOfDirectory(atPath: own).contains { $0.hasSuffix(".tasks2") })
    // Publishing to another broker leaves this spool untouched.
    program.environment["AMQP_URL"] = Broker.shared.url
    try expect(program.run().status, equals: 0)
    try expect(drain(queue).count, equals: 1)
    #expect(try FileManager.default.contentsOfDirectory(atPath: own).contains { $0.hasSuffix(".tasks2") })
  }

  @Test(.everyVersion) func `publish --unless-waiting counts spooled and delayed tasks towards its limit`()
    throws
  {
    let delayed = ["--unless-waiting", "2", "--delay", "1h", "x"]
    for _ in 1...3 { try expect(publish(delayed, isAway: true).run().status, equals: 0) }
    try expect(segments().count, equals: 2)
    // A task for another queue in the same spool does not count.
    var other = Program.workq("publish", "--spool=\(directory)", "-q", freshQueue("other"), "x")
    other.environment["AMQP_URL"] = Self.nowhere
    try expect(other.run().status, equals: 0)
    try expect(segments().count, equals: 3)
    for _ in 1...2 { try expect(publish(delayed).run().status, equals: 0) }
    try expect(segments(), equals: [])
    let plain = Program.workq("publish", "-v", "-q", queue, "--unless-waiting", "2", "--delay", "1h", "x")
    let result = try plain.run()
    #expect(result.status == 0, "\(result.error)")
    #expect(result.error.contains("skipped: '\(queue)' already has 2 tasks waiting"))
    // Without --delay, tasks in the delay queue do not count.
    let now = try Program.workq("publish", "-q", queue, "--unless-waiting", "1", "x").run()
    #expect(now.status == 0, "\(now.error)")
    try expectWaiting(in: queue, equals: 1)
  }

  @Test func `publish spools tasks to a directory whose name is not UTF-8`() throws {
    let script = #"""
      name=$2/$(printf 'caf\351') && mkdir "$2" || exit
      "$0" publish -q "$1" -u "$3" --spool-directory "$name" 1 && "$0" publish -q "$1" -u "$3" --spool="$name" 2 &&
        [ -e "$name/lock" ] && "$0" publish --flush-spool --spool-directory "$name" || exit
      export XDG_STATE_HOME="$name.state" && "$0" publish -q "$1" -u "$3" --spool 3 && ls "$XDG_STATE_HOME/workq"
      """#
    let result = try shell(script, queue, directory, Self.nowhere).run()
    #expect(result.status == 0, "\(result.error)")
    #expect(result.output == "spool\n")
    try expect(drain(queue).map(\.text), equals: ["1", "2"])
  }

  @Test func `publish does not spool tasks that the broker refuses permanently`() throws {
    for (arguments, status) in [
      (["-e", "nope", "x"], 78), (["-q", queue, "--no-declare", "x"], 78),
    ] as [([String], Int32)] {
      let refused = try Program.workq(["publish", "--spool=\(directory)"] + arguments).run()
      #expect(refused.status == status, "\(refused.error)")
      try expect(segments(), equals: [])
    }
  }

  @Test func `publish spools tasks while the user, the password or a certificate is refused`() throws {
    let url = Broker.shared.url.replacing("guest:guest", with: "guest:geheim")
    let refused = try publish(["1", "-u", url]).run()
    #expect(refused.status == 0, "\(refused.error)")
    #expect(refused.error.contains("keeping the tasks in '\(directory)'"), "\(refused.error)")
    #expect(refused.error.contains("ACCESS_REFUSED"), "\(refused.error)")
    let missing = try publish(["2", "-u", "amqps://127.0.0.1:1", "--cacert", "\(directory)/none"]).run()
    #expect(missing.status == 0, "\(missing.error)")
    try expect(flush.run().status, equals: 0)
    try expect(drain(queue).map(\.text), equals: ["1", "2"])
  }

  @Test func `a full queue keeps its tasks in the spool, in order, and tasks of other queues pass them`()
    throws
  {
    let full = freshQueue("full")
    try Peer.declare(full, #"{"x-max-length": 1, "x-overflow": "reject-publish"}"#)
    try expect(Program.workq("publish", "-q", full, "1").run().status, equals: 0)
    func publish(_ body: String) throws -> Program.Result {
      try Program.workq("publish", "--spool=\(directory)", "-q", full, body).run()
    }
    for body in ["2", "3"] { try expect(publish(body).status, equals: 0) }
    try expect(self.publish(["other"]).run().status, equals: 0)
    try expect(drain(queue).map(\.text), equals: ["other"])
    let waiting = try flush.run()
    #expect(waiting.status == 75, "\(waiting.error)")
    #expect(
      waiting.error.contains("tasks stay in the spool: '\(full)': the queue is full"), "\(waiting.error)")
    for body in ["1", "2", "3"] {
      try expect(drain(full).map(\.text), equals: [body])
      _ = try flush.run()
    }
    try expect(segments(), equals: [])
  }

  @Test func `--retry-for does not wait for a full queue that only has tasks in the spool`() throws {
    let full = freshQueue("full")
    try Peer.declare(full, #"{"x-max-length": 0, "x-overflow": "reject-publish"}"#)
    let options = ["publish", "--spool=\(directory)", "--retry-for", "10m", "-q"]
    try expect(Program.workq("publish", "--spool=\(directory)", "-q", full, "1").run().status, equals: 0)
    try expect(Program.workq(options + [queue, "other"]).run(limit: 60).status, equals: 0)
    try expect(drain(queue).map(\.text), equals: ["other"])
  }

  @Test func `a task that its queue refuses is stored at once, also while the input goes on`() throws {
    let full = freshQueue("full")
    try Peer.declare(full, #"{"x-max-length": 0, "x-overflow": "reject-publish"}"#)
    let gate = try NamedPipe()
    let script = """
      (echo 1; read x <'\(gate.path)'; echo 2) | "$0" publish --lines --spool='\(directory)' -q "$1"
      """
    let running = try shell(script, full).start()
    try waitUntil("it is stored") { (try? segments().count) == 1 }
    try gate.write("\n")
    let result = try running.end()
    #expect(result.status == 0, "\(result.error)")
    try expect(segments().count, equals: 2)
  }

  @Test func `tasks of other queues pass those of a queue that the user may not create`() throws {
    let forbidden = freshQueue("forbidden")
    for name in [forbidden, queue] {
      try expect(publish(["-q", name, "x"], isAway: true).run().status, equals: 0)
    }
    try Broker.shared.forUser(configure: "^\(queue)$") { broker in
      let result = try flush.at(broker).run()
      #expect(result.status == 75, "\(result.error)")
      #expect(result.error.contains("'\(forbidden)': ACCESS_REFUSED"), "\(result.error)")
      // Each later publish reports the refusal again.
      for _ in 1...2 {
        let more = try Program.workq("publish", "--spool=\(directory)", "-q", forbidden, "x").at(broker).run()
        #expect(more.status == 0)
        #expect(more.error.contains("ACCESS_REFUSED"), "\(more.error)")
      }
    }
    try expect(drain(queue).map(\.text), equals: ["x"])
    try expect(flush.run().status, equals: 0)
    try expect(drain(forbidden).map(\.text), equals: ["x", "x", "x"])
  }

  @Test func `concurrent publishers send each spooled task once and before new tasks`() throws {
    let kept = (0..<40).map { "kept \($0)" }
    for bodies in [kept[..<13], kept[13..<14], kept[14...]] {
      let input = Array(bodies.joined(separator: "\n").utf8)
      try expect(publish(["-l"], isAway: true).run(input: input).status, equals: 0)
    }
    let running = try (0..<5).map { try publish(["new \($0)"]).start() }
    for program in running { try expect(program.end().status, equals: 0, "\(program.error)") }
    let arrived = try drain(queue).map(\.text)
    #expect(arrived.filter { $0.hasPrefix("kept") } == kept)
    #expect(Set(arrived).count == 45)
    #expect(arrived.count == 45)
    // Spooled tasks are sent before new ones.
    #expect(Array(arrived.prefix(40)) == kept)
  }

  @Test func `publish sets a damaged spool file aside, names it and sends the other tasks`() throws {
    for body in ["1", "2", "3"] { try expect(publish([body], isAway: true).run().status, equals: 0) }
    let damaged = "\(directory)/\(try segments()[1])"
    let file = try #require(FileHandle(forUpdatingAtPath: damaged))
    try file.seek(toOffset: 30)
    try file.write(contentsOf: Data([0xff, 0xff]))
    try file.close()
    let result = try publish(["4"]).run()
    #expect(result.status == 0, "\(result.error)")
    #expect(result.error.contains("cannot publish the tasks in '\(damaged).corrupt'"), "\(result.error)")
    try expect(drain(queue).map(\.text), equals: ["1", "3", "4"])
    #expect(FileManager.default.fileExists(atPath: "\(damaged).corrupt"))
    let reminder = try flush.run()
    #expect(reminder.status == 65)
    let reason = "'\(damaged).corrupt' has tasks that could not be published before"
    #expect(reminder.error.contains(reason), "\(reminder.error)")
  }

  @Test(arguments: ["=/dev/null/spool", "=/proc/spool", ""])
  func `publish sends tasks without an unusable spool directory, and names it each time`(
    directory: String
  ) throws {
    _ = try Program.workq("declare", queue).succeed()
    for options in [[], ["--quiet"]] {
      var program = Program.workq(["publish", "--spool\(directory)", "-q", queue, "x"] + options)
      for name in ["HOME", "XDG_STATE_HOME"] { program.environment[name] = nil }
      let result = try program.run()
      #expect(result.status == 0, "\(result.error)")
      let fault =
        directory.isEmpty ? "cannot choose a directory" : "cannot use the spool: '\(directory.dropFirst())"
      #expect(result.error.hasPrefix("workq: \(fault)"), "\(result.error)")
      #expect(result.error.split(separator: "\n").count == 1)
    }
    try expect(drain(queue).count, equals: 2)
  }

  @Test(arguments: ["/dev/null/spool", "/proc/spool"])
  func `publish exits with 73 when the broker is unreachable and the spool directory unusable`(
    directory: String
  ) throws {
    let failed = "\(scratch.path)/failed"
    var program = Program.workq(
      "publish", "-l", "--spool=\(directory)", "--failed-to", failed, "-q", queue)
    program.environment["AMQP_URL"] = Self.nowhere
    let result = try program.run(input: Array("a\nb\n".utf8))
    #expect(result.status == 73, "\(result.error)")
    let lines = result.error.split(separator: "\n")
    #expect(lines.count == 2)
    #expect(lines[0].hasPrefix("workq: cannot use the spool: '\(directory)"), "\(result.error)")
    let both = "workq: cannot connect: Connection refused; cannot use the spool: '\(directory)"
    #expect(lines[1].hasPrefix(both), "\(result.error)")
    try expect(String(contentsOfFile: failed, encoding: .utf8), equals: "a\nb\n")
  }

  /// Each process is killed after a random time; two of three cannot reach the broker.
  @Test func `publish loses no accepted task when it is killed at a random moment`() throws {
    var random = SeededRandom(seed: 9)
    var accepted: Set<String> = []
    // Measure the usual duration of a run, so that some processes are killed and some are not.
    let begin = Date.now
    for run in 0..<6 where try publish(["first \(run)"], isAway: run % 2 == 0).run().status == 0 {
      accepted.insert("first \(run)")
    }
    let usual = Date.now.timeIntervalSince(begin) / 6
    for run in 0..<TestEnvironment.count("SPOOL_KILLS", 20) {
      let program = try publish(["task \(run)"], isAway: run % 3 != 0).start()
      usleep(.random(in: 0...UInt32(usual * 2_000_000), using: &random))
      program.signal(SIGKILL)
      if try program.end().status == 0 { accepted.insert("task \(run)") }
    }
    let last = try flush.run()
    #expect(last.status == 0, "\(last.error)")
    let arrived = try drain(queue).map(\.text)
    #expect(Set(arrived).isSuperset(of: accepted))
    try expect(segments(), equals: [])
    #expect(
      try !FileManager.default.contentsOfDirectory(atPath: directory).contains { $0.hasSuffix(".corrupt") })
  }
}
