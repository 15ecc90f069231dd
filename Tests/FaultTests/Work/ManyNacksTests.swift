import Foundation
import TestSupport
import Testing

/// A worker that returns many tasks while an older task runs, or while they are still arriving.
@Suite(.live) struct ManyNacksTests {
  private let count = 3000

  private func prefetchBehindLongTask(queueType: String, at broker: Broker, options: [String] = []) throws
    -> LongTask
  {
    let task = try LongTask(
      queueType: queueType, at: broker, options: ["-j", "1", "--prefetch", "5000"] + options)
    try publish((1...count).map(String.init), to: task.queue, at: broker)
    try waitUntil("the worker has all tasks") {
      try Program.workq("ps", task.queue, "--json").at(broker).run().output.count { $0 == "\n" } == count + 1
    }
    return task
  }

  @Test(.everyVersion, arguments: [[], ["--obey-consumer-timeout"]])
  func `a stop costs a classic queue little, and the running task is still acked`(options: [String]) throws {
    let broker = Broker.shared
    let task = try prefetchBehindLongTask(queueType: "classic", at: broker, options: options)
    func reductions() throws -> Int {
      let text = try broker.evaluate(
        """
        {ok, Q} = rabbit_amqqueue:lookup(rabbit_misc:r(<<"/">>, queue, <<"\(task.queue)">>)),
        element(2, process_info(amqqueue:get_pid(Q), reductions))
        """)
      return try #require(Int(text))
    }
    let before = try reductions()
    task.worker.signal(SIGTERM)
    try waitUntil("the tasks are back") { try waiting(in: task.queue, at: broker) == count }
    let reductionsPerTask = try (reductions() - before) / count
    #expect(reductionsPerTask < 1500)
    try task.gate.write("\n")
    try expect(task.worker.end().status, equals: 0)
    try expect(drain(task.queue, at: broker).map(\.text), equals: (1...count).map(String.init))
  }

  @Test(.long, .everyVersion, .withTransactions) func `the commit of the nacks does not ack a held task`()
    throws
  {
    let broker = try DisposableBroker.get()
    let tasks = try ["classic", "quorum"].map { try prefetchBehindLongTask(queueType: $0, at: broker) }
    try broker.waitForHolds(2)
    for task in tasks {
      task.worker.signal(SIGTERM)
      try waitUntil("the prefetched tasks are back") { try waiting(in: task.queue, at: broker) == count }
      task.worker.signal(SIGKILL)
      try waitUntil("the long task is back") { try waiting(in: task.queue, at: broker) == count + 1 }
    }
  }

  @Test func `tasks that arrive slowly after a stop are returned together`() throws {
    let queue = freshQueue("late")
    let bodies = (1...1000).map(String.init)
    let proxy = try FaultProxy(to: .shared)
    defer { proxy.stop() }
    try Program.workq("declare", queue, "--type", "classic").succeed()
    let worker = try worker(queue, ["--prefetch", "0", "--url", proxy.url(of: .shared)], script: "cat")
      .start()
    try worker.wait(for: .consuming)
    proxy.set(.frozen)
    try publish(bodies, to: queue)
    try waitUntil("all tasks are on their way") { try waiting(in: queue) == 0 }
    worker.signal(SIGTERM)
    try worker.wait(for: .stopping)
    // The proxy passes about 40 tasks at a time.
    proxy.set(.limited(50_000))
    try expect(worker.end().status, equals: 0)
    #expect(proxy.framesSent < 300)
    try waitUntil("the tasks are back") { try waiting(in: queue) == bodies.count }
    try expect(drain(queue).map(\.text), equals: bodies)
  }
}
