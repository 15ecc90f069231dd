import Foundation
import TestSupport
import Testing

/// Tests what `publish --spool` does with spooled tasks when the broker is reachable again.
extension SpooledPublishTests {
  @Test
  func `publish --flush-spool sets refused tasks aside, sends the others and names them until they are gone`()
    throws
  {
    // All these records go into one spool file.
    let records = ["nope", "", "nope", "never"].map {
      #"{"exchange":"\#($0)","routing_key":"\#(queue)","body":"x"}"#
    }.joined(separator: "\n")
    try expect(publish(["--jsonl"], isAway: true).run(input: Array(records.utf8)).status, equals: 0)
    let result = try flush.run()
    #expect(result.status == 65, "\(result.error)")
    #expect(result.error.contains(".corrupt': the broker refused 3 tasks: records 1-2 (NOT_FOUND"))
    #expect(result.error.contains("; record 3 (NOT_FOUND - no exchange 'never'"), "\(result.error)")
    try expect(drain(queue).map(\.text), equals: ["x"])
    try expect(segments(), equals: [])
    try expect(flush.run().status, equals: 65)
    for name in try FileManager.default.contentsOfDirectory(atPath: directory)
    where name.hasSuffix(".corrupt") {
      try FileManager.default.removeItem(atPath: "\(directory)/\(name)")
    }
    try expect(flush.run().status, equals: 0)
  }

  @Test func `publish spools the rest when the broker becomes unreachable during a batch`() throws {
    let proxy = try FaultProxy(to: .shared)
    try #require(try Program.workq("declare", queue).run().status == 0)
    let pipe = try NamedPipe()
    let running = try shell(
      "exec \"$0\" publish -l --spool=\"$3\" -q \"$1\" <\"$2\"", queue, pipe.path, directory,
      at: Broker.shared.with(url: proxy.url(of: .shared))
    ).start()
    try pipe.write("1\n")
    try waitUntil("the first task is in the queue") { try waiting(in: queue) == 1 }
    proxy.refuse(true)
    proxy.cut()
    try pipe.write("2\n3\n")
    try waitUntil("the other tasks are spooled (\(running.error))") { try !segments().isEmpty }
    try pipe.write("4")
    try pipe.close()
    try expect(running.end().status, equals: 0, "\(running.error)")
    proxy.stop()
    try expect(flush.run().status, equals: 0)
    let arrived = try drain(queue).map(\.text)
    #expect(Set(arrived) == ["1", "2", "3", "4"])
  }

  @Test func `a large task may take longer than --confirm-timeout over a slow network`() throws {
    let queue = freshQueue()
    try expect(Program.workq("declare", queue).run().status, equals: 0)
    let proxy = try FaultProxy(to: .shared)
    defer { proxy.stop() }
    proxy.set(.limited(400_000))
    let publish = Program.workq("publish", "-q", queue, "--confirm-timeout", "4s")
      .at(Broker.shared.with(url: proxy.url(of: .shared)))
    let result = try publish.run(input: [UInt8](repeating: 120, count: 3_000_000))
    #expect(result.status == 0, "\(result.error)")
    try expectWaiting(in: queue, equals: 1)
  }

  @Test func `publish connects again after a lost connection, and the spool stays empty`() throws {
    let proxy = try FaultProxy(to: .shared)
    let pipe = try NamedPipe()
    defer { proxy.stop() }
    let running = try publishLines(from: pipe, through: proxy)
    try pipe.write("1\n")
    try waitUntil("the first task is in the queue") { try exists(queue) && waiting(in: queue) >= 1 }
    proxy.cut()
    try pipe.write("2\n")
    try waitUntil("the second task is in the queue") { try waiting(in: queue) >= 2 }
    try pipe.close()
    try expect(running.end().status, equals: 0, "\(running.error)")
    try expect(segments(), equals: [])
  }

  @Test func `publish tries the broker again at the end of a long input`() throws {
    let proxy = try FaultProxy(to: .shared)
    let pipe = try NamedPipe()
    defer { proxy.stop() }
    proxy.refuse(true)
    let running = try publishLines(from: pipe, through: proxy)
    try pipe.write("1\n")
    try waitUntil("the task is in the spool") { !((try? segments()) ?? []).isEmpty }
    let stored = Date.now
    proxy.refuse(false)
    try waitUntil("the attempt is not recent") { Date.now.timeIntervalSince(stored) > 1.5 }
    try pipe.write("2\n")
    try pipe.close()
    try expect(running.end().status, equals: 0, "\(running.error)")
    try expect(segments(), equals: [])
    try expect(drain(queue).map(\.text), equals: ["1", "2"])
  }

  private func publishLines(from pipe: NamedPipe, through proxy: FaultProxy) throws -> RunningProgram {
    try shell(
      "exec \"$0\" publish -l --spool=\"$3\" -q \"$1\" <\"$2\"", queue, pipe.path, directory,
      at: Broker.shared.with(url: proxy.url(of: .shared))
    ).start()
  }

  /// Each publish of a script leaves its own spool file.
  @Test func `publish sends many files in their order`() throws {
    let files = FileManager.default
    try expect(publish(["0"], isAway: true).run().status, equals: 0)
    let last = try #require(UInt64(try segments()[0].prefix(20)))
    for body in 1...4 {
      try expect(publish(["\(body)"], isAway: true).run().status, equals: 0)
      let file = try #require(try segments().last)
      for copy in 1...75 {
        let number = String(last + UInt64(body * 100 + copy))
        let name = String(repeating: "0", count: 20 - number.count) + number + ".tasks2"
        try files.copyItem(atPath: "\(directory)/\(file)", toPath: "\(directory)/\(name)")
      }
      try files.removeItem(atPath: "\(directory)/\(file)")
    }
    let result = try flush.run()
    #expect(result.status == 0, "\(result.error)")
    let arrived = try drain(queue).map(\.text)
    #expect(arrived == ["0"] + (1...4).flatMap { Array(repeating: "\($0)", count: 75) })
    try expect(segments(), equals: [])
  }

  @Test func `publish --flush-spool creates no directory`() throws {
    let result = try flush.run()
    #expect(result.status == 0)
    #expect(result.error == "workq: nothing to publish: there is no spool '\(directory)'\n")
    #expect(!FileManager.default.fileExists(atPath: directory))
  }
}
