import AMQP
import SystemSupport
import TestSupport
import Testing

@testable import WorkQueue

/// The scheduler with simulated work, where each dot in a task takes one second of the test's clock.
@Suite(.units) struct TaskSchedulerTests {
  private func running(in worker: WorkerFixture) -> [String?] { worker.tasks.all(.running).map(\.messageID) }

  /// Takes the buffered acks and nacks of the first queue, as "ack 1" and "requeue 2".
  private func takeDispositions(from worker: WorkerFixture) -> [String] {
    worker.queues[0].pendingAcks.takeAll(oldestUnsettledTag: 0).map {
      "\($0.disposition == .ack ? "ack" : "requeue") \($0.tag.number)"
    }
  }

  @Test func `runs as many tasks at a time as --jobs allows, and acks each when it is done`() {
    let worker = WorkerFixture { $0.concurrency = 2 }
    for body in ["a..", "b.", "c."] { worker.deliver(body) }
    worker.runTurn()
    #expect(running(in: worker) == ["a..", "b."])
    #expect(worker.scheduler.nextDeadline == worker.timer.turnTime + .seconds(1))
    #expect(takeDispositions(from: worker) == [])
    worker.runTurn(after: .seconds(1))
    #expect(running(in: worker) == ["a..", "c."])
    #expect(takeDispositions(from: worker) == ["ack 2"])
  }

  @Test func `acks a task at its start with --no-ack, and not again at its end`() {
    let worker = WorkerFixture { $0.acksAfterRun = false }
    worker.deliver("a.")
    worker.runTurn()
    #expect(takeDispositions(from: worker) == ["ack 1"])
    worker.runTurn(after: .seconds(1))
    #expect(takeDispositions(from: worker) == [])
    #expect(worker.settler.counts[.done] == 1)
  }

  @Test func `begins the shutdown when --count tasks have started, and requeues the others`() {
    let worker = WorkerFixture { options in
      options.concurrency = 5
      options.limits.maxTaskCount = 2
    }
    for body in ["a.", "b.", "c."] { worker.deliver(body) }
    worker.runTurn()
    #expect(worker.shutdown.reason == .limitReached)
    worker.scheduler.beginShutdown(for: .limitReached)
    #expect(running(in: worker) == ["a.", "b."])
    #expect(takeDispositions(from: worker) == ["requeue 3"])
  }

  @Test func `keeps a task until --rate lets it start, and asks to be woken then`() {
    let worker = WorkerFixture { $0.rate = Throttle.Rate(1, in: .seconds(10)) }
    for body in ["a", "b"] { worker.deliver(body) }
    worker.runTurn()
    #expect(worker.timer.nextWakeUp == worker.timer.turnTime + .seconds(10))
    worker.runTurn(after: .seconds(9))
    #expect(takeDispositions(from: worker) == ["ack 1"])
    worker.runTurn(after: .seconds(1))
    #expect(takeDispositions(from: worker) == ["ack 2"])
  }

  @Test func `requeues the prefetched tasks of a paused queue, and lets the running task finish`() {
    let worker = WorkerFixture()
    for body in ["a.", "b."] { worker.deliver(body) }
    worker.runTurn()
    _ = worker.queues[0].pauses.recordPause(by: "process")
    worker.runTurn()
    #expect(takeDispositions(from: worker) == ["requeue 2"])
    worker.runTurn(after: .seconds(1))
    #expect(takeDispositions(from: worker) == ["ack 1"])
  }

  @Test(arguments: [Duration.zero, .seconds(1)])
  func `acks the redelivery of an orphaned task without running it again`(delay: Duration) {
    let worker = WorkerFixture()
    worker.deliver("a.")
    worker.runTurn()
    worker.tasks.orphanTasks(of: worker.queues[0])
    worker.runTurn(after: delay)
    #expect(takeDispositions(from: worker) == [], "the first tag is void")
    #expect(worker.deliver("a.", isRedelivered: true) == .redeliveryOfOwnTask)
    worker.runTurn(after: .seconds(1))
    #expect(takeDispositions(from: worker) == ["ack 2"])
    #expect(worker.queues[0].attemptCounts.startedCount == 1)
  }

  @Test func `requeues a prefetched task at half the consumer timeout, and warns once about a running task`()
  {
    let worker = WorkerFixture {
      $0.timePerDot = .seconds(3600)
      $0.obeysConsumerTimeout = true
    }
    for body in ["a.", "b."] { worker.deliver(body) }
    worker.runTurn()
    worker.runTurn(after: .seconds(899))
    #expect(takeDispositions(from: worker) == [])
    worker.runTurn(after: .seconds(1))
    #expect(takeDispositions(from: worker) == ["requeue 2"])
    for _ in 1...8 { worker.runTurn(after: .seconds(100)) }
    #expect(worker.events.count { if case .nearConsumerTimeout = $0 { true } else { false } } == 1)
  }

  @Test func `parks a cancelled task, and acks it only after the confirm of its copy`() throws {
    let worker = WorkerFixture()
    worker.deliver("a.")
    worker.runTurn()
    let task = try #require(worker.tasks.all(.running).first)
    worker.scheduler.cancel([task])
    #expect(task.state == .publishing)
    #expect(task.currentPublish?.destination == .failedQueue)
    #expect(takeDispositions(from: worker) == [])
  }

  @Test func `takes no task from one of several queues that could not start at once`() {
    let worker = WorkerFixture { options in
      options.queues = ["q", "other"]
      options.prefetch = 10
    }
    #expect(worker.scheduler.room == 1)
    worker.deliver("a.", from: 1)
    worker.runTurn()
    #expect(worker.scheduler.room == 0)
    worker.deliver("b.")
    #expect(takeDispositions(from: worker) == ["requeue 2"])
  }
}
