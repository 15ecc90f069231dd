import SystemSupport
import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct ClaimWaitTests {
  private let listening: Listening = {
    var listening = Listening()
    listening.enter(.active(controlQueue: "q.worker.1"), on: nil, at: .past + .seconds(1))
    return listening
  }()

  private func time(_ seconds: Int) -> Instant { .past + .seconds(1000 + seconds) }

  @Test func `redeliveries share a wait, and the next wait needs news or half a minute`() {
    var wait = ClaimWait()
    func join(at seconds: Int) -> Instant? {
      wait.join(at: time(seconds), listening: listening, lastResultTime: .past) { true }
    }
    #expect([0, 4, 5, 34, 35, 41].map(join) == [time(0), time(0), nil, nil, time(35), nil])
    wait.recordNews()
    #expect(join(at: 42) == time(42))
  }

  @Test func `new claims prolong a wait up to half a minute`() {
    var wait = ClaimWait()
    wait.recordNewClaim(at: time(4))
    #expect(wait.deadline(ofWaitSince: time(0), listening: listening) == time(9))
    wait.recordNewClaim(at: time(28))
    #expect(wait.deadline(ofWaitSince: time(0), listening: listening) == time(30))
  }

  @Test func `many claimants repeat their claims less often`() {
    for (claimantCount, seconds) in [(2, 1), (100, 5), (1000, 10)] {
      let queue = TaskQueue("q")
      queue.listening = listening
      for claimant in (0..<claimantCount).map(String.init) {
        let entry = ClaimTable.Entry(
          claimantID: claimant, host: "h", replyQueue: "r", hasEnded: false, expiry: .seconds(60))
        queue.heardClaims.record(entry, for: claimant, at: .zero)
      }
      let timer = LoopTimer { time(0) }
      let claim = Claim(digest: "task")
      #expect(claim.takeNoticeIfDue(for: queue, timer: timer) != nil)
      #expect(claim.takeNoticeIfDue(for: queue, timer: timer) == nil)
      #expect(timer.nextWakeUp == time(seconds))
    }
  }

  @Test func `a backlog of redeliveries ends with idle time, a first delivery or news`() {
    var wait = ClaimWait()
    func waits(at seconds: Int, idleFor idle: Int = 0) -> Bool {
      wait.join(at: time(seconds), listening: listening, lastResultTime: time(seconds - idle)) { true } != nil
    }
    #expect([0, 41, 77].map { waits(at: $0) } == [true, false, false])
    #expect(waits(at: 200, idleFor: 10))
    wait.recordFirstDelivery()
    #expect(waits(at: 300))
    wait.recordNews()
    #expect(waits(at: 400))
  }
}
