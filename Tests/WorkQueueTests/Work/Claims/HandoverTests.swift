import SystemSupport
import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct HandoverTests {
  @Test func `a keeper hands a requeued task over to its claimant`() throws {
    let worker = WorkerFixture { $0.command = Command.Options() }
    let queue = worker.queues[0]
    worker.deliver("long", isRedelivered: true)
    let task = try #require(worker.tasks.nextToStart())
    let claim = ClaimMessage(
      sender: "claimant", host: "other", pid: 7, replyQueue: RelatedQueueNames(of: "q").workerPrefix + "1",
      notices: [ClaimMessage.Notice(kind: .running, digest: try #require(task.claimDigest))])
    worker.keeper.handleClaims(in: claim, for: queue)
    #expect(task.state == .kept)
    #expect(worker.keeper.withheldTasks(of: queue).map(\.isRecalled) == [true])

    worker.settler.requeueOriginal(of: task)
    worker.scheduler.admitUnclaimedTasks()
    #expect(worker.keeper.handoverDeadline > worker.timer.turnTime)
  }

  @Test func `a claimant makes room for a task that its keeper has returned`() {
    let claim = Claim(digest: "d")
    let keeper = ClaimPhase.Keeper(delivery: "k.1", workerName: "other")
    claim.recordAnswer(of: keeper, isAfterEnd: false)
    claim.recordReturn(at: .now)
    let makesRoom = claim.takeRecall()
    #expect(makesRoom)
  }
}
