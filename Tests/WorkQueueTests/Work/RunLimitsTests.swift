import AMQP
import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct RunLimitsTests {
  @Test func `limits the prefetch to the number of tasks that will be started`() {
    var bounds = RunLimits()
    #expect(bounds.limitedPrefetch(0) == 0)
    #expect(bounds.limitedPrefetch(7) == 7)
    bounds.maxTaskCount = 3
    #expect(bounds.limitedPrefetch(0) == 3)
    #expect(bounds.limitedPrefetch(7) == 3)
    #expect(bounds.limitedPrefetch(2) == 2)
    bounds.maxTaskCount = 100_000
    #expect(bounds.limitedPrefetch(0) == 0)
    #expect(bounds.limitedPrefetch(7) == 7)
  }

  @Test func `a run is bounded when any limit is set`() {
    #expect(!RunLimits().isBounded)
    let changes: [(inout RunLimits) -> Void] = [
      { $0.maxTaskCount = 1 }, { $0.drains = true }, { $0.idleTimeout = .seconds(1) },
      { $0.maxTime = .seconds(1) },
    ]
    for change in changes {
      var bounds = RunLimits()
      change(&bounds)
      #expect(bounds.isBounded)
    }
  }
}
