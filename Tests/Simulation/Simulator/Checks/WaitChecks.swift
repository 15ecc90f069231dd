/// The rules for `workq wait` and `publish --wait`, which are checked at the moment when the program ends.
extension Checks {
  /// How long `workq wait` may run after the last task, with a nearby broker and without faults.
  private static let maxTimeAfterLastTask = Time.seconds(3)
  /// How long `workq wait` may run after the last task and the last fault, which allows for two missed heartbeats.
  private static let maxTimeAfterFault = Time.seconds(90)
  /// How long `workq wait` waits for the retries that a broker may hold after an outage.
  private static let maxTimeForHiddenRetries = Time.seconds(200)
  /// The longest pause between two counts while `workq wait` waits for a reader.
  private static let maxPauseForReader: Time = .seconds(10)
  /// How long `workq wait` waits for a consumer that does not reply.
  private static let maxSilence = Time.seconds(3)
  /// The number of packets, one after the other, that two searches for retry queues may need.
  private static let packetsOfSearches: Int64 = 400
  /// The number of round trips, as measured when it connects, that `workq wait` allows for the replies of its last counts.
  private static let roundTripsOfCounts: Int64 = 4 * 6
  /// The number of packets, one after the other, with which a program connects and publishes a completion.
  private static let packetsOfCompletion: Int64 = 14
  /// How long a worker's ack waits for the confirm of a completion.
  private static let maxConfirmWait = Time.seconds(1)
  /// The shortest time between the two empty counts after which `publish --wait` reports tasks as lost.
  private static let minTimeBetweenCounts: Time = .seconds(6)
  /// How long a new worker may take until it replies to control requests.
  private static let controlDelay = Time.seconds(1)

  /// Returns how long a series of packets may take, if one of them meets a latency spike.
  private func maxTime(ofPackets count: Int64) -> Time {
    let conditions = player.story.conditions
    let spike = conditions.spikeProbability > 0 ? conditions.maxSpikeLatency : .zero
    return Time(nanoseconds: count * conditions.latency.upperBound.nanoseconds) + spike
  }

  /// Returns the work queues with these names, and their retry queues.
  private func activeQueues(of names: [String]) -> [BrokerQueue] {
    player.broker.queuesInOrder.filter { queue in
      names.contains { queue.name == $0 || queue.name.hasPrefix("\($0).retry.") }
    }
  }

  private func failedQueues(of names: [String]) -> [BrokerQueue] {
    names.compactMap { player.broker.queues["\($0).failed"] }
  }

  /// Whether a fault may keep a program from reaching the broker for a while.
  private var hasOutage: Bool {
    player.broker.isSlow
      || player.story.events.contains { event in
        switch event.action {
        case .cutConnections, .silence, .restart, .alarm: true
        default: false
        }
      }
  }

  // MARK: workq wait

  /// Checks the exit code of `workq wait` against the tasks that are left, and that the wait has not ended late.
  func checkWait(_ run: Player.ProgramRun) {
    let program = run.program
    guard !program.wasKilled else { return }
    checkDuration(ofWait: program)
    guard run.signalCount == 0 else { return }
    checkExitCode(of: program, allowed: allowedExitCodes(ofWait: program), quotesLastError: true)
    guard program.hasSucceeded || program.exitCode == ExitCode.tasksFailed else { return }
    let queues = activeQueues(of: program.operands)
    let invisibleIDs = queues.flatMap { queue in
      isUnlisted(queue, for: program) ? queue.tasks : invisibleTasks(in: queue, for: program)
    }.map(\.id)
    for (task, place) in remainingTasks(of: program) {
      guard task.submitTime < program.startTime, !invisibleIDs.contains(task.id) else { continue }
      world.reportViolation("\(program.name) ends with \(program.exitCode), and task \(task.id) \(place)")
    }
  }

  /// Returns the tasks that contradict a wait's exit code of 0 or 1, each with a description of where it is.
  private func remainingTasks(of program: Program) -> [(task: TaskRecord, place: String)] {
    var remaining: [(task: TaskRecord, place: String)] = []
    let queues = activeQueues(of: program.operands)
    for queue in queues + (program.hasSucceeded ? failedQueues(of: program.operands) : []) {
      remaining += queue.ready.compactMap(\.task).map { ($0, "is ready in \(queue.name)") }
      for delivery in queue.unacked.values {
        if delivery.isHeldByReader, let task = delivery.message.task {
          remaining.append((task, "is held by a reader"))
        }
        // No count shows what another client holds without the readers' lock, unless it is a consumer.
        guard let holder = delivery.program, holder.isWorker, let task = delivery.message.task else {
          continue
        }
        // A worker no longer reports a task whose ack is on its way, which a latency spike can hold up for long.
        let isDone = task.runs.contains {
          $0.program === holder && $0.startTime >= delivery.deliveryTime && $0.isCertainSuccess
        }
        if isDone, holder.spikeEndTime > delivery.deliveryTime, !holder.publishesOutput { continue }
        remaining.append((task, "is held by \(holder.name)"))
      }
    }
    for task in player.ledger.inOrder {
      let run = task.runs.first { run in run.result == nil && queues.contains(where: run.program.consumes) }
      if let run { remaining.append((task, "runs in \(run.program.name)")) }
    }
    return remaining.sorted { ($0.task.id, $0.place) < ($1.task.id, $1.place) }
  }

  private func allowedExitCodes(ofWait program: Program) -> Set<Int32> {
    var allowed: Set<Int32> = [ExitCode.ok]
    // `retry` may have taken the parked tasks after the wait's last count.
    let hasParkedTasks = failedQueues(of: program.operands).contains {
      !$0.tasks.isEmpty || $0.lastRemovalTime > program.startTime
    }
    if hasParkedTasks { allowed.insert(ExitCode.tasksFailed) }
    let hasTimedOut = program.time(of: "--timeout").map { world.now - program.startTime >= $0 } ?? false
    // A worker's control queue can be held up by a queue that does not respond, or lost with an internal error.
    let mayBeStuck = player.story.disruptsQueue || player.story.deletesQueue
    let hasStuckWorker =
      mayBeStuck && activeQueues(of: program.operands).contains { !silentWorkers(of: $0).isEmpty }
    if hasTimedOut || hasSilentWorker(during: program) || hasStuckWorker || hasOutage {
      allowed.insert(ExitCode.temporaryFailure)
    }
    let wasQueueMissing = program.operands.contains {
      (player.broker.queues[$0]?.creationTime ?? .never) > program.startTime
    }
    if wasQueueMissing { allowed.insert(ExitCode.configuration) }
    // A wait does not retry its first connection.
    if hasOutage { allowed.insert(ExitCode.unavailable) }
    return allowed
  }

  /// Returns whether a worker with `--no-control` has run at some time of a wait.
  private func hasSilentWorker(during wait: Program) -> Bool {
    player.programs.contains { $0.program.has("--no-control") && $0.program.endTime > wait.startTime }
  }

  /// Checks that a wait has not gone on for long after its last task, or beyond its `--timeout`.
  private func checkDuration(ofWait program: Program) {
    if let timeout = program.time(of: "--timeout"), !player.hasFaults,
      world.now - program.startTime > timeout + .seconds(1)
    {
      world.reportViolation("\(program.name) runs beyond its --timeout of \(timeout.text) s")
    }
    guard let idleTime = idleTime(ofWait: program) else { return }
    var limit = player.hasFaults ? Self.maxTimeAfterFault : Self.maxTimeAfterLastTask
    limit = limit + maxTime(ofPackets: Self.packetsOfSearches)
    // A latency spike during that measurement lengthens every count.
    limit = limit + Time(nanoseconds: Self.roundTripsOfCounts * maxTime(ofPackets: 0).nanoseconds)
    if hasSilentWorker(during: program) { limit = limit + Self.maxSilence }
    let hasRetryQueues = activeQueues(of: program.operands).contains { !program.operands.contains($0.name) }
    let mayHideRetries = hasRetryQueues && (hasOutage || player.story.disruptsQueue)
    if mayHideRetries { limit = limit + Self.maxTimeForHiddenRetries }
    if idleTime > limit, !player.broker.isSlow {
      world.reportViolation("\(program.name) still waits \(idleTime.text) s after the last task")
    }
  }

  /// Returns for how long nothing has happened that a wait must wait for; nil if a task is left.
  private func idleTime(ofWait program: Program) -> Time? {
    let queues = activeQueues(of: program.operands)
    guard queues.allSatisfy(\.isDrained) else { return nil }
    var times = [program.startTime] + queues.map(\.lastRemovalTime)
    times += queues.filter { $0.readingEndTime > .zero }.map { $0.readingEndTime + Self.maxPauseForReader }
    times += player.ledger.inOrder.flatMap(\.runs).map(\.endTime)
    // A new worker, and a program that moves or reads tasks, are consumers that do not reply.
    for other in player.programs.map(\.program) {
      if other.isWorker { times.append(other.startTime + Self.controlDelay) }
      if other.movesTasks || other.subcommand == "peek" { times.append(other.endTime) }
    }
    for event in player.story.events where event.action.isFault && event.time <= world.now {
      times.append(event.time + event.action.duration)
    }
    return times.max().flatMap { $0 < world.now ? world.now - $0 : nil }
  }

  // MARK: publish --wait

  /// Checks that the exit code of `publish --wait` agrees with the results of its tasks.
  func checkWaitingPublisher(_ run: Player.ProgramRun) {
    let program = run.program
    guard let input = run.input, !program.wasKilled, run.signalCount == 0 else { return }
    let tasks = input.ids.compactMap { player.ledger.tasks[$0] }
    let undone = input.ids.filter { (player.ledger.tasks[$0]?.successCount ?? 0) == 0 }
    if program.hasSucceeded, let first = undone.first {
      world.reportViolation("\(program.name) ends with 0, and task \(first) is not done")
    }
    guard player.hasFaults else {
      let mayFail = !undone.isEmpty || tasks.contains(where: isLateRetry)
      checkExitCode(of: program, allowed: mayFail ? [ExitCode.ok, ExitCode.tasksFailed] : [ExitCode.ok])
      checkRetriedTasks(tasks, of: program)
      return
    }
    var allowed = ExitCode.allowedWithFaults.union([ExitCode.partiallyPublished])
    if tasks.contains(where: mayHaveFailed) { allowed.insert(ExitCode.tasksFailed) }
    if player.story.events.allSatisfy({ !$0.action.isFault || $0.action.isKill }),
      !mayLoseCompletions(of: tasks)
    {
      allowed.formIntersection([ExitCode.ok, ExitCode.tasksFailed])
    }
    // A consumer timeout on the queue of completions ends the wait, while the tasks continue.
    if player.story.closesChannel(of: program) { allowed.insert(ExitCode.configuration) }
    checkExitCode(of: program, allowed: allowed, quotesLastError: true)
    checkCompletions(of: tasks, awaitedBy: program)
  }

  /// Returns whether a task was parked or dropped; a worker drops a task only after it has reported that.
  private func mayHaveFailed(_ task: TaskRecord) -> Bool {
    task.parkCount > 0 || task.lossReason != nil
      || task.runs.contains { $0.program.has("drop") && $0.result != nil && $0.result != .succeeded }
  }

  /// Returns whether `retry` has moved a task so recently that the publisher may not have heard of it.
  private func isLateRetry(_ task: TaskRecord) -> Bool {
    let delay =
      player.story.conditions.confirmTime.upperBound + maxTime(ofPackets: 2 * Self.packetsOfCompletion)
    return task.returnTime.map { world.now - $0 <= delay } ?? false
  }

  /// Checks that a publisher has waited for the parked tasks that `retry` has moved back to their queue.
  private func checkRetriedTasks(_ tasks: [TaskRecord], of program: Program) {
    for task in unendedTasks(among: tasks, of: program) where task.returnTime != nil && !isLateRetry(task) {
      // A worker acks a task only after it has reported the task's completion.
      let hasRunAgain = task.runs.last.map { $0.result != nil && $0.startTime >= task.submitTime } ?? false
      if !hasRunAgain {
        world.reportViolation("\(program.name) does not wait for the retried task \(task.id)")
      }
    }
  }

  /// Returns the tasks that are in a publisher's work queue or in its retry queues.
  private func unendedTasks(among tasks: [TaskRecord], of program: Program) -> [TaskRecord] {
    let ids = Set(activeQueues(of: [program.workQueue]).flatMap(\.tasks).map(\.id))
    return tasks.filter { ids.contains($0.id) }
  }

  /// Checks that a publisher neither reports a task as lost nor reaches its time limit although all tasks have ended.
  private func checkCompletions(of tasks: [TaskRecord], awaitedBy program: Program) {
    guard let line = program.errorLines.last, !mayLoseCompletions(of: tasks) else { return }
    let hasWaitedInVain = line.contains("not done after") && unendedTasks(among: tasks, of: program).isEmpty
    // AMQP cannot count the tasks that a client holds after `basic.get`, as the manual says.
    let mayBeBorrowed = player.story.borrowsTasks(forAtLeast: Self.minTimeBetweenCounts)
    let hasBlindSpot = activeQueues(of: [program.workQueue]).contains {
      !invisibleTasks(in: $0, for: program).isEmpty
    }
    let mayBeHidden = mayBeBorrowed || hasBlindSpot || hasStrandedCompletions(for: program)
    if hasWaitedInVain || (line.contains("lost: ") && !mayBeHidden) {
      world.reportViolation("\(program.name) has missed a completion: \(line)")
    }
  }

  /// Returns whether a task may have ended without a completion.
  ///
  /// The broker may have dropped the task. Or a worker has stopped waiting for the confirm of the completion, and has
  /// ended before it could send the completion again.
  private func mayLoseCompletions(of tasks: [TaskRecord]) -> Bool {
    let isDroppedByBroker = tasks.contains { $0.lossReason != nil && $0.lossReason != .dropped }
    if isDroppedByBroker || player.story.deletesQueue { return true }
    let maxConfirmTime = player.broker.maxCompletionStoreTime + maxTime(ofPackets: Self.packetsOfCompletion)
    let hasWorkerEnded = player.programs.contains { $0.isWorker && $0.program.hasEnded }
    return hasWorkerEnded && (hasOutage || maxConfirmTime > Self.maxConfirmWait)
  }
}
