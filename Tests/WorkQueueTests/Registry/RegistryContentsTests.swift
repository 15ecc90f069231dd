import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct RegistryContentsTests {
  private let now = 1_795_600_000
  private let day = 86_400

  private func contents(delayDays: Int) -> RegistryContents {
    var contents = RegistryContents()
    let week = ISOWeek(secondsSince1970: now)
    contents.apply(.delayQueue(.delay(of: "mail", by: .seconds(delayDays * day), in: week)))
    return contents
  }

  @Test(arguments: [(1, 8, true), (1, 16, false), (30, 37, true), (30, 45, false), (40, 1000, true)])
  func `a delay queue is skipped only long after its last tasks were due`(
    delayDays: Int, daysLater: Int, isLookedAt: Bool
  ) {
    let names = contents(delayDays: delayDays).delayQueueNames(at: now + daysLater * day)
    #expect((names["mail"] != nil) == isLookedAt)
  }

  @Test func `a delay queue neither lists its work queue, nor is removed with it`() {
    var contents = contents(delayDays: 1)
    #expect(contents.entries.isEmpty)
    contents.apply(.removal(workQueue: "mail"))
    #expect(contents.delayQueueNames(at: now) == ["mail": ["mail.delay.86400000ms.2026w48"]])
  }
}
