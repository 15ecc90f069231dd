import AMQP
import SystemSupport
import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) final class QueuePrioritizerTests {
  private let worker = WorkerFixture { $0.queues = ["urgent", "bulk"] }
  private let urgent: FakeConsumer
  private let bulk: FakeConsumer
  private let prioritizer: QueuePrioritizer<FakeConsumer>

  init() {
    urgent = FakeConsumer(worker.queues[0])
    bulk = FakeConsumer(worker.queues[1])
    prioritizer = QueuePrioritizer(consumers: [urgent, bulk], gates: worker.gates, timer: worker.timer)
  }

  /// Runs a turn, and returns what the urgent queue and the bulk queue may deliver.
  @discardableResult
  private func turn(room: Int = 4, after duration: Duration = .zero) -> [Demand] {
    worker.advanceTime(by: duration)
    prioritizer.update(room: room, wantsTasks: true)
    return [urgent, bulk].map(prioritizer.demand)
  }

  /// Lets the prioritizer decide on these ready counts.
  @discardableResult
  private func decide(urgent urgentCount: UInt32, bulk bulkCount: UInt32) -> [Demand] {
    turn()
    urgent.respond(ready: urgentCount)
    bulk.respond(ready: bulkCount)
    return turn()
  }

  private func subscribe(_ consumer: FakeConsumer) {
    consumer.isSubscribed = true
    consumer.lastActivityTime = worker.timer.turnTime
  }

  @Test(
    arguments: [
      (9, 9, [.upTo(4), .nothing]), (2, 9, [.upTo(2), .nothing]), (0, 9, [.nothing, .upTo(4)]),
      (0, 0, [.upTo(1), .upTo(1)]),
    ] as [(UInt32, UInt32, [Demand])])
  func `the first queue with tasks fills the room, and empty queues may deliver one task each`(
    urgentCount: UInt32, bulkCount: UInt32, demands: [Demand]
  ) {
    #expect(decide(urgent: urgentCount, bulk: bulkCount) == demands)
  }

  @Test func `the loop wakes up when a count is overdue`() {
    worker.advanceTime(by: .zero)
    repeat {
      worker.timer.beginPass()
      prioritizer.update(room: 1, wantsTasks: true)
    } while worker.timer.finishPass()
    #expect(worker.timer.nextWakeUp == worker.timer.turnTime + .seconds(3))
  }

  @Test func `no queue is counted or consumed without room`() {
    #expect(turn(room: 0) == [.nothing, .nothing])
    #expect(!urgent.isStatusPending)
  }

  @Test func `no queue is counted before the first queue was reached`() {
    urgent.isConnected = false
    urgent.wasConnected = false
    turn()
    #expect(!bulk.isStatusPending)
  }

  @Test func `a later queue waits 3 s for the count of an earlier queue`() {
    turn()
    bulk.respond(ready: 9)
    #expect(turn(after: .seconds(2)) == [.nothing, .nothing])
    #expect(turn(after: .seconds(1)) == [.nothing, .upTo(4)])
  }

  @Test func `a queue that does not deliver the tasks that it has counted is passed over`() {
    decide(urgent: 9, bulk: 9)
    subscribe(urgent)
    #expect(turn(after: .milliseconds(149)) == [.upTo(4), .nothing])
    #expect(turn(after: .milliseconds(1)) == [.nothing, .nothing])
    urgent.isSubscribed = false
    urgent.respond(ready: 9)
    turn()
    bulk.respond(ready: 9)
    #expect(turn() == [.nothing, .upTo(4)])
  }

  @Test func `a subscription stays while its tasks run, and is cancelled before one is acked`() {
    decide(urgent: 0, bulk: 9)
    subscribe(bulk)
    bulk.hasFilledPrefetch = true
    #expect(turn(room: 0, after: .seconds(60)) == [.nothing, .upTo(4)])
    bulk.queue.pendingAcks.add(Delivery().tag, as: .ack, isResult: false)
    #expect(turn(room: 0) == [.nothing, .nothing])
  }

  @Test func `the first delivery to an idle worker cancels the subscriptions of the other queues`() {
    decide(urgent: 0, bulk: 0)
    subscribe(urgent)
    subscribe(bulk)
    bulk.receivedCount = 1
    bulk.hasFilledPrefetch = true
    #expect(turn(room: 0) == [.nothing, .upTo(1)])
  }

  @Test func `a paused queue is neither counted nor consumed`() {
    _ = urgent.queue.pauses.recordPause(by: "process")
    turn()
    #expect(!urgent.isStatusPending)
    bulk.respond(ready: 9)
    #expect(turn() == [.nothing, .upTo(4)])
  }
}
