internal import AMQP
internal import SystemSupport

/// Admits deliveries, starts tasks when they may start, and passes the results of their attempts to the settler.
///
/// The scheduler knows nothing of connections. It owns the runner and the throttle, and leaves the runner's processes to
/// `ProcessMonitor`.
final class TaskScheduler {
  /// What a delivery has turned out to be.
  enum Arrival {
    case newTask
    /// The redelivery of a task that this worker is running or has run, which does not start again.
    case redeliveryOfOwnTask
    /// The redelivery of a task that another worker runs, or may run.
    case redeliveryOfOtherTask
    /// A message that a `DeletionProbe` has left behind, which is acked without a run.
    case probe
  }

  /// A worker that has run a task for this long, or has finished no short task for this long, expects redeliveries to be claimed.
  private static let longTaskAge: Duration = .seconds(30)

  private let environment: WorkerEnvironment
  private let tasks: TaskTable
  private let shutdown: Shutdown
  private let throttle: Throttle
  private let gates: Gates
  private let settler: Settler
  private let keeper: DeliveryKeeper
  /// The results that the runner has recorded, and that are not settled yet.
  private let log: AttemptLog
  private let runner: any TaskRunner
  /// The runner if it has processes; nil if the work is simulated.
  let commandRunner: (any CommandRunner)?
  private var policy: RedeliveryPolicy
  private let fieldGuard: FieldGuard
  /// The latest start of an attempt that has ended; before the first result, when the worker started.
  ///
  /// If this time is recent, the worker runs short tasks. A task that is still running may turn out to be long.
  private var lastFinishedStartTime: Instant
  /// When an attempt has last ended.
  private var lastResultTime: Instant = .past
  /// The number of attempts that have begun, which is the number of the newest task.
  private var begunCount: Int = 0
  /// The number of these attempts that do not count for `--count`, because they have had no result of their own.
  private var abortedCount: Int = 0
  /// The value of `abortedCount` when a limit began the shutdown; nil if no limit has done that.
  private var abortedCountAtLimit: Int?
  /// Whether a task has timed out in a stall when a limit was reached, so that this run cannot try the task again.
  private var hasStalledTaskAtLimit: Bool = false

  init(
    environment: WorkerEnvironment, tasks: TaskTable, shutdown: Shutdown, throttle: Throttle,
    sourceBroker: SourceBroker, settler: Settler, keeper: DeliveryKeeper
  ) {
    self.environment = environment
    self.tasks = tasks
    self.shutdown = shutdown
    self.throttle = throttle
    self.settler = settler
    self.keeper = keeper
    lastFinishedStartTime = environment.timer.currentTime()
    gates = Gates(queues: environment.queues, shutdown: shutdown, throttle: throttle)
    log = AttemptLog(environment: environment, tasks: tasks)
    let options = environment.options
    commandRunner = options.command?.makeRunner(
      environment: environment, tasks: tasks, sourceBroker: sourceBroker, log: log)
    runner =
      commandRunner
      ?? SimulatedRunner(concurrency: options.concurrency, timePerDot: options.timePerDot, log: log)
    policy = RedeliveryPolicy(
      jobs: options.concurrency, tasksPerJob: options.command?.mode.tasksPerJob ?? 1,
      retriesByBroker: options.retryPolicy.retriesByBroker, maxTime: options.limits.maxTime)
    fieldGuard = FieldGuard(placeholders: options.unreplacedPlaceholders)
  }

  // MARK: Deliveries

  /// How many more tasks the queues may deliver to a worker that has several queues.
  ///
  /// Such a worker takes tasks only while one could start at once, so that no task waits here that an idle worker could
  /// run.
  var room: Int { room(prefetchedCount: tasks.prefetchedCount) }

  private func room(prefetchedCount: Int) -> Int {
    guard runner.canStartAtOnce, gates.isAnyOpen else { return 0 }
    let usedPrefetch =
      prefetchedCount + tasks.runningCount + tasks.reportingCount + tasks.tasksBlockingPrefetch().count
    let freePrefetch = Int(environment.options.prefetch) - usedPrefetch
    let possibleStarts = min(runner.capacity, remainingStarts) - prefetchedCount
    let taskCount = min(freePrefetch, possibleStarts)
    return environment.options.rate == nil ? taskCount : min(taskCount, 1)
  }

  /// Takes a delivery; a task for which the worker has no room is released at once.
  func receive(_ rawDelivery: Delivery, from queue: TaskQueue) -> Arrival {
    let delivery = rawDelivery.resettingAttemptsIfParked
    let orphan: HeldTask? = tasks.orphanedTask(redeliveredAs: delivery, from: queue)
    let hadRetainedResult = orphan == nil && settler.settleFromRetainedResult(delivery, from: queue)
    if hadRetainedResult { return .redeliveryOfOwnTask }

    let task = HeldTask(delivery, from: queue, at: environment.timer.currentTime())
    tasks.add(task)
    if let orphan {
      reattach(task, to: orphan)
      return .redeliveryOfOwnTask
    }
    guard !delivery.message.isDeletionProbe else {
      tasks.settle(task, as: .ack)
      return .probe
    }
    let wasDelivered: Bool = task.history.wasDeliveredBefore
    if !wasDelivered { queue.claimWait.recordFirstDelivery() }
    guard wasDelivered,
      keeper.intercept(task, lastResultTime: lastResultTime, expectsLongTasks: expectsLongTasks)
    else {
      admit(task)
      return .newTask
    }
    // A copy has the same digest and the same recorded starts, so it is kept in its turn.
    if case .actNow(let action) = policy.decideStay(of: task.history) {
      task.mayRunElsewhere = true
      settler.carryOut(action, besideRunOf: task)
    }
    return .redeliveryOfOtherTask
  }

  /// Lets the redeliveries start that no worker has claimed, or whose claims are over.
  func admitUnclaimedTasks() {
    let unclaimedTasks = keeper.takeUnclaimedTasks()
    guard !unclaimedTasks.isEmpty else { return }
    defer { tasks.restoreStartOrder() }
    for task in unclaimedTasks {
      tasks.move(task, to: .prefetched)
      admit(task)
    }
  }

  private func expectsLongTasks() -> Bool {
    let now = environment.timer.turnTime
    return now - lastFinishedStartTime >= Self.longTaskAge
      || tasks.all(.running).contains { now - $0.startTime >= Self.longTaskAge }
  }

  /// Lets a task that has just become prefetched wait for its start, or releases it if the worker has no room.
  private func admit(_ task: HeldTask) {
    let hasRoom = !environment.hasMultipleQueues || room(prefetchedCount: tasks.prefetchedCount - 1) > 0
    guard gates.gate(of: task.queue).admitsDeliveries else { return settler.release(task) }
    guard task.delivery.postponementCount == 0 else { return resumeParking(of: task) }
    guard hasRoom else { return settler.release(task) }
    var mustWait: Bool {
      tasks.nextToStart() !== task || !mayStart(task) || commandRunner?.isOutputStalled == true
    }
    guard case .actNow(let action) = policy.decideStay(of: task.history), mustWait else { return }
    settler.follow(settler.planRun(of: task, after: action), for: task)
  }

  /// Parks a task whose parking was postponed; it needs no job, and counts neither for `--count` nor for `--rate`.
  private func resumeParking(of task: HeldTask) {
    begunCount += 1
    abortedCount += 1
    let lastAttempt: Int = task.delivery.attempt - 1
    task.beginAttempt(number: begunCount, attempt: lastAttempt, at: environment.timer.currentTime())
    settler.resumeParking(of: task)
  }

  /// Handles the redelivery of a task that this worker still holds from a session that has ended.
  ///
  /// The task does not start again. It adopts the new delivery tag, so that its one run settles the redelivery.
  private func reattach(_ redelivery: HeldTask, to orphan: HeldTask) {
    guard orphan.state == .running,
      case .actNow(let action) = policy.decideStay(of: redelivery.history, isRunning: true)
    else { return settler.reattach(orphan, to: redelivery) }
    // The redelivery stays a task of its own, only to be replaced. The orphan keeps running, and adopts the copy.
    settler.carryOut(action, besideRunOf: redelivery)
  }

  /// Gives the redeliveries whose copies have failed back to their runs, in this worker or in the claimants.
  func rejoinUnreplacedTasks() {
    for task in settler.takeUnreplacedTasks() {
      if let orphan = tasks.orphanedTask(redeliveredAs: task.delivery, from: task.queue) {
        settler.reattach(orphan, to: task)
        continue
      }
      // A claim may have come, or ended, while the copy was under way.
      keeper.forget(task)
      let isWithheld: Bool = keeper.intercept(
        task, lastResultTime: lastResultTime, expectsLongTasks: expectsLongTasks)
      if !isWithheld, !gates.gate(of: task.queue).admitsDeliveries { settler.requeueOriginal(of: task) }
    }
  }

  /// Requeues the tasks of a queue that its gate does not let wait in the worker.
  func requeueIfGated(_ queue: TaskQueue) {
    // During a shutdown, `beginShutdown(for:)` releases the tasks, because it reports their number.
    guard !shutdown.isUnderway else { return }
    let gate = gates.gate(of: queue)
    guard !gate.admitsDeliveries else { return }
    releasePrefetched(of: queue)
    if gate == .requeuesUnstarted { releaseUnstarted(of: queue) }
  }

  /// Requeues the tasks of a queue that the runner has accepted, and that no process has.
  func releaseUnstarted(of queue: TaskQueue) {
    runner.releaseUnstarted(of: queue)
    processResults()
  }

  /// Requeues a number of unstarted tasks of a queue's current subscription, to free their places in its prefetch.
  ///
  /// - Returns: Whether the worker had any such task.
  func makeRoom(for count: Int, in queue: TaskQueue) -> Bool {
    // At a limit such as `--count`, the accepted tasks must still run.
    guard !shutdown.isUnderway else { return false }
    let unstartedTasks: [HeldTask] = tasks.unackedOfSubscription(to: queue).filter {
      $0.state == .prefetched || ($0.state == .running && !$0.hasStarted)
    }
    let prefetchedTasks: [HeldTask] = unstartedTasks.filter { $0.state == .prefetched }
    for task in prefetchedTasks.suffix(count) { settler.release(task) }
    if prefetchedTasks.count < count { releaseUnstarted(of: queue) }
    return !unstartedTasks.isEmpty
  }

  /// Requeues the prefetched tasks of a queue; nil selects all queues.
  private func releasePrefetched(of queue: TaskQueue? = nil) {
    guard tasks.prefetchedCount > 0 else { return }
    for task in tasks.all(.prefetched) where queue == nil || task.queue === queue { settler.release(task) }
  }

  // MARK: Starting tasks

  /// How many more tasks `--count` allows to start.
  private var remainingStarts: Int {
    guard let count = environment.options.limits.maxTaskCount else { return .max }
    return count - (begunCount - abortedCount)
  }
  /// Whether `--count` allows more tasks to start than are prefetched.
  var needsMoreTasks: Bool { remainingStarts > tasks.prefetchedCount }

  private func mayStart(_ task: HeldTask) -> Bool {
    // A task that awaits a claim reserves its start, because a later task could take the job for days.
    min(remainingStarts, runner.capacity) > tasks.awaitingClaimCount && gates.gate(of: task.queue) == .open
  }

  /// Starts the prefetched tasks that may start, and begins the shutdown when `--count` is reached.
  ///
  /// - Parameter hasPendingBarrier: Whether the broker may not yet have read the ack of a replaced task.
  func startTasks(hasPendingBarrier: Bool) {
    while let task = tasks.nextToStart(), mayStart(task) {
      if let refusal = fieldGuard.stopReason(before: task) {
        shutdown.begin(refusal)
        break
      }
      guard commandRunner?.prepareStart(of: task) != false else { break }
      // A task that was published before its run comes back with the rest of its plan, and is not planned again.
      let plan = task.plan ?? makePlan(for: task)
      if plan.publishes {
        settler.follow(plan, for: task)
        continue
      }
      let copies = hasPendingBarrier ? .underway : settler.unconfirmedCopies
      let action = policy.decideHoldBack(of: task.history, copies: copies, at: environment.timer.turnTime)
      policy.record(action, at: environment.timer.turnTime)
      guard environment.timer.isDueOrSchedule(action.startTime) else { break }
      run(task, plan: plan)
    }
    runner.dispatch()
    commandRunner?.tidyUp()
    if remainingStarts <= 0, !shutdown.isUnderway { shutdown.begin(.limitReached) }
  }

  private func makePlan(for task: HeldTask) -> Plan {
    let now: Instant = environment.timer.currentTime()
    policy.beginTurn(at: now)
    var mayHaveCrashed: Bool = false
    if policy.needsCrashCheck(for: task.history, runningCount: tasks.runningCount, at: now) {
      mayHaveCrashed = task.queue.crashMarker.placeAndCheckForCrash()
    }
    let action = policy.decideStart(
      of: task.history, runningCount: tasks.runningCount, mayHaveCrashed: mayHaveCrashed)
    policy.record(action, for: task.history, mayHaveCrashed: mayHaveCrashed, at: now)
    return settler.planRun(of: task, after: action)
  }

  /// Begins an attempt, and gives the task to the runner unless the plan ends it without a run.
  ///
  /// Either way, the attempt counts for `--count` and `--rate`.
  private func run(_ task: HeldTask, plan: Plan) {
    beginAttempt(of: task)
    policy.didStart(taskNumber: task.number, with: task.history, at: task.startTime)
    throttle.recordAttempt(taskNumber: task.number)
    if case .endWithoutRun(let runResult) = plan {
      log.recordWithoutRun(runResult, for: task)
    } else {
      runner.start(task)
    }
    processResults()
    // If starts fail only while many processes run, each successful start resets the back-off.
    if throttle.isFailing, task.hasStarted {
      throttle.recordSpawn(at: task.startTime).map(environment.report)
    }
  }

  private func beginAttempt(of task: HeldTask) {
    begunCount += 1
    let attempt = environment.options.retryPolicy.attempt(of: task.delivery)
    let now = environment.timer.currentTime()
    task.beginAttempt(number: begunCount, attempt: attempt, at: now)
    tasks.move(task, to: .running)
    settler.recordAttempt(of: task)
  }

  // MARK: Running tasks

  var nextDeadline: Instant { log.hasResults ? .past : runner.nextDeadline }

  /// Applies the time limits of running tasks, and settles the tasks that have finished.
  func advance() {
    let now: Instant = environment.timer.currentTime()
    runner.advance(to: now)
    if log.hasResults { lastResultTime = now }
    if let areAllJobsLost = commandRunner?.areAllJobsLost {
      if areAllJobsLost != throttle.areAllJobsLost { throttle.areAllJobsLost = areAllJobsLost }
      // The gate does not do this at a limit such as `--count`, where accepted tasks still run.
      if areAllJobsLost { runner.releaseUnstarted(of: nil) }
    }
    processResults()
    // The other tasks finish first, because a worker that has failed no longer reconnects for them.
    if hasStalledTaskAtLimit, tasks.runningCount == 0 {
      hasStalledTaskAtLimit = false
      shutdown.begin(.unrunnable("the command \(RunResult.timedOutInStall.description)", isTemporary: true))
    }
  }

  // MARK: Results

  private func processResults() {
    while let result = log.popResult() { process(result) }
  }

  private func process(_ result: AttemptResult) {
    let task = result.task
    policy.didEnd(taskNumber: task.number)
    if OutputRelay.isStdoutBrokenDuringStop, mustRunAgainForOutput(result) { result.recordLostOutput() }
    switch result.runResult {
    case .interrupted, .outputLost:
      abortedCount += 1
    case .timedOutInStall:
      abortedCount += 1
      if shutdown.reason == .limitReached { hasStalledTaskAtLimit = true }
    case .unrunnable(let reason, let isTemporary):
      abortedCount += 1
      handleUnrunnableCommand(reason, isTemporary: isTemporary, isSpawnFailure: !task.hasStarted)
    default:
      lastFinishedStartTime = max(lastFinishedStartTime, task.startTime)
    }
    assert(abortedCount <= begunCount, "an attempt has one result")
    let isProbe = throttle.isProbe(task.number)
    let policyDecision = settler.finishAttempt(result, isProbe: isProbe)
    guard task.hasStarted, !result.runResult.isInconclusive else {
      if result.runResult == .stdinUnread { stopWithoutFurtherStarts(for: .stdinUnread) }
      return throttle.forgetProbe(task.number)
    }
    if policyDecision != .ack { countFailure(of: task) }
    updateThrottle(after: task, policyDecision: policyDecision, isProbe: isProbe)
  }

  /// Returns whether a task must be requeued because stdout has lost its reader; the output may be the task's result.
  private func mustRunAgainForOutput(_ result: AttemptResult) -> Bool {
    let options = environment.options
    // With `--no-ack`, a task that is released is lost, so its result stands.
    guard options.acksAfterRun, result.task.hasStarted, !result.runResult.isInconclusive else { return false }
    return options.writesJobLog
      || commandRunner?.isHarmedByBrokenStdout(result, outputRouting: options.outputRouting) == true
  }

  /// Backs off if the command may become runnable again, and otherwise begins the shutdown.
  private func handleUnrunnableCommand(_ reason: String, isTemporary: Bool, isSpawnFailure: Bool) {
    // A run that has reached its limit consumes no more, so it could not try the requeued task again.
    let mayRetry = isTemporary && shutdown.reason != .limitReached
    let response = mayRetry ? throttle.recordOutage(reason: reason, isSpawnFailure: isSpawnFailure) : .giveUp
    switch response {
    case .retry(let delay, let isNewReason):
      if isNewReason { environment.report(.commandUnavailable(reason, retryDelay: delay)) }
    case .giveUp:
      shutdown.begin(.unrunnable(reason, isTemporary: isTemporary))
    }
  }

  /// Counts a failed attempt, and begins the shutdown at `--max-failures`.
  private func countFailure(of task: HeldTask) {
    task.queue.counts.failedAttempts += 1
    let failureCount = environment.queues.reduce(0) { $0 + $1.counts.failedAttempts }
    guard failureCount == environment.options.maxFailures else { return }
    stopWithoutFurtherStarts(for: .limitReached)
  }

  /// Begins the shutdown, and requeues even a batch that is still filling, which a limit such as `--count` would start.
  private func stopWithoutFurtherStarts(for reason: StopReason) {
    shutdown.begin(reason)
    runner.stopAccepting(releasingUnstarted: true)
  }

  private func updateThrottle(after task: HeldTask, policyDecision: Decision, isProbe: Bool) {
    guard throttle.dependsOnResults else { return }
    throttle.recordFinishedRun(startedAt: task.startTime).map(environment.report)
    // A probe that is parked or dropped has failed through its own fault, which shows that the service behind the
    // command is up.
    let isSuccess = policyDecision == .ack || (isProbe && policyDecision.isFinal)
    let isFirstAttempt = !task.history.wasDeliveredBefore && task.attempt == 1
    guard
      let event = throttle.recordResult(
        taskNumber: task.number, isFirstAttempt: isFirstAttempt, message: task.message, isSuccess: isSuccess)
    else { return }
    let limits = environment.options.limits
    if case .pausedAfterFailures(let failureCount, _, failedProbeCount: 1...) = event, limits.drains,
      !limits.waitsForRetries
    {
      // The probe has failed, too. Exit rather than pause again: cron starts a new `--drain` worker on each run, and
      // paused workers would pile up for as long as the service is down.
      return shutdown.begin(.tooManyFailures(taskCount: failureCount))
    }
    environment.report(event)
  }

  // MARK: Stopping

  /// Whether a limit has begun the shutdown, and no attempt has been aborted since, as by `--grace`.
  var hasCompletedRunToLimit: Bool { abortedCountAtLimit.map { $0 == abortedCount } ?? false }

  /// Requeues the tasks that have not started, and reports the shutdown; running tasks may finish.
  func beginShutdown(for reason: StopReason) {
    if reason == .limitReached { abortedCountAtLimit = abortedCount }
    let unfinishedCount = tasks.prefetchedCount + tasks.runningCount
    // The tasks that a runner has accepted were counted for `--count`, so at a limit they still run.
    runner.stopAccepting(releasingUnstarted: reason != .limitReached)
    commandRunner?.beginShutdown()
    processResults()
    releasePrefetched()
    let releasedCount = unfinishedCount - tasks.prefetchedCount - tasks.runningCount
    environment.report(.stopping(reason, runningCount: tasks.runningCount, releasedCount: releasedCount))
  }

  /// Requeues the prefetched tasks, and terminates the commands so that their tasks are requeued, too.
  func interrupt() {
    releasePrefetched()
    runner.interrupt()
    processResults()
  }

  /// Stops prefetched and running tasks for `workq cancel`; they are parked, unless they succeed before the signal
  /// arrives.
  func cancel(_ cancelledTasks: [HeldTask]) {
    for task in cancelledTasks {
      switch task.state {
      case .prefetched:
        beginAttempt(of: task)
        log.recordWithoutRun(.cancelled, for: task)
      case .running:
        runner.cancel(task)
      case .new, .awaitingClaim, .kept, .publishing, .unpublishable, .reporting, .awaitingRedelivery,
        .settled:
        break
      }
    }
    processResults()
  }
}
