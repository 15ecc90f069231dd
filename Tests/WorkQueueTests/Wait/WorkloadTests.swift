import TestSupport
import Testing

@testable import AMQP
@testable import WorkQueue

extension Workload {
  /// The workload of the queue "q", which has no related queues.
  init(readyCount: UInt32 = 0, consumerCount: UInt32 = 0, workers: [ControlReply] = []) {
    let status = Queue.Status(name: "q", readyCount: readyCount, consumerCount: consumerCount)
    let snapshot = QueueSnapshot(member: QueueFamily.Member(name: "q", role: .work), status: status)
    self.init(snapshots: FamilySnapshot(work: snapshot), repliesByQueue: ["q": workers])
  }
}

/// Tests what the counts of a queue and the replies of its workers say together.
@Suite(.units) struct WorkloadTests {
  /// Returns a reply as it arrives from a worker.
  private func worker(_ configure: (inout ControlReply) -> Void = { _ in }) throws -> ControlReply {
    var reply = ControlReply()
    configure(&reply)
    return try #require(ControlReply(reply.messages[0]))
  }

  @Test func `a prefetched task is waiting, and a task whose copy is unconfirmed is running`() throws {
    let reply = try worker { reply in
      reply.prefetchedCount = 2
      reply.runningCount = 1
      reply.unfinishedCount = 4
    }
    let workload = Workload(readyCount: 10, workers: [reply])
    #expect(workload.waitingCount == 12)
    #expect(workload.runningCount == 2)
  }

  @Test func `an unconfirmed completion is no task`() throws {
    let reply = try worker { $0.pendingCompletionCount = 1 }
    #expect(!Workload(workers: [reply]).hasTasks)
  }

  @Test func `a worker that does not consume does not answer for a consumer`() throws {
    let workers = [try worker { $0.isConsuming = true }, try worker()]
    #expect(Workload(consumerCount: 2, workers: workers).silentConsumerCounts == ["q": 1])
  }

  @Test func `a busy worker that stops replying is missed until it replies or has disconnected`() throws {
    let busy = try worker { reply in
      reply.controlQueue = "q.worker.1"
      reply.unfinishedCount = 1
    }
    var seen = SeenWorkers()
    #expect(seen.record(["q": [busy]]) == [])
    #expect(seen.record([:]) == ["q.worker.1"])
    seen.recordMissingWorker(controlQueue: "q.worker.1", isConnected: true)
    #expect(seen.silentCounts == ["q": 1])
    _ = seen.record(["q": [busy]])
    #expect(seen.silentCounts == [:])
    seen.recordMissingWorker(controlQueue: "q.worker.1", isConnected: false)
    #expect(seen.record([:]) == [])
  }

  @Test func `the options of a worker name its queues, except for impossible delays`() throws {
    let reply = try worker { reply in
      reply.retryDelays = [.seconds(45), .seconds(-1), .milliseconds(Int.max)]
      reply.failedQueue = "trouble"
    }
    var seen = SeenWorkers()
    _ = seen.record(["q": [reply]])
    #expect(seen.impliedQueues == ["q": ["q.retry.45000ms", "trouble"]])
  }

  @Test func `names the cause of a stall`() throws {
    func cause(readyCount: UInt32 = 1, _ workers: ControlReply...) -> Stall.Cause? {
      Workload(readyCount: readyCount, workers: workers).stall?.cause
    }
    let paused = try worker { $0.isPaused = true }
    let busy = try worker { $0.busyQueue = "other" }
    let running = try worker { $0.runningCount = 1 }
    let holding = try worker { $0.unfinishedCount = 1 }
    let silent = try worker()
    #expect(cause() == .noWorker)
    #expect(cause(readyCount: 0) == nil)
    #expect(cause(paused) == .paused)
    #expect(cause(paused, running) == nil)
    #expect(cause(busy) == .busyWithOtherQueue)
    #expect(cause(silent) == .notConsumed)
    #expect(cause(readyCount: 0, holding) == .endedTasksHeld)
    #expect(Workload(readyCount: 1, consumerCount: 1).stall == nil)
  }
}
