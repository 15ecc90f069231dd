import Foundation
import TestSupport
import Testing

/// The output and exit codes of `workq purge`, and its question at a terminal.
@Suite(.live) struct PurgeBasicsTests {
  private func publish(_ count: Int, to queue: String) throws {
    try TestSupport.publish((0..<count).map { "task \($0)" }, to: queue)
  }

  @Test func `purge --force removes the waiting tasks and prints their number`() throws {
    let queue = freshQueue()
    try publish(3, to: queue)
    let purge = try Program.workq("purge", "--force", queue).run()
    #expect(purge.status == 0)
    #expect(purge.error == "")
    #expect(purge.output == "\(queue): 3 removed\n")
    try expectEmpty(queue)
  }

  @Test func `purge exits with 64 and removes nothing without --force and without a terminal`() throws {
    let queue = freshQueue()
    try publish(1, to: queue)
    let purge = try Program.workq("purge", queue).run(input: Array("y\n".utf8))
    #expect(purge.status == 64)
    #expect(purge.output == "")
    #expect(purge.error.contains("--force"))
    try expectWaiting(in: queue, equals: 1)
  }

  @Test(arguments: [("y\n", 0), ("yes\n", 0), ("yup\n", 2), ("\u{4}", 2)])
  func `purge names queue, broker and count when it asks at a terminal`(answer: String, left: Int) throws {
    let queue = freshQueue()
    try publish(2, to: queue)
    let purge = try Program.workq("purge", queue).inTerminal().start()
    let place = "'\(queue)' at 127.0.0.1:\(Broker.shared.port)/"
    try purge.waitForOutput("Remove the 2 waiting tasks of \(place)? [y/N] ")
    try expectWaiting(in: queue, equals: 2)
    try purge.type(answer)
    let result = try purge.end()
    #expect(result.output.contains("\(queue): 2 removed") == (left == 0))
    if left == 0 {
      try expectEmpty(queue)
    } else {
      try expectWaiting(in: queue, equals: left)
    }
  }

  @Test func `purge exits with 78 when the queue is missing`() throws {
    let queue = freshQueue()
    let purge = try Program.workq("purge", "--force", queue).run()
    #expect(purge.status == 78)
    #expect(purge.output == "")
    #expect(purge.error.contains("cannot purge queue '\(queue)': there is no such queue"))
  }
}
