import AMQP
import SystemSupport
import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct ClockTests {
  @Test func `who asks for a moment is woken then, and the rules apply again after a change`() {
    let clock = Clock()
    clock.tick()
    let moments = [Deadline.after(.seconds(9)), .after(.seconds(5)), .never]
    #expect(moments.allSatisfy { !clock.hasReached($0) })
    #expect(clock.next == moments[1])
    #expect(clock.hasReached(clock.now))
    #expect(clock.takeChange(), "it has come since the last turn")
    #expect(clock.hasReached(clock.now))
    #expect(!clock.takeChange(), "the rules know of it")
    clock.tick()
    #expect(clock.next == .never)
    #expect(clock.hasReached(.past))
    #expect(!clock.takeChange())
  }

  @Test func `who repeats something is woken for the next time, too`() {
    let clock = Clock()
    var moment = clock.now
    clock.tick()
    #expect(clock.hasReached(&moment, every: .seconds(5)))
    #expect(moment == clock.now + .seconds(5))
    #expect(clock.next == moment)
    #expect(!clock.hasReached(&moment, every: .seconds(5)))
  }
}
