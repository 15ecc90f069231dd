import AMQP
import SystemSupport
import TestSupport
import Testing

@testable import WorkQueue

/// Which run a task joins that the broker delivers again.
@Suite(.units) struct LostTasksTests {
  private let queue = TaskQueue("q")
  private let clock = LoopTimer()
  private let held: TaskTable

  init() { held = TaskTable(timer: clock) }

  private func delivery(
    _ session: Int, id: String? = "id", time: UInt64? = 1, body: String = "", isRedelivered: Bool = true
  ) -> Delivery {
    var message = Message(body: Array(body.utf8))
    (message.properties.messageID, message.properties.timestamp) = (id, time)
    return Delivery(message, session: session, isRedelivered: isRedelivered)
  }

  private func run(_ delivery: Delivery) -> HeldTask {
    let job = HeldTask(delivery, from: queue, at: .now)
    held.add(job)
    held.move(job, to: .running)
    return job
  }

  @Test func `one run settles one delivery, and goes on as if nothing had happened`() throws {
    let job = run(delivery(1))
    held.orphanTasks(of: queue)
    let again = delivery(2)
    let found = try #require(held.orphan(matching: again, from: queue))
    #expect(found === job)
    #expect(job.isOrphaned)
    held.reattach(job, redelivery: again)
    #expect(!job.isOrphaned)
    #expect(held.runningCount == 1)
    #expect(held.orphan(matching: again, from: queue) == nil, "an equal task runs, too")
    held.settle(job, as: .ack)
    #expect(queue.pendingAcks.takeAll(oldestUnsettledTag: nil).acks.map(\.tag) == [again.tag])
  }

  @Test func `a task of which a command sees a difference does not join`() {
    _ = run(delivery(1, body: "a"))
    held.orphanTasks(of: queue)
    let others = [
      delivery(2, body: "b"), delivery(2, id: "other", body: "a"), delivery(2, time: 2, body: "a"),
      delivery(2, body: "a", isRedelivered: false),
    ]
    for other in others { #expect(held.orphan(matching: other, from: queue) == nil) }
    #expect(held.orphan(matching: delivery(2, body: "a"), from: TaskQueue("r")) == nil)
    #expect(held.orphan(matching: delivery(2, body: "a"), from: queue) != nil)
  }

  @Test func `a task without an id joins the only equal run, while that goes on`() {
    let first = run(delivery(1, id: nil))
    held.orphanTasks(of: queue)
    let again = delivery(2, id: nil)
    #expect(held.orphan(matching: again, from: queue) === first)
    let second = run(delivery(2, id: nil))
    held.orphanTasks(of: queue)
    #expect(held.orphan(matching: again, from: queue) == nil, "which one is not known")
    held.settle(second, as: .nackRequeue)
    held.awaitRedelivery(of: first, plan: .settle(.ack, as: .done))
    #expect(held.orphan(matching: again, from: queue) == nil, "it could be a newer task that says the same")
  }

  @Test func `only runs are remembered`() {
    held.add(HeldTask(delivery(1), from: queue, at: .now))
    _ = run(delivery(1))
    held.orphanTasks(of: queue)
    #expect(queue.orphanCount == 1)
    #expect(held.prefetchedCount == 0)
  }
}
