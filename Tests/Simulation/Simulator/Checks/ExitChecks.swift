/// The rules for the exit code of a worker with `--drain` or `--count`, whose 0 must mean that the work is done.
extension Checks {
  /// How long a drain waits for a reader.
  private static let maxWaitForReader: Time = .seconds(30)
  /// How long before a drain's last `basic.cancel` a task may have arrived that the drain leaves behind.
  private static let maxTimeOfLateTask: Time = .seconds(1)
  /// How long a drain may take from its last look at a queue to its exit.
  private static let maxTimeAfterLastPoll: Time = .seconds(3)
  /// A drain must have counted another consumer that was there for longer than this.
  private static let maxTimeOfUncountedConsumer: Time = .seconds(2)
  /// How much later than the broker a worker may take its retry for due, because it counts from the confirm.
  private static let maxDelayOfDueTime: Time = .seconds(2)

  /// Returns the exit codes of a worker that has no failed tasks; call this at the worker's exit.
  func exitCodesWithoutFailures(of run: Player.ProgramRun) -> Set<Int32> {
    let program = run.program
    guard program.has("--drain") else { return [ExitCode.ok] }
    if mayHaveGivenUpOnReader(program) { return [ExitCode.ok, ExitCode.temporaryFailure] }
    let mayMissRetry: Bool = unreturnedRetries(of: program).contains { mayCountAsLeft($0, by: program) }
    guard !program.has("--wait-for-retries") else {
      return mayMissRetry ? [ExitCode.ok, ExitCode.temporaryFailure] : [ExitCode.ok]
    }
    let endsOnEmptyQueue = !program.has("--count", "--max-time", "--max-failures")
    let duty = retryDuty(of: program)
    if endsOnEmptyQueue, scheduledRetryCount(of: program) > 0 || duty == .certain {
      return [ExitCode.temporaryFailure]
    }
    // A worker does not learn that another worker has run a task that it has left to the broker.
    let mayMissBrokerRetry: Bool =
      program.has("--retry-by")
      && player.ledger.inOrder.contains { task in
        task.runs.last { $0.program === program }.map { $0.result != .succeeded && $0.result != .parked }
          ?? false
      }
    return mayMissRetry || mayMissBrokerRetry || duty != .none
      ? [ExitCode.ok, ExitCode.temporaryFailure] : [ExitCode.ok]
  }

  /// Returns the retries that a worker has scheduled, and has not started since.
  private func unreturnedRetries(of program: Program) -> [Program.Retry] {
    program.lastRetries.filter { id, retry in
      player.ledger.tasks[id]?.runs.contains { $0.program === program && $0.startTime > retry.publishTime }
        != true
    }.map(\.value)
  }

  /// Returns whether a drain may take its own retry for left work, although another worker may have run that retry.
  ///
  /// It may if the retry is not due yet, or if the drain need not have counted any other consumer.
  private func mayCountAsLeft(_ retry: Program.Retry, by program: Program) -> Bool {
    let pollTime: Time = program.lastPollTimes[retry.workQueue] ?? world.now
    if retry.dueTime + Self.maxDelayOfDueTime > pollTime, !program.has("--wait-for-retries") { return true }
    let subscriptions = player.broker.queues[retry.workQueue]?.subscriptions ?? []
    let startTime: Time =
      subscriptions.first { $0.program == ObjectIdentifier(program) }?.startTime ?? pollTime
    return !subscriptions.contains {
      $0.program != ObjectIdentifier(program)
        && min($0.endTime, pollTime) - max($0.startTime, startTime) > Self.maxTimeOfUncountedConsumer
    }
  }

  /// Whether a drain answers for retries, whoever has scheduled them, because their queue has no other consumer.
  private enum RetryDuty: Comparable {
    case none
    /// Retries or consumers have come or gone since the drain cancelled its consumer.
    case possible
    case certain
  }

  private func retryDuty(of program: Program) -> RetryDuty {
    guard !program.has("--retry-by") else { return .none }
    let duties = player.broker.queuesInOrder.filter { program.consumes($0) }.map { queue -> RetryDuty in
      let cancelTime = program.lastPollTimes[queue.name] ?? program.startTime
      let retryQueues = retryQueues(of: queue)
      let mayHaveRetry = retryQueues.contains { !$0.tasks.isEmpty || $0.lastRemovalTime >= cancelTime }
      guard mayHaveRetry, !queue.consumers.contains(where: { $0.startTime < cancelTime }) else {
        return .none
      }
      let mayHaveConsumer =
        !queue.reportedConsumers.isEmpty || queue.lastRemovalTime > cancelTime
        || queue.subscriptions.contains {
          $0.program != ObjectIdentifier(program) && $0.endTime >= cancelTime
        }
      return hasOldRetry(of: queue, for: program, cancelTime: cancelTime) && !mayHaveConsumer
        ? .certain : .possible
    }
    return duties.max() ?? .none
  }

  /// Returns whether a retry has been waiting since well before a drain's last look for retries.
  private func hasOldRetry(of queue: BrokerQueue, for program: Program, cancelTime: Time) -> Bool {
    retryQueues(of: queue).flatMap(\.ready).contains {
      $0.waitingSince + Self.maxTimeOfLateTask < min(cancelTime, program.lastListReadTime ?? cancelTime)
    }
  }

  private func retryQueues(of queue: BrokerQueue) -> [BrokerQueue] {
    player.broker.queuesInOrder.filter { $0.name.hasPrefix("\(queue.name).retry.") }
  }

  /// Returns the number of tasks that wait for a retry after a run in a worker.
  private func scheduledRetryCount(of program: Program) -> Int {
    let messages = player.broker.queuesInOrder.flatMap { $0.name.contains(".retry.") ? $0.ready : $0.delayed }
    return messages.count { $0.task?.runs.last?.program === program }
  }

  private func mayHaveGivenUpOnReader(_ program: Program) -> Bool {
    world.now - program.startTime >= Self.maxWaitForReader
      && player.broker.queuesInOrder.contains {
        (program.consumes($0) || $0.name.contains(".retry."))
          && $0.readingEndTime + Self.maxTimeOfLateTask > world.now
      }
  }

  /// Checks that a worker has handled as many tasks as `--count` says, or fewer if it had another reason to exit.
  func checkCount(_ run: Player.ProgramRun) {
    let program = run.program
    guard let limit = program.number(of: "--count"), !program.isBatchOrResident, !program.simulatesWork
    else { return }
    let taskCount = player.ledger.runs(of: program).count + program.unrunTaskCount
    let isCutShort = run.signalCount > 0 && !program.hasSucceeded
    let mayExitEarly = isCutShort || mayCancel || run.exitsByItself || program.has("--max-failures")
    if taskCount > limit || (taskCount < limit && !mayExitEarly) {
      world.reportViolation("\(program.name) ends after \(taskCount) tasks with a --count of \(limit)")
    }
  }

  /// Checks, also in a story with faults, that a drain does not exit with 0 beside work that no other consumer explains.
  ///
  /// This applies to each queue of which the drain has been the only consumer since its start.
  func checkLoneDrain(_ program: Program) {
    guard program.has("--drain"), program.hasSucceeded,
      !program.has("--count", "--idle-timeout", "--max-time")
    else { return }
    for queue in player.broker.queuesInOrder where program.consumes(queue) {
      guard isOnlyConsumer(program, of: queue) else { continue }
      checkCutConsumers(of: program, in: queue)
      let hiddenCount: Int = retryQueues(of: queue).flatMap(\.hidden).count {
        $0.task?.runs.last?.program === program
      }
      if hiddenCount > 0 {
        world.reportViolation("\(program.name) ends, and \(hiddenCount) of its retries are hidden")
      }
    }
  }

  private func isOnlyConsumer(_ program: Program, of queue: BrokerQueue) -> Bool {
    let endedPrograms: [ObjectIdentifier] = player.programs.map(\.program)
      .filter { $0.endTime < program.startTime }.map(ObjectIdentifier.init)
    let others = queue.subscriptions.filter { $0.program != ObjectIdentifier(program) }
    return others.allSatisfy { $0.endTime < program.startTime && endedPrograms.contains($0.program) }
      && queue.reportedConsumers.allSatisfy { $0.program === program }
  }

  /// Checks that a drain leaves no task and no retry to a consumer on one of its own lost connections.
  ///
  /// A classic queue does not count a consumer that was cancelled before the cut, so no drain can know of its tasks.
  private func checkCutConsumers(of program: Program, in queue: BrokerQueue) {
    let cutConsumers: [BrokerConsumer] = queue.reportedConsumers.filter(\.isCutOff)
    let heldCount: Int = queue.unacked.values.count { delivery in
      cutConsumers.contains { $0 === delivery.consumer }
    }
    if heldCount > 0 {
      world.reportViolation("\(program.name) ends, and its old connection holds \(heldCount) tasks")
    }
    // Without a `basic.cancel` on a later connection, the cut has come after the drain's decision.
    guard !cutConsumers.isEmpty, let cancelTime = program.lastPollTimes[queue.name] else { return }
    if hasOldRetry(of: queue, for: program, cancelTime: cancelTime) {
      world.reportViolation("\(program.name) ends, and leaves a retry to its old connection")
    }
  }

  /// Checks that a worker with `--drain` leaves only tasks that have just arrived or that others have just requeued.
  ///
  /// A task that a reader holds, or has returned, counts as waiting since before that reading. The time counts until the
  /// worker has cancelled its consumer, and the rest of its exit may take a few seconds.
  func checkDrain(_ run: Player.ProgramRun) {
    let program = run.program
    let isCutShort = run.signalCount > 0 || mayHaveGivenUpOnReader(program)
    guard program.has("--drain"), program.hasSucceeded || !isCutShort, !program.hasExitedForOutage,
      !program.has("--count", "--idle-timeout", "--max-time", "--max-failures")
    else { return }
    let missed = player.broker.queuesInOrder.filter { program.consumes($0) }.flatMap { queue in
      let pollTime = program.lastPollTimes[queue.name] ?? world.now
      // The counts of retries follow the cancel, and end with a count of the work queue.
      let hasRetryQueue = player.broker.queuesInOrder.contains {
        program.consumes($0) && !retryQueues(of: $0).isEmpty
      }
      let lookTime = hasRetryQueue ? max(pollTime, program.lastCountTimes[queue.name] ?? .zero) : pollTime
      if world.now - lookTime > Self.maxTimeAfterLastPoll {
        world.reportViolation(
          "\(program.name) ends \((world.now - lookTime).text) s after its last look at \(queue.name)")
      }
      let messages = queue.ready + queue.unacked.values.filter(\.isHeldByReader).map(\.message)
      return messages.filter {
        $0.waitingSince + Self.maxTimeOfLateTask < pollTime || $0.lastHolder === program
      }
    }
    if !missed.isEmpty { world.reportViolation("\(program.name) ends, and \(missed.count) tasks wait") }
    let retryCount = program.has("--wait-for-retries") ? scheduledRetryCount(of: program) : 0
    if retryCount > 0 {
      world.reportViolation("\(program.name) ends, and \(retryCount) of its tasks wait for a retry")
    } else if program.has("--wait-for-retries"), retryDuty(of: program) == .certain {
      world.reportViolation("\(program.name) ends, and leaves a retry to no other worker")
    }
  }
}
