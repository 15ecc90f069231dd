import AMQP
import SystemSupport
import TestSupport
import Testing

@testable import WorkQueue

/// Tests how long the ack of a task waits for its completion, which these tests never send.
@Suite(.units) struct CompletionReportTests {
  private let worker = WorkerFixture()

  /// Lets the worker run a task that ends at once, and for which `completionQueue` waits.
  private func finishTask(
    _ id: String, completionQueue: String? = "q.worker.1a2b3c4d", in worker: WorkerFixture? = nil
  ) {
    let worker = worker ?? self.worker
    let header = completionQueue.map { Completion.waiterHeader(taskNumber: 1, queue: $0) }
    worker.deliver(id, headers: header.map { [TaskHeaders.waiter: $0] })
    worker.runTurn()
    worker.runTurn()
  }

  private var ackedCount: Int { worker.queues[0].pendingAcks.resultCount }

  @Test func `a task for which nobody waits is acked at once`() {
    finishTask("a", completionQueue: nil)
    #expect(ackedCount == 1)
    #expect(!worker.settler.completions.hasPendingCompletions)
  }

  @Test func `an ack waits for a second at most, and then no ack waits for the same queue`() {
    finishTask("a")
    worker.runTurn(after: .milliseconds(999))
    #expect(ackedCount == 0)
    #expect(!worker.tasks.isIdle)
    #expect(worker.timer.nextWakeUp == worker.timer.turnTime + .milliseconds(1))
    worker.runTurn(after: .milliseconds(1))
    #expect(ackedCount == 1)
    finishTask("b")
    #expect(ackedCount == 2)
    finishTask("c", completionQueue: "q.worker.2a2b3c4d")
    #expect(ackedCount == 2)
  }

  @Test func `a task whose channel closes meanwhile is acked after its redelivery, without a second run`() {
    finishTask("a")
    worker.tasks.orphanTasks(of: worker.queues[0])
    worker.runTurn(after: .seconds(1))
    let headers: FieldTable = [
      TaskHeaders.waiter: Completion.waiterHeader(taskNumber: 1, queue: "q.worker.1a2b3c4d")
    ]
    #expect(worker.deliver("a", headers: headers, isRedelivered: true) == .redeliveryOfOwnTask)
    #expect(ackedCount == 1)
  }

  @Test func `a worker that exits at once acks a task that has ended`() {
    finishTask("a")
    worker.settler.releaseRemaining()
    #expect(ackedCount == 1)
  }

  @Test func `with --no-ack, there is no ack to hold back`() {
    let worker = WorkerFixture { $0.acksAfterRun = false }
    finishTask("a", in: worker)
    #expect(worker.tasks.isIdle)
    #expect(worker.settler.completions.hasPendingCompletions)
  }

  @Test(arguments: [
    "payments", "img.worker.high", "q.worker.0", "q.worker.0a2b3c4d", "q.worker.1A2B3C4D",
    "q.worker.1a2b3c4d5",
    "q.worker.1a2b3c4d.failed", ".worker.1a2b3c4d",
  ])
  func `a task cannot make the worker write to a queue of another kind`(queue: String) {
    finishTask("a", completionQueue: queue)
    #expect(ackedCount == 1)
    #expect(!worker.settler.completions.hasPendingCompletions)
  }
}
