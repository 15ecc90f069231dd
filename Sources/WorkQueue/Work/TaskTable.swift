internal import AMQP
internal import SystemSupport

/// The tasks that the worker holds, from their delivery until `settle(_:as:isResult:)`.
///
/// Every change of a task's state goes through this table, which keeps the counts by state, buffers the ack or nack of
/// a settled task, and asks the loop for another pass of its rules.
///
/// When a session ends, the broker redelivers all its unacked tasks. Such a task is called orphaned. It stays in the
/// table only if it is running or has a result, so that the redelivery can be reattached to that run.
final class TaskTable {
  /// While the prefetched tasks take this many bytes, the worker stops reading from the broker, whatever the prefetch
  /// is.
  ///
  /// If that lasts for half a minute, the broker closes the connection and redelivers the tasks, which is the price of
  /// bounded memory.
  private static let maxPrefetchedBytes: Int = 64 << 20
  /// While the running tasks take this many bytes, resident commands get no more tasks.
  private static let maxRunningBytes: Int = 16 << 20
  /// `assertConsistency()` skips larger tables, because it would make each turn of a debug build linear in their size.
  private static let maxCheckedTasks: Int = 256

  private let timer: LoopTimer
  /// The tasks by their sequence numbers.
  private var tasks: TagWindow<HeldTask> = TagWindow()
  /// The prefetched tasks in the order in which they start.
  ///
  /// A task that leaves that state is only removed when it reaches the front, so the first element is always
  /// prefetched.
  private var startOrder: Fifo<HeldTask> = Fifo()
  /// The tasks whose state `isSettling`, at which rules look in every pass, however many tasks are prefetched.
  private var settlingTasks: TagWindow<HeldTask> = TagWindow()
  private var lastSettlingNumber: UInt64 = 0
  /// The orphaned tasks by their fingerprints, in the order in which they were orphaned; no list is empty.
  private var orphansByFingerprint: [Int: [HeldTask]] = [:]
  /// The tasks that are prefetched or await a claim.
  private(set) var prefetchedCount: Int = 0
  private(set) var awaitingClaimCount: Int = 0
  private(set) var keptCount: Int = 0
  private(set) var runningCount: Int = 0
  private(set) var publishingCount: Int = 0
  private(set) var unpublishableCount: Int = 0
  private(set) var reportingCount: Int = 0
  private var prefetchedBytes: Int = 0
  private var runningBytes: Int = 0
  /// The number of deliveries so far, which is the sequence number of the newest one.
  private(set) var receivedCount: Int = 0

  init(timer: LoopTimer) { self.timer = timer }

  // MARK: Queries

  var heldCount: Int { tasks.count }
  /// Whether no task is prefetched, running, publishing or reporting.
  ///
  /// Tasks that are kept, are unpublishable or await their redelivery do not count, because the worker can do nothing for
  /// them.
  var isIdle: Bool { prefetchedCount + runningCount + publishingCount + reportingCount == 0 }
  /// Whether all that is left to do is to wait for publisher confirms.
  var isOnlyPublishing: Bool { prefetchedCount == 0 && runningCount == 0 && publishingCount > 0 }
  /// Whether the worker may read more deliveries; it can always read one task, however large.
  var isBelowByteLimit: Bool { prefetchedBytes < Self.maxPrefetchedBytes }
  /// Whether the running tasks take so much memory that resident commands must not get more tasks.
  var areRunningTasksLarge: Bool { runningBytes >= Self.maxRunningBytes }
  /// When the oldest held task was delivered; `never` if there is none.
  var oldestDeliveryTime: Instant { tasks.first?.element.deliveryTime ?? .never }

  /// Returns the matching tasks in the order of their delivery.
  func all(_ predicate: (HeldTask) -> Bool) -> [HeldTask] { tasks.elements.filter(predicate) }

  /// Returns the tasks in a state, in the order of their delivery.
  func all(_ state: TaskState) -> [HeldTask] { all { $0.state == state } }

  /// Returns the tasks in a state that `isSettling`, in the order in which their plans began to wait.
  ///
  /// Unlike `all(_:)`, this does not look at prefetched and running tasks.
  func settling(_ state: TaskState) -> [HeldTask] {
    assert(state.isSettling, "only settling tasks are indexed")
    return settlingTasks.elements.filter { $0.state == state }
  }

  /// Counts the tasks of one queue that are in a state.
  func count(_ state: TaskState, of queue: TaskQueue) -> Int {
    tasks.elements.count { $0.state == state && $0.queue === queue }
  }

  /// Returns the oldest unacked task of a queue, before which one `basic.ack` may cover all deliveries.
  func oldestUnacked(of queue: TaskQueue) -> HeldTask? {
    tasks.elements.first { $0.ackState == .unacked && $0.queue === queue }
  }

  /// Returns the tasks that the broker counts against the prefetch of a queue's newest subscription.
  func unackedOfSubscription(to queue: TaskQueue) -> [HeldTask] {
    all { $0.queue === queue && $0.ackState == .unacked && $0.subscriptionNumber == queue.subscriptionNumber }
  }

  /// Returns the tasks that count against the prefetch although they only wait for a publish; nil selects all queues.
  func tasksBlockingPrefetch(of queue: TaskQueue? = nil) -> [HeldTask] {
    guard publishingCount + unpublishableCount > 0 else { return [] }
    return settlingTasks.elements.filter { task in
      let waitsForPublish = task.state == .publishing || task.state == .unpublishable
      return waitsForPublish && task.countsAgainstPrefetch && (queue == nil || task.queue === queue)
    }
  }

  /// Returns the prefetched task that starts next.
  func nextToStart() -> HeldTask? { startOrder.first }

  // MARK: Transitions

  /// Adds the task of a new delivery, as a prefetched task.
  func add(_ task: HeldTask) {
    receivedCount += 1
    task.sequenceNumber = receivedCount
    tasks.append(task, tag: UInt64(receivedCount))
    move(task, to: .prefetched)
  }

  /// Moves a task to another state; `publish` is what a publishing task waits for.
  func move(_ task: HeldTask, to state: TaskState, with publish: TaskPublish? = nil) {
    assert(publish == nil || state == .publishing, "only a publishing task waits for a publish")
    if state.isSettling != task.state.isSettling {
      updateSettlingIndex(for: task, isEntering: state.isSettling)
    }
    update(task) { task.transition(to: state) }
    if let publish { task.currentPublish = publish }
    if state == .prefetched {
      startOrder.append(task)
    } else if startOrder.first === task {
      while let first = startOrder.first, first.state != .prefetched { _ = startOrder.popFirst() }
    }
  }

  /// Lets the prefetched tasks start in the order of their delivery, although some have become prefetched again.
  func restoreStartOrder() { startOrder = Fifo(all(.prefetched)) }

  /// Buffers the ack of a task that keeps running (`--no-ack`).
  func ackAtStart(_ task: HeldTask) {
    guard task.ackState == .unacked else { return }
    task.queue.pendingAcks.add(task.delivery.tag, as: .ack, isResult: false)
    update(task) { task.changeAckState(to: .ackedAtStart) }
  }

  /// Removes a task, and buffers its ack, nack or reject if the delivery tag is still valid.
  ///
  /// With `isResult`, the task was counted as done, and must be uncounted if the session ends before the ack is sent.
  func settle(_ task: HeldTask, as disposition: Delivery.Disposition, isResult: Bool = false) {
    if task.ackState == .unacked {
      task.queue.pendingAcks.add(task.delivery.tag, as: disposition, isResult: isResult)
      if !task.countsAgainstPrefetch, disposition == .ack { task.queue.pendingAcks.exemptAckCount += 1 }
    }
    move(task, to: .settled)
    remove(task)
    // Both refer back to the task, and would keep it in memory.
    task.currentPublish = nil
    task.result = nil
  }

  /// Stops counting tasks that only wait for a publish against the prefetch, so that other tasks can be delivered.
  func exemptFromPrefetch(_ blockedTasks: [HeldTask]) {
    for task in blockedTasks { task.countsAgainstPrefetch = false }
  }

  // MARK: Orphaned tasks

  /// Orphans the unacked tasks of a queue whose session has ended, and removes those that have no run to preserve.
  func orphanTasks(of queue: TaskQueue) {
    timer.setNeedsAnotherPass()
    queue.counts.recountAsOrphaned(doneTasks: queue.pendingAcks.resultCount)
    queue.pendingAcks = AckBuffer()
    for task in all({ $0.ackState == .unacked && $0.queue === queue }) {
      update(task) { task.changeAckState(to: .orphaned) }
      // A result may only settle a redelivery that is certainly the same task.
      let hasReusableResult = task.result != nil && task.delivery.isIdentifiable
      if task.state == .running || hasReusableResult {
        indexOrphan(task)
        suspendPlan(ofOrphan: task)
      } else {
        if task.result != nil { queue.counts.increment(.orphaned) }
        settle(task, as: .nackRequeue)
      }
    }
  }

  /// Makes an orphaned task wait for its redelivery, unless it is running or its publish is already on the wire.
  ///
  /// A publish that was sent continues, because sending it again after the redelivery would duplicate it.
  private func suspendPlan(ofOrphan task: HeldTask) {
    switch task.state {
    case .unpublishable:
      awaitRedelivery(of: task, plan: .leaveUnacked)
    case .publishing:
      guard let publish = task.currentPublish, let plan = task.plan else { return }
      // The shared output of a batch is cancelled together with the task that publishes it.
      let isPublisherDiscarded = !publish.task.delivery.isIdentifiable
      if !publish.wasSent || isPublisherDiscarded { awaitRedelivery(of: task, plan: plan) }
    case .reporting:
      if let plan = task.plan { awaitRedelivery(of: task, plan: plan) }
    case .new, .prefetched, .awaitingClaim, .kept, .running, .awaitingRedelivery, .settled:
      break
    }
  }

  /// Records that a queue was deleted, so that its orphaned tasks will not be redelivered.
  func recordDeletion(of queue: TaskQueue) {
    for task in all({ $0.isOrphaned && $0.queue === queue }) {
      unindexOrphan(task)
      update(task) { task.changeAckState(to: .queueDeleted) }
    }
  }

  /// Keeps an orphaned task until its redelivery, which continues with `plan`.
  func awaitRedelivery(of task: HeldTask, plan: Plan) {
    assert(task.isOrphaned, "only an orphaned task is redelivered")
    task.plan = plan
    move(task, to: .awaitingRedelivery)
  }

  /// Returns the orphaned task of which `delivery` is the redelivery, judged by all that a command can see of a task.
  ///
  /// A message without an id and a timestamp could also be a newer task with the same content. Such a delivery matches
  /// only if exactly one equal task is still running. Each run settles one delivery, so two equal tasks still run
  /// twice.
  func orphanedTask(redeliveredAs delivery: Delivery, from queue: TaskQueue) -> HeldTask? {
    guard queue.orphanCount > 0, delivery.history.wasDeliveredBefore else { return nil }
    guard let candidates = orphansByFingerprint[delivery.fingerprint(in: queue.name)] else { return nil }
    // Different tasks can share a fingerprint. Their replacements are compared, because a replacement lacks the headers
    // that a redelivery changes.
    let content = delivery.replacement(in: queue.name, starts: 0)
    func hasSameContent(_ task: HeldTask) -> Bool {
      task.delivery.replacement(in: queue.name, starts: 0) == content
    }
    if delivery.isIdentifiable { return candidates.last(where: hasSameContent) }
    var onlyRunningTask: HeldTask?
    for task in candidates.reversed() where task.state == .running && hasSameContent(task) {
      let isAmbiguous = onlyRunningTask != nil
      if isAmbiguous { return nil }
      onlyRunningTask = task
    }
    return onlyRunningTask
  }

  /// Lets an orphaned task take the place of its redelivery, so that the task can be acked again.
  ///
  /// The table must stay in the order of the delivery tags, because one `basic.ack` covers all tags below `oldestUnacked`.
  func reattach(_ task: HeldTask, to redelivery: HeldTask) {
    assert(
      redelivery.state == .prefetched && redelivery.ackState == .unacked, "only an unused delivery is adopted"
    )
    remove(task)
    move(redelivery, to: .settled)
    redelivery.currentPublish = nil
    update(task) { task.adopt(redelivery) }
    tasks.replace(UInt64(task.sequenceNumber), with: task)
  }

  // MARK: Bookkeeping

  private func remove(_ task: HeldTask) {
    let removed = tasks.remove(UInt64(task.sequenceNumber))
    assert(removed === task, "a task is in the table under its sequence number")
    if task.isOrphaned { unindexOrphan(task) }
  }

  private func updateSettlingIndex(for task: HeldTask, isEntering: Bool) {
    if isEntering {
      lastSettlingNumber += 1
      task.settlingNumber = lastSettlingNumber
      settlingTasks.append(task, tag: lastSettlingNumber)
    } else {
      let removed: HeldTask? = settlingTasks.remove(task.settlingNumber)
      assert(removed === task, "a settling task is in the index under its number")
    }
  }

  private func indexOrphan(_ task: HeldTask) {
    let fingerprint = task.delivery.fingerprint(in: task.queue.name)
    task.orphanFingerprint = fingerprint
    orphansByFingerprint[fingerprint, default: []].append(task)
  }

  private func unindexOrphan(_ task: HeldTask) {
    // A task that is settled as soon as it is orphaned was never indexed.
    guard let fingerprint = task.orphanFingerprint.take(),
      var equalTasks = orphansByFingerprint.removeValue(forKey: fingerprint)
    else { return }
    equalTasks.removeAll { $0 === task }
    if !equalTasks.isEmpty { orphansByFingerprint[fingerprint] = equalTasks }
  }

  /// Makes a change to a task's state or delivery, and keeps the counts right.
  private func update(_ task: HeldTask, by change: () -> Void) {
    timer.setNeedsAnotherPass()
    adjustCounts(for: task, by: -1)
    change()
    adjustCounts(for: task, by: 1)
  }

  private func adjustCounts(for task: HeldTask, by delta: Int) {
    let state = task.state
    switch state {
    case .new, .settled:
      return
    case .prefetched, .awaitingClaim:
      if state == .awaitingClaim { awaitingClaimCount += delta }
      prefetchedCount += delta
      prefetchedBytes += delta * task.estimatedByteCount
    case .running:
      runningCount += delta
      runningBytes += delta * task.estimatedByteCount
    case .publishing:
      publishingCount += delta
    case .unpublishable:
      unpublishableCount += delta
    case .reporting:
      reportingCount += delta
    case .kept:
      keptCount += delta
    case .awaitingRedelivery:
      break
    }
    if task.isOrphaned { task.queue.orphanCount += delta }
    assert(
      min(prefetchedCount, runningCount, publishingCount, unpublishableCount, reportingCount) >= 0,
      "a count of tasks is negative")
    assert(task.queue.orphanCount >= 0, "a count of orphaned tasks is negative")
    assert(min(prefetchedBytes, runningBytes) >= 0, "a count of bytes is negative")
  }

  /// Recounts the tasks, and checks that each has what its state needs; does nothing in a release build.
  ///
  /// The worker calls this between turns, when no plan is half applied.
  func assertConsistency(of queues: [TaskQueue]) {
    assert(firstInconsistency(of: queues) == nil, firstInconsistency(of: queues) ?? "")
  }

  private func firstInconsistency(of queues: [TaskQueue]) -> String? {
    guard tasks.count <= Self.maxCheckedTasks else { return nil }
    let counts: [(TaskState, Int)] = [
      (.prefetched, prefetchedCount - awaitingClaimCount), (.awaitingClaim, awaitingClaimCount),
      (.kept, keptCount), (.running, runningCount),
      (.publishing, publishingCount),
      (.unpublishable, unpublishableCount), (.reporting, reportingCount),
    ]
    for (state, count) in counts where all(state).count != count {
      return "the count of \(state) tasks is wrong"
    }
    for queue in queues where all({ $0.isOrphaned && $0.queue === queue }).count != queue.orphanCount {
      return "the count of orphaned tasks is wrong"
    }
    guard orphansByFingerprint.values.joined().count == all(\.isOrphaned).count else {
      return "the index of orphaned tasks is wrong"
    }
    return tasks.elements.first { !Self.isComplete($0) }.map { "a \($0.state) task lacks what it needs" }
  }

  /// Returns whether a task in the table has the values that its state needs.
  private static func isComplete(_ task: HeldTask) -> Bool {
    switch task.state {
    case .new, .settled: false
    case .prefetched: true
    case .awaitingClaim, .kept: task.ackState == .unacked && task.result == nil
    case .running: task.number > 0
    case .publishing: task.currentPublish != nil && task.plan?.publishes == true
    case .unpublishable: task.result != nil && !task.isOrphaned
    case .reporting: task.completionBatch != nil && task.plan != nil && task.ackState != .ackedAtStart
    case .awaitingRedelivery: task.result != nil && task.plan != nil && task.isOrphaned
    }
  }
}
