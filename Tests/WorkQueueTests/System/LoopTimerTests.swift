import AMQP
import SystemSupport
import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct LoopTimerTests {
  @Test func `asking about a deadline schedules a wake-up, and one that has just passed needs another pass`()
  {
    let clock = LoopTimer()
    clock.beginTurn()
    let moments = [Instant.after(.seconds(9)), .after(.seconds(5)), .never]
    #expect(moments.allSatisfy { !clock.isDueOrSchedule($0) })
    #expect(clock.nextWakeUp == moments[1])
    #expect(clock.isDueOrSchedule(clock.turnTime))
    #expect(clock.finishPass(), "it has come since the last turn")
    #expect(clock.isDueOrSchedule(clock.turnTime))
    #expect(!clock.finishPass(), "the rules know of it")
    clock.beginTurn()
    #expect(clock.nextWakeUp == .never)
    #expect(clock.isDueOrSchedule(.past))
    #expect(!clock.finishPass())
  }

  @Test func `a change needs another pass only if it was made during a pass`() {
    let clock = LoopTimer()
    clock.setNeedsAnotherPass()
    clock.beginPass()
    #expect(!clock.finishPass())
    clock.beginPass()
    clock.setNeedsAnotherPass()
    #expect(clock.finishPass())
  }

  @Test func `a repeating deadline schedules its next wake-up`() {
    let clock = LoopTimer()
    var moment = clock.turnTime
    clock.beginTurn()
    #expect(clock.advanceIfDue(&moment, every: .seconds(5)))
    #expect(moment == clock.turnTime + .seconds(5))
    #expect(clock.nextWakeUp == moment)
    #expect(!clock.advanceIfDue(&moment, every: .seconds(5)))
  }
}
