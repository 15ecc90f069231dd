import SystemSupport
import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) final class RetryCheckTests {
  private let worker = WorkerFixture { _ in }
  private let counter = FakeFamilyCounter()

  private func makeCheck(queues: [String] = ["q"], waitsForRetries: Bool = false) -> RetryCheck {
    RetryCheck(
      families: queues.map { FamilySnapshot($0, retries: 0).family }, counter: counter,
      waitsForRetries: waitsForRetries, timer: worker.timer)
  }

  /// Lets the next count find these snapshots.
  private func count(
    _ snapshots: FamilySnapshot..., after pause: Duration = .seconds(2), in check: inout RetryCheck
  ) -> RetryCheck.Outcome {
    counter.result = .counted(snapshots)
    worker.runTurn(after: pause)
    return check.advance()
  }

  @Test(
    arguments: [
      (0, 0, false, .mayExit), (0, 1, true, .mayExit), (0, 0, true, .mayExit), (1, 1, false, .mayExit),
      (1, 1, true, .mayExit), (1, 0, false, .mayExit), (1, 0, true, .beganWaiting),
    ] as [(UInt32, UInt32, Bool, RetryCheck.Outcome)])
  func `the second of two equal counts decides`(
    retries: UInt32, consumers: UInt32, waitsForRetries: Bool, outcome: RetryCheck.Outcome
  ) {
    var check = makeCheck(waitsForRetries: waitsForRetries)
    let snapshot = FamilySnapshot(retries: retries, consumers: consumers)
    #expect(count(snapshot, in: &check) == .keepRunning)
    #expect(check.retries.isEmpty)
    #expect(count(snapshot, in: &check) == outcome)
    #expect(check.retries.map(\.hasOtherConsumer) == (retries == 0 ? [] : [consumers > 0]))
  }

  @Test(arguments: [[0], [1, 0]] as [[UInt32]])
  func `a retry that is in neither count is found in the work queue`(retryCounts: [UInt32]) {
    var check = makeCheck()
    for retries in retryCounts {
      #expect(count(FamilySnapshot(retries: retries), in: &check) == .keepRunning)
    }
    #expect(count(FamilySnapshot(retries: 0, ready: 1), in: &check) == .mustBeginAnew)
  }

  @Test func `a consumer that leaves between two counts gets no retry`() {
    var check = makeCheck(waitsForRetries: true)
    #expect(count(FamilySnapshot(retries: 1, consumers: 1), in: &check) == .keepRunning)
    #expect(count(FamilySnapshot(retries: 1), in: &check) == .keepRunning)
    #expect(count(FamilySnapshot(retries: 2), in: &check) == .beganWaiting)
  }

  @Test func `a drain waits only for queues without another consumer, and counts them every two seconds`() {
    var check = makeCheck(queues: ["q", "r"], waitsForRetries: true)
    let attended = FamilySnapshot("q", retries: 1, consumers: 1)
    #expect(count(attended, FamilySnapshot("r", retries: 1), in: &check) == .keepRunning)
    #expect(count(attended, FamilySnapshot("r", retries: 1), in: &check) == .beganWaiting)
    #expect(count(after: .milliseconds(1999), in: &check) == .keepRunning)
    #expect(counter.recounts.count == 2)
    #expect(count(FamilySnapshot("r", retries: 1, consumers: 2), in: &check) == .keepRunning)
    #expect(counter.recounts.last == ["r"])
    #expect(count(FamilySnapshot("r", retries: 0), in: &check) == .mustBeginAnew)
  }
}
