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
    try replaceByClassicQueue(queue, at: broker)
    try publish(["1", "2", "3"], to: queue, at: broker)
    let wait = try startWait()
    try broker.suspend(classicQueue: queue)
    try wait.waitForError("the queue does not answer; its node may be down; still waiting")
    try broker.resume(classicQueue: queue)
    let worker = try worker(queue, script: "cat").at(broker).start()
    try expect(wait.end().status, equals: 0)
    #expect(worker.output == "123")
  }

  /// RabbitMQ holds due retries only after some restarts.
  ///
  /// So the test suspends the processes that dead-letter them, and takes the broker's listener away meanwhile.
  @Test(.long) func `no way to wait ends while the broker holds retries that were due during an outage`()
    throws
  {
    try Program.workq("purge", "--force", queue).at(broker).succeed()
    let options = ["--drain", "--wait-for-retries", "--retry-delay", "8s", "--idle-timeout", "10m"]
    try publish(["1"], to: queue, at: broker)
    let wait = try Program.workq("wait", "--json", queue).at(broker).start()
    let forcedWait = try Program.workq("wait", "--json", "--force", queue).at(broker).start()
    let retryQueue = "\(queue).retry.8000ms"
    try Program.workq("declare", retryQueue).at(broker).succeed()
    let movers = "[P || {_, P, _, _} <- supervisor:which_children(rabbit_fifo_dlx_sup)]"
    try broker.evaluate("[sys:suspend(P) || P <- \(movers)]")
    defer { _ = try? broker.evaluate("[sys:resume(P) || P <- \(movers)]") }
    let publisher = try Program.workq("publish", "-q", queue, "--wait", "--", "2").at(broker).start()
    try expectWaiting(in: queue, at: broker, equals: 2)
    for wait in [wait, forcedWait] { try wait.waitForOutput(#""waiting":2"#) }
    let worker = try worker(queue, options, script: "[ $WORKQ_ATTEMPT = 2 ] && cat").at(broker).start()
    try wait.waitForOutput(#""scheduled":2"#)
    // The outage begins before the next count, so only the search for retry queues has seen the tasks.
    wait.signal(SIGSTOP)
    try forcedWait.waitForOutput(#""scheduled":2"#)

    let listener = #"{"127.0.0.1", \#(broker.port)}"#
    try broker.evaluate("rabbit_networking:stop_tcp_listener(\(listener))")
    do {
      defer { _ = try? broker.evaluate("rabbit_networking:start_tcp_listener(\(listener), 10, 1)") }
      try broker.closeConnections(in: "/")
      wait.signal(SIGCONT)
      for program in [wait, publisher, worker] { try program.waitForError("Connection refused") }
      try waitUntil("the retries are due") {
        let queue = #"element(2, rabbit_amqqueue:lookup({resource, <<"/">>, queue, <<"\#(retryQueue)">>}))"#
        return try broker.evaluate("element(2, rabbit_quorum_queue:stat(\(queue)))") == "0"
      }
    }
    for program in [wait, worker] { try program.waitForError("RabbitMQ can hold these for 3 min") }
    try publisher.waitForError(
      "RabbitMQ can hold retries and delayed tasks for 3 min after an outage; still waiting")
    try expect(forcedWait.end().status, equals: 0)
    #expect([wait, worker, publisher].map(\.isRunning) == [true, true, true])

    try broker.evaluate("[sys:resume(P) || P <- \(movers)]")
    try expect(worker.end().status, equals: 0)
    #expect(worker.output.sorted() == ["1", "2"])
    try expect(publisher.end().status, equals: 0)
  }
}
