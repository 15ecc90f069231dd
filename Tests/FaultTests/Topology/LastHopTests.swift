import Foundation
import TestSupport
import Testing

/// A retried task is not lost when the work queue cannot accept it.
///
/// `DelayQueueTests` checks that delayed tasks wait in such a queue, too.
@Suite(.live, .long) struct LastHopTests {
  private let broker = Broker.shared
  private let queue = freshQueue("hop")

  init() throws {
    try broker.retryDeadLettersOften()
  }

  private func declare(_ options: String...) throws {
    let result = try Program.workq(["declare", queue] + options).at(broker).run()
    #expect(result.status == 0, "\(result.error)")
  }

  /// Makes a worker create its retry queue by failing a task, and waits until that task is back in the work queue.
  ///
  /// The test can then publish to the retry queue directly, and so choose when a task's delay of one second begins.
  private func createRetryQueue() throws -> String {
    try publish(["first"], to: queue, at: broker)
    let options = ["--count", "1", "--retry-delay", "1s"]
    let result = try worker(queue, options, script: "exit 1").at(broker).run()
    #expect(result.error.containsWhole("1 scheduled for retry"), "\(result.error)")
    try waitUntil("the task is back") { try waiting(in: queue, at: broker) == 1 }
    return retryQueue(of: queue, after: .seconds(1))
  }

  /// Waits until all tasks in a retry queue are due.
  private func waitUntilDue(_ waitingQueue: String) throws {
    try waitUntil("all tasks are due") { try waiting(in: waitingQueue, at: broker) == 0 }
  }

  /// Runs a worker until every task is done.
  private func work(until tasks: [String]) throws {
    let worker = try worker(queue, script: "cat; echo").at(broker).start()
    try waitUntil("all tasks are done (\(worker.output))") {
      Set(worker.output.split(separator: "\n").map(String.init)) == Set(tasks)
    }
    worker.signal(SIGTERM)
    try expect(worker.end().status, equals: 0)
  }

  @Test(.everyVersion, arguments: ["classic", "quorum"])
  func `retried tasks are delivered later when the work queue is full and rejects`(type: String) throws {
    try declare("--type", type, "--max-length", "4", "--overflow", "reject-publish")
    let retries = try createRetryQueue()
    let failing = ["f1", "f2", "f3", "f4"]
    let filling = ["x1", "x2", "x3"]
    try publish(filling, to: queue, at: broker)
    try publish(failing, to: retries, at: broker)
    try waitUntilDue(retries)
    try work(until: ["first"] + failing + filling)
  }

  @Test(.everyVersion) func `retried tasks are delivered when the deleted work queue is declared again`()
    throws
  {
    try declare()
    let retries = try createRetryQueue()
    try Peer.delete(queue, at: broker)
    try publish(["1", "2", "3"], to: retries, at: broker)
    try waitUntilDue(retries)
    try declare()
    try work(until: ["1", "2", "3"])
  }

  @Test(.everyVersion)
  func `delay, retry and failed queues are quorum queues when the vhost's default is quorum`() throws {
    let host = freshQueue("host")
    try broker.addVirtualHost(host, defaultQueueType: "quorum")
    let there = broker.with(url: broker.url.replacing("%2f", with: host))
    let publish = Program.workq("publish", "--delay", "300ms", "-q", queue, "task").at(there)
    try expect(publish.run().status, equals: 0)
    let options = ["--count", "2", "--max-attempts", "2", "--retry-delay", "300ms"]
    let result = try worker(queue, options, script: "exit 1").at(there).run()
    #expect(result.error.containsWhole("0 done, 1 parked; "), "\(result.error)")
    let types = try broker.queueTypes(in: host)
    let names = [
      delayQueue(of: queue, by: .milliseconds(300)), retryQueue(of: queue, after: .milliseconds(300)),
      "\(queue).failed",
    ]
    for name in names { #expect(types[name] == "quorum", "\(types)") }
  }

  /// Clients cannot renew a quorum queue's expiry, which is why each week has its own delay queue.
  @Test(.everyVersion)
  func `a quorum queue expires with its tasks although clients declare it and publish to it`() throws {
    let arguments = #"{"x-queue-type": "quorum", "x-expires": 1000, "x-message-ttl": 3600000}"#
    let name = "\(queue).short"
    var confirmed = 0
    try waitUntil("the queue has expired with tasks in it") {
      try Peer.declare(name, arguments, at: broker)
      let publish = try Program.workq("publish", "--no-declare", "-q", name, "task").at(broker).run()
      if publish.status == 0 { confirmed += 1 }
      // After it has expired, the queue is either missing, or was created again, empty, by the last declare.
      let look = try Program.workq("declare", "--check", "--json", name).at(broker).run()
      return confirmed > 0 && (look.status == 78 || !look.output.contains(#""waiting":\#(confirmed)}"#))
    }
  }
}
