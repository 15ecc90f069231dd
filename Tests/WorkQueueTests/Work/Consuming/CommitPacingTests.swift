import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct CommitPacingTests {
  @Test func `the acks of a few jobs never wait for a round trip`() {
    #expect(CommitPacing.wait(pendingCommitCount: 7, heldCount: 8, isReading: true) == .zero)
  }

  @Test func `expensive rounds are sent one at a time, and cheap rounds cannot pile up`() {
    #expect(CommitPacing.wait(pendingCommitCount: 0, heldCount: 10_000, isReading: true) == .zero)
    #expect(CommitPacing.wait(pendingCommitCount: 1, heldCount: 10_000, isReading: true) == .seconds(5))
    #expect(CommitPacing.wait(pendingCommitCount: 40, heldCount: 1, isReading: true) == .seconds(5))
  }

  @Test func `acks do not wait for seconds behind unread deliveries`() {
    #expect(CommitPacing.wait(pendingCommitCount: 50, heldCount: 670, isReading: false) < .milliseconds(10))
    #expect(CommitPacing.wait(pendingCommitCount: 50, heldCount: 131_072, isReading: false) < .seconds(1))
  }
}
