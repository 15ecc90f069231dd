import AMQP
import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct GateTests {
  @Test func `a paused queue requeues its tasks, and the worker takes others until it stops`() {
    let worker = WorkerFixture { $0.queues = ["a", "b"] }
    _ = worker.queues[0].pauses.recordPause(by: "process")
    #expect(worker.queues.map { worker.gates.gate(of: $0) } == [.requeuesUnstarted, .open])
    #expect(worker.gates.admitAnyDeliveries)
    worker.shutdown.begin(.limitReached)
    #expect(worker.queues.map { worker.gates.gate(of: $0) } == [.requeuesPrefetched, .requeuesPrefetched])
    #expect(!worker.gates.admitAnyDeliveries)
  }
}
