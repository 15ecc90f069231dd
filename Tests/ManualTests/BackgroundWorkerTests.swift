import Foundation
import TestSupport
import Testing

/// Runs the manual's script that starts a worker in the background.
@Suite(.live) struct BackgroundWorkerTests {
  private static let shells: [String] = ["/bin/sh", "/bin/bash"]

  private let queue = freshQueue("background")

  /// Publishes a task, and starts the script with this command for its worker, and with further lines at its end.
  private func start(_ command: String, in shell: String, ending: String = "") throws -> RunningProgram {
    try publish(["task"], to: queue)
    let script = try #require(Example.shown(marked: "background").first).lines.joined(separator: "\n")
      .replacing("workq work mail -- ./job", with: #""$0" work "$1" -- \#(command)"#)
    return try Program(shell, ["-c", "\(script)\n\(ending)", TestEnvironment.binary, queue]).start()
  }

  @Test(arguments: shells, [SIGINT, SIGTERM])
  func `the manual's trap passes a signal on, waits for the running task, and ends the script`(
    shell: String, signal: Int32
  ) throws {
    let gate = try NamedPipe()
    let command = "sh -c 'cat; read x <\"$0\"; echo finished' '\(gate.path)'"
    let running = try start(command, in: shell, ending: "echo continued")
    try running.waitForOutput("task")
    running.signal(signal)
    try running.waitForError("finishing 1 running task")
    try gate.write("\n")
    let result = try running.end()
    #expect(result.output == "taskfinished\n")
    #expect(result.status == 128 + signal)
    try expectEmpty(queue)
  }

  @Test(arguments: shells) func `the script ends with the exit code of its worker`(shell: String) throws {
    try expect(start("./no-such-job", in: shell).end().status, equals: 78)
  }
}
