import AMQP
import SystemSupport
import TestSupport
import Testing

@testable import WorkQueue

/// Tests to which orphaned task a redelivery is reattached.
@Suite(.units) struct OrphanedTaskTests {
  private let queue = TaskQueue("q")
  private let timer = LoopTimer()
  private let tasks: TaskTable

  init() { tasks = TaskTable(timer: timer) }

  private func delivery(
    _ session: Int, id: String? = "id", time: UInt64? = 1, body: String = "", isRedelivered: Bool = true
  ) -> Delivery {
    var message = Message(body: Array(body.utf8))
    message.properties.messageID = id
    message.properties.timestamp = time
    return Delivery(message, session: session, isRedelivered: isRedelivered)
  }

  private func run(_ delivery: Delivery) -> HeldTask {
    let task = HeldTask(delivery, from: queue, at: .now)
    tasks.add(task)
    tasks.move(task, to: .running)
    return task
  }

  private func receive(_ delivery: Delivery) -> HeldTask {
    let task = HeldTask(delivery, from: queue, at: .now)
    tasks.add(task)
    return task
  }

  /// Otherwise the ack of a later task would cover the running one.
  @Test func `a run that adopts an earlier redelivery is still the oldest unacked task`() {
    let task = run(delivery(1))
    tasks.orphanTasks(of: queue)
    let redelivery = receive(delivery(1))
    let later = receive(delivery(2, body: "later"))
    tasks.reattach(task, to: redelivery)
    #expect(tasks.oldestUnacked(of: queue) === task)
    #expect(tasks.nextToStart() === later)
    #expect(queue.pendingAcks.isEmpty)
  }

  @Test func `one run settles one delivery, and goes on as if nothing had happened`() throws {
    let task = run(delivery(1))
    tasks.orphanTasks(of: queue)
    let redelivery = delivery(2)
    let found = try #require(tasks.orphanedTask(redeliveredAs: redelivery, from: queue))
    #expect(found === task)
    #expect(task.isOrphaned)
    tasks.reattach(task, to: receive(redelivery))
    #expect(!task.isOrphaned)
    #expect(tasks.runningCount == 1)
    #expect(tasks.orphanedTask(redeliveredAs: redelivery, from: queue) == nil, "an equal task runs, too")
    tasks.settle(task, as: .ack)
    #expect(queue.pendingAcks.takeAll(oldestUnsettledTag: nil).map(\.tag) == [redelivery.tag])
  }

  @Test func `a task of which a command sees a difference is not reattached`() {
    _ = run(delivery(1, body: "a"))
    tasks.orphanTasks(of: queue)
    let others = [
      delivery(2, body: "b"), delivery(2, id: "other", body: "a"), delivery(2, time: 2, body: "a"),
      delivery(2, body: "a", isRedelivered: false),
    ]
    for other in others { #expect(tasks.orphanedTask(redeliveredAs: other, from: queue) == nil) }
    #expect(tasks.orphanedTask(redeliveredAs: delivery(2, body: "a"), from: TaskQueue("r")) == nil)
    #expect(tasks.orphanedTask(redeliveredAs: delivery(2, body: "a"), from: queue) != nil)
  }

  @Test func `a task without an id is reattached to the only equal task, while that task runs`() {
    let first = run(delivery(1, id: nil))
    tasks.orphanTasks(of: queue)
    let redelivery = delivery(2, id: nil)
    #expect(tasks.orphanedTask(redeliveredAs: redelivery, from: queue) === first)
    let second = run(delivery(2, id: nil))
    tasks.orphanTasks(of: queue)
    #expect(tasks.orphanedTask(redeliveredAs: redelivery, from: queue) == nil, "which one is not known")
    tasks.settle(second, as: .nackRequeue)
    tasks.awaitRedelivery(of: first, plan: .settle(.ack, as: .done))
    #expect(
      tasks.orphanedTask(redeliveredAs: redelivery, from: queue) == nil,
      "it could be a newer task that says the same")
  }

  @Test func `only runs are remembered`() {
    tasks.add(HeldTask(delivery(1), from: queue, at: .now))
    _ = run(delivery(1))
    tasks.orphanTasks(of: queue)
    #expect(queue.orphanCount == 1)
    #expect(tasks.prefetchedCount == 0)
  }

  @Test func `finds each of many tasks that have no id`() throws {
    let orphans = (0..<200).map { run(delivery(1, id: nil, body: "\($0)")) }
    tasks.orphanTasks(of: queue)
    for (index, orphan) in orphans.enumerated() {
      let redelivery = delivery(2, id: nil, body: "\(index)")
      try #require(tasks.orphanedTask(redeliveredAs: redelivery, from: queue) === orphan)
      tasks.reattach(orphan, to: receive(redelivery))
    }
    #expect(queue.orphanCount == 0)
  }
}
