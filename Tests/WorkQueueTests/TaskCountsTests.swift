import AMQP
import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct TaskCountsTests {
  @Test func `counts all tasks as ended except those that were requeued without a failure`() {
    var counts = TaskCounts()
    (counts[.done], counts[.retried], counts[.requeued], counts[.parked]) = (1, 2, 4, 8)
    (counts[.dropped], counts[.orphaned], counts[.released]) = (16, 32, 64)
    #expect(counts.finishedCount == 63)
  }

  @Test func `groups failures by reason, and counts those beyond 20 reasons together`() {
    var counts = TaskCounts()
    for number in 1...25 { counts.increment(.parked) { "exit status \(number)" } }
    counts.increment(.dropped) { "exit status 1" }
    #expect(counts.failureCountsByReason["exit status 1"] == 2)
    #expect(counts.failureCountsByReason["other reasons"] == 5)
  }
}
