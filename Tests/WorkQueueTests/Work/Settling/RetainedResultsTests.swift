import SystemSupport
import TestSupport
import Testing

@testable import AMQP
@testable import WorkQueue

@Suite(.units) struct RetainedResultsTests {
  private func delivery(
    _ id: String, body: String = "video", headers: FieldTable? = nil, isRedelivered: Bool = true
  ) -> Delivery {
    var properties = Message.Properties()
    properties.messageID = id
    properties.timestamp = 1
    properties.headers = headers
    return Delivery(
      tag: Delivery.Tag(session: 1, number: 1), isRedelivered: isRedelivered, exchange: "", routingKey: "q",
      message: Message(body: Array(body.utf8), properties: properties))
  }

  private func retain(_ delivery: Delivery, outputSize: Int = 0, in results: inout RetainedResults) {
    let task = HeldTask(delivery, from: TaskQueue("q"), at: .now)
    let result = AttemptResult(
      of: task, runResult: .exited(0), output: Array(repeating: 0, count: outputSize))
    let retained = RetainedResult(result, plan: .settle(.ack, as: .done))
    results.insert(.result(retained), for: delivery, from: "q")
  }

  private func takes(_ delivery: Delivery, from queue: String = "q", _ results: inout RetainedResults) -> Bool
  {
    results.removeEntry(for: delivery, from: queue) != nil
  }

  @Test func `a result settles one redelivery, whatever the broker has counted`() {
    var results = RetainedResults()
    retain(delivery("a", isRedelivered: false), in: &results)
    expect(takes(delivery("a", headers: ["x-delivery-count": .int64(2)]), &results), equals: true)
    expect(takes(delivery("a"), &results), equals: false)
  }

  @Test func `a result settles no other task, no later attempt and no first delivery`() {
    var results = RetainedResults()
    retain(delivery("a"), in: &results)
    let others = [
      delivery("b"), delivery("a", body: "other"), delivery("a", headers: [TaskHeaders.attempts: .int64(1)]),
      delivery("a", isRedelivered: false),
    ]
    for other in others { expect(takes(other, &results), equals: false) }
    expect(takes(delivery("a"), from: "another queue", &results), equals: false)
    expect(takes(delivery("a"), &results), equals: true)
  }

  @Test(arguments: [(2, 1000), (1000, 250)])
  func `the oldest results are evicted beyond the number or the size`(maxCount: Int, maxBytes: Int) {
    var results = RetainedResults(maxCount: maxCount, maxBytes: maxBytes)
    let ids = ["a", "b", "c"]
    for id in ids { retain(delivery(id), outputSize: 100, in: &results) }
    expect(ids.map { takes(delivery($0), &results) }, equals: [false, true, true])
  }

  @Test func `the output of a batch counts once`() {
    var results = RetainedResults(maxBytes: 100)
    let ids = ["a", "b", "c", "d"]
    let shared = BatchOutput(taskCount: ids.count)
    for id in ids {
      let task = HeldTask(delivery(id), from: TaskQueue("q"), at: .now)
      let result = AttemptResult(
        of: task, runResult: .exited(0), output: Array(repeating: 0, count: 100), batchOutput: shared)
      results.insert(.result(RetainedResult(result, plan: .leaveUnacked)), for: task.delivery, from: "q")
    }
    expect(ids.filter { takes(delivery($0), &results) }, equals: ids)
  }

  @Test func `a task's message is not retained`() {
    var results = RetainedResults()
    weak var released: Delivery?
    do {
      let task = delivery("a")
      released = task
      retain(task, in: &results)
    }
    #expect(released == nil)
    expect(takes(delivery("a"), &results), equals: true)
  }

  @Test func `a failure is restored with all that its copy records`() throws {
    let first = HeldTask(delivery("a"), from: TaskQueue("q"), at: .now)
    first.beginAttempt(number: 7, attempt: 3, at: .now)
    first.hasStarted = true
    let stderr = StderrExcerpt(tail: Array("  at main".utf8), errorLine: "no space")
    let failure = AttemptResult(of: first, runResult: .exited(2), stderr: stderr)
    failure.reportedReason = "disk full"
    failure.decide(.retry(after: .seconds(40)), isProbe: false)
    let second = HeldTask(delivery("a"), from: TaskQueue("q"), at: .now)
    RetainedResult(failure, plan: .leaveUnacked).restore(to: second)
    let restored = try #require(second.result)
    #expect(restored.decision == failure.decision)
    #expect(second.number == 7)
    #expect(
      second.delivery.copy(after: restored, on: "host", at: 5)
        == first.delivery.copy(after: failure, on: "host", at: 5))
  }
}
