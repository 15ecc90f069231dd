import Foundation
import TestSupport
import Testing

/// Tests a signal at every step of a publish, which strace(1) injects at the beginning of a system call.
///
/// SIGTERM is enough, because all stop signals have the same handler; `PublishStopTests` sends each of them.
@Suite(.live) struct SignalStepTests {
  private let queue = freshQueue("signal")
  private let trace = try? TemporaryFile("")

  /// Publishes three lines, and waits for more.
  private func publish(_ pipe: NamedPipe, _ option: String = "-qq") throws -> RunningProgram {
    try pipe.write("1\n2\n3\n")
    let script = #"exec strace -D -o "$2" "$3" "$0" publish -l --print-id -q "$1" <"$4""#
    return try shell(script, queue, try #require(trace).path, option, pipe.path).start()
  }

  /// Returns the system calls that a publish makes once it handles signals.
  ///
  /// `number` counts the calls with the same name since the start of the process, as strace's `when=` does.
  private func calls() throws -> [(name: String, number: Int)] {
    let pipe = try NamedPipe()
    let publish = try publish(pipe)
    try publish.waitForOutput("\n", count: 3)
    publish.signal(SIGTERM)
    _ = try publish.end()
    let lines = try String(contentsOfFile: try #require(trace).path, encoding: .utf8).split(separator: "\n")
    var counts: [String: Int] = [:]
    var calls: [(String, Int)] = []
    for line in lines.prefix(while: { !$0.hasPrefix("---") }) {
      let name = String(line.prefix { $0 != "(" })
      counts[name, default: 0] += 1
      if counts["socketpair"] != nil { calls.append((name, counts[name] ?? 0)) }
    }
    return calls
  }

  @Test(.slow) func `publish ends by a signal that arrives at any of its system calls`() throws {
    try expect(Program.workq("declare", queue).run().status, equals: 0)
    let calls = try calls()
    try #require(calls.count > 20)
    // Of consecutive calls with the same name, only the first is tested.
    for (index, call) in calls.enumerated() where index == 0 || calls[index - 1].name != call.name {
      let pipe = try NamedPipe()
      let publish = try publish(pipe, "--inject=\(call.name):signal=\(SIGTERM):when=\(call.number)")
      // This run may make fewer system calls than the recorded run, so the signal may never be injected.
      try waitUntil("publish ends or waits for more, with a signal at \(call)", within: 60) {
        !publish.isRunning || publish.output.split(separator: "\n").count == 3
      }
      // Send a signal only if strace injected none, because a second signal would hide the loss of the first.
      let wasSent = try String(contentsOfFile: #require(trace).path, encoding: .utf8).contains("--- SIG")
      if !wasSent { publish.signal(SIGTERM) }
      try expect(publish.end().status, equals: 128 + SIGTERM, "\(call): \(publish.error)")
    }
  }
}
