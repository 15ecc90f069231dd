import AMQP
import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct AckSenderTests {
  /// `BlockedCopyTests` has the same case with a broker, which loses the acks only in a race.
  @Test(arguments: [true, false])
  func `acks of many earlier subscriptions may be buffered, whatever the prefetch is`(areExempt: Bool) {
    let worker = WorkerFixture()
    let sender = AckSender(
      queue: worker.queues[0], timer: worker.timer, tasks: worker.tasks, shutdown: worker.shutdown)
    for number in 1...40 { worker.deliver("\(number)") }
    let tasks = worker.tasks.all(.prefetched)
    if areExempt { worker.tasks.exemptFromPrefetch(tasks) }
    for task in tasks { worker.tasks.settle(task, as: .ack) }
    #expect(worker.queues[0].pendingAcks.takeAll(oldestUnsettledTag: nil).count == 1)
    #expect(sender.mayBrokerBufferAcks(prefetch: 1) == areExempt)
  }

  @Test(arguments: [(batchSize: 80, mustWait: true), (batchSize: 4, mustWait: false)])
  func `an exit awaits the acks of a large batch whose tasks had a subscription each`(
    batchSize: Int, mustWait: Bool
  ) {
    let worker = WorkerFixture()
    let sender = AckSender(
      queue: worker.queues[0], timer: worker.timer, tasks: worker.tasks, shutdown: worker.shutdown)
    for number in 1...80 {
      sender.recordSubscription()
      worker.deliver("\(number)")
      guard number.isMultiple(of: batchSize) else { continue }
      for task in worker.tasks.all(.prefetched) { worker.tasks.settle(task, as: .ack) }
      _ = worker.queues[0].pendingAcks.takeAll(oldestUnsettledTag: nil)
    }
    let waits = [(3, 10), (4, 2), (4, 3)].map {
      sender.waitAtExit(prefetch: 1, on: BrokerVersion(major: $0.0, minor: $0.1))
    }
    let expected: [Connection.AckWait?] =
      mustWait ? [.sparingReadyTasks, .sparingReadyTasks, .basicGet] : [nil, nil, nil]
    #expect(waits == expected)
    #expect(!sender.mayBrokerBufferAcks(prefetch: 1), "a keeper still returns tasks by closing its channel")
  }

  @Test func `a stopping worker uses few commits only where basic.get could drop a task`() {
    let versions = [(3, 13), (4, 0), (4, 2), (4, 3)].map { BrokerVersion(major: $0.0, minor: $0.1) } + [nil]
    let strategies = versions.map(ExitAckStrategy.init)
    #expect(strategies.map(\.usesFewCommits) == [false, true, true, false, false])
    #expect(strategies.map { $0.waitAfterManyAcks == .basicGet } == [true, false, false, true, true])
  }

  @Test func `the commits that a channel does not buffer outlast the 30 seconds that an exit waits`() {
    let intervals = (1..<32).map { ExitAckStrategy.interval(afterCommitCount: $0, unackedCount: 100) }
    #expect(intervals.reduce(.zero, +) >= .seconds(30))
  }

  @Test func `no ack waits if each remaining task can have a commit of its own`() {
    #expect(ExitAckStrategy.interval(afterCommitCount: 1, unackedCount: 30) == .zero)
    #expect(ExitAckStrategy.interval(afterCommitCount: 1, unackedCount: 31) > .zero)
    #expect(ExitAckStrategy.interval(afterCommitCount: 20, unackedCount: 11) == .zero)
  }
}
