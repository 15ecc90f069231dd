import AMQP
import SystemSupport
import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct StartDelayTests {
  @Test func `the start delay doubles with each failure and is exhausted after the fifth`() {
    var delay = StartDelay()
    for milliseconds in [100, 200, 400, 800] {
      let now = delay.end
      #expect(delay.failed(now, now) == .milliseconds(milliseconds))
      #expect(delay.end == now + .milliseconds(milliseconds))
    }
    #expect(!delay.isExhausted)
    #expect(delay.failed(delay.end, delay.end) == .zero)
    #expect(delay.isExhausted)
  }

  @Test func `failures of processes started together count once, and a reset restarts the delay`() {
    var delay = StartDelay()
    let now = delay.end
    #expect(delay.failed(now, now) == .milliseconds(100))
    #expect(delay.failed(now, now) == nil)
    #expect(delay.failures == 1)
    delay.hadResult()
    #expect(delay.failed(delay.end, delay.end) == .milliseconds(100))
  }
}
