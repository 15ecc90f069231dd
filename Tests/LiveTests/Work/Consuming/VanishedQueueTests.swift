import Foundation
import TestSupport
import Testing

/// A worker reports a queue that is deleted with tasks in it while the worker is not consuming it.
@Suite(.live) struct VanishedQueueTests {
  private let urgent = freshQueue("urgent")
  private let bulk = freshQueue("bulk")
  private var warning: String { "queue '\(bulk)' has vanished, and had" }

  /// The test runs alone, because a queue that a busy broker needs over a second to delete looks as if it was purged.
  @Test(.alone, .slow, .everyVersion)
  func `a drain fails when a quorum queue expires while another queue keeps the worker busy`()
    throws
  {
    let gate = try NamedPipe()
    try publish(["slow"], to: urgent)
    let worker = try Peer.keepInUse(bulk, type: "quorum", expiresAfter: 5) {
      let options = ["--also", bulk, "--drain", "--quiet"]
      let worker = try TestSupport.worker(urgent, options, script: "echo running; read y <'\(gate.path)'")
        .start()
      try worker.waitForOutput("running")
      // Each queue has its own connection, and the worker answers on it only after it has found the queue.
      try waitUntil("the worker has found the queue") {
        try Program.workq("ps", bulk, "--worker", "\(worker.pid)").run().status == 0
      }
      // The tasks come only now, because a worker passes over a queue that is slow to deliver, and a running task would
      // keep this queue from expiring. The worker counts them within a second.
      try waitUntil("only the peer consumes") { try consumers(of: bulk) == 1 }
      try publish(["1", "2", "3"], to: bulk)
      return worker
    }
    try worker.waitForError("\(warning) 3 tasks")
    try gate.write("end\n")
    let result = try worker.end()
    #expect(result.status == 1, "\(result.error)")
    #expect(result.error.hasSuffix(" 3 tasks may be lost with queue '\(bulk)'\n"), "\(result.error)")
    try expectEmpty(urgent)
  }

  @Test func `a drain fails when its own basic.cancel deletes an auto-delete queue with tasks`() throws {
    try Program.workq("declare", urgent).succeed()
    try Program.workq("declare", bulk, "--auto-delete").succeed()
    try publish(["1", "2", "3"], to: bulk)
    let result = try worker(urgent, ["--also", bulk, "--drain", "--quiet"], script: "cat").run()
    #expect(result.output == "1")
    #expect(result.status == 1, "\(result.error)")
    #expect(result.error.contains("\(warning) 2 tasks"), "\(result.error)")
  }

  @Test func `a paused worker reports the event, also in a quiet JSON log, and continues`() throws {
    let gate = try NamedPipe()
    try publish(["1", "2"], to: bulk)
    let pause = try Program.workq("pause", bulk, "--", "sh", "-c", "echo paused; read y <'\(gate.path)'")
      .start()
    try pause.waitForOutput("paused")
    let worker = try worker(bulk, ["--quiet", "--log", "json", "--json"], script: "true").start()
    try worker.waitForOutput(#""event":"consuming""#)
    try Peer.delete(bulk)
    try worker.waitForError(#""event":"vanished""#)
    #expect(worker.error.containsWhole(#""tasks":2"#), "\(worker.error)")
    worker.signal(SIGTERM)
    try expect(worker.end().status, equals: 0)
  }

  @Test func `a drain that has emptied an auto-delete queue succeeds in silence`() throws {
    try Program.workq("declare", bulk, "--auto-delete").succeed()
    try publish(["1", "2", "3"], to: bulk)
    let result = try worker(bulk, ["--drain", "--quiet"], script: "cat").run()
    #expect(result.output == "123")
    #expect(result.error == "")
    #expect(result.status == 0)
  }

  @Test func `a run fails when --rate deletes an auto-delete queue whose tasks it has not counted`() throws {
    try Program.workq("declare", bulk, "--auto-delete").succeed()
    let worker = try worker(bulk, ["--rate", "5/h", "--count", "2", "--quiet"], script: "cat").start()
    try waitUntil("the worker consumes") { try consumers(of: bulk) == 1 }
    try publish(["1"], to: bulk)
    try worker.waitForError("queue '\(bulk)' has vanished, perhaps with tasks")
    worker.signal(SIGTERM)
    let result = try worker.end()
    #expect(result.status == 1, "\(result.error)")
    #expect(result.error.hasSuffix("workq: tasks may be lost with queue '\(bulk)'\n"), "\(result.error)")
  }
}
