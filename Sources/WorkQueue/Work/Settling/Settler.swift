internal import AMQP
internal import SystemSupport

/// Follows the plan of each held task: has its copies and outputs published, and then acks, nacks or rejects it.
///
/// 1. A task that needs a copy, or whose output is a task for the next queue, is acked only after the broker has
///    confirmed that message. Only `--no-ack` acks earlier.
/// 2. A task for which `publish --wait` waits is acked only after the broker has confirmed its completion, so that a
///    killed worker has reported each task that will not run again. `CompletionOutbox` limits that wait.
/// 3. A task is settled in the session that delivered it, or not at all. An orphaned task's plan waits for the
///    redelivery, or for a keeper that has the redelivery (`Claimant`).
/// 4. Every task that leaves the worker passes through `finish(_:with:countingAs:)`, unless the end of its session
///    discards it.
final class Settler {
  /// How long an exiting worker waits for the confirms of its last completions.
  private static let completionTimeout: Duration = .seconds(2)

  private let environment: WorkerEnvironment
  private let tasks: TaskTable
  private let shutdown: Shutdown
  private let gates: Gates
  private let sourceBroker: SourceBroker
  let planner: Planner
  let loginMonitor: LoginRefusalMonitor
  let publisher: CopyPublisher
  let limitGuard: DeliveryLimitGuard
  let completions: CompletionOutbox
  /// The retries that this worker has scheduled, and that have not come back to it.
  private(set) var retryCalendar: RetryCalendar = RetryCalendar()
  /// The tasks whose parking this worker has postponed, and that have not come back to it; no drain waits for them.
  private var parkingCalendar: RetryCalendar = RetryCalendar()
  private(set) var brokerRetries: BrokerRetries
  private var recentRequeues: RecentRequeues = RecentRequeues()
  private let retainer: ResultRetainer
  private var parkingReporter: ParkingReporter
  /// The results of cancelled tasks, until `takeSettledCancellations()` returns them.
  private var cancelledResults: [AttemptResult] = []
  /// The tasks at the step `Plan.rejoinRun`, until `takeUnreplacedTasks()` returns them.
  private var unreplacedTasks: [HeldTask] = []
  /// The publishes that come before a run, which are the only ones with a time limit; some may have just ended.
  private var publishesBeforeRun: [TaskPublish] = []

  init(
    environment: WorkerEnvironment, tasks: TaskTable, shutdown: Shutdown, gates: Gates,
    sourceBroker: SourceBroker, registryWriter: QueueRegistryWriter
  ) {
    self.environment = environment
    self.tasks = tasks
    self.shutdown = shutdown
    self.gates = gates
    self.sourceBroker = sourceBroker
    brokerRetries = BrokerRetries(countsTasks: environment.options.limits.drains)
    parkingReporter = ParkingReporter(environment: environment)
    planner = Planner(
      policy: environment.options.retryPolicy, outputRouting: environment.options.outputRouting)
    retainer = ResultRetainer(
      environment: environment, tasks: tasks, sourceBroker: sourceBroker, planner: planner)
    loginMonitor = LoginRefusalMonitor(environment: environment, tasks: tasks, shutdown: shutdown)
    publisher = CopyPublisher(
      environment: environment, tasks: tasks, sourceBroker: sourceBroker, registryWriter: registryWriter,
      loginMonitor: loginMonitor)
    limitGuard = DeliveryLimitGuard(
      tasks: tasks, shutdown: shutdown, gates: gates, sourceBroker: sourceBroker, publisher: publisher)
    completions = CompletionOutbox(
      sourceBroker.outboxOptions(environment.connectionOptions), currentTime: environment.timer.currentTime)
  }

  /// The counts of all queues together.
  var counts: TaskCounts {
    var counts = environment.queues[0].counts
    for queue in environment.queues.dropFirst() { counts.add(queue.counts) }
    // A run that ends by `--count` or `--max-time` leaves behind even the retries that are due. In other runs, a due
    // retry that has not come back was probably run by another worker.
    let limits = environment.options.limits
    let leavesDueRetries = shutdown.isUnderway && limits.isBounded && !limits.stopsWhenIdle
    let cutoff = leavesDueRetries ? .past : shutdown.startTime ?? environment.timer.currentTime()
    counts.scheduledRetryCount = retryCalendar.scheduledCount(after: cutoff)
    counts.awaitingParkingCount = parkingCalendar.scheduledCount(after: .past)
    counts[.unpublishable] += tasks.unpublishableCount
    return counts
  }

  /// Until when a task that this worker has requeued or replaced may be missing from its queue's ready count.
  var requeueDeadline: Instant { recentRequeues.deadline }

  // MARK: The event loop

  var nextDeadline: Instant { min(publisher.nextDeadline, completions.nextDeadline) }

  func watch(on loop: inout EventLoop) {
    publisher.watch(on: &loop)
    loop.watch(completions.connection)
  }

  /// Closes the publishing connections.
  func close() {
    publisher.close()
    completions.finish(within: Self.completionTimeout)
  }

  // MARK: Following plans

  func planRun(of task: HeldTask, after action: RedeliveryPolicy.StartAction) -> Plan {
    planner.planRun(of: task, after: action)
  }

  /// Does what `RedeliveryPolicy` has decided about the redelivery of a task that is running, here or elsewhere.
  func carryOut(_ action: RedeliveryPolicy.StartAction, besideRunOf task: HeldTask) {
    follow(planner.planBesideRun(of: task, after: action), for: task)
  }

  /// Records that an attempt begins, so that the task no longer counts as a scheduled retry.
  func recordAttempt(of task: HeldTask) {
    let hasUnconfirmedCopies: Bool = environment.options.limits.drains && tasks.publishingCount > 0
    retryCalendar.remove(task.message, of: task.queue.name, hasUnconfirmedCopies: hasUnconfirmedCopies)
    let isFirstUndelayedRetry: Bool = brokerRetries.recordReturn(of: task)
    if isFirstUndelayedRetry { environment.report(.retriesNotDelayed(queue: task.queue.name)) }
  }

  /// Parks a task that has failed earlier, and has waited in a retry queue for room in its failed queue.
  func resumeParking(of task: HeldTask) {
    parkingCalendar.remove(task.message, of: task.queue.name)
    // This result leaves the headers of the task's last failure as they are.
    let result = AttemptResult(of: task, runResult: .attemptsExceeded(attemptCount: task.attempt))
    result.reportedReason = LastFailure(headers: task.message.properties.headers).reason
    result.decide(.park, isProbe: false)
    task.result = result
    follow(Planner.parking, for: task)
  }

  /// Lets a drain count its retries that the broker may hold after an outage as still to come; see `HiddenRetries`.
  func expectHiddenRetries(dueSince lastContact: Instant) {
    let limits: RunLimits = environment.options.limits
    guard limits.drains else { return }
    let count = retryCalendar.postponeRetries(dueSince: lastContact, now: environment.timer.currentTime())
    if count > 0, limits.waitsForRetries { environment.report(.awaitingHiddenRetries(count: count)) }
  }

  /// Decides about a finished attempt, reports it, and begins the plan that follows.
  ///
  /// - Returns: What the retry policy alone decides, which says whether the command works.
  func finishAttempt(_ result: AttemptResult, isProbe: Bool) -> Decision {
    let task = result.task
    let verdict = planner.verdict(on: result, isProbe: isProbe, at: environment.timer.currentTime())
    result.apply(verdict)
    if task.hasStarted { task.queue.attemptCounts.recordDuration(result.duration) }
    if task.isCancelled { cancelledResults.append(result) }
    parkingReporter.deferReportUntilParked(result)
    environment.report(.attemptEnded(task, result))
    task.result = result
    follow(planner.plan(after: result, on: sourceBroker.version), for: task)
    return verdict.policyDecision
  }

  /// Takes the first step of a plan.
  func follow(_ plan: Plan, for task: HeldTask) {
    // Another worker may have an orphaned task by now, and would publish a second copy.
    if task.lacksDelivery, let result = task.result, result.decision != .release {
      if task.delivery.isIdentifiable {
        tasks.awaitRedelivery(of: task, plan: plan)
      } else {
        retainer.recordDiscardedResult(ofAnonymous: task)
        finish(task, with: .nackRequeue, countingAs: .orphaned)
      }
      return
    }
    switch plan {
    case .start, .endWithoutRun:
      guard gates.gate(of: task.queue).admitsDeliveries else { return requeueOriginal(of: task) }
      task.plan = plan
      tasks.move(task, to: .prefetched)
    case .rejoinRun(let nextPlan):
      task.plan = nextPlan
      tasks.move(task, to: .prefetched)
      unreplacedTasks.append(task)
    case .settle(let disposition, let counter):
      let mustAwaitConfirm = reportCompletion(of: task, countedAs: counter)
      guard mustAwaitConfirm else { return finish(task, with: disposition, countingAs: counter) }
      task.plan = plan
      tasks.move(task, to: .reporting)
    case .leaveUnacked where task.isOrphaned:
      // A keeper cannot take over an unpublishable task, so the task awaits its redelivery until the claim is given up.
      tasks.awaitRedelivery(of: task, plan: plan)
    case .leaveUnacked:
      tasks.move(task, to: .unpublishable)
    case .publish(let destination, let nextPlan, _, _):
      task.plan = plan
      // The tasks of a batch share one output, which only the first of them publishes.
      if destination == .nextQueue, let batchOutput = task.result?.batchOutput {
        if batchOutput.isPublished { return follow(nextPlan, for: task) }
        if let publish = batchOutput.publish, publish.isAwaited {
          return tasks.move(task, to: .publishing, with: publish)
        }
      }
      begin(
        TaskPublish(
          for: task, to: destination, options: environment.options, on: sourceBroker.version,
          at: environment.timer.currentTime()))
    }
  }

  private func finish(
    _ task: HeldTask, with disposition: Delivery.Disposition, countingAs counter: TaskCounts.Counter
  ) {
    let ackState = task.ackState
    let isLost = ackState == .ackedAtStart && disposition == .nackRequeue
    task.queue.counts.increment(counter, isLost: isLost) {
      // The copy's header may have the reason of an earlier attempt, which says more than "it has had 5 attempts".
      task.currentPublish.flatMap { LastFailure(headers: $0.message.properties.headers).reason }
        ?? task.result?.failureReason
    }
    if counter.isRequeuedAtOnce {
      // An orphaned task is requeued by the broker, and another worker may be running it by now.
      let messageID = ackState == .orphaned || task.mayRunElsewhere ? nil : task.messageID
      recentRequeues.record(messageID: messageID, at: environment.timer.currentTime())
    }
    if counter == .retried, disposition == .rejectRequeue {
      brokerRetries.add(task, at: environment.timer.currentTime())
    }
    if disposition == .nackRequeue, task.wasReplacementRefused, limitGuard.isEndangeredByNack(task) {
      environment.report(.requeuedNearDeliveryLimit(queue: task.queue.name))
    }
    // The next isolated task may crash this worker, and a lost ack would let that crash count against this task.
    if disposition == .ack, task.history.mustNotBeRequeued { task.queue.pendingAcks.needsBarrier = true }
    if ackState == .orphaned { task.claim?.recordSettlement(as: disposition) }
    tasks.settle(task, as: disposition, isResult: counter == .done)
  }

  /// Returns whether a redelivery seems to be a task that this worker has put back into its queue a moment ago.
  func hasJustRequeued(_ task: HeldTask) -> Bool {
    recentRequeues.contains(messageID: task.messageID, at: environment.timer.turnTime)
  }

  /// Removes and returns the results of the cancelled tasks whose plans have come to an end.
  ///
  /// That includes an orphaned task, because its redelivery may have gone to another worker.
  func takeSettledCancellations() -> [AttemptResult] {
    guard !cancelledResults.isEmpty else { return [] }
    func isFinal(_ result: AttemptResult) -> Bool {
      [.settled, .unpublishable, .awaitingRedelivery].contains(result.task.state)
        && !result.task.isAwaitingKeeper
    }
    let finalResults = cancelledResults.filter(isFinal)
    cancelledResults.removeAll(where: isFinal)
    return finalResults
  }

  // MARK: Completions

  /// Adds a task's completion to the outbox, if a publisher waits for the task and the task will not run again.
  ///
  /// - Returns: Whether the task's ack must wait for the confirm of the completion.
  private func reportCompletion(of task: HeldTask, countedAs counter: TaskCounts.Counter) -> Bool {
    guard
      let report = task.completions(
        countedAs: counter, nextQueue: environment.options.outputRouting.nextQueue)
    else { return false }
    // A task that was orphaned while it was reporting has its completion, and a second one would count as a second copy
    // in the failed queue.
    if task.completionBatch == nil {
      task.completionBatch = completions.add(report.completions, to: report.queue)
    }
    return (task.ackState == .unacked || task.isOrphaned) && awaitsCompletionConfirm(task)
  }

  private func awaitsCompletionConfirm(_ task: HeldTask) -> Bool {
    guard let batch = task.completionBatch else { return false }
    return !environment.timer.isDueOrSchedule(completions.confirmDeadline(of: batch))
  }

  /// Settles the reporting tasks whose completions are confirmed, or are no longer worth waiting for.
  func settleReportedTasks() {
    guard completions.isInUse else { return }
    completions.readConfirms()
    completions.disconnectIfIdle(timer: environment.timer)
    guard tasks.reportingCount > 0 else { return }
    for task in tasks.settling(.reporting) where !awaitsCompletionConfirm(task) { finishReporting(task) }
  }

  private func finishReporting(_ task: HeldTask) {
    guard let plan = task.plan, case .settle(let disposition, let counter) = plan else {
      return assertionFailure("a reporting task is at the last step of its plan")
    }
    if task.lacksDelivery { return tasks.awaitRedelivery(of: task, plan: plan) }
    finish(task, with: disposition, countingAs: counter)
  }

  // MARK: Releasing tasks

  /// Puts a task that was not run back into its queue, by a nack or, where that is risky, by a copy.
  func release(_ task: HeldTask) {
    // The planner would not repeat a replacement that has timed out.
    if limitGuard.requiresReplacement(of: task), publisher.isBlocked { task.plan = nil }
    follow(planner.planRelease(of: task, on: sourceBroker.version), for: task)
  }

  /// Nacks a task with requeue, and abandons its plan.
  func requeueOriginal(of task: HeldTask) {
    task.result?.revertToRelease()
    finish(task, with: .nackRequeue, countingAs: .released)
  }

  /// Settles a kept delivery as its claimant has asked; the claimant counts the task.
  func settleKeptTask(_ task: HeldTask, as disposition: Delivery.Disposition) {
    assert(task.state == .kept, "any other task is settled by its plan")
    finish(task, with: disposition, countingAs: .uncounted)
  }

  /// Requeues all tasks that wait for a publisher confirm, except those that `DeliveryLimitGuard` keeps.
  func releaseUnpublished() {
    publisher.forgetReportedDelay()
    let isStaying = limitGuard.awaitsEndOfAlarm
    for task in tasks.all(.publishing) where !isStaying || limitGuard.mayRequeue(task) {
      if let publish = task.currentPublish, publish.wasSent, task.ackState != .ackedAtStart {
        environment.report(.possibleDuplicate(task))
        // A task that the shutdown has released would not have run anyway.
        let wasToRun = task.result == nil && publish.sentAt < (shutdown.startTime ?? .never)
        if wasToRun { task.queue.counts.abandonedBeforeRunCount += 1 }
      }
      let counter: TaskCounts.Counter =
        switch task.result?.decision {
        case nil, .release: .released
        case .requeue: .requeued
        case .ack, .retry, .park, .drop: .publishAbandoned
        }
      task.result?.revertToRelease()
      finish(task, with: .nackRequeue, countingAs: counter)
    }
  }

  /// Settles all tasks that are left when nothing is prefetched or running, because the worker exits.
  ///
  /// The tasks that are reporting have ended, and all others are requeued.
  func releaseRemaining() {
    for task in tasks.all(.reporting) { finishReporting(task) }
    releaseUnpublished()
    for task in tasks.all(.unpublishable) { finish(task, with: .nackRequeue, countingAs: .unpublishable) }
    for task in tasks.all(.awaitingRedelivery) { finish(task, with: .nackRequeue, countingAs: .orphaned) }
    for task in tasks.all(.awaitingClaim) + tasks.all(.kept) { requeueOriginal(of: task) }
    parkingReporter.reportOverdueResults()
  }

  // MARK: Orphaned tasks

  /// Removes and returns the redeliveries that must rejoin their runs; each has the plan for the case that it cannot.
  func takeUnreplacedTasks() -> [HeldTask] {
    unreplacedTasks.isEmpty ? [] : exchange(&unreplacedTasks, with: [])
  }

  /// Attaches a redelivery to its orphaned task, and resumes the task's plan if the attempt is over.
  func reattach(_ task: HeldTask, to redelivery: HeldTask) {
    tasks.reattach(task, to: redelivery)
    let hasEnded = task.state == .awaitingRedelivery
    environment.report(.reattached(task, hasEnded: hasEnded))
    if hasEnded, let plan = task.plan { follow(plan, for: task) }
  }

  /// Resumes the plan of an orphaned task, if its attempt is over and a keeper has answered since.
  func resumePlanThroughKeeper(of task: HeldTask) {
    guard task.state == .awaitingRedelivery, !task.lacksDelivery, let plan = task.plan, plan != .leaveUnacked
    else {
      return
    }
    follow(plan, for: task)
  }

  /// Ends the tasks that await a redelivery from a queue that was deleted; a success still publishes its output.
  func settleTasksOfDeletedQueues() {
    for task in tasks.all(.awaitingRedelivery) where task.ackState == .queueDeleted {
      let isDone = task.result?.decision == .ack
      if let plan = isDone ? task.plan : .settle(.reject, as: .dropped) { follow(plan, for: task) }
    }
  }

  /// Stops waiting for the redelivery of tasks that ended at least `age` ago, because other workers seem to have them.
  ///
  /// The results are retained, in case a task is redelivered to this worker later. A claimed task first gives keepers time
  /// to answer.
  func stopAwaitingRedeliveries(of queue: TaskQueue, after age: Duration = .zero) {
    guard queue.orphanCount > 0 else { return }
    for task in tasks.settling(.awaitingRedelivery) where task.queue === queue {
      guard retainer.isRedeliveryOverdue(for: task, after: age) else { continue }
      retainer.retainResult(of: task)
      finish(task, with: .nackRequeue, countingAs: .orphaned)
    }
  }

  /// Takes over the redelivery of a task that this worker has run earlier, so that the command does not start again.
  ///
  /// - Returns: Whether the worker had retained anything about the task, and now holds it.
  func settleFromRetainedResult(_ delivery: Delivery, from queue: TaskQueue) -> Bool {
    guard let (task, plan) = retainer.restoreTask(for: delivery, from: queue) else { return false }
    follow(plan, for: task)
    return true
  }

  // MARK: Publishing

  /// The state of the publishes that come before a run; this does not say whether the broker has read the acks after them.
  var unconfirmedCopies: RedeliveryPolicy.Copies {
    guard publishesBeforeRun.contains(where: \.isAwaited) else { return .complete }
    return publisher.isBlocked ? .blockedByAlarm : .underway
  }

  /// Sends the pending publishes, and continues the plans of those that were confirmed, have failed or have timed out.
  func advancePublishes() {
    guard publisher.isInUse else { return }
    let hadFailed = publisher.hasFailed
    publisher.advance(emit: handle)
    parkingReporter.reportOverdueResults()
    if hadFailed { return releaseUnpublished() }
    let givesUp = loginMonitor.stopWorkerIfRefused()
    if givesUp { releaseUnpublished() }
    // A suspect whose copy was refused keeps its place, because the first task of a crash gets the blame.
    if publishesBeforeRun.contains(where: { $0.task.wasReplacementRefused && $0.task.state == .prefetched }) {
      tasks.restoreStartOrder()
    }
    publishesBeforeRun.removeAll { !$0.isAwaited }
    for publish in publishesBeforeRun where environment.timer.isDueOrSchedule(publish.confirmDeadline) {
      if limitGuard.requiresReplacement(of: publish.task) { continue }
      let reason = "the broker did not confirm the copy in time"
      handleFailure(CopyPublisher.Failure(branch: .late, reason: reason), of: publish)
    }
  }

  private func begin(_ publish: TaskPublish) {
    if publish.destination == .nextQueue { publish.task.result?.batchOutput?.publish = publish }
    tasks.move(publish.task, to: .publishing, with: publish)
    if publish.destination.isBeforeRun { publishesBeforeRun.append(publish) }
    publisher.add(publish)
  }

  private func handle(_ event: CopyPublisher.Event) {
    switch event {
    case .confirmed(let publish):
      handleConfirm(of: publish)
    case .failed(let publish, let failure):
      handleFailure(failure, of: publish)
    case .substituted(let publish):
      begin(publish)
    case .resumed(let publish):
      tasks.move(publish.task, to: .publishing, with: publish)
    case .orphaned(let publish):
      suspend(publish)
    case .fatal(let error):
      shutdown.begin(.failure(error))
      releaseUnpublished()
    }
  }

  /// Returns the tasks that wait for a publish: one task, or all tasks of a batch if the publish is their shared
  /// output.
  private func tasks(awaiting publish: TaskPublish) -> [HeldTask] {
    guard publish.destination == .nextQueue, let batchOutput = publish.task.result?.batchOutput else {
      return [publish.task]
    }
    return tasks.settling(.publishing).filter {
      $0.currentPublish?.destination == .nextQueue && $0.result?.batchOutput === batchOutput
    }
  }

  private func handleConfirm(of publish: TaskPublish) {
    let task = publish.task
    if case .retryQueue(let delay) = publish.destination {
      retryCalendar.keepsOverdueRetries =
        environment.options.limits.drains && environment.queues.contains(where: \.census.hasBeenAlone)
      retryCalendar.add(
        publish.message, of: task.queue.name, after: delay, from: environment.timer.currentTime())
    }
    guard publish.isAwaited, case .publish(_, let nextPlan, _, _) = task.plan else {
      // The task has moved on without the copy: it was requeued, its session has ended, or it runs as it is. A
      // replacement beside a task that runs here is no news, because `replacementFailed` was reported.
      let runsHere = task.number > 0 || task.plan == .start
      if !publish.destination.isBeforeRun || !runsHere { environment.report(.possibleDuplicate(task)) }
      return
    }
    if case .replacement(let starts) = publish.destination {
      environment.report(.replaced(task, recordedStarts: starts))
      task.queue.pendingAcks.needsBarrier = true
    }
    if case .postponedParking(let delay) = publish.destination {
      parkingCalendar.add(
        publish.message, of: task.queue.name, after: delay, from: environment.timer.currentTime())
      task.result?.isParkingPostponed = true
      environment.report(.parkingPostponed(task, delay: delay))
      return follow(.settle(.ack, as: .postponed), for: task)
    }
    if publish.destination == .nextQueue { task.result?.batchOutput?.isPublished = true }
    if publish.destination == .failedQueue { parkingReporter.recordConfirm(of: task) }
    for waitingTask in tasks(awaiting: publish) { follow(nextPlan, for: waitingTask) }
  }

  private func handleFailure(_ failure: CopyPublisher.Failure, of publish: TaskPublish) {
    let reason = failure.reason
    let task = publish.task
    guard publish.isAwaited, case .publish(_, let then, let refused, let late) = task.plan else { return }
    let nextPlan = failure.branch == .refused ? refused : late ?? then
    let waitingTasks = tasks(awaiting: publish)
    switch publish.destination {
    case .replyQueueCheck:
      break
    case .replyQueue, .nextQueue:
      environment.report(
        .outputUndeliverable(task, queue: publish.queue, reason: reason, isUnroutable: failure.isUnroutable))
      guard failure.branch == .refused else { break }
      for result in waitingTasks.compactMap(\.result) where result.decision == .ack {
        result.parkForRefusedOutput(reason: reason)
      }
    case .retryQueue, .failedQueue, .postponedParking:
      environment.report(.unpublishable(task, reason: reason))
    case .workQueue, .replacement:
      if failure.branch == .refused { task.wasReplacementRefused = true }
      if !nextPlan.publishes { environment.report(.replacementFailed(task, reason: reason)) }
    }
    for waitingTask in waitingTasks { follow(nextPlan, for: waitingTask) }
  }

  /// Lets the tasks of an orphaned publish wait for their redeliveries.
  private func suspend(_ publish: TaskPublish) {
    for task in tasks(awaiting: publish) {
      guard let plan = task.plan else { continue }
      // Some tasks of a batch may have been redelivered already. The first of these publishes the shared output.
      if task.lacksDelivery { tasks.awaitRedelivery(of: task, plan: plan) } else { follow(plan, for: task) }
    }
  }
}
