import AMQP
import SystemSupport
import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct RestartBackoffTests {
  @Test func `the start delay doubles with each failure and is exhausted after the fifth`() {
    var delay = RestartBackoff()
    for milliseconds in [100, 200, 400, 800] {
      let now = delay.nextStartTime
      #expect(delay.recordFailure(startedAt: now, now: now) == .milliseconds(milliseconds))
      #expect(delay.nextStartTime == now + .milliseconds(milliseconds))
    }
    #expect(!delay.isExhausted)
    #expect(delay.recordFailure(startedAt: delay.nextStartTime, now: delay.nextStartTime) == .zero)
    #expect(delay.isExhausted)
  }

  @Test func `failures of processes started together count once, and a reset restarts the delay`() {
    var delay = RestartBackoff()
    let now = delay.nextStartTime
    #expect(delay.recordFailure(startedAt: now, now: now) == .milliseconds(100))
    #expect(delay.recordFailure(startedAt: now, now: now) == nil)
    #expect(delay.failureCount == 1)
    delay.recordResult()
    #expect(
      delay.recordFailure(startedAt: delay.nextStartTime, now: delay.nextStartTime) == .milliseconds(100))
  }
}
