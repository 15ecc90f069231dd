import SystemSupport
import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct DeliveryKeeperTests {
  @Test func `a task reserves its job for five seconds after its claimant has reattached it`() throws {
    let worker = WorkerFixture { $0.command = Command.Options() }
    worker.deliver("long", isRedelivered: true)
    let task = try #require(worker.tasks.nextToStart())
    let digest = try #require(task.claimDigest)
    let message = ClaimMessage(
      sender: "claimant", host: "other", pid: 7, replyQueue: RelatedQueueNames(of: "q").workerPrefix + "1",
      notices: [
        .init(kind: .running, digest: digest), .init(kind: .withdrawn, digest: digest, isReattached: true),
      ])
    worker.keeper.handleClaims(in: message, for: worker.queues[0])
    worker.deliver("later")

    worker.advanceTime(by: .seconds(4))
    worker.scheduler.admitUnclaimedTasks()
    #expect(worker.tasks.awaitingClaimCount == 1)
    // A handover would keep a stopping worker waiting, and nobody would recall the task.
    #expect(worker.keeper.withheldTasks(of: worker.queues[0]).map(\.isRecalled) == [false])

    worker.advanceTime(by: .seconds(1))
    worker.scheduler.admitUnclaimedTasks()
    #expect(worker.tasks.nextToStart() === task)
    #expect(worker.events.count { if case .noLongerRunsElsewhere = $0 { true } else { false } } == 1)
  }
}
