internal import SystemSupport

/// Tells the other workers which orphaned tasks are here, and settles them through a keeper.
///
/// When a session ends, the broker may redeliver a running task to another worker. That worker's `DeliveryKeeper` keeps
/// the delivery without starting the task, for as long as the claims are repeated.
///
/// 1. Each orphaned task that `isIdentifiable` is claimed, until it is redelivered here or leaves the worker.
/// 2. The plan of an ended attempt waits until a keeper has answered a claim that was sent after the end. The claimant then
///    publishes outputs, copies and completions as usual, and only its last step goes to the keeper.
/// 3. **That step is sent once, and names one delivery.** If the notice is lost, the claim lapses, and the task runs again.
///    A second try could lose a task, because two messages can be alike, and one run would then ack both.
/// 4. If the keeper goes, the claimant *recalls* the task: it makes room in its prefetch, to get the redelivery itself.
final class Claimant {
  private let environment: WorkerEnvironment
  private let tasks: TaskTable
  private let settler: Settler
  private let sender: ClaimSender
  /// The tasks that have a `claim`, including those whose claims have yet to be ended by `sendNotices()`.
  private var claimedTasks: [HeldTask] = []

  init(environment: WorkerEnvironment, tasks: TaskTable, settler: Settler, sender: ClaimSender) {
    self.environment = environment
    self.tasks = tasks
    self.settler = settler
    self.sender = sender
  }

  var hasClaims: Bool { !claimedTasks.isEmpty }

  /// Until when the worker does not exit, because a keeper may still answer the claim to an ended attempt.
  var answerDeadline: Instant {
    let lastSearchStart = claimedTasks.lazy.filter { $0.state == .awaitingRedelivery }
      .compactMap(\.keeperSearchStart).max()
    return lastSearchStart.map { $0 + Claim.answerTimeout } ?? .past
  }

  /// Claims the tasks that the end of a queue's session has orphaned.
  func claimOrphans(of queue: TaskQueue) {
    guard queue.orphanCount > 0, sender.isEnabled(for: queue) else { return }
    for task in tasks.all({ $0.queue === queue && $0.claim == nil && Self.isClaimable($0) }) {
      guard let digest = task.claimDigest else { continue }
      task.claim = Claim(digest: digest)
      claimedTasks.append(task)
      queue.claimCount += 1
    }
  }

  private static func isClaimable(_ task: HeldTask) -> Bool {
    task.isOrphaned && task.state != .settled && task.result?.decision != .release
  }

  /// Repeats the claims that are due, and ends those whose tasks are settled or redelivered here.
  func sendNotices() {
    for queue in environment.queues where queue.claimCount > 0 {
      let isEnabled = sender.isEnabled(for: queue)
      var notices: [ClaimMessage.Notice] = []
      for task in exchange(&claimedTasks, with: []) {
        guard task.queue === queue, let claim = task.claim else {
          claimedTasks.append(task)
          continue
        }
        let isOver: Bool = !isEnabled || !Self.isClaimable(task)
        let notice: ClaimMessage.Notice? = isOver ? end(claim, to: task) : renew(claim, to: task)
        if let notice { notices.append(notice) }
        if !isOver { claimedTasks.append(task) }
      }
      if isEnabled { sender.broadcast(notices, about: queue) }
    }
  }

  private func renew(_ claim: Claim, to task: HeldTask) -> ClaimMessage.Notice? {
    if task.result != nil, claim.phase.isRunning {
      claim.recordEnd(at: environment.timer.turnTime)
      // A stopping or paused worker does not consume, and all other workers may be stopping or paused, too.
      if !claim.wasKeptAtEnd { task.queue.mayHaveClaimedTaskReady = true }
    }
    guard let notice = claim.takeNoticeIfDue(for: task.queue, timer: environment.timer) else { return nil }
    let needsRoom: Bool = claim.takeRecall()
    if needsRoom {
      task.queue.mayHaveClaimedTaskReady = true
      task.queue.recalledCount += 1
    }
    return notice
  }

  /// Returns the last notice about a claim; nil if no worker has heard of the claim.
  private func end(_ claim: Claim, to task: HeldTask) -> ClaimMessage.Notice? {
    task.queue.claimCount -= 1
    assert(task.queue.claimCount >= 0, "a claim ends once")
    if case .settled(let keeper, let settlement) = claim.phase {
      // The task keeps its claim, which shows in reports that the result has taken effect.
      return ClaimMessage.Notice(kind: settlement, digest: claim.digest, delivery: keeper.delivery)
    }
    task.claim = nil
    if claim.wasKeptAtEnd, task.isOrphaned { environment.report(.keeperLost(task)) }
    guard claim.replyQueue != nil else { return nil }
    let isReattached: Bool = task.ackState == .unacked && task.state != .settled
    return ClaimMessage.Notice(kind: .withdrawn, digest: claim.digest, isReattached: isReattached)
  }

  /// Handles the answers of a keeper.
  func handleAnswers(in message: ClaimMessage) {
    let answers = message.notices.filter { [.keptWhileRunning, .keptAfterEnd, .returned].contains($0.kind) }
    guard !answers.isEmpty else { return }
    let tasksByDigest = Dictionary(grouping: claimedTasks, by: \.claim?.digest)
    for notice in answers {
      guard let delivery = notice.delivery else { continue }
      let candidates = (tasksByDigest[notice.digest] ?? []).filter(Self.isClaimable)
      let keptTask = candidates.first { $0.claim?.keptDelivery == delivery }
      if notice.kind == .returned {
        keptTask?.claim?.recordReturn(at: environment.timer.turnTime)
        keptTask?.queue.mayHaveClaimedTaskReady = true
      } else if let task = keptTask ?? candidates.first(where: { $0.claim?.phase.isSearching == true }) {
        let keeper: ClaimPhase.Keeper = ClaimPhase.Keeper(delivery: delivery, workerName: message.workerName)
        record(keeper, of: task, isAfterEnd: notice.kind == .keptAfterEnd)
      }
    }
  }

  private func record(_ keeper: ClaimPhase.Keeper, of task: HeldTask, isAfterEnd: Bool) {
    guard let claim = task.claim else { return }
    if claim.keptDelivery == nil {
      environment.report(.reattached(task, hasEnded: task.result != nil && !claim.wasKeptAtEnd))
    }
    claim.recordAnswer(of: keeper, isAfterEnd: isAfterEnd)
    settler.resumePlanThroughKeeper(of: task)
  }
}
