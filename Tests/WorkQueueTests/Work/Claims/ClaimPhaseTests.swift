import AMQP
import SystemSupport
import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct ClaimPhaseTests {
  private let first = ClaimPhase.Keeper(delivery: "a.1", workerName: "a")
  private let second = ClaimPhase.Keeper(delivery: "b.1", workerName: "b")

  @Test func `a plan begins only when a keeper has answered a claim that was sent after the end`() {
    #expect(ClaimPhase.running(nil).next(after: .answered(first, isAfterEnd: true)) == .running(first))
    #expect(ClaimPhase.running(first).next(after: .attemptEnded) == .ended(first))
    #expect(ClaimPhase.ended(first).next(after: .answered(first, isAfterEnd: false)) == .ended(first))
    #expect(ClaimPhase.ended(first).next(after: .answered(second, isAfterEnd: true)) == .settling(second))
    #expect(ClaimPhase.settling(first).next(after: .keeperLost) == .ended(nil))
  }

  @Test func `a claimant stays with the keeper that it has chosen`() {
    for phase in [ClaimPhase.running(first), .settling(first)] {
      #expect(phase.next(after: .answered(second, isAfterEnd: true)) == nil)
    }
  }

  @Test func `only a completed plan lets the keeper settle its delivery`() {
    let settling = ClaimPhase.settling(first)
    #expect(settling.next(after: .taskSettled(.ack)) == .settled(first, .ack))
    #expect(settling.next(after: .taskSettled(.reject)) == .settled(first, .reject))
    #expect(settling.next(after: .taskSettled(.rejectRequeue)) == .settled(first, .requeue))
    #expect(settling.next(after: .taskSettled(.nackRequeue)) == .withdrawn)
    #expect(ClaimPhase.running(first).next(after: .taskSettled(.ack)) == .withdrawn)
    #expect(ClaimPhase.ended(first).next(after: .taskSettled(.ack)) == .withdrawn)
  }

  @Test func `a result is never offered to a second delivery`() {
    for phase in [ClaimPhase.settled(first, .ack), .withdrawn] {
      for input in [ClaimPhase.Input.keeperLost, .answered(second, isAfterEnd: true), .taskSettled(.ack)] {
        #expect(phase.next(after: input) == nil)
      }
    }
  }

  @Test func `a repeated claim does not postpone the answer that a keeper owes`() {
    let deadline = Instant.past + .seconds(5)
    let phase = ClaimPhase.running(first).next(after: .claimSent(answerDeadline: deadline))?
      .next(after: .claimSent(answerDeadline: deadline + .seconds(3)))
    #expect(phase?.keeper?.answerDeadline == deadline)
    #expect(phase?.next(after: .answered(first, isAfterEnd: false))?.keeper?.answerDeadline == .never)
  }
}
