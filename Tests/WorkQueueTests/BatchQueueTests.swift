import AMQP
import SystemSupport
import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct BatchQueueTests {
  private let now = Instant.now
  private let taskQueue = TaskQueue("q")
  private let other = TaskQueue("other")

  private func job(_ number: Int, size: Int = 1, from other: TaskQueue? = nil) -> Job {
    let delivery = Delivery(Message(body: [UInt8](repeating: 65, count: size)), number: number)
    let job = Job(delivery, from: other ?? taskQueue, at: .now)
    job.start(number: number, attempt: 1, at: .now)
    return job
  }

  private func queue(_ numbers: ClosedRange<Int>, size: Int = 4, expectsNone: Bool = false) -> BatchQueue {
    var queue = BatchQueue(size: size, wait: .seconds(10), expectsNone: expectsNone)
    for number in numbers { queue.append(job(number), now) }
    return queue
  }

  private func numbers(_ batch: [Job]?) -> [Int]? { batch?.map(\.number) }

  @Test func `tasks of two queues are in different batches`() {
    var queue = queue(1...2)
    queue.append(job(3, from: other), now)
    queue.append(job(4, from: other), now)
    queue.append(job(5), now)
    queue.stop()
    let batches = (1...3).map { _ in numbers(queue.popFirst(now)) }
    #expect(batches == [[1, 2], [3, 4], [5]])
  }

  @Test func `a batch is complete at its maximum size, and the remaining tasks wait for the timeout`() {
    var queue = queue(1...6)
    #expect(numbers(queue.popFirst(now)) == [1, 2, 3, 4])
    #expect(numbers(queue.popFirst(now)) == nil)
    #expect(queue.nextDeadline == now + .seconds(10))
    #expect(numbers(queue.popFirst(now + .seconds(10))) == [5, 6])
    #expect(queue.nextDeadline == .never)
  }

  @Test func `a batch is complete when its bodies reach 16 MiB`() {
    var queue = BatchQueue(size: 100, wait: .seconds(10), expectsNone: false)
    for number in 1...3 { queue.append(job(number, size: 8 << 20), now) }
    #expect(numbers(queue.popFirst(now)) == [1, 2])
    #expect(!queue.hasComplete)
  }

  @Test func `a batch waits only 20 ms when no task is expected, and is complete at once at shutdown`() {
    var draining = queue(1...2, expectsNone: true)
    #expect(draining.nextDeadline == now + .milliseconds(20))
    draining.stop()
    #expect(draining.hasComplete)
    var stopped = queue(1...2)
    stopped.stop()
    #expect(numbers(stopped.popFirst(now)) == [1, 2])
    stopped.append(job(3), now)
    #expect(stopped.nextDeadline == now + .milliseconds(20))
  }

  @Test func `after a run, an incomplete batch waits a moment for the tasks that the broker delivers then`() {
    var queue = queue(1...2)
    let late = now + .seconds(11)
    queue.runEnded(late)
    #expect(numbers(queue.popFirst(late)) == nil)
    #expect(queue.nextDeadline == late + .milliseconds(20))
    for number in 3...4 { queue.append(job(number), late) }
    #expect(numbers(queue.popFirst(late)) == [1, 2, 3, 4])
  }

  @Test func `the queue reruns a failed batch in halves before all other batches`() {
    var queue = queue(1...4)
    queue.insert([job(11), job(12), job(13)], size: 2)
    queue.insert([job(21)], size: 1)
    #expect(numbers(queue.popFirst(now)) == [21])
    #expect(numbers(queue.popFirst(now)) == [11, 12])
    #expect(queue.remove().map(\.number) == [13, 1, 2, 3, 4])
    #expect(numbers(queue.popFirst(now)) == nil)
  }
}
