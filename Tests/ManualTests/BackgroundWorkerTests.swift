import Foundation
import TestSupport
import Testing

@Suite(.live) struct BackgroundWorkerTests {
  @Test(arguments: ["/bin/sh", "/bin/bash"])
  func `the manual's trap passes Ctrl-C on, and waits for the running task`(shell: String) throws {
    let queue = freshQueue("background")
    let gate = try NamedPipe()
    try publish(["task"], to: queue)
    let script = try #require(Example.shown(marked: "background").first).lines.joined(separator: "\n")
      .replacing(
        "workq work mail -- ./job", with: #""$0" work "$1" -- sh -c 'cat; read x <"$0"; echo finished' "$2""#)
    let running = try Program(
      shell, ["-c", "\(script)\necho ended", TestEnvironment.binary, queue, gate.path]
    ).start()
    try running.waitForOutput("task")
    running.signal(SIGINT)
    try running.waitForError("finishing 1 running task")
    try gate.write("\n")
    try expect(running.end().output, equals: "taskfinished\nended\n")
    try expectEmpty(queue)
  }
}
