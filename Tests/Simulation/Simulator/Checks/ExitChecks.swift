/// The rules for the exit code of a worker with `--drain` or `--count`, whose 0 must mean that the work is done.
extension Checks {
  /// How long a drain waits for a reader.
  private static let maxWaitForReader: Time = .seconds(30)
  /// How long before a drain's last `basic.cancel` a task may have arrived that the drain leaves behind.
  private static let maxTimeOfLateTask: Time = .seconds(1)
  /// How long a drain may take from its last look at a queue to its exit.
  private static let maxTimeAfterLastPoll: Time = .seconds(3)

  /// Returns the exit codes of a worker that has no failed tasks; call this at the worker's exit.
  func exitCodesWithoutFailures(of run: Player.ProgramRun) -> Set<Int32> {
    let program = run.program
    guard program.has("--drain") else { return [ExitCode.ok] }
    if mayHaveGivenUpOnReader(program) { return [ExitCode.ok, ExitCode.temporaryFailure] }
    guard !program.has("--wait-for-retries") else { return [ExitCode.ok] }
    let endsOnEmptyQueue = !program.has("--count", "--max-time", "--max-failures")
    let duty = retryDuty(of: program)
    if endsOnEmptyQueue, scheduledRetryCount(of: program) > 0 || duty == .certain {
      return [ExitCode.temporaryFailure]
    }
    // A worker does not learn that another worker has run its retry.
    let hasUnfinishedTask = player.ledger.inOrder.contains { task in
      task.runs.last { $0.program === program }.map { $0.result != .succeeded && $0.result != .parked }
        ?? false
    }
    return hasUnfinishedTask || duty != .none ? [ExitCode.ok, ExitCode.temporaryFailure] : [ExitCode.ok]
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
      let hasOldRetry = retryQueues.flatMap(\.ready).contains {
        $0.waitingSince + Self.maxTimeOfLateTask < min(cancelTime, program.lastListReadTime ?? cancelTime)
      }
      let mayHaveConsumer =
        !queue.reportedConsumers.isEmpty || queue.lastRemovalTime > cancelTime
        || queue.lastConsumerEndTimes.contains {
          $0.key != ObjectIdentifier(program) && $0.value >= cancelTime
        }
      return hasOldRetry && !mayHaveConsumer ? .certain : .possible
    }
    return duties.max() ?? .none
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
