import AMQP
import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct BoundsTests {
  @Test func `limits the prefetch to the number of tasks that will be started`() {
    var bounds = Bounds()
    #expect(bounds.prefetch(0) == 0)
    #expect(bounds.prefetch(7) == 7)
    bounds.count = 3
    #expect(bounds.prefetch(0) == 3)
    #expect(bounds.prefetch(7) == 3)
    #expect(bounds.prefetch(2) == 2)
    bounds.count = 100_000
    #expect(bounds.prefetch(0) == 0)
    #expect(bounds.prefetch(7) == 7)
  }

  @Test func `a run is bounded when any bound is set`() {
    #expect(!Bounds().isBounded)
    let changes: [(inout Bounds) -> Void] = [
      { $0.count = 1 }, { $0.drains = true }, { $0.idleTimeout = .seconds(1) }, { $0.maxTime = .seconds(1) },
    ]
    for change in changes {
      var bounds = Bounds()
      change(&bounds)
      #expect(bounds.isBounded)
    }
  }
}
