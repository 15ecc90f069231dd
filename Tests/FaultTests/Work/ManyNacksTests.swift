import Foundation
import TestSupport
import Testing

/// A worker that returns many prefetched tasks while an older task runs, so that no one nack can cover them.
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

  @Test(.long, .withTransactions) func `the commit of the nacks does not ack a held task`() throws {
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
}
