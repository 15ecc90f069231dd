internal import AMQP
internal import SystemSupport

/// The keeper's side of claims: keeps the redeliveries of tasks that run in other workers, and settles them on request.
///
/// **This is the only place where a worker acks a task that it has neither run nor copied.** It does so only if the claimant
/// names a delivery that is still kept here; see `Claimant` for what the claimant has done by then. In every other case the
/// task is started or requeued, as any redelivery is.
///
/// A kept delivery takes no job. It stays during a pause, and during a stop until the worker's own tasks have ended,
/// because all other workers may be paused or stopping, too, and the claimant would find no keeper.
final class DeliveryKeeper {
  /// A task that is kept or awaits a claim, or that has just left one of these states.
  private final class Entry {
    let task: HeldTask
    /// When the task began to await a claim, or to be kept.
    let since: Instant
    /// The latest claim to the task; nil while the task awaits its first claim.
    var claim: ClaimTable.Entry?
    /// When the claim lapses.
    var expiry: Instant = .past
    /// Until when even a stopping worker keeps the task, because its claimant is about to settle it.
    var settlementDeadline: Instant = .past

    init(_ task: HeldTask, since: Instant) {
      self.task = task
      self.since = since
    }
  }

  private let environment: WorkerEnvironment
  private let timer: LoopTimer
  private let tasks: TaskTable
  private let settler: Settler
  private let sender: ClaimSender
  private var entries: [Entry] = []
  /// The tasks that this worker has just returned to their claimants, and until when an exit waits for each.
  private var handovers: [(task: HeldTask, deadline: Instant)] = []

  init(environment: WorkerEnvironment, tasks: TaskTable, settler: Settler, sender: ClaimSender) {
    self.environment = environment
    timer = environment.timer
    self.tasks = tasks
    self.settler = settler
    self.sender = sender
  }

  var hasTasks: Bool { !entries.isEmpty }

  /// Until when the worker does not exit, because a claimant has yet to take a returned task and withdraw its claim.
  ///
  /// After a restart, the next worker would get the task first, and would not know the claim.
  var handoverDeadline: Instant {
    let deadlines: [Instant] = handovers.compactMap { task, deadline in
      let listeningTime: Duration = task.queue.listening.totalTime(at: timer.turnTime)
      let claim = task.claimDigest.flatMap { task.queue.heardClaims.claim(to: $0, at: listeningTime) }
      return claim.map { min(deadline, timer.turnTime + ($0.expiry - listeningTime)) }
    }
    return deadlines.max() ?? .past
  }

  // MARK: Redeliveries

  /// Takes over a prefetched redelivery if its task is claimed, or if a claim is worth waiting for.
  ///
  /// - Returns: Whether the task must not start.
  func intercept(_ task: HeldTask, lastResultTime: Instant, expectsLongTasks: () -> Bool) -> Bool {
    assert(task.history.wasDeliveredBefore, "a first delivery has no claimant, even if an equal task has one")
    let queue = task.queue
    guard sender.isEnabled(for: queue), task.delivery.isIdentifiable else { return false }
    let now = timer.turnTime
    let listeningTime = queue.listening.totalTime(at: now)
    queue.heardClaims.removeExpiredClaims(at: listeningTime)
    if !queue.heardClaims.isEmpty, let digest = task.claimDigest,
      let claim = queue.heardClaims.claim(to: digest, at: listeningTime)
    {
      let entry = Entry(task, since: now)
      entries.append(entry)
      let answer = keep(entry, for: claim, digest: digest, until: now + (claim.expiry - listeningTime))
      sender.answer([answer], about: queue, to: claim.replyQueue)
      return true
    }
    guard !settler.hasJustRequeued(task),
      let start = queue.claimWait.join(
        at: now, listening: queue.listening, lastResultTime: lastResultTime,
        expectsLongTasks: expectsLongTasks)
    else { return false }
    entries.append(Entry(task, since: start))
    tasks.move(task, to: .awaitingClaim)
    return true
  }

  /// Removes the entry of a task that is about to be withheld anew.
  func forget(_ task: HeldTask) { entries.removeAll { $0.task === task } }

  /// Keeps a task until a time, and returns the answer for its claimant.
  private func keep(_ entry: Entry, for claim: ClaimTable.Entry, digest: String, until expiry: Instant)
    -> ClaimMessage.Notice
  {
    if entry.task.state != .kept { tasks.move(entry.task, to: .kept) }
    if entry.claim == nil { environment.report(.runsElsewhere(entry.task, host: claim.host)) }
    entry.claim = claim
    entry.expiry = expiry
    if claim.hasEnded, entry.settlementDeadline == .past {
      entry.settlementDeadline = timer.turnTime + Claim.answerTimeout
    }
    return ClaimMessage.Notice(
      kind: claim.hasEnded ? .keptAfterEnd : .keptWhileRunning, digest: digest, delivery: name(of: entry.task)
    )
  }

  /// Returns the name of a task's delivery, which no other delivery to any worker has.
  private func name(of task: HeldTask) -> String { "\(sender.workerID).\(task.sequenceNumber)" }

  // MARK: Notices of claimants

  /// Handles the notices that a claimant has sent to the workers of a queue.
  func handleClaims(in message: ClaimMessage, for queue: TaskQueue) {
    guard message.sender != sender.workerID, sender.isEnabled(for: queue) else { return }
    addEntriesForPrefetchedTasks(claimedIn: message, of: queue)
    let candidates = entries.filter { $0.task.queue === queue && Self.isWithheld($0.task) }
    let entriesByDigest = Dictionary(grouping: candidates, by: \.task.claimDigest)
    var answers: [ClaimMessage.Notice] = []
    for notice in message.notices {
      let matches = (entriesByDigest[notice.digest] ?? []).filter { Self.isWithheld($0.task) }
      switch notice.kind {
      case .running, .ended:
        answers += recordClaim(notice, in: message, for: queue, matches: matches)
      case .ack, .reject, .requeue, .withdrawn:
        queue.heardClaims.withdraw(notice.digest, by: message.sender)
        for entry in matches where entry.task.state == .kept {
          endClaim(to: entry, by: notice, from: message.sender)
        }
      case .keptWhileRunning, .keptAfterEnd, .returned:
        break
      }
    }
    if let replyQueue = message.replyQueue { sender.answer(answers, about: queue, to: replyQueue) }
  }

  private static func isWithheld(_ task: HeldTask) -> Bool {
    task.state == .awaitingClaim || task.state == .kept
  }

  /// Lets the prefetched redeliveries await a claim that the message is about to make.
  ///
  /// A claim that names a delivery has its keeper, so a task whose claim has lapsed here is not kept again.
  private func addEntriesForPrefetchedTasks(claimedIn message: ClaimMessage, of queue: TaskQueue) {
    let openClaims = message.notices.filter { [.running, .ended].contains($0.kind) && $0.delivery == nil }
    guard !openClaims.isEmpty, tasks.prefetchedCount > 0 else { return }
    let digests = Set(openClaims.map(\.digest))
    for task in tasks.all(.prefetched) where task.queue === queue && task.history.wasDeliveredBefore {
      guard let digest = task.claimDigest, digests.contains(digest) else { continue }
      forget(task)
      entries.append(Entry(task, since: timer.turnTime))
      tasks.move(task, to: .awaitingClaim)
    }
  }

  /// Remembers a claim, keeps the deliveries of its task, and returns the answers.
  private func recordClaim(
    _ notice: ClaimMessage.Notice, in message: ClaimMessage, for queue: TaskQueue, matches: [Entry]
  ) -> [ClaimMessage.Notice] {
    // Answers go only to a control queue, so that a claim cannot make this worker publish to a work queue.
    guard let replyQueue = message.replyQueue,
      replyQueue.hasPrefix(RelatedQueueNames(of: queue.name).workerPrefix)
    else { return [] }
    let now = timer.turnTime
    let listeningTime = queue.listening.totalTime(at: now)
    if queue.heardClaims.claim(to: notice.digest, at: listeningTime) == nil {
      queue.claimWait.recordNewClaim(at: now)
    }
    let claim = ClaimTable.Entry(
      claimantID: message.sender, host: message.host, replyQueue: replyQueue, hasEnded: notice.kind == .ended,
      expiry: listeningTime + ClaimTable.claimLifetime)
    queue.heardClaims.record(claim, for: notice.digest, at: listeningTime)
    return matches.map { entry in
      // The claimant may have chosen a delivery that is gone. If it stays with that choice, this one is an equal task.
      let isChosen = notice.delivery == nil || notice.delivery == name(of: entry.task)
      let expiry = (isChosen || entry.claim == nil ? now : entry.since) + ClaimTable.claimLifetime
      return keep(entry, for: claim, digest: notice.digest, until: max(expiry, entry.expiry))
    }
  }

  /// Settles a kept delivery if the claimant's last notice names it, and otherwise lets the claimant's claim lapse.
  private func endClaim(to entry: Entry, by notice: ClaimMessage.Notice, from claimantID: String) {
    assert(
      entry.task.state == .kept && entry.task.claimDigest == notice.digest, "only a kept task is settled")
    let disposition: Delivery.Disposition? =
      switch notice.kind {
      case .ack: .ack
      case .reject: .reject
      case .requeue: .rejectRequeue
      default: nil
      }
    if let disposition, notice.delivery == name(of: entry.task) {
      entry.claim = nil
      settler.settleKeptTask(entry.task, as: disposition)
    } else if entry.claim?.claimantID == claimantID {
      entry.expiry = .past
      guard notice.isReattached else { return }
      // The claimant has had the redelivery. So the kept delivery is an equal task, or else the claimant has lost its session
      // again since the notice, and a new claim follows.
      entry.expiry = timer.turnTime + ClaimWait.duration
      tasks.move(entry.task, to: .awaitingClaim)
    }
  }

  // MARK: Rules

  /// Returns the tasks whose wait is over or whose claim has lapsed; the caller must make them prefetched again.
  func takeUnclaimedTasks() -> [HeldTask] {
    var unclaimedTasks: [HeldTask] = []
    for entry in exchange(&entries, with: []) {
      let task: HeldTask = entry.task
      if task.state == .publishing {
        // The claimant is told about a replaced task when the copy is in the queue.
        entries.append(entry)
      } else if !Self.isWithheld(task) {
        reportReturn(of: entry)
      } else if timer.isDueOrSchedule(deadline(of: entry)) {
        if entry.claim != nil { environment.report(.noLongerRunsElsewhere(task)) }
        unclaimedTasks.append(task)
      } else {
        entries.append(entry)
      }
    }
    return unclaimedTasks
  }

  /// Returns when a withheld task may start, unless a claim arrives before.
  private func deadline(of entry: Entry) -> Instant {
    guard entry.claim == nil else { return entry.expiry }
    let queue: TaskQueue = entry.task.queue
    return queue.claimWait.deadline(ofWaitSince: entry.since, listening: queue.listening)
  }

  /// Tells the claimant that its task is back in the queue, unless the session has ended, which the claimant finds out itself.
  private func reportReturn(of entry: Entry) {
    let task = entry.task
    guard task.state == .settled, !task.isOrphaned, let claim = entry.claim, let digest = task.claimDigest
    else {
      return
    }
    let notice = ClaimMessage.Notice(kind: .returned, digest: digest, delivery: name(of: task))
    sender.answer([notice], about: task.queue, to: claim.replyQueue)
    handovers.trimPrefix { $0.deadline <= timer.turnTime }
    handovers.append((task: task, deadline: timer.turnTime + Claim.handoverTimeout))
  }

  /// Until when even an exiting worker keeps its deliveries, because a claimant is about to settle one of them.
  var settlementDeadline: Instant {
    entries.lazy.filter { $0.task.state == .kept }.map(\.settlementDeadline).max() ?? .past
  }

  /// Returns the tasks of a queue that are kept or await a claim, each with whether a claimant would make room for it.
  func withheldTasks(of queue: TaskQueue) -> [(task: HeldTask, isRecalled: Bool)] {
    entries.filter { $0.task.queue === queue && Self.isWithheld($0.task) }
      .map { (task: $0.task, isRecalled: $0.task.state == .kept && $0.claim != nil) }
  }
}
