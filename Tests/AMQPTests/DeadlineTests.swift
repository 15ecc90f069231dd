import SystemSupport
import TestSupport
import Testing

@testable import AMQP

@Suite(.units) struct DeadlineTests {
  @Test func `a passed deadline has no time left, and an extremely distant one equals never`() throws {
    #expect(Deadline.after(.seconds(-1)).hasPassed)
    #expect(Deadline.after(.seconds(-1)).remaining == .zero)
    #expect(Deadline.after(.seconds(-1)).pollMilliseconds == 0)
    #expect(Deadline.never.remaining == nil)
    #expect(Deadline.never.pollMilliseconds == -1)
    #expect(Deadline.after(.seconds(Int64.max)) == .never)
    let remaining = try #require(Deadline.after(.seconds(60)).remaining)
    #expect(remaining > .seconds(50))
    #expect(remaining <= .seconds(60))
  }

  @Test func `rounds a poll timeout up to whole milliseconds`() {
    let deadline = Deadline.after(.milliseconds(1500))
    #expect((1400...1500).contains(deadline.pollMilliseconds))
    #expect(Deadline.after(.microseconds(900)).pollMilliseconds == 1)
  }
}
