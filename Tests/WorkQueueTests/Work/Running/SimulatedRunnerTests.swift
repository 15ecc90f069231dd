import TestSupport
import Testing

@testable import AMQP
@testable import WorkQueue

@Suite(.units) struct SimulatedRunnerTests {
  @Test(arguments: [
    ("", 0), ("no dots", 0), ("First message.", 1), ("Fifth message.....", 5), (".a.b.", 3),
  ])
  func `a simulated run takes the given time for each dot`(body: String, dots: Int) {
    #expect(SimulatedRunner.duration(of: Array(body.utf8), timePerDot: .seconds(1)) == .seconds(dots))
    #expect(
      SimulatedRunner.duration(of: Array(body.utf8), timePerDot: .milliseconds(300))
        == .milliseconds(300 * dots))
  }

  @Test func `counts dots in a body that is not UTF-8`() {
    #expect(SimulatedRunner.duration(of: [0xff, 0x2e, 0, 0x2e], timePerDot: .seconds(1)) == .seconds(2))
  }
}
