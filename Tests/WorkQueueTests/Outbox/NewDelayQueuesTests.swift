import SystemSupport
import TestSupport
import Testing

@testable import AMQP
@testable import WorkQueue

@Suite(.units) struct NewDelayQueuesTests {
  private let queues = NewDelayQueues()
  private let retry = DelayQueue.retry(of: "q", after: .seconds(10))
  private let delay = DelayQueue.delay(
    of: "q", by: .seconds(60), in: ISOWeek(secondsSince1970: 1_795_737_600))

  private func time(_ seconds: Int) -> Instant { Instant(nanoseconds: 1) + .seconds(seconds) }

  private func find(_ queue: DelayQueue, withTasks count: UInt32, at seconds: Int) {
    let status = Queue.Status(name: queue.name, readyCount: count, consumerCount: 0)
    queues.recordDeclare(of: queue, response: .success(status), at: time(seconds))
  }

  private func expiration(_ queue: DelayQueue, at seconds: Int) -> String? {
    queues.expiration(forQueue: queue.name, at: time(seconds))
  }

  @Test func `an empty delay queue is new for five seconds`() {
    find(delay, withTasks: 0, at: 0)
    #expect(expiration(delay, at: 4) == "60000")
    #expect(expiration(delay, at: 5) == nil)
    #expect(expiration(retry, at: 0) == nil)
  }

  @Test func `a queue with tasks counts as new for workers, but not for publishers`() {
    find(delay, withTasks: 1, at: 0)
    find(retry, withTasks: 1, at: 0)
    #expect(expiration(delay, at: 0) == nil)
    #expect(expiration(retry, at: 0) == "10000")
  }

  @Test func `a queue that is found again after a reconnect is not new again`() {
    find(retry, withTasks: 0, at: 0)
    find(retry, withTasks: 0, at: 60)
    #expect(expiration(retry, at: 60) == nil)
  }

  @Test func `a queue that was missing is new, even if it has tasks by the time of the declare`() {
    find(delay, withTasks: 0, at: 0)
    let missing = AMQPError(.notFound, operation: "inspect queue", detail: "no queue")
    queues.recordDeclare(of: delay, response: .failure(missing), at: time(60))
    find(delay, withTasks: 1, at: 60)
    #expect(expiration(delay, at: 61) == "60000")
  }

  @Test func `the successor of a deleted queue is new`() {
    find(retry, withTasks: 0, at: 0)
    queues.forget(retry.name)
    find(retry, withTasks: 0, at: 60)
    #expect(expiration(retry, at: 61) == "10000")
  }
}
