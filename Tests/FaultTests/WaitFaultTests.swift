import Foundation
import TestSupport
import Testing

/// `workq wait` while the broker restarts, is frozen, or has an alarm.
@Suite(.live) final class WaitFaultTests {
  private let broker: Broker
  private let queue = freshQueue("wait")

  init() throws {
    broker = try DisposableBroker.get()
    try publish(["1", "2", "3"], to: queue, at: broker)
  }

  /// Starts a wait, and returns when it has counted the three tasks.
  private func startWait(_ options: String...) throws -> RunningProgram {
    let wait = try Program.workq(["wait", "--json", queue] + options).at(broker).start()
    try wait.waitForOutput(#""waiting":3"#)
    return wait
  }

  @Test(.everyVersion) func `outlives a restart of the broker`() throws {
    let wait = try startWait()
    try broker.stop()
    try wait.waitForError("; trying again")
    try broker.restart()
    try wait.waitForError("connected again")
    let worker = try worker(queue, script: "cat").at(broker).start()
    let result = try wait.end()
    #expect(result.status == 0, "\(result.error)")
    #expect(worker.output == "123")
  }

  @Test(.everyVersion) func `sees running tasks and their end during an alarm`() throws {
    let gate = try NamedPipe()
    let worker = try worker(queue, ["-j", "3"], script: "read line <'\(gate.path)'").at(broker).start()
    try waitUntil("the tasks run") { try waiting(in: queue, at: broker) == 0 }
    try broker.raise(.memory)
    defer { try? broker.clear(.memory) }
    let wait = try Program.workq("wait", "--json", queue).at(broker).start()
    try wait.waitForOutput(#""running":3"#)
    try gate.write("go\ngo\ngo\n")
    let result = try wait.end()
    #expect(result.status == 0, "\(result.error)")
    withExtendedLifetime(worker) {}
  }

  @Test func `--timeout holds while the broker is frozen`() throws {
    let wait = try startWait("--timeout", "8s")
    try broker.freeze()
    defer { try? broker.thaw() }
    // Without the limit, a passive declare would wait for half a minute.
    try expect(wait.end(within: 25).status, equals: 75)
  }

  @Test func `a signal ends the wait while the broker is frozen`() throws {
    let wait = try startWait()
    try broker.freeze()
    defer { try? broker.thaw() }
    try expectIdle(wait)
    wait.signal(SIGTERM)
    try expect(wait.end(within: 20).status, equals: 128 + SIGTERM)
  }

  @Test func `a queue that does not answer is not an empty one`() throws {
    let wait = try startWait()
    try broker.suspend(classicQueue: queue)
    try wait.waitForError("the queue does not answer; its node may be down; still waiting")
    try broker.resume(classicQueue: queue)
    let worker = try worker(queue, script: "cat").at(broker).start()
    try expect(wait.end().status, equals: 0)
    #expect(worker.output == "123")
  }
}
