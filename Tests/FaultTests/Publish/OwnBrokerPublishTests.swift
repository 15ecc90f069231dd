import Foundation
import TestSupport
import Testing

/// Brokers with low limits, with an alarm, or that are killed: each test changes a disposable broker.
@Suite(.live) final class OwnBrokerPublishTests {
  private let broker: Broker
  private let queue = freshQueue("own")

  init() throws {
    broker = try DisposableBroker.get()
    try #require(try Program.workq("declare", queue).at(broker).run().status == 0)
  }

  private func publish(_ options: String..., input: [UInt8]? = nil, limit: Double = 60) throws
    -> Program.Result
  {
    try Program.workq(["publish", "-q", queue] + options).at(broker).run(input: input, limit: limit)
  }

  // MARK: Limits

  @Test(.everyVersion) func `publish reports a body above max_message_size and publishes the other records`()
    throws
  {
    let large = String(repeating: "x", count: DisposableBroker.largestMessage + 1)
    var records = (1...500).map { "\($0)" }
    records[249] = large
    let batch = try publish("-l", input: Array(records.joined(separator: "\n").utf8))
    #expect(batch.status == 3)
    #expect(
      batch.error.containsWhole("499 published, 1 not: record 250 (PRECONDITION_FAILED - message size"),
      "\(batch.error)")
    let arrived = try drain(queue, at: broker).compactMap { Int($0.text) }
    #expect(Set(arrived) == Set(1...500).subtracting([250]))
    let single = try publish(input: Array(large.utf8))
    #expect(single.status == 65, "\(single.error)")
    #expect(single.error.split(separator: "\n").count == 1, "\(single.error)")
    let size = DisposableBroker.largestMessage + 1
    #expect(single.error.contains("not published: PRECONDITION_FAILED - message size \(size) is larger"))
    #expect(single.error.contains("(see max_message_size in rabbitmq.conf; the default is 16 MiB in "))
  }

  @Test(.everyVersion, arguments: [[], ["--no-confirm"]])
  func `publishes a large body when the broker has a small frame_max`(options: [String]) throws {
    try broker.set("frame_max", "8192")
    defer { try? broker.set("frame_max", "131072") }
    let body = [UInt8](repeating: 0x61, count: 50_000)
    let publish = try Program.workq(["publish", "-q", queue] + options).at(broker).run(input: body)
    #expect(publish.status == 0, "\(publish.error)")
    let isThere = try drain(queue, at: broker).map(\.bytes) == [body]
    #expect(isThere)
  }

  @Test func `publish reports headers above frame_max and publishes the other records`() throws {
    try broker.set("frame_max", "8192")
    defer { try? broker.set("frame_max", "131072") }
    let headers = #"{"body": "b", "headers": {"h": "\#(String(repeating: "h", count: 20_000))"}}"#
    let batch = try publish(
      "--jsonl", input: Array("{\"body\": \"a\"}\n\(headers)\n{\"body\": \"c\"}\n".utf8))
    #expect(batch.status == 3)
    #expect(
      batch.error.containsWhole("2 published, 1 not: record 2 (the headers have "), "\(batch.error)")
    try expect(drain(queue, at: broker).map(\.text), equals: ["a", "c"])
  }

  // MARK: Alarms

  /// Data that was sent on a blocked connection is not lost, because the broker reads it when the alarm ends.
  @Test func `publish sends each task once although an alarm outlasts --confirm-timeout`() throws {
    try broker.raise(.memory)
    defer { try? broker.clear(.memory) }
    // After the alarm, a busy broker must confirm within the same limit, or the tasks are rightly sent again.
    let options = ["publish", "-q", queue, "-l", "--retry-for", "10m", "--confirm-timeout", "6s"]
    let lines = (1...100).map(String.init)
    let publish = try Program.workq(options).at(broker).start(
      input: Array(lines.joined(separator: "\n").utf8))
    try publish.wait(for: .publishersBlocked(alarm: "memory"))
    let start = Date()
    try waitUntil("two time limits are over") { Date().timeIntervalSince(start) > 13 }
    try broker.clear(.memory)
    try expect(publish.end().status, equals: 0)
    try expect(drain(queue, at: broker).map(\.text), equals: lines)
  }

  @Test func `the limit of --wait holds during an alarm`() throws {
    try broker.raise(.memory)
    defer { try? broker.clear(.memory) }
    let result = try publish("--wait=1s", "x")
    #expect(result.status == 75)
    #expect(result.error.contains("(memory alarm); waiting up to 1 s"), "\(result.error)")
  }

  @Test func `the limit of --wait does not cut a list short at an alarm`() throws {
    let pipe = try NamedPipe()
    let script = #"exec "$0" publish -l --wait=100ms --json -q "$1" <"$2""#
    let publish = try shell(script, queue, pipe.path, at: broker).start()
    try pipe.write("1\n")
    try publish.waitForOutput("published")
    try broker.raise(.memory)
    defer { try? broker.clear(.memory) }
    try pipe.write("2\n3\n")
    try publish.waitForError("(memory alarm); waiting up to 60 s")
    try broker.clear(.memory)
    try publish.waitForOutput("published", count: 3)
    try pipe.close()
    let result = try publish.end()
    #expect(result.status == 75)
    #expect(result.error.containsWhole("3 tasks not done"), "\(result.error)")
  }

  @Test func `publish --spool stores tasks during an alarm, and sends none of them twice`() throws {
    let scratch = try ScratchDirectory.inMemory()
    let directory = "\(scratch.path)/spool"
    try broker.raise(.memory)
    defer { try? broker.clear(.memory) }
    let options = ["-l", "--spool=\(directory)", "--confirm-timeout", "1s"]
    let lines = Array((1...100).map { "\($0)\n" }.joined().utf8)
    let store = Program.workq(["publish", "-q", queue] + options).at(broker)
    try expect(store.run(input: lines).status, equals: 0)
    try broker.clear(.memory)
    try expect(publish("--flush-spool", "--spool=\(directory)").status, equals: 0)
    try expect(drain(queue, at: broker).count, equals: 100)
  }

  @Test func `publish --spool sends none of the stored tasks during an alarm`() throws {
    let scratch = try ScratchDirectory.inMemory()
    let directory = "\(scratch.path)/spool"
    let lines = Array((1...100).map { "\($0)\n" }.joined().utf8)
    let store = Program.workq(
      "publish", "-q", queue, "-l", "--spool=\(directory)", "-u", "amqp://127.0.0.1:1")
    try expect(store.run(input: lines).status, equals: 0)
    try broker.raise(.memory)
    defer { try? broker.clear(.memory) }
    for _ in 1...3 {
      try expect(publish("--spool=\(directory)", "--confirm-timeout", "1s", "new").status, equals: 0)
    }
    try broker.clear(.memory)
    try expect(publish("--flush-spool", "--spool=\(directory)").status, equals: 0)
    let tasks = try drain(queue, at: broker).map(\.text)
    #expect(tasks.sorted() == ((1...100).map(String.init) + ["new", "new", "new"]).sorted())
  }

  @Test(.everyVersion)
  func `publish reports a memory alarm, and exits with 3 or 75 when the alarm does not end`() throws {
    let pipe = try NamedPipe()
    let running = try shell(
      "exec \"$0\" publish -l --confirm-timeout 3s -q \"$1\" <\"$2\"", queue, pipe.path, at: broker
    ).start()
    try pipe.write("first\n")
    try waitUntil("the first task arrives") { try waiting(in: queue, at: broker) == 1 }
    try broker.raise(.memory)
    defer { _ = try? broker.clear(.memory) }
    try pipe.write("second\n")
    try running.waitForError("the broker blocks publishers (memory alarm); waiting up to 3 s")
    let result = try running.end()
    #expect(result.status == 3)
    #expect(
      result.error.containsWhole(
        "1 published, 1 not: cannot publish: the broker blocks publishers: low on memory"))
    let single = try publish("--confirm-timeout", "1s", "x")
    #expect(single.status == 75, "\(single.error)")
    let unconfirmed = try publish(
      "--no-confirm", "--confirm-timeout", "2s", "-l",
      input: Array(String(repeating: "x\n", count: 200_000).utf8))
    // Tasks that the broker read before it blocked the connection count as published.
    let count = try #require(unconfirmed.error.firstMatch(of: /(\d+) published,/))
    let published = try #require(Int(count.1))
    #expect(unconfirmed.status == (published == 0 ? 75 : 3), "\(unconfirmed.error)")
    try broker.clear(.memory)
    try waitUntil("they are in the queue") { try waiting(in: queue, at: broker) > published }
  }

  @Test func `publish and call start no attempt after their time during a memory alarm`() throws {
    try broker.raise(.memory)
    defer { _ = try? broker.clear(.memory) }
    let late = try publish("--retry-for", "1s", "--confirm-timeout", "2s", "x")
    #expect(late.status == 75, "\(late.error)")
    #expect(!late.error.contains("trying again"), "\(late.error)")
    let call = try Program.workq("call", "-q", queue, "--timeout", "3s", "x").at(broker).run()
    #expect(call.status == 75, "\(call.error)")
    #expect(call.error.contains("the broker blocks publishers: low on memory"), "\(call.error)")
    #expect(!call.error.contains("trying again"), "\(call.error)")
  }

  // MARK: Kills

  /// Only the case with retries is repeated on other versions of RabbitMQ.
  ///
  /// Which tasks the broker keeps depends on its version, but what `publish` does with the other tasks does not.
  @Test(.long, .everyVersion, arguments: TestEnvironment.runsOnlyVersionTests ? [true] : [true, false])
  func `no confirmed line is lost when the broker is killed`(retries: Bool) throws {
    let count = 8000
    let scratch = try ScratchDirectory.inMemory()
    let failed = "\(scratch.path)/failed"
    try broker.writeDefinitions()
    // The last line is written only after the kill, so that even a fast broker cannot confirm all lines before it.
    let last = try NamedPipe()
    defer { withExtendedLifetime(last) {} }
    let script = """
      { seq \(count - 1); head -n 1 "$3"; } |
        "$0" publish -l --print-id --failed-to "$2" -q "$1" \(retries ? "--retry-for 10m" : "")
      """
    let running = try shell(script, queue, failed, last.path, at: broker).start()
    try waitUntil("more than 2,000 tasks are confirmed") { running.output.utf8.count / 37 > 2000 }
    try broker.kill()
    try last.write("\(count)\n")
    if !retries { _ = try running.end() }
    try broker.restart()
    let result = try running.end(within: 600)
    let rest = (try? String(contentsOfFile: failed, encoding: .utf8)) ?? ""
    let left = rest.split(separator: "\n").compactMap { Int($0) }
    let tasks = try drain(queue, at: broker)
    #expect(Set(tasks.compactMap(\.id)).isSuperset(of: result.outputLines), "a confirmed task is lost")
    #expect(Set(tasks.compactMap { Int($0.text) }).union(left) == Set(1...count))
    #expect(result.outputLines.count + left.count == count)
    if retries {
      #expect(result.status == 0, "\(result.error)")
      #expect(left.isEmpty, "\(result.error)")
    } else {
      #expect(result.status == 3, "\(result.error)")
    }
  }
}
