import SystemSupport
import TestSupport
import Testing

@testable import WorkQueue

@Suite(.units) struct HandoverTests {
  /// A claimant of workq 2.3 sends no pid, and makes no room for a returned task.
  @Test(arguments: [(pid: 7, recalls: true), (pid: nil, recalls: false)] as [(pid: Int?, recalls: Bool)])
  func `a keeper hands a task over only to a claimant that recalls it`(pid: Int?, recalls: Bool) throws {
    let worker = WorkerFixture { $0.command = Command.Options() }
    let queue = worker.queues[0]
    worker.deliver("long", isRedelivered: true)
    let task = try #require(worker.tasks.nextToStart())
    let claim = ClaimMessage(
      sender: "claimant", host: "other", pid: pid, replyQueue: RelatedQueueNames(of: "q").workerPrefix + "1",
      notices: [ClaimMessage.Notice(kind: .running, digest: try #require(task.claimDigest))])
    worker.keeper.handleClaims(in: claim, for: queue)
    #expect(task.state == .kept)
    #expect(worker.keeper.withheldTasks(of: queue).map(\.isRecalled) == [recalls])

    worker.settler.requeueOriginal(of: task)
    worker.scheduler.admitUnclaimedTasks()
    let delaysExit = worker.keeper.handoverDeadline > worker.timer.turnTime
    #expect(delaysExit == recalls)
  }

  @Test(arguments: [true, false])
  func `a claimant makes room only for a keeper that hands tasks over`(handsTasksOver: Bool) {
    let claim = Claim(digest: "d")
    let keeper = ClaimPhase.Keeper(delivery: "k.1", workerName: "other", handsTasksOver: handsTasksOver)
    claim.recordAnswer(of: keeper, isAfterEnd: false)
    claim.recordReturn(at: .now)
    let makesRoom = claim.takeRecall()
    #expect(makesRoom == handsTasksOver)
  }
}
