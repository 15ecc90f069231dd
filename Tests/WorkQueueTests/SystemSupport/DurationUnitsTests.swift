import SystemSupport
import TestSupport
import Testing

@testable import AMQP
@testable import WorkQueue

@Suite(.units) struct DurationUnitsTests {
  /// In floating-point arithmetic, 1.001 * 1000 is less than 1001, so truncating the product would lose a millisecond.
  @Test func `a typed duration has exactly the milliseconds that were typed`() {
    let wrong = (1...5000).filter {
      Duration(argument: "\(Double($0) / 1000)s")?.milliseconds != Int64($0)
    }
    #expect(wrong == [])
  }
}
