import AMQP
import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct TaskCountsTests {
  @Test func `counts all tasks as ended except those that were requeued without a failure`() {
    var counts = TaskCounts()
    counts[.done] = 1
    counts[.retried] = 2
    counts[.requeued] = 4
    counts[.parked] = 8
    counts[.dropped] = 16
    counts[.orphaned] = 32
    counts[.released] = 64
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
