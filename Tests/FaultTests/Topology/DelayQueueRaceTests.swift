import Foundation
import TestSupport
import Testing

/// Tests tasks that reach a delay queue while another client is still creating it; see `NewDelayQueues`.
@Suite(.live, .everyVersion) struct DelayQueueRaceTests {
  private let queue = freshQueue("race")

  /// Runs `body` while the broker has started a new quorum queue, and has not finished its declare.
  private func duringCreation(of name: String, at broker: Broker, _ body: () throws -> Void) throws {
    try broker.evaluate(
      """
      Test = self(),
      spawn(fun() ->
        register(workq_race, self()),
        process_flag(priority, max),
        erlang:trace_pattern({ra, trigger_election, 2}, [{'_', [], [{return_trace}]}], [local]),
        erlang:trace(all, true, [call]),
        Test ! tracing,
        Creator = receive {trace, Pid, return_from, _, _} -> Pid; resume -> exit(normal) end,
        catch erlang:suspend_process(Creator),
        erlang:trace(all, false, [call]),
        receive resume -> ok end
      end),
      receive tracing -> ok end
      """)
    let creator: RunningProgram
    do {
      // The end of the tracing process resumes the process that it has suspended.
      defer { _ = try? broker.evaluate("workq_race ! resume") }
      creator = try Program.workq("declare", name).at(broker).start()
      try waitUntil("the queue exists") { try exists(name, at: broker) }
      try body()
    }
    let end = try creator.end()
    #expect(end.status == 0, "\(end.error)")
  }

  /// Expects the work queue to get these tasks, without an `expiration` that could drop them there.
  private func expectArrival(of bodies: [String], at broker: Broker) throws {
    try expectWaiting(in: queue, at: broker, equals: bodies.count)
    let tasks = try drain(queue, at: broker)
    #expect(tasks.map(\.text).sorted() == bodies)
    #expect(tasks.compactMap { $0.properties["expiration"] as? String } == [])
  }

  /// The second worker finds the retry queue with a task in it.
  @Test func `retries return from a queue that another client is still creating`() throws {
    let broker = try DisposableBroker.get()
    try publish(["1", "2"], to: queue, at: broker)
    try duringCreation(of: retryQueue(of: queue, after: .seconds(3)), at: broker) {
      for _ in 1...2 {
        try worker(queue, ["--count", "1", "--retry-delay", "3s"], script: "exit 1").at(broker).succeed()
      }
    }
    try expectArrival(of: ["1", "2"], at: broker)
  }

  @Test func `a delayed task that is due before its queue is complete arrives`() throws {
    let broker = try DisposableBroker.get()
    try Program.workq("declare", queue).at(broker).succeed()
    try duringCreation(of: delayQueue(of: queue, by: .milliseconds(1)), at: broker) {
      try Program.workq("publish", "-q", queue, "--delay", "1ms", "task").at(broker).succeed()
    }
    try expectArrival(of: ["task"], at: broker)
  }

  /// A program that moves the task would keep the shorter time, too.
  @Test func `a task keeps its own TTL in a new delay queue`() throws {
    try Program.workq("publish", "-q", queue, "--ttl", "2h", "--delay", "1h", "task").succeed()
    let task = try SeenMessage.take(from: delayQueue(of: queue, by: .seconds(3600)))
    #expect(task?.properties["expiration"] as? String == "7200000")
  }

  @Test(arguments: [#"retry --now --retry-delay 1h "$1""#, #"move "$1.retry.3600000ms" "$1""#])
  func `a task that is taken from a new retry queue early does not expire`(arguments: String) throws {
    try publish(["task"], to: queue)
    try worker(queue, ["--count", "1", "--retry-delay", "1h"], script: "exit 1").succeed()
    let peek = try Program.workq("peek", "--json", retryQueue(of: queue, after: .seconds(3600))).succeed()
    #expect(peek.output.contains(#""body":"task""#))
    #expect(!peek.output.contains(#""ttl""#))
    try shell(#""$0" \#(arguments)"#, queue).succeed()
    try expectArrival(of: ["task"], at: .shared)
  }
}
