import SystemSupport
import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct ClaimTableTests {
  private func entry(of claimant: String = "a", expiry: Int = 60) -> ClaimTable.Entry {
    ClaimTable.Entry(
      claimantID: claimant, host: "h", replyQueue: "q.worker.1", hasEnded: false, expiry: .seconds(expiry))
  }

  @Test func `a claim does not age while the worker does not listen`() {
    var listening = Listening()
    var table = ClaimTable()
    listening.enter(.active(controlQueue: "first"), on: nil, at: .past + .seconds(100))
    table.record(entry(), for: "task", at: .zero)
    listening.enter(.disconnected, on: nil, at: .past + .seconds(150))
    listening.enter(.active(controlQueue: "second"), on: nil, at: .past + .seconds(1000))
    #expect(table.claim(to: "task", at: listening.totalTime(at: .past + .seconds(1009))) != nil)
    #expect(table.claim(to: "task", at: listening.totalTime(at: .past + .seconds(1010))) == nil)
  }

  @Test func `only its claimant withdraws a claim`() {
    var table = ClaimTable()
    table.record(entry(of: "a"), for: "task", at: .zero)
    table.withdraw("task", by: "b")
    #expect(table.claimantCount == 1)
    table.withdraw("task", by: "a")
    #expect(table.isEmpty)
    #expect(table.claimantCount == 0)
  }

  @Test func `a full table renews its claims, and takes new ones when others have expired`() {
    var table = ClaimTable()
    for number in 0...10_000 { table.record(entry(), for: "\(number)", at: .zero) }
    #expect(table.claim(to: "10000", at: .zero) == nil)
    table.record(entry(expiry: 90), for: "0", at: .seconds(30))
    table.record(entry(expiry: 120), for: "10000", at: .seconds(60))
    #expect(table.claim(to: "0", at: .seconds(60)) != nil)
    #expect(table.claim(to: "10000", at: .seconds(60)) != nil)
  }
}
