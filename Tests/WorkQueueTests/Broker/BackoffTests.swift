import TestSupport
import Testing

@testable import AMQP
@testable import WorkQueue

@Suite(.units) struct BackoffTests {
  @Test func `the reconnect delay doubles from 500 ms to 30 s`() {
    var backoff = Backoff()
    let delays = (0..<9).map { _ in backoff.nextDelay(jitter: 1) }
    #expect(delays == [0.5, 1, 2, 4, 8, 16, 30, 30, 30].map { .seconds($0) })
  }

  @Test func `the random part shortens the delay by at most half`() {
    for _ in 0..<100 {
      var backoff = Backoff()
      let delay = backoff.nextDelay()
      #expect(delay >= .milliseconds(250))
      #expect(delay <= .milliseconds(500))
    }
  }
}
