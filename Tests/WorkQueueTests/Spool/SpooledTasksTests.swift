import AMQP
import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct SpooledTasksTests {
  private func task(_ queue: String, delay: Duration? = nil) -> Envelope {
    Envelope(Message(body: Array(queue.utf8)), routingKey: queue, delay: delay)
  }

  /// Takes all tasks that the source lets a publisher send now.
  private func takeSendable(from tasks: inout SpooledTasks) -> [PublishTask] {
    var sent: [PublishTask] = []
    while case .task(let task) = tasks.next() { sent.append(task) }
    return sent
  }

  private func queues(_ envelopes: [Envelope]) -> [String] { envelopes.map(\.routingKey) }

  @Test func `the first file is sent alone, and then a hundred together`() {
    var tasks = SpooledTasks()
    #expect(!tasks.isGroupFull)
    for size in [1, 100, 100] {
      for number in 1...size {
        #expect(!tasks.isGroupFull)
        tasks.add([task("q")], of: "\(number)")
      }
      #expect(tasks.isGroupFull)
      let sent = takeSendable(from: &tasks)
      #expect(sent.count == size)
      for task in sent { tasks.handleResult(of: task, error: nil) }
      #expect(tasks.changedSegments.map(\.segment) == (1...size).map { "\($0)" })
      tasks.beginNextGroup()
    }
    #expect(tasks.publishedCount == 201)
    tasks.add([Envelope(Message(body: [UInt8](repeating: 0, count: 8 << 20)), routingKey: "q")], of: "large")
    #expect(tasks.isGroupFull)
  }

  @Test func `each file keeps the tasks that are still to be sent`() {
    var tasks = SpooledTasks()
    tasks.add([task("a"), task("full"), task("bad")], of: "1")
    tasks.add([task("full")], of: "2")
    tasks.add([task("b")], of: "3")
    tasks.add([task("c")], of: "4")
    // At first only one task is sent to each destination, to learn whether the broker responds.
    let first = takeSendable(from: &tasks)
    #expect(first.count == 5)
    tasks.handleResult(of: first[0], error: nil)
    let sent = (first + takeSendable(from: &tasks)).sorted { $0.number < $1.number }
    tasks.handleResult(
      of: sent[1], error: AMQPError(.unavailable, operation: "publish", detail: "the queue is full"))
    tasks.handleResult(
      of: sent[2], error: AMQPError(.invalidMessage, operation: "publish", detail: "too large"))
    tasks.handleResult(
      of: sent[3], error: AMQPError(.unavailable, operation: "publish", detail: "the queue is full"))
    tasks.handleResult(of: sent[4], error: nil)
    // An abandoned task is not rejected, whatever the error is.
    tasks.handleAbandonedTask(
      sent[5], error: AMQPError(.protocolViolation, operation: "publish", detail: "?"))
    let results = tasks.changedSegments
    tasks.beginNextGroup()
    #expect(results.map(\.segment) == ["1", "3"])
    #expect(results.map { queues($0.remaining) } == [["full"], []])
    #expect(results.map { queues($0.rejected.map(\.envelope)) } == [["bad"], []])
    #expect(results[0].rejected.map(\.error.detail) == ["too large"])
    #expect(tasks.blockedDestinations == [["", "full"]: "the queue is full"])
    // The next group does not send the tasks of the blocked destination.
    tasks.add([task("full"), task("d")], of: "5")
    #expect(queues(takeSendable(from: &tasks).map(\.envelope)) == ["d"])
    // Only an error that lasts until somebody corrects its cause must be reported.
    #expect(tasks.persistentError == nil)
    tasks.add([task("forbidden")], of: "6")
    let forbidden = AMQPError(.accessRefused, operation: "declare", detail: "no")
    for task in takeSendable(from: &tasks) { tasks.handleResult(of: task, error: forbidden) }
    #expect(tasks.persistentError == forbidden)
    #expect(tasks.blockedDestinations[["", "forbidden"]] == "no")
  }

  /// Such a task would wait for ever, because no task would be in flight whose result could end the wait.
  @Test func `no task waits for the reply to one that is not tried`() {
    var tasks = SpooledTasks()
    tasks.add([task("q"), task("q")], of: "1")
    #expect(takeSendable(from: &tasks).count == 1)
    #expect(tasks.onlyUnconfirmedDestination == ["", "q"])
    tasks.block(["", "q"], because: AMQPError(.timedOut, operation: "publish", detail: "no answer"))
    #expect(tasks.changedSegments.isEmpty)
    tasks.beginNextGroup()
    for segment in ["2", "3"] { tasks.add([task("q")], of: segment) }
    guard case .end = tasks.next() else {
      Issue.record("it waits")
      return
    }
  }
}
