import Foundation
import TestSupport
import Testing

/// Commands with a process that SIGKILL does not end, because it writes to a frozen file system.
@Suite(.live, .enabled(if: LoopDisk.isPossible, "it needs a file system of its own"))
final class UnkillableProcessTests {
  private let queue = freshQueue("unkillable")
  private let disk: LoopDisk

  init() throws {
    disk = try LoopDisk()
    try disk.freeze()
    try Program.workq("declare", queue, "--type", "quorum").succeed()
    try publish(["stuck", "next"], to: queue)
  }

  private var scriptThatLeavesAProcess: String {
    """
    read task; [ $task = stuck ] || exit 0
    touch \(disk.path)/file &
    until grep -q '(touch) D' /proc/$!/stat; do sleep 0.1; done
    """
  }

  @Test(.slow) func `a successful task is acked, and the next one waits in the queue until the job is free`()
    throws
  {
    let worker = try worker(queue, ["-v", "--drain", "--on-exit", "0=ack"], script: scriptThatLeavesAProcess)
      .start()
    try worker.waitForError("(touch) has not ended 10 s after KILL")
    try worker.wait(for: .done("stuck"))
    // The quorum queue would count the cancelled consumer for as long as a delivery is unacked.
    try waitUntil("the worker holds no task") { try consumers(of: queue) == 0 }
    try expectWaiting(in: queue, equals: 1)
    #expect(!worker.hasStarted(2))
    try disk.thaw()
    let result = try worker.end()
    #expect(result.status == 0, "\(result.error)")
    #expect(result.error.contains(": 2 done"), "\(result.error)")
  }

  @Test(.slow) func `without an allowance for helpers, the successful task is parked`() throws {
    let result = try worker(queue, ["--count", "1"], script: scriptThatLeavesAProcess).run()
    #expect(result.error.contains("killed 'touch' in the background"), "\(result.error)")
    try expectWaiting(in: "\(queue).failed", equals: 1)
  }

  @Test(.slow) func `a worker at its limit does not wait for a job for its last batch`() throws {
    let options = ["--count", "2", "--batch", "1", "--prefetch", "2", "--on-exit", "0=ack"]
    let result = try worker(queue, options, script: scriptThatLeavesAProcess).run()
    #expect(result.error.contains(": 1 done, 1 requeued"), "\(result.error)")
    try expectWaiting(in: queue, equals: 1)
  }

  @Test(.slow, arguments: [[], ["--batch", "1"], ["--resident=lines"]])
  func `a task that has timed out is settled only when the worker stops`(mode: [String]) throws {
    let options = ["-v", "--timeout", "5s", "--kill-after", "1s", "--max-attempts", "1"] + mode
    let worker = try worker(queue, options, script: "read task; exec touch \(disk.path)/file").start()
    try worker.waitForError("(touch) has not ended 10 s after KILL")
    try worker.waitForState("1 running")
    worker.signal(SIGTERM)
    let result = try worker.end()
    #expect(result.status == 0, "\(result.error)")
    try expectWaiting(in: "\(queue).failed", equals: 1)
  }

  @Test func `a second signal ends the worker`() throws {
    let worker = try worker(queue, script: "echo $$; exec touch \(disk.path)/file").start()
    try worker.waitForOutput("\n")
    try waitUntil("the command is stuck") {
      try String(contentsOfFile: "/proc/\(worker.output.dropLast())/stat", encoding: .utf8).contains(
        "(touch) D")
    }
    worker.signal(SIGTERM)
    try worker.wait(for: .finishing(1))
    worker.signal(SIGTERM)
    try expect(worker.end().status, equals: 143)
  }
}
