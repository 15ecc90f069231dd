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

  @Test(arguments: [("--drain", 130), ("--max-time=1h", 0)])
  func `at a terminal, SIGINT from a program ends only a drain as Ctrl-C does`(option: String, status: Int)
    throws
  {
    try publish(["a"], to: queue)
    let terminal = try start(#"exec "$@""#, options: [option], script: "kill -INT $PPID")
    try expect(Int(terminal.end().status), equals: status)
  }

  /// Presses Ctrl-C on `workq work | tee` while the tasks run, and lets the commands continue when tee has died.
  private func interruptPipeline(tasks: [String], options: [String], script: String) throws -> String {
    try publish(tasks, to: queue)
    let reader = "trap : INT; sh -c 'echo reading; exec tee'; exec <&-; echo reader gone"
    let terminal = try start(
      #"trap : INT; "$@" | { \#(reader); }; echo "status $PIPESTATUS""#,
      options: ["--jobs=\(tasks.count)", "--max-attempts=1"] + options,
      script: "read task; read x <'\(gate.path)'; \(script)")
    try terminal.waitForOutput("reading")
    try terminal.waitForOutput(": started", count: tasks.count)
    try terminal.type("\u{3}")
    try terminal.waitForOutput("reader gone")
    try gate.write(String(repeating: "\n", count: tasks.count))
    let screen = try terminal.end().output
    #expect(screen.ranges(of: "'tee -i'").count == 1, "\(screen)")
    #expect(screen.contains("status 141"), "\(screen)")
    return screen
  }

  @Test(arguments: [
    "--output=grouped", "--output=tagged", "--output=passthrough", "--batch=1", "--resident=lines",
  ])
  func `when Ctrl-C ends tee, only the task whose output is lost returns`(option: String) throws {
    let screen = try interruptPipeline(
      tasks: ["loud", "silent"], options: [option], script: "[ $task = silent ] || echo result; echo 0 >&3")
    #expect(screen.contains("silent: done"), "\(screen)")
    #expect(screen.contains("loud: its output is lost; requeued"), "\(screen)")
    try expectWaiting(in: queue, equals: 1)
  }

  @Test func `when Ctrl-C ends tee, a failure that stdout has not caused still counts`() throws {
    _ = try interruptPipeline(
      tasks: ["loud", "silent"], options: [], script: "[ $task = loud ] && echo result")
    try expectWaiting(in: "\(queue).failed", equals: 1)
  }

  @Test func `when Ctrl-C ends the reader of the job log, a task finishes and returns`() throws {
    let screen = try interruptPipeline(tasks: ["a"], options: ["--json"], script: "echo survived >&2")
    #expect(screen.contains("survived"), "\(screen)")
    try expectWaiting(in: queue, equals: 1)
  }

  @Test func `when Ctrl-C ends tee, a task of --no-ack that fails is not lost`() throws {
    _ = try interruptPipeline(tasks: ["a"], options: ["--no-ack"], script: "echo result")
    try expectWaiting(in: "\(queue).failed", equals: 1)
  }

  @Test(arguments: [("", "-j1", "cat cat"), ("", "-j2", "less more"), ("| cat", "-j1", "less more")])
  func `only a command at a pseudo-terminal gets cat as its pager`(pipe: String, jobs: String, pagers: String)
    throws
  {
    try publish(["a"], to: queue)
    let terminal = try start(
      #"PAGER=less GIT_PAGER=more "$@" \#(pipe)"#, options: ["--count=1", jobs],
      script: "echo $PAGER $GIT_PAGER")
    let screen = try terminal.end().output
    #expect(screen.contains(pagers), "\(screen)")
  }
}
