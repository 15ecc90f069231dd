import AMQP
import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct LastFailureTests {
  @Test(
    arguments: [
      (["x-workq-exit-status": .int64(2), "x-workq-reason": .text("exit status 2")], "exit status 2"),
      (["x-workq-exit-status": .int64(2), "x-workq-reason": .text("no such host")], "no such host"),
      (["x-workq-signal": .int64(9), "x-workq-reason": .text("ended by signal 9")], "killed by SIGKILL"),
      (["x-workq-reason": .text("ended after its time limit of 300.0 s")], "timed out after 5 min"),
      (["x-workq-reason": .text("timed out after 5 min")], "timed out after 5 min"),
      (
        ["x-workq-reason": .text("its workers died: 5 unfinished starts")],
        "its workers died: 5 unfinished starts"
      ),
      ([:], nil),
    ] as [(FieldTable, String?)])
  func `reads the reason from the headers of any version`(headers: FieldTable, reason: String?) {
    #expect(LastFailure(headers: headers).reason == reason)
  }

  @Test func `takes the reason from the latest x-death entry when no worker recorded a reason`() {
    let deaths = ["rejected", "expired"].map { reason in
      FieldValue.table(["reason": .text(reason), "queue": .text("mail"), "time": .timestamp(7)])
    }
    let failure = LastFailure(headers: ["x-death": .array(deaths)])
    #expect(failure.reason == "rejected by a consumer of 'mail'")
    #expect(failure.lastFailureTime == 7)
  }
}

@Suite(.units) struct ParkedTaskTests {
  private func message(_ headers: FieldTable, deadLetteredBy queues: [String]) -> Message {
    var message = Message(body: [])
    message.properties.headers = headers
    if !queues.isEmpty {
      message.properties.headers?["x-death"] = .array(
        queues.map { .table(["reason": .text("rejected"), "queue": .text($0)]) })
    }
    return message
  }

  @Test(
    arguments: [
      (["x-workq-queue": .text("mail")], [], "mail"), (["x-workq-queue": .text("mail")], ["other"], "mail"),
      ([:], ["mail", "other"], "mail"), ([:], ["mail.retry.10000ms"], "mail"),
      ([:], ["mail.failed"], "mail.failed"), ([:], [], nil),
    ] as [(FieldTable, [String], String?)])
  func `a parked task says which work queue it came from`(
    headers: FieldTable, deathQueues: [String], queue: String?
  ) {
    let message = message(headers, deadLetteredBy: deathQueues)
    #expect(message.workQueue == queue)
    var filter = TaskFilter()
    for workQueue in ["mail", "other"] {
      filter.workQueue = workQueue
      #expect(filter.includes(message) == (queue == nil || queue == workQueue))
    }
  }

  @Test(arguments: ["mail.delay.1000ms.2026w53", "mail.retry.1000ms", "mail.delay.1000"])
  func `the end of a delay is no reason, and is not searched`(queue: String) {
    let task = message([:], deadLetteredBy: [queue])
    #expect(LastFailure(headers: task.properties.headers).reason == nil)
    var filter = TaskFilter()
    filter.requiredTexts = ["1000"]
    #expect(!filter.includes(task))
  }

  /// A copy has no `x-death` header, so workq's own headers must carry the queue and the reason.
  @Test func `a copy for the end of a failed queue still says where its task came from, and why`() {
    let task = Delivery(
      tag: .init(session: 0, number: 1), isRedelivered: true, exchange: "", routingKey: "bad",
      message: message([:], deadLetteredBy: ["mail"]))
    let copy = task.copy(forTailOf: "bad")
    #expect(copy.workQueue == "mail")
    #expect(copy.properties.headers?["x-death"] == nil)
    #expect(LastFailure(headers: copy.properties.headers).reason == "rejected by a consumer of 'mail'")
  }
}

@Suite(.units) struct FailureSummaryTests {
  private let failed = QueueFamily.Member(name: "q.failed", role: .failed)

  private func task(_ reason: String, at time: UInt64) -> Delivery {
    var message = Message(body: Array("\(time)".utf8))
    message.properties.headers = ["x-workq-reason": .text(reason), "x-workq-last-failure": .timestamp(time)]
    return Delivery(message)
  }

  @Test func `counts tasks by reason with their first and last time, and samples the latest task`() throws {
    var summary = FailureSummary()
    for (reason, time) in [("a", 5), ("b", 7), ("b", 9), ("b", 6)] as [(String, UInt64)] {
      summary.add(task(reason, at: time), in: failed)
    }
    #expect(summary.groups.map(\.failure.reason) == ["b", "a"])
    let group = try #require(summary.groups.first)
    #expect(group.taskCount == 3)
    #expect(group.firstFailureTime == 6)
    #expect(group.lastFailureTime == 9)
    #expect(group.causes.mostFrequent.map(\.sample.task.message.body) == [Array("9".utf8)])
    #expect(group.causes.latest?.task.message.body == Array("9".utf8))
  }

  @Test func `the first time is that of the first attempt`() throws {
    var summary = FailureSummary()
    var message = task("a", at: 9).message
    message.properties.headers?["x-workq-first-failure"] = .timestamp(3)
    summary.add(Delivery(message), in: failed)
    #expect(summary.groups.first?.firstFailureTime == 3)
    #expect(summary.groups.first?.lastFailureTime == 9)
  }

  @Test func `counts all reasons beyond the first 100 together`() {
    var summary = FailureSummary()
    for number in 0..<130 { summary.add(task("\(number)", at: 1), in: failed) }
    #expect(summary.groups.count == 100)
    #expect(summary.ungroupedCount == 30)
  }
}
