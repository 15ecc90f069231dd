import AMQP
import SystemSupport
import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct LoopTimerTests {
  @Test func `who asks for a moment is woken then, and the rules apply again after a change`() {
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

  @Test func `who repeats something is woken for the next time, too`() {
    let clock = LoopTimer()
    var moment = clock.turnTime
    clock.beginTurn()
    #expect(clock.advanceIfDue(&moment, every: .seconds(5)))
    #expect(moment == clock.turnTime + .seconds(5))
    #expect(clock.nextWakeUp == moment)
    #expect(!clock.advanceIfDue(&moment, every: .seconds(5)))
  }
}
