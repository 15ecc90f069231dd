import Foundation
import TestSupport
import Testing

/// Tests that a worker counts as a worker of all its queues, although the broker counts only its subscriptions.
@Suite(.live) struct BusyWorkerTests {
  private let first: String
  private let second: String
  /// A pipe on which commands block, so that they run until the test writes to it or ends.
  private let gate: NamedPipe

  init() throws {
    first = try emptyQueue("first")
    second = try emptyQueue("second")
    gate = try NamedPipe()
  }

  private func check(_ queue: String, minConsumers: Int = 1, at broker: Broker = .shared) throws
    -> Program.Result
  {
    try Program.workq("status", queue, "--min-consumers", "\(minConsumers)").at(broker).run()
  }

  private func waitUntilAnswering(_ worker: RunningProgram, for queue: String) throws {
    try waitUntil("the worker answers") {
      try Program.workq("ps", queue, "--worker", "\(worker.pid)").run().status == 0
    }
  }

  @Test(.everyVersion) func `a worker that is busy with another queue satisfies --min-consumers`() throws {
    try publish(["task"], to: first)
    let worker = try worker(first, ["--also", second], script: "read x <'\(gate.path)'").start()
    try waitUntilAnswering(worker, for: second)
    try waitUntil("the worker is no consumer") { try consumers(of: second) == 0 }
    try expect(check(second).status, equals: 0)
    try #expect(check(second, minConsumers: 2).error.contains("has 1 consumer, fewer than 2\n"))
    try publish(["task"], to: second)
    try #expect(!Program.workq("failed", second).run().error.contains("no worker"))

    let withoutPermission = try Broker.shared.forUser(configure: "^$", write: "^$") {
      try check(second, at: $0)
    }
    #expect(withoutPermission.status == 75)
    #expect(
      withoutPermission.error.hasSuffix("has 0 consumers, fewer than 1\n"), "\(withoutPermission.error)")
    try gate.write("end\n")
  }

  @Test func `a paused queue still fails the check, and pause names the queue that continues`() throws {
    let worker = try worker(first, ["--also", second], script: "true").start()
    try waitUntilAnswering(worker, for: first)
    let pause = try Program.workq("pause", first).start()
    try pause.waitForError("no task of '\(first)' is running")
    #expect(pause.error.contains("the same workers continue with '\(second)'"), "\(pause.error)")
    let result = try check(first)
    #expect(result.status == 75)
    #expect(result.error.contains("fewer than 1, because 'workq pause' has paused it"), "\(result.error)")
    try expect(check(second).status, equals: 0)
  }

  @Test func `a worker that pauses after failures does not count`() throws {
    try publish(["a", "b"], to: first)
    let worker = try worker(first, ["--pause-after", "2", "--retry-delay", "1h"], script: "exit 1").start()
    try waitUntilAnswering(worker, for: first)
    try waitUntil("the worker is no consumer") { try consumers(of: first) == 0 && waiting(in: first) == 0 }
    try expect(check(first).status, equals: 75)
  }
}
