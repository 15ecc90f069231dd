import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct CommitPacingTests {
  private func wait(pendingCommitCount: Int, heldCount: Int, growth: Int = 0, isReading: Bool) -> Duration {
    CommitPacing.wait(
      pendingCommitCount: pendingCommitCount, heldCount: heldCount, heldCountAtLastRound: heldCount - growth,
      isReading: isReading)
  }

  @Test func `the acks of a few jobs never wait for a round trip`() {
    #expect(wait(pendingCommitCount: 7, heldCount: 8, isReading: true) == .zero)
  }

  @Test func `expensive rounds are sent one at a time, and cheap rounds cannot pile up`() {
    #expect(wait(pendingCommitCount: 0, heldCount: 10_000, isReading: true) == .zero)
    #expect(wait(pendingCommitCount: 1, heldCount: 10_000, isReading: true) == .seconds(5))
    #expect(wait(pendingCommitCount: 40, heldCount: 1, isReading: true) == .seconds(5))
  }

  @Test func `acks do not wait for seconds behind unread deliveries`() {
    #expect(wait(pendingCommitCount: 50, heldCount: 670, isReading: false) < .milliseconds(10))
    #expect(wait(pendingCommitCount: 50, heldCount: 131_072, isReading: false) < .seconds(1))
  }

  @Test func `acks do not wait for seconds while a large prefetch fills`() {
    #expect(wait(pendingCommitCount: 1, heldCount: 3000, growth: 40, isReading: true) < .milliseconds(50))
    #expect(wait(pendingCommitCount: 1, heldCount: 3000, growth: -40, isReading: true) == .seconds(5))
  }
}
