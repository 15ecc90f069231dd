import AMQP
import SystemSupport
import TestSupport
import Testing

@testable import WorkQueue

/// Which run a task joins that the broker delivers again.
@Suite(.units) struct LostTasksTests {
  private let queue = TaskQueue("q")
  private let clock = LoopTimer()
  private let held: Tasks

  init() { held = Tasks(clock) }

  private func delivery(
    _ session: Int, id: String? = "id", time: UInt64? = 1, body: String = "", isRedelivered: Bool = true
  ) -> Delivery {
    var message = Message(body: Array(body.utf8))
    (message.properties.messageID, message.properties.timestamp) = (id, time)
    return Delivery(message, session: session, isRedelivered: isRedelivered)
  }

  private func run(_ delivery: Delivery) -> Job {
    let job = Job(delivery, from: queue, at: .now)
    held.add(job)
    held.move(job, to: .running)
    return job
  }

  @Test func `one run settles one delivery, and goes on as if nothing had happened`() throws {
    let job = run(delivery(1))
    held.sessionEnded(of: queue)
    let again = delivery(2)
    let found = try #require(held.run(of: again, from: queue))
    #expect(found === job)
    #expect(job.isStale)
    held.join(job, again)
    #expect(!job.isStale)
    #expect(held.running == 1)
    #expect(held.run(of: again, from: queue) == nil, "an equal task runs, too")
    held.finish(job, .ack)
    #expect(queue.news.takeAll(oldestUnsettledTag: nil).acks.map(\.tag) == [again.tag])
  }

  @Test func `a task of which a command sees a difference does not join`() {
    _ = run(delivery(1, body: "a"))
    held.sessionEnded(of: queue)
    let others = [
      delivery(2, body: "b"), delivery(2, id: "other", body: "a"), delivery(2, time: 2, body: "a"),
      delivery(2, body: "a", isRedelivered: false),
    ]
    for other in others { #expect(held.run(of: other, from: queue) == nil) }
    #expect(held.run(of: delivery(2, body: "a"), from: TaskQueue("r")) == nil)
    #expect(held.run(of: delivery(2, body: "a"), from: queue) != nil)
  }

  @Test func `a task without an id joins the only equal run, while that goes on`() {
    let first = run(delivery(1, id: nil))
    held.sessionEnded(of: queue)
    let again = delivery(2, id: nil)
    #expect(held.run(of: again, from: queue) === first)
    let second = run(delivery(2, id: nil))
    held.sessionEnded(of: queue)
    #expect(held.run(of: again, from: queue) == nil, "which one is not known")
    held.finish(second, .nackRequeue)
    held.expect(first, .settle(.ack, as: .done))
    #expect(held.run(of: again, from: queue) == nil, "it could be a newer task that says the same")
  }

  @Test func `only runs are remembered`() {
    held.add(Job(delivery(1), from: queue, at: .now))
    _ = run(delivery(1))
    held.sessionEnded(of: queue)
    #expect(queue.stale == 1)
    #expect(held.waiting == 0)
  }
}
