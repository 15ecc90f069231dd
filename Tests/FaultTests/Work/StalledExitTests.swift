import Foundation
import TestSupport
import Testing

/// Tests workers that stop beside a backlog while the broker cannot write its log, as on a busy disk.
@Suite(.live, .everyVersion) struct StalledExitTests {
  /// In the last case, the tasks end one by one, so that a commit for each task would fill the channel's buffer, too.
  @Test(arguments: [
    (options: ["-j", "6", "--batch", "15"], ending: "[ $1 != 1 ] || sleep 0.3"),
    (options: ["-j", "90"], ending: "sleep $((91 - $1))e-2"),
  ])
  func `tasks that end during a stall do not return to their quorum queue`(options: [String], ending: String)
    throws
  {
    let broker = try DisposableBroker.get()
    let queue = freshQueue()
    let directory = try ScratchDirectory.inMemory()
    try Program.workq("declare", queue, "--type", "quorum").at(broker).succeed()
    try publish((1...100).map(String.init), to: queue, at: broker)
    let lock = "\(directory.path)/lock"
    let holder = try shell(#"exec flock -F "$1" sh -c 'echo locked; exec sleep 600'"#, lock).start()
    try holder.waitForOutput("locked")
    // Task 90 ends at once, so that `basic.cancel` is answered before the stall. The other commands wait for the lock, and
    // task 1 ends last, so that no `basic.ack` can cover several tasks.
    let script = """
      set -- $(cat); for task; do echo started; done
      [ $task = 90 ] || { flock -s '\(lock)' true; \(ending); }
      """
    let worker = try worker(queue, options + ["--count", "90", "--output", "passthrough"], script: script)
      .at(broker).start()
    try worker.waitForOutput("started", count: 90)
    try waitUntil("the first ack has arrived") { try broker.taskCount(in: queue) < 100 }

    try broker.evaluate("sys:suspend(ra_log_wal), timer:apply_after(3000, sys, resume, [ra_log_wal])")
    holder.signal(SIGKILL)
    try expect(worker.end().status, equals: 0)
    try waitUntil("the queue has applied the acks", within: 30) { try broker.taskCount(in: queue) == 10 }
    try expect(Set(drain(queue, at: broker).map(\.text)), equals: Set((91...100).map(String.init)))
  }
}
