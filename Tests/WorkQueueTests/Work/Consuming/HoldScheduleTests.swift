import SystemSupport
import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct HoldScheduleTests {
  private func time(_ seconds: Int) -> Instant { .past + .seconds(1000 + seconds) }

  @Test func `short tasks are checked twice a minute, and never held`() {
    var schedule = HoldSchedule()
    #expect(schedule.nextCheckTime == .never)
    schedule.recordDelivery(at: time(0))
    schedule.recordDelivery(at: time(29))
    #expect(schedule.nextCheckTime == time(30))
    let holds = schedule.check(oldestDeliveryTime: time(29), now: time(30))
    #expect(!holds)
    #expect(schedule.nextCheckTime == time(59))
    _ = schedule.check(oldestDeliveryTime: nil, now: time(59))
    #expect(schedule.nextCheckTime == .never)
  }

  @Test func `a hold is repeated, and after the long task the next one is held at its own time`() {
    var schedule = HoldSchedule()
    let holdsLongTask = schedule.check(oldestDeliveryTime: time(0), now: time(30))
    #expect(holdsLongTask)
    #expect(schedule.nextCheckTime == time(60))
    let holdsNextTask = schedule.check(oldestDeliveryTime: time(20), now: time(45))
    #expect(!holdsNextTask)
    #expect(schedule.nextCheckTime == time(50))
  }
}
