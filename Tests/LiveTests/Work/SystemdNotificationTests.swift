import Foundation
import TestSupport
import Testing

/// Tests the notifications that a worker sends to systemd, and its messages to the journal.
@Suite(.live) struct SystemdNotificationTests {
  private let queue = freshQueue("systemd")

  /// The notification socket of a service manager, and the messages that it received.
  private final class ServiceSocket {
    private let descriptor = socket(AF_UNIX, Int32(SOCK_DGRAM.rawValue), 0)
    private let lock = NSLock()
    private var messages: [String] = []
    private var address = sockaddr_un()

    init(at path: String) throws {
      address.sun_family = sa_family_t(AF_UNIX)
      withUnsafeMutableBytes(of: &address.sun_path) { $0.copyBytes(from: path.utf8) }
      try #require(withAddress { bind(descriptor, $0, $1) } == 0)
    }

    deinit { close(descriptor) }

    private func withAddress<Result>(_ body: (UnsafePointer<sockaddr>, socklen_t) -> Result) -> Result {
      withUnsafePointer(to: address) { pointer in
        pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
          body($0, socklen_t(MemoryLayout<sockaddr_un>.size))
        }
      }
    }

    /// Sends datagrams until the socket accepts no more, as if many services started at once.
    func fill() throws {
      // A sender's own buffer can be full before the receiver's queue is, so each datagram has its own sender.
      while true {
        let sender = socket(AF_UNIX, Int32(SOCK_DGRAM.rawValue), 0)
        defer { close(sender) }
        if withAddress({ sendto(sender, "X", 1, Int32(MSG_DONTWAIT), $0, $1) }) < 0 {
          return try #require(errno == EAGAIN)
        }
      }
    }

    /// All messages so far.
    var told: [String] {
      lock.withLock {
        var buffer = [UInt8](repeating: 0, count: 4096)
        while true {
          let count = recv(descriptor, &buffer, buffer.count, Int32(MSG_DONTWAIT))
          guard count > 0 else { return messages }
          messages += String(decoding: buffer[..<count], as: UTF8.self).split(separator: "\n").map(
            String.init)
        }
      }
    }
  }

  @Test func `the worker notifies systemd of readiness, status, watchdog and stopping`() throws {
    let directory = try ScratchDirectory()
    let socket = try ServiceSocket(at: "\(directory.path)/notify")
    try publish(["good", "bad"], to: queue)
    var program = worker(
      queue, ["--on-failure", "park"],
      script: "[ -z \"$NOTIFY_SOCKET$WATCHDOG_USEC\" ] || exit 9; read -r t; [ $t = good ]")
    program.environment["NOTIFY_SOCKET"] = "\(directory.path)/notify"
    program.environment["WATCHDOG_USEC"] = "400000"
    let running = try program.start()
    let status = "STATUS=connected to 127.0.0.1:\(Broker.shared.port)/, 0 running, 1 done, 1 parked"
    try waitUntil("the status has the counters, not \(socket.told)") { socket.told.contains(status) }
    #expect(socket.told.first == "READY=1")
    let before = socket.told.count { $0 == "WATCHDOG=1" }
    try waitUntil("the idle worker notifies the watchdog") {
      socket.told.count { $0 == "WATCHDOG=1" } >= before + 5
    }
    running.signal(SIGTERM)
    try expect(running.end().status, equals: 0)
    #expect(socket.told.contains("STOPPING=1"))
  }

  /// Without `READY=1`, systemd kills the worker at the end of its start timeout.
  @Test func `a worker notifies its readiness again if the socket was full`() throws {
    let directory = try ScratchDirectory()
    let socket = try ServiceSocket(at: "\(directory.path)/notify")
    try socket.fill()
    try publish(["a"], to: queue)
    var program = worker(queue, [], script: "echo done")
    program.environment["NOTIFY_SOCKET"] = "\(directory.path)/notify"
    let running = try program.start()
    try running.waitForOutput("done")
    try waitUntil("the worker is ready") { socket.told.contains("READY=1") }
    try waitUntil("the status is told") { socket.told.contains { $0.hasSuffix(" 0 running, 1 done") } }
    running.signal(SIGTERM)
    try expect(running.end().status, equals: 0)
    #expect(socket.told.count { $0 == "READY=1" } == 1)
  }

  /// The watchdog starts with `READY=1`, so the keep-alives must not wait for the connection.
  @Test
  func `a worker that keeps trying to connect is ready, says what it waits for, and feeds the watchdog`()
    throws
  {
    let directory = try ScratchDirectory()
    let socket = try ServiceSocket(at: "\(directory.path)/notify")
    let proxy = try FaultProxy(to: .shared)
    defer { proxy.stop() }
    proxy.refuse(true)
    let metrics = "\(directory.path)/work.prom"
    var program = worker(queue, ["--retry-for", "1h", "--metrics", metrics], script: "true")
    program.environment["AMQP_URL"] = proxy.url(of: .shared)
    program.environment["NOTIFY_SOCKET"] = "\(directory.path)/notify"
    program.environment["WATCHDOG_USEC"] = "200000"
    let running = try program.start()
    try waitUntil("the worker is ready") { socket.told.contains("READY=1") }
    try waitUntil("the worker notifies the watchdog") { socket.told.count { $0 == "WATCHDOG=1" } >= 5 }
    let status = try #require(socket.told.last { $0.hasPrefix("STATUS=") })
    #expect(status.hasPrefix("STATUS=waiting for 127.0.0.1:\(proxy.port)/: cannot "))
    proxy.refuse(false)
    try waitUntil("the status changes") { socket.told.contains { $0.hasPrefix("STATUS=connected to") } }
    try waitUntil("the metrics show the connection") {
      try String(contentsOfFile: metrics, encoding: .utf8).contains(/workq_connected\{.*\} 1/)
    }
    running.signal(SIGTERM)
    try expect(running.end().status, equals: 0)
    #expect(socket.told.count { $0 == "READY=1" } == 1)
  }

  @Test func `a worker that gives up after trying each broker once is never ready`() throws {
    let directory = try ScratchDirectory()
    let socket = try ServiceSocket(at: "\(directory.path)/notify")
    var program = worker(queue, script: "true")
    program.environment["AMQP_URL"] = "amqp://127.0.0.1:1,amqp://127.0.0.1:2"
    program.environment["NOTIFY_SOCKET"] = "\(directory.path)/notify"
    try expect(program.run().status, equals: 69)
    #expect(!socket.told.contains("READY=1"))
  }

  /// After `STOPPING=1`, systemd would kill the worker.
  @Test func `a worker that stops by itself does not tell systemd so while a task runs, but that it lives`()
    throws
  {
    let directory = try ScratchDirectory()
    let gate = try NamedPipe()
    let socket = try ServiceSocket(at: "\(directory.path)/notify")
    try publish(["long"], to: queue)
    var program = worker(queue, ["-v", "--count", "1"], script: "read x <'\(gate.path)'")
    program.environment["NOTIFY_SOCKET"] = "\(directory.path)/notify"
    program.environment["WATCHDOG_USEC"] = "200000"
    let running = try program.start()
    try running.wait(for: .finishing(1))
    try waitUntil("the status is told") { socket.told.contains { $0.containsWhole("1 running") } }
    try waitUntil("the worker notifies the watchdog") { socket.told.count { $0 == "WATCHDOG=1" } >= 10 }
    #expect(!socket.told.contains("STOPPING=1"))
    try gate.write("\n")
    try expect(running.end().status, equals: 0)
  }

  @Test func `does not tell the reader of the journal to press Ctrl-C`() throws {
    try publish(["a"], to: queue)
    let script = """
      JOURNAL_STREAM=$(stat -L -c %d:%i /proc/self/fd/2) exec "$0" work -q "$1" -- sh -c 'kill $PPID; read x <"$0"' "$2"
      """
    let gate = try NamedPipe()
    let running = try shell(script, queue, gate.path).start()
    try running.waitForError("<4>workq: stopping: finishing 1 running task\n")
    try gate.write("\n")
    let result = try running.end()
    #expect(result.error.contains("<6>workq: waiting for tasks"), "\(result.error)")
    #expect(!result.error.contains("Ctrl-C"), "\(result.error)")
  }

  @Test func `prefixes messages with syslog priorities only when stderr is the journal`() throws {
    let scratch = try ScratchDirectory()
    let file = "\(scratch.path)/file"
    try publish(["a"], to: queue)
    // JOURNAL_STREAM identifies the file on stderr, as systemd identifies the journal's socket.
    let script = """
      exec 2>"$2"; JOURNAL_STREAM=$(stat -L -c %d:%i /proc/self/fd/2) "$0" work -q "$1" --drain -v -- false; exit 0
      """
    try expect(
      Program("/bin/sh", ["-c", script, TestEnvironment.binary, queue, file]).run().status, equals: 0)
    let lines = try String(contentsOfFile: file, encoding: .utf8).split(separator: "\n")
    #expect(lines.contains { $0.hasPrefix("<7>workq: [1] a: started") }, "\(lines)")
    #expect(lines.contains { $0.hasPrefix("<4>workq: [1] a: attempt 1 of 5 failed") }, "\(lines)")
    #expect(lines.allSatisfy { $0.wholeMatch(of: /<[3467]>workq: .*/) != nil }, "\(lines)")
    let plain = try worker(queue, ["--drain", "--idle-timeout", "1s"], script: "true").run()
    #expect(!plain.error.contains("<"))
  }
}
