import AMQP
import SystemSupport
import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct BatchQueueTests {
  private let now = Instant.now
  private let taskQueue = TaskQueue("q")
  private let other = TaskQueue("other")

  private func makeTask(_ number: Int, size: Int = 1, from other: TaskQueue? = nil) -> HeldTask {
    let delivery = Delivery(Message(body: [UInt8](repeating: 65, count: size)), number: number)
    let task = HeldTask(delivery, from: other ?? taskQueue, at: .now)
    task.beginAttempt(number: number, attempt: 1, at: .now)
    return task
  }

  private func queue(_ numbers: ClosedRange<Int>, size: Int = 4, expectsNone: Bool = false) -> BatchQueue {
    var queue = BatchQueue(batchSize: size, fillTimeout: .seconds(10), expectsNoMoreTasks: expectsNone)
    for number in numbers { queue.append(makeTask(number), at: now) }
    return queue
  }

  private func numbers(_ batch: [HeldTask]?) -> [Int]? { batch?.map(\.number) }

  @Test func `tasks of two queues are in different batches`() {
    var queue = queue(1...2)
    queue.append(makeTask(3, from: other), at: now)
    queue.append(makeTask(4, from: other), at: now)
    queue.append(makeTask(5), at: now)
    queue.stopFilling()
    let batches = (1...3).map { _ in numbers(queue.popBatch(at: now)) }
    #expect(batches == [[1, 2], [3, 4], [5]])
  }

  @Test func `a batch is complete at its maximum size, and the remaining tasks wait for the timeout`() {
    var queue = queue(1...6)
    #expect(numbers(queue.popBatch(at: now)) == [1, 2, 3, 4])
    #expect(numbers(queue.popBatch(at: now)) == nil)
    #expect(queue.nextDeadline == now + .seconds(10))
    #expect(numbers(queue.popBatch(at: now + .seconds(10))) == [5, 6])
    #expect(queue.nextDeadline == .never)
  }

  @Test func `a batch is complete when its bodies reach 16 MiB`() {
    var queue = BatchQueue(batchSize: 100, fillTimeout: .seconds(10), expectsNoMoreTasks: false)
    for number in 1...3 { queue.append(makeTask(number, size: 8 << 20), at: now) }
    #expect(numbers(queue.popBatch(at: now)) == [1, 2])
    #expect(!queue.hasCompleteBatch)
  }

  @Test func `a batch waits only 20 ms when no task is expected, and is complete at once at shutdown`() {
    var draining = queue(1...2, expectsNone: true)
    #expect(draining.nextDeadline == now + .milliseconds(20))
    draining.stopFilling()
    #expect(draining.hasCompleteBatch)
    var stopped = queue(1...2)
    stopped.stopFilling()
    #expect(numbers(stopped.popBatch(at: now)) == [1, 2])
    stopped.append(makeTask(3), at: now)
    #expect(stopped.nextDeadline == now + .milliseconds(20))
  }

  @Test func `after a run, an incomplete batch waits a moment for the tasks that the broker delivers then`() {
    var queue = queue(1...2)
    let late = now + .seconds(11)
    queue.recordFinishedRun(at: late)
    #expect(numbers(queue.popBatch(at: late)) == nil)
    #expect(queue.nextDeadline == late + .milliseconds(20))
    for number in 3...4 { queue.append(makeTask(number), at: late) }
    #expect(numbers(queue.popBatch(at: late)) == [1, 2, 3, 4])
  }

  @Test func `the queue reruns a failed batch in halves before all other batches`() {
    var queue = queue(1...4)
    queue.insert([makeTask(11), makeTask(12), makeTask(13)], batchSize: 2)
    queue.insert([makeTask(21)], batchSize: 1)
    #expect(numbers(queue.popBatch(at: now)) == [21])
    #expect(numbers(queue.popBatch(at: now)) == [11, 12])
    #expect(queue.remove().map(\.number) == [13, 1, 2, 3, 4])
    #expect(numbers(queue.popBatch(at: now)) == nil)
  }
}
