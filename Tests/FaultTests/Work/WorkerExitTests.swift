import Foundation
import TestSupport
import Testing

/// Tests what a worker's exit does to its last acks, and to tasks near a quorum queue's delivery limit.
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

  /// On RabbitMQ 4.0 to 4.2, these nacks are one transaction.
  @Test(arguments: ["classic", "quorum"])
  func `an exit returns many prefetched tasks in their order`(type: String) throws {
    let queue = freshQueue()
    try Program.workq("declare", queue, "--type", type).succeed()
    try publish((1...60).map(String.init), to: queue)
    let options = ["--prefetch", "60", "--grace", "0", "--output", "passthrough"]
    let worker = try worker(queue, options, script: "echo started; exec sleep 600").start()
    try worker.waitForOutput("started")
    try waitUntil("the worker has all tasks") { try waiting(in: queue) == 0 }
    worker.signal(SIGTERM)
    try expect(worker.end().status, equals: 0)
    try expectWaiting(in: queue, equals: 60)
    // Task 1 returns after its command, and on other versions, the `basic.get` of the exit requeues task 2 once more.
    let laterTasks = (3...60).map(String.init)
    try expect(drain(queue).map(\.text).filter(laterTasks.contains), equals: laterTasks)
  }

  @Test(arguments: [(returns: 3, isNearLimit: false), (returns: 15, isNearLimit: true)])
  func `a quiet worker warns once if a full queue refuses the copies of tasks near the limit`(
    returns: Int, isNearLimit: Bool
  ) throws {
    let queue = freshQueue()
    try Program.workq("declare", queue, "--type", "quorum").succeed()
    try publish((1...20).map(String.init), to: queue)
    for _ in 1...returns {
      try Peer.borrow(20, from: queue, for: 0)
      try waitUntil("the tasks are back") { try waiting(in: queue) == 20 }
    }
    try Broker.shared.setPolicy(
      queue, #"{"max-length":1,"overflow":"reject-publish"}"#, for: "^\(queue)$", priority: 0, in: "/")
    try waitUntil("the queue is full") { try Program.workq("publish", "-q", queue, "x").run().status == 75 }
    let result = try worker(queue, ["--quiet", "--prefetch", "4"], script: "kill $PPID").succeed()
    let mustWarn = try Broker.shared.version.limitsNacks && isNearLimit
    let warningCount = result.error.ranges(of: "may be dropped").count
    #expect(warningCount == (mustWarn ? 1 : 0), "\(result.error)")
  }
}
