import Foundation
import TestSupport
import Testing

/// Tests that heartbeats keep a connection open while nobody reads the program's output.
///
/// `TLSWorkTests` covers idle input and long tasks, and the simulation checks the heartbeats of all its programs.
@Suite(.live, .long) struct HeartbeatTests {
  /// The heartbeat interval, which is long enough for a program that has to wait for a busy processor.
  private static let heartbeat = "5s"
  /// The broker closes a connection that is silent for two or three heartbeats.
  private static let silence = Duration.seconds(16)

  @Test func `keeps the connection while nobody reads what the worker itself prints`() throws {
    let queue = freshQueue()
    let gate = try NamedPipe()
    try publish([String(repeating: "x", count: 200_000)], to: queue)
    let work = "\"$0\" work -q \"$1\" --fake --count 1 --heartbeat \(Self.heartbeat)"
    let running = try shell("\(work) | { read x <'\(gate.path)'; cat; }", queue).start()
    let start = ContinuousClock.now
    try waitUntil("the broker would have closed the connection") { start.duration(to: .now) > Self.silence }
    try gate.write("\n")
    let result = try running.end()
    #expect(result.output.contains(String(repeating: "x", count: 200_000)))
    #expect(!result.error.contains("connection lost"), "\(result.error)")
    try expectEmpty(queue)
  }

  @Test(arguments: ["passthrough", "tagged", "grouped"])
  func `keeps the connection while the reader of the command's stderr is blocked`(mode: String) throws {
    let queue = freshQueue()
    try publish(["a"], to: queue)
    let scratch = try ScratchDirectory()
    let gate = "\(scratch.path)/gate"
    let script = "yes xxxxxxxxx | head -c 1000000 >&2; exit 3"
    let options = ["--count", "1", "--on-failure", "park", "--heartbeat", Self.heartbeat, "--output", mode]
    let work = worker(queue, options, script: script)
    let quoted = ([work.path] + work.arguments).map { "'\($0.replacing("'", with: #"'\''"#))'" }
    let reader = "{ until [ -e '\(gate)' ]; do sleep 0.1; done; cat; }"
    var shell = Program(
      "/bin/sh", ["-c", "\(quoted.joined(separator: " ")) 2>&1 >/dev/null | \(reader)"])
    shell.environment = work.environment
    let running = try shell.start()
    let start = ContinuousClock.now
    try waitUntil("the broker would have closed the connection") { start.duration(to: .now) > Self.silence }
    try #require(FileManager.default.createFile(atPath: gate, contents: nil))
    let result = try running.end()
    #expect(result.output.count { $0 == "x" } >= 900_000)
    #expect(!result.output.contains("connection lost"), "\(result.output.suffix(500))")
    let parked = try SeenMessage.take(from: "\(queue).failed")
    let lastLines = "xxx\n" + String(repeating: "xxxxxxxxx\n", count: 102)
    #expect(parked?.headers["x-workq-stderr"] as? String == lastLines)
  }
}
