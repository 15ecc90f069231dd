import Foundation
import TestSupport
import Testing

/// A worker in the command lines that people type at a terminal.
@Suite(.live) struct WorkTerminalTests {
  private let queue: String = freshQueue("terminal")
  /// A pipe on which commands block until the test writes to it.
  private let gate: NamedPipe

  init() throws { gate = try NamedPipe() }

  /// Starts a line of bash at a terminal, in which "$@" is a worker.
  private func start(_ line: String, options: [String], script: String) throws -> RunningProgram {
    var program = worker(queue, ["-v"] + options, script: script)
    program.arguments = ["-c", line, "bash", program.path] + program.arguments
    program.path = "/bin/bash"
    return try program.inTerminal().start()
  }

  @Test(arguments: ["--drain", "--count=1"])
  func `Ctrl-C ends the shell's line after the task of a worker with an exit option`(option: String) throws {
    try publish(["a", "b"], to: queue)
    let terminal = try start(#""$@"; echo continued"#, options: [option], script: "read x <'\(gate.path)'")
    try terminal.waitForOutput("[1] a: started")
    try terminal.type("\u{3}")
    try terminal.waitForOutput("^C")
    try gate.write("\n")
    let result = try terminal.end()
    #expect(result.status == 130)
    #expect(!result.output.contains("continued"), "\(result.output)")
    try expectWaiting(in: queue, equals: 1)
  }

  @Test func `a drain at a terminal exits with 0 after SIGINT from a program`() throws {
    try publish(["a"], to: queue)
    let terminal = try start(#"exec "$@""#, options: ["--drain"], script: "kill -INT $PPID")
    try expect(terminal.end().status, equals: 0)
  }
}
