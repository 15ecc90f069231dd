import TestSupport
import Testing

@testable import AMQP
@testable import WorkQueue

@Suite(.units) struct FakeRunnerTests {
  @Test(arguments: [
    ("", 0), ("no dots", 0), ("First message.", 1), ("Fifth message.....", 5), (".a.b.", 3),
  ])
  func `a fake run takes the given time for each dot`(body: String, dots: Int) {
    #expect(FakeRunner.duration(of: Array(body.utf8), dot: .seconds(1)) == .seconds(dots))
    #expect(FakeRunner.duration(of: Array(body.utf8), dot: .milliseconds(300)) == .milliseconds(300 * dots))
  }

  @Test func `counts dots in a body that is not UTF-8`() {
    #expect(FakeRunner.duration(of: [0xff, 0x2e, 0, 0x2e], dot: .seconds(1)) == .seconds(2))
  }
}
