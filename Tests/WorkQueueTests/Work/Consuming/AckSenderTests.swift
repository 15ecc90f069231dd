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
}
