import Foundation
import TestSupport
import Testing

/// Tests the exit of a worker with so many last acks that the broker may buffer them.
@Suite(.live, .everyVersion) struct WorkerExitTests {
  @Test(arguments: ["classic", "quorum"])
  func `an exit keeps its acks, and spares a waiting task at the delivery limit`(type: String) throws {
    let queue = freshQueue()
    let directory = try ScratchDirectory.inMemory()
    try Program.workq("declare", queue, "--type", type).succeed()
    try publish((1...60).map(String.init), to: queue)
    // Task 1 runs until the end, so that all other tasks are acked singly.
    let script = """
      read n; echo started
      [ $n != 1 ] && [ $n -le 50 ] || until [ -e '\(directory.path)/go' ]; do sleep 0.2; done
      """
    let worker = try worker(queue, ["-j", "20", "--output", "passthrough"], script: script).start()
    try worker.waitForOutput("started", count: 60)
    worker.signal(SIGTERM)
    try worker.wait(for: .stopping)
    try publish(["next"], to: queue)
    for _ in 1...20 {
      try Peer.borrow(1, from: queue, for: 0)
      try waitUntil("the task is back") { try waiting(in: queue) == 1 }
    }
    try directory.write([], to: "go")
    try expect(worker.end().status, equals: 0)
    try expect(drain(queue).map(\.text), equals: ["next"])
  }
}
