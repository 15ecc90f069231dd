import SystemSupport
import TestSupport
import Testing

@testable import AMQP

@Suite(.units) struct InstantTests {
  @Test func `a passed deadline has no time left, and an extremely distant one equals never`() throws {
    #expect(Instant.after(.seconds(-1)).hasPassed)
    #expect(Instant.after(.seconds(-1)).remaining == .zero)
    #expect(Instant.after(.seconds(-1)).pollTimeoutMilliseconds == 0)
    #expect(Instant.never.remaining == nil)
    #expect(Instant.never.pollTimeoutMilliseconds == -1)
    #expect(Instant.after(.seconds(Int64.max)) == .never)
    let remaining = try #require(Instant.after(.seconds(60)).remaining)
    #expect(remaining > .seconds(50))
    #expect(remaining <= .seconds(60))
  }

  @Test func `rounds a poll timeout up to whole milliseconds`() {
    let deadline = Instant.after(.milliseconds(1500))
    #expect((1400...1500).contains(deadline.pollTimeoutMilliseconds))
    #expect(Instant.after(.microseconds(900)).pollTimeoutMilliseconds == 1)
  }
}
