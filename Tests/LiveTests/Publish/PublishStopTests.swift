import Foundation
import TestSupport
import Testing

/// A bulk publish that a signal stops.
@Suite(.live) struct PublishStopTests {
  private let proxy: FaultProxy
  private let queue: String
  private let pipe: NamedPipe
  private let failed = try? TemporaryFile("")
  private var viaProxy: Broker { Broker.shared.with(url: proxy.url(of: .shared)) }

  init() throws {
    proxy = try FaultProxy(to: .shared)
    queue = freshQueue("stop")
    pipe = try NamedPipe()
    try #require(try Program.workq("declare", queue).run().status == 0)
  }

  /// Publishes the lines that are written to the pipe.
  private func publish(
    _ options: String..., output: String = "", at broker: Broker = .shared
  ) throws -> RunningProgram {
    let script =
      "pipe=$2; queue=$1; shift 2; exec \"$0\" publish -l -q \"$queue\" \"$@\" <\"$pipe\" \(output)"
    var program = shell(script, queue, pipe.path, at: broker)
    program.arguments += options
    return try program.start()
  }

  private func lines(_ numbers: ClosedRange<Int>) -> String { numbers.map { "\($0)\n" }.joined() }

  @Test func `a second signal ends a publish whose output nobody reads`() throws {
    let queue = freshQueue()
    let pipe = try NamedPipe()
    let script = "exec \"$0\" publish -l --print-id -q \"$1\" >'\(pipe.path)'"
    let publish = try shell(script, queue).start(input: Array(lines(1...10_000).utf8))
    try waitUntil("the pipe is full") { pipe.unread > 60_000 }
    publish.signal(SIGINT)
    try waitUntil("publish has handled the first signal") { try !publish.hasPendingSignal() }
    publish.signal(SIGINT)
    try expect(publish.end().status, equals: 128 + SIGINT)
  }

  @Test func `a signal stops a publish from a FIFO that nobody writes`() throws {
    let publish = try shell(
      "dir=$(mktemp -d) && mkfifo $dir/f && exec \"$0\" publish -v -l -q \"$1\" -f $dir/f", queue
    ).start()
    try publish.wait(for: .connected)
    publish.signal(SIGTERM)
    let result = try publish.end()
    #expect(result.error.contains("stopped by SIGTERM: 0 of 0 published"), "\(result.error)")
  }

  @Test(arguments: [(SIGINT, "SIGINT"), (SIGTERM, "SIGTERM"), (SIGHUP, "SIGHUP")])
  func `publish reports the published count and ends by the signal when it is stopped`(
    signal: Int32, name: String
  ) throws {
    let publish = try publish("--json")
    try pipe.write("1\n2\n3\nhalf a line")
    try waitUntil("three tasks are waiting") { try waiting(in: queue) == 3 }
    publish.signal(signal)
    let result = try publish.end()
    #expect(result.status == 128 + signal)
    let message =
      "127.0.0.1:\(Broker.shared.port)/: stopped by \(name): 3 of 3 published: "
      + "the input was not read from record 4 on"
    #expect(result.error == "workq: \(message)\n")
    #expect(result.outputLines.last == #"{"code":\#(128 + signal),"error":"\#(message)"}"#)
    try expectWaiting(in: queue, equals: 3)
  }

  @Test(arguments: ["--quiet", "--spool"])
  func `publish ends although its input goes on when stdout cannot be written`(option: String) throws {
    let scratch = try ScratchDirectory()
    let spool = "\(scratch.path)/spool"
    let publish = try publish(
      "--heartbeat", "0", "--print-id", option == "--spool" ? "--spool=\(spool)" : option,
      output: ">/dev/full")
    try pipe.write("1\n")
    let result = try publish.end()
    #expect(result.status == 74)
    #expect(result.error.containsWhole("1 published"), "\(result.error)")
  }

  @Test func `publish says that tasks may have arrived whose connection was lost`() throws {
    let publish = try publish("--print-id", at: viaProxy)
    try pipe.write("1\n")
    try publish.waitForOutput("\n")
    proxy.mute(1)
    try pipe.write("2\n3\n")
    try waitUntil("the other tasks have arrived") { try waiting(in: queue) == 3 }
    proxy.cut()
    let result = try publish.end()
    #expect(result.error.containsWhole("1 published, 2 not"), "\(result.error)")
    #expect(result.error.contains("up to 2 of these may have arrived"), "\(result.error)")
  }

  @Test func `publish --unless-waiting stops on a signal while the broker does not answer`() throws {
    proxy.freeze(1, after: 4, .frame)
    let publish = try publish("--unless-waiting", "5", "--confirm-timeout", "10m", at: viaProxy)
    try pipe.write("1\n")
    try waitUntil("the broker is silent") { proxy.hasFrozen }
    publish.signal(SIGTERM)
    let result = try publish.end()
    #expect(result.status == 128 + SIGTERM)
    #expect(result.error.contains("stopped by SIGTERM: 0 of"), "\(result.error)")
    try expectEmpty(queue)
  }

  @Test(arguments: [("5s", 1), ("600s", 2)])
  func `a stopped publish waits for confirms until its time or a second signal, and saves the rest`(
    timeout: String, signals: Int
  ) throws {
    let failed = try #require(failed).path
    let publish = try publish(
      "--print-id", "--failed-to", failed, "--confirm-timeout", timeout, at: viaProxy)
    try pipe.write("0\n")
    try publish.waitForOutput("\n")
    proxy.set(.frozen)
    try pipe.write(lines(1...3000))
    try waitUntil("publish has read all lines") { pipe.unread == 0 }
    publish.signal(SIGTERM)
    if signals == 2 {
      try waitUntil("publish has handled the first signal") { try !publish.hasPendingSignal() }
      publish.signal(SIGTERM)
    }
    let result = try publish.end()
    proxy.stop()
    #expect(result.status == 128 + SIGTERM, "\(result.error)")
    #expect(result.error.contains(": stopped by SIGTERM: 1 of 3001 published: "), "\(result.error)")
    try expect(String(contentsOfFile: failed, encoding: .utf8), equals: lines(1...3000))
  }

  @Test func `publish keeps the lines it has read in the spool when it is stopped`() throws {
    let scratch = try ScratchDirectory()
    let spool = "\(scratch.path)/spool"
    let nowhere = Broker.shared.with(url: "amqp://guest:guest@127.0.0.1:9")
    let publish = try publish("--spool=\(spool)", at: nowhere)
    try pipe.write(lines(1...3))
    try waitUntil("the lines are in the spool") {
      ((try? FileManager.default.contentsOfDirectory(atPath: spool)) ?? []).contains {
        $0.hasSuffix(".tasks2")
      }
    }
    publish.signal(SIGTERM)
    let result = try publish.end()
    #expect(result.status == 128 + SIGTERM, "\(result.error)")
    #expect(result.error.contains("stopped by SIGTERM: 0 of 3 published, 3 spooled"), "\(result.error)")
    try expect(Program.workq("publish", "--flush-spool", "--spool=\(spool)").run().status, equals: 0)
    try expect(drain(queue).map(\.text), equals: ["1", "2", "3"])
  }

  @Test func `publish stops retrying when it receives a signal while the broker is unreachable`() throws {
    let failed = try #require(failed).path
    let nowhere = Broker.shared.with(url: "amqp://guest:guest@127.0.0.1:9")
    let publish = try publish("--retry-for", "10m", "--failed-to", failed, at: nowhere)
    try pipe.write(lines(1...3))
    try publish.wait(for: .retrying)
    publish.signal(SIGTERM)
    let result = try publish.end()
    #expect(result.status == 128 + SIGTERM, "\(result.error)")
    #expect(result.error.contains("stopped by SIGTERM: 0 of "), "\(result.error)")
  }
}
