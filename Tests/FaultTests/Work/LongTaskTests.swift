import Foundation
import TestSupport
import Testing

/// Tasks that a worker holds in a transaction; the stories `held-*` have more cases, at the real timeout of 30 minutes.
@Suite(.live, .withTransactions) struct LongTaskTests {
  @Test(.long, .everyVersion)
  func `a task outlasts consumer_timeout, and returns when its worker or the broker is killed`() throws {
    let broker = try DisposableBroker.get()
    try broker.setConsumerTimeout(milliseconds: 38_000, checkedEvery: 500)
    defer { try? broker.setConsumerTimeout() }
    let killed = try ["classic", "quorum"].map { try LongTask(queueType: $0, at: broker) }
    let surviving = try ["classic", "quorum"].map { try LongTask(queueType: $0, at: broker) }
    // This task is delivered last, so when it times out, the others are older than the limit.
    let control = try LongTask(queueType: "classic", at: broker, options: ["--obey-consumer-timeout"])
    try broker.waitForHolds(4)
    for task in killed + surviving { try task.runShortTasks() }
    try control.worker.waitForError("not acknowledged within the broker's consumer_timeout")
    for task in killed + surviving {
      #expect(!task.worker.error.contains("the broker"), "\(task.worker.error)")
    }

    for task in killed {
      try task.runShortTasks()
      task.worker.signal(SIGKILL)
      try task.expectInQueue(at: broker)
    }

    for task in surviving { try task.runShortTasks() }
    try broker.kill()
    try broker.restart()
    for task in surviving {
      try task.worker.waitForError("long: redelivered; its result is kept")
      try task.finish(at: broker)
    }
  }

  @Test(.long, .everyVersion) func `the ack of a held task reaches the queue, also after a stop signal`()
    throws
  {
    let broker = try DisposableBroker.get()
    let tasks = try ["classic", "quorum"].map { try LongTask(queueType: $0, at: broker) }
    for task in tasks { task.worker.signal(SIGTERM) }
    try broker.waitForHolds(2)
    for task in tasks {
      try task.gate.write("\n")
      try expect(task.worker.end().status, equals: 0)
      try waitUntil("the broker has closed the channel") { try consumers(of: task.queue, at: broker) == 0 }
      try expectEmpty(task.queue, at: broker)
    }
  }

  @Test(.long, .everyVersion)
  func `acks beside many deliveries wait for the previous commit, and a drain waits for the last one`()
    throws
  {
    let broker = try DisposableBroker.get()
    let queue = freshQueue("rounds")
    let gate = try NamedPipe()
    let secondGate = try NamedPipe()
    let tasks = ["long"] + (1...100).map { "short\($0)" } + ["second"] + (1...1000).map { "late\($0)" }
    try publish(tasks, to: queue, at: broker)
    let script = """
      while read task; do
        case $task in long) read x <'\(gate.path)';; second) read x <'\(secondGate.path)';; esac
        echo 0 >&3
      done
      """
    let options = ["-v", "--drain", "--prefetch", "0", "--resident=lines"]
    let worker = try worker(queue, options, script: script).at(broker).start()
    try broker.waitForHolds(1)
    let channel = try broker.evaluate(
      """
      [C] = [C || C <- rabbit_channel:list_local(), [{_, N}] <- [catch rabbit_channel:info(C, [acks_uncommitted])], N > 0],
      sys:suspend(C), pid_to_list(C)
      """)
    let startTime = ContinuousClock.now
    try gate.write("\n")
    try worker.wait(for: .done("short100"))
    let commitCount = try broker.evaluate(
      """
      C = list_to_pid(\(channel)), {messages, Messages} = process_info(C, messages), sys:resume(C),
      length([M || M = {_, {method, {'tx.commit'}, _, _}} <- Messages])
      """)
    // Without a response, the worker sends a round every five seconds.
    let maxCount = 1 + Int((.now - startTime) / .seconds(5))
    #expect((1...maxCount).contains(try #require(Int(commitCount))))
    try secondGate.write("\n")
    let result = try worker.end()
    #expect(result.status == 0, "\(result.error)")
    #expect(result.error.ranges(of: ": started").count == tasks.count)
    try expectEmpty(queue, at: broker)
  }
}

extension Trait where Self == ConditionTrait {
  /// Skips tests on the versions of RabbitMQ on which a worker needs no transaction.
  static var withTransactions: Self {
    .enabled(if: try Broker.shared.version < RabbitMQVersion(4, 3), "RabbitMQ 4.3 needs no transaction")
  }
}

/// A worker with two jobs, one of which runs the task "long" until the test lets it end.
final class LongTask {
  let queue = freshQueue("long")
  let gate: NamedPipe
  let worker: RunningProgram
  private let broker: Broker
  private var shortTaskCount = 0

  /// Declares the queue at `home`, which by default is the broker of the worker, and waits until the task runs.
  init(queueType: String, at broker: Broker, home: Broker? = nil, options: [String] = []) throws {
    self.broker = broker
    gate = try NamedPipe()
    try Program.workq("declare", queue, "--type", queueType).at(home ?? broker).succeed()
    try publish(["long"], to: queue, at: broker)
    let script = "read task; if [ $task = long ]; then read x <'\(gate.path)'; fi"
    worker = try TestSupport.worker(queue, ["-v", "-j", "2"] + options, script: script).at(broker).start()
    try worker.waitForStart(of: 1)
  }

  /// Ends a command that its killed worker has left behind.
  deinit { try? gate.write("\n") }

  /// Publishes five tasks, and waits until the worker has done them.
  func runShortTasks() throws {
    let tasks = (1...5).map { "short\(shortTaskCount + $0)" }
    shortTaskCount += tasks.count
    try publish(tasks, to: queue, at: broker)
    try worker.wait(for: .done("short\(shortTaskCount)"))
  }

  /// Expects that the long task has returned, and that of the short tasks at most the last one has.
  func expectInQueue(at broker: Broker) throws {
    var bodies: Set<String> = []
    try waitUntil("the long task is back") {
      bodies.formUnion(try drain(queue, at: broker).map(\.text))
      return bodies.contains("long")
    }
    #expect(bodies.isSubset(of: ["long", "short\(shortTaskCount)"]), "\(bodies)")
  }

  /// Lets the long task end, and expects that it has started once, and that the queue is empty after the worker's exit.
  func finish(at broker: Broker) throws {
    try gate.write("\n")
    try worker.wait(for: .done("long"))
    try Program.workq("wait", queue).at(broker).succeed()
    worker.signal(SIGTERM)
    let result = try worker.end()
    #expect(result.status == 0, "\(result.error)")
    #expect(result.error.ranges(of: "long: started").count == 1, "\(result.error)")
    try expectEmpty(queue, at: broker)
  }
}
