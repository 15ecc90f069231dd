import Foundation
import TestSupport
import Testing

/// The file of `publish --failed-to`.
@Suite(.live) final class FailedRecordTests {
  private let queue = freshQueue("failed-to")
  private let scratch: ScratchDirectory
  private var file: String { "\(scratch.path)/failed" }

  init() throws { scratch = try ScratchDirectory() }

  private var contents: String? { try? String(contentsOfFile: file, encoding: .utf8) }

  private func publish(_ options: [String], input: String = "new\n") throws -> Program.Result {
    try Program.workq(["publish", "-l", "-q", queue, "--failed-to", file] + options).run(
      input: Array(input.utf8))
  }

  @Test func `a link to another place stays when every record is published`() throws {
    try FileManager.default.createSymbolicLink(atPath: file, withDestinationPath: "\(file).there")
    try expect(publish([]).status, equals: 0)
    try expect(FileManager.default.destinationOfSymbolicLink(atPath: file), equals: "\(file).there")
  }

  @Test func `publish accepts the file of --failed-to as input and sends the failed records`() throws {
    let queue = freshQueue()
    try Peer.declare(queue, #"{"x-max-length": 2, "x-overflow": "reject-publish"}"#)
    let failed = "\(scratch.path)/records"
    let records = ["one\n", "", "\u{1}two", "three", "four"]
    let first = try Program.workq("publish", "-0", "-q", queue, "--failed-to", failed)
      .run(input: Array(records.joined(separator: "\0").utf8))
    #expect(first.status == 3, "\(first.error)")
    #expect(first.error.containsWhole("2 published, 3 not: records "), "\(first.error)")
    let arrived = try drain(queue).map(\.text)
    #expect(arrived.count == 2)
    let again = try Program.workq("publish", "-0", "-q", queue, "--failed-to", "\(failed).2", "-f", failed)
      .run()
    let rest = try drain(queue).map(\.text)
    #expect(again.status == 3)
    #expect(rest.count == 2)
    let last = try Program.workq("publish", "-0", "-q", queue, "--failed-to", failed, "-f", "\(failed).2")
      .run()
    try? FileManager.default.removeItem(atPath: "\(failed).2")
    #expect(last.status == 0, "\(last.error)")
    #expect(!FileManager.default.fileExists(atPath: failed), "\(last.error)")
    #expect((arrived + rest + (try drain(queue).map(\.text))).sorted() == records.sorted())
  }

  @Test func `publish refuses --failed-to when the file is an input or cannot be written`() throws {
    let file = try TemporaryFile("x\n")
    let same = try Program.workq("publish", "-l", "-f", file.path, "--failed-to", file.path).run()
    #expect(same.status == 64)
    #expect(same.error.contains("is also an input"))
    try expect(String(contentsOfFile: file.path, encoding: .utf8), equals: "x\n")
    let full = try Program.workq(
      "publish", "-l", "--no-declare", "-q", freshQueue(), "--failed-to", "/dev/full"
    ).run(input: Array("1\n2\n".utf8))
    #expect(full.status == 73)
    #expect(full.error.contains("No space left on device; "), "\(full.error)")
    #expect(full.error.containsWhole("0 published, 2 not"), "\(full.error)")
    let nowhere = try Program.workq("publish", "-l", "-f", file.path, "--failed-to", "/nowhere/x").run()
    #expect(nowhere.status == 73)
    #expect(nowhere.error.contains("cannot write the failed records to '/nowhere/x'"))
  }

  @Test(.disabled(if: TestEnvironment.isSanitized, "ThreadSanitizer needs room for a file of its own"))
  func `the file ends with a whole record when there is no room for more`() throws {
    let script =
      #"trap '' XFSZ; ulimit -f 8; seq 2500 | "$0" publish -l --no-declare -q "$1" --failed-to "$2""#
    try expect(shell(script, freshQueue(), file).run().status, equals: 73)
    let records = try String(contentsOfFile: file, encoding: .utf8)
    #expect(records.hasSuffix("\n"))
    #expect(records.count > 1000)
  }

  @Test func `records of the file come back through a pipe whole`() throws {
    // The records are larger than a pipe and the buffer of cat(1) together.
    let records = (1...300).map { "\($0) \(String(repeating: "x", count: 1000))\n" }.joined()
    try records.write(toFile: file, atomically: false, encoding: .utf8)
    let script = "cat \"$2\" | \"$0\" publish -l -q \"$1\" --failed-to \"$2\""
    let result = try shell(script, queue, file).run()
    #expect(result.status == 0, "\(result.error)")
    #expect(contents == nil)
    try expectWaiting(in: queue, equals: 300)
  }

  @Test func `a publish that does not start leaves the file as it is, and creates none`() throws {
    let wrong: [(options: [String], status: Int32)] = [
      (["-u", "htp://x"], 64), (["--url-file", "/nowhere"], 66), (["--username", "me"], 64),
    ]
    for (options, status) in wrong {
      try expect(publish(options).status, equals: status)
      #expect(contents == nil)
    }
    try "old\n".write(toFile: file, atomically: false, encoding: .utf8)
    // In the added case, publish starts but reads no record.
    for (options, status) in wrong + [(["-f", "/"], 66)] {
      try expect(publish(options).status, equals: status)
      #expect(contents == "old\n", "\(options)")
    }
  }

  @Test func `a publish that --unless-waiting prevents leaves the file, and prints an object with --json`()
    throws
  {
    try TestSupport.publish(["x"], to: queue)
    try "old\n".write(toFile: file, atomically: false, encoding: .utf8)
    let result = try publish(["--unless-waiting", "1", "--json"])
    #expect(result.status == 0, "\(result.error)")
    #expect(result.output == #"{"event":"skipped","queue":"\#(queue)","waiting":1}"# + "\n")
    #expect(contents == "old\n")
    let terminal = try Program.workq("publish", "--unless-waiting", "1", "-q", queue, "x").inTerminal().run()
    #expect(terminal.output.contains("skipped: '\(queue)' already has 1 task waiting"), "\(terminal.output)")
    // When the connection is refused, publish must not wait for the connect timeout.
    let refused = ["--unless-waiting", "1", "--connect-timeout", "10m", "-u", "amqp://127.0.0.1:1"]
    try expect(publish(refused).status, equals: 69)
    #expect(contents == "new\n")
  }

  @Test func `after a lost connection, only unconfirmed records are written to the file`() throws {
    let proxy = try FaultProxy(to: .shared)
    let pipe = try NamedPipe()
    defer { proxy.stop() }
    let script = "exec \"$0\" publish -l --print-id -q \"$1\" --failed-to \"$2\" <\"$3\""
    let running = try shell(
      script, queue, file, pipe.path, at: Broker.shared.with(url: proxy.url(of: .shared))
    ).start()
    try pipe.write("1\n")
    try running.waitForOutput("\n")
    proxy.cut()
    try running.waitForError("and reconnecting for the rest")
    try pipe.write("2\n")
    try waitUntil("the second task is confirmed (\(running.error))") {
      running.output.count { $0 == "\n" } == 2
    }
    // This time, publish cannot reconnect.
    proxy.refuse(true)
    proxy.cut()
    try running.waitForError("writing the rest of the input to '\(file)'")
    try pipe.write("3\n")
    try pipe.close()
    let result = try running.end()
    #expect(result.status == 3, "\(result.error)")
    #expect(contents == "3\n")
  }

  @Test func `the directory of --failed-to is synced, and its refusal is no error`() throws {
    let result = try OwnVirtualHost().sh(
      """
      mkdir out
      echo bad | strace -o calls -y -e trace=fsync -e inject=fsync:error=EINVAL:when=2 \
        workq publish --jsonl --failed-to out/failed || echo $?
      grep -c '/out>) *= -1 EINVAL' calls; cat out/failed
      """)
    #expect(result.outputLines == ["65", "1", "bad"])
  }
}
