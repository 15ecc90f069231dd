internal import WorkQueue

/// Turns the findings of a worker into its exit code and its last lines; it does no I/O.
///
/// Failed tasks matter only if the run is bounded, as by `--drain`, or has reached `--max-failures`.
struct RunVerdict {
  let findings: RunFindings
  let options: Worker.Options
  let settings: Settings
  /// Whether a person reads stderr; cron would mail a note after every run without tasks.
  let isAtTerminal: Bool

  private var counts: TaskCounts { findings.counts }
  private var limits: RunLimits { options.limits }
  private var hasReachedLimit: Bool { findings.reason == .limitReached }
  private var isEmptyRun: Bool { counts == TaskCounts() }

  /// The exit code and its line; nil if the run counts as a success.
  ///
  /// Failed tasks (1) come before work that is left (75), because a script that repeats the run would not learn of them.
  var failure: Failure? {
    let failuresByPrecedence: [Failure?] = [
      failureOfCommand, failureOfTasks, failureForAbandonedTasks, failureForOverdueRetries, failureOfOutput,
      failureOfCount, failureForMissingRetries, failureForOwnRetries, failureForOtherRetries,
    ]
    return failuresByPrecedence.compactMap(\.self).first
  }

  /// The lines that say what a drain leaves, because the exit code 0 looks like finished work.
  var notes: [String] {
    guard limits.drains, hasReachedLimit else { return [] }
    var notes: [String] = findings.ending == .timeUp ? notesOnTimeUp : notesOnRetries
    notes += findings.queuesWithOldConnection.map {
      "tasks may be left: \(Self.describeOldConnection(to: $0))"
    }
    if findings.missingRetryCount > 0, failureForMissingRetries == nil {
      notes.append(HiddenRetries.phrase(forMissing: findings.missingRetryCount))
    }
    return notes
  }

  /// The line that `--quiet` must not hide, for a run whose exit code does not say that no task is left.
  var warning: String? { limits.stopsWhenIdle || failureOfTasks != nil ? nil : messageOnAbandonedTasks }

  // MARK: Failures

  private var failureOfCommand: Failure? {
    switch findings.reason {
    case .unreplacedField(let placeholder):
      WorkerRefusal.failure(forUnreplaced: placeholder, settings: settings)
    case .stdinUnread:
      Failure(.usage, message: CommandAdvice(settings).reasonForStopAtUnreadTask)
    case .unrunnable(let cause, let isTemporary):
      Failure(isTemporary ? .temporaryFailure : .configuration, message: "\(cause); its task is requeued")
    case .tooManyFailures(let taskCount):
      Failure(
        .temporaryFailure,
        message: "\(taskCount) tasks failed in a row (--pause-after); waiting tasks stay in the queue")
    case .signal, .limitReached, .countTimedOut, .failure: nil
    }
  }

  private var failureOfTasks: Failure? {
    let hasReachedMaxFailures = options.maxFailures.map { counts.failedAttempts >= $0 } ?? false
    guard limits.isBounded || hasReachedMaxFailures else { return nil }
    if !counts.vanishedByQueue.isEmpty {
      var messages = counts.vanishedByQueue.sorted { $0.key < $1.key }
        .map {
          "\($0.value > 0 ? NumberFormat.taskCount($0.value) : "tasks") may be lost with queue '\($0.key)'"
        }
      if let summary = counts.failureSummary { messages.append(summary) }
      return Failure(.tasksFailed, message: messages.joined(separator: "; "))
    }
    let failsOnRetry = settings.work.failsOnRetry || hasReachedMaxFailures
    let failures = counts.failurePhrases(options: options, failsOnRetry: failsOnRetry).joined(separator: ", ")
    if hasReachedMaxFailures {
      let cause = "\(counts.failedAttempts) attempts failed (--max-failures)"
      return Failure(.tasksFailed, message: failures.isEmpty ? cause : "\(cause); \(failures)")
    }
    guard !failures.isEmpty else { return nil }
    return Failure(
      .tasksFailed, message: counts.failureSummary.map { "\($0); \(failures)" } ?? "tasks failed: \(failures)"
    )
  }

  private var messageOnAbandonedTasks: String? {
    let count: Int = counts.abandonedBeforeRunCount
    guard hasReachedLimit, count > 0 else { return nil }
    return
      "requeued \(NumberFormat.taskCount(count)) without a run: a redelivered task needed a copy first, which the "
      + "broker did not confirm in time (check its disk space and memory)"
  }

  private var failureForAbandonedTasks: Failure? {
    limits.stopsWhenIdle ? messageOnAbandonedTasks.map { Failure(.tasksFailed, message: $0) } : nil
  }

  /// With `--fail-on-retry`, a limit such as `--max-time` has left a due retry behind the backlog.
  private var failureForOverdueRetries: Failure? {
    let count: Int = findings.overdueRetries.values.reduce(0, +)
    guard hasReachedLimit, settings.work.failsOnRetry, count > 0 else { return nil }
    let retries: String = count == 1 ? "its retry" : "their retries"
    let cause: String = findings.overdueCountError.map { ": \($0)" } ?? ""
    return Failure(
      .tasksFailed,
      message: "\(NumberFormat.taskCount(count)) failed, and \(retries) may still be waiting\(cause)")
  }

  /// A file has lost output after a stall, when its tasks were acked and could no longer be parked.
  private var failureOfOutput: Failure? {
    let count: Int = counts.incompleteFileCount
    guard limits.isBounded, count > 0 else { return nil }
    let subject: String = count == 1 ? "1 file of --output-dir is" : "\(count) files of --output-dir are"
    return Failure(.cannotCreate, message: "\(subject) incomplete after a stall, although the tasks are done")
  }

  // MARK: What a drain leaves

  /// Tasks may be in a place that the drain's counts do not show.
  private var failureOfCount: Failure? {
    var causes: [String] = findings.placesOfStrandedTasks
    if case .countTimedOut(let obstacle) = findings.reason { causes.append(Self.describe(obstacle)) }
    guard !causes.isEmpty else { return nil }
    return Failure(.temporaryFailure, message: "tasks may be left: \(causes.joined(separator: "; "))")
  }

  private static func describe(_ obstacle: DrainObstacle) -> String {
    let duration: String = ReadingLock.timeout.formatted
    return switch obstacle {
    // RabbitMQ with Khepri keeps the exclusive queues of a dead node.
    case .reader(let queue):
      "another command has been reading '\(queue)' for \(duration), or was reading it through a node that is down "
        + "(try again when the command has ended, or the node is back)"
    case .noAnswer(let error):
      "they could not be counted for \(duration): \(error.fullDescription) (try again later)"
    case .oldConnection(let queue):
      "\(describeOldConnection(to: queue)) after \(DrainObstacle.oldConnectionTimeout.formatted) "
        + "(try again when the broker has closed it, or its node is back)"
    }
  }

  private static func describeOldConnection(to queue: String) -> String {
    "the broker still seems to have this worker's old connection to '\(queue)'"
  }

  /// Whether a retry that is left fails the run; with `--wait-for-retries`, only a limit of the user's leaves one.
  private var answersForRetries: Bool { hasReachedLimit && limits.drains && !limits.waitsForRetries }

  private var failureForMissingRetries: Failure? {
    let isWaitOver: Bool = findings.ending == .emptyQueues || (answersForRetries && findings.hasRunOutOfTasks)
    guard hasReachedLimit, findings.missingRetryCount > 0, isWaitOver || settings.work.failsOnRetry else {
      return nil
    }
    let remedy: String =
      limits.waitsForRetries
      ? " (try again later; a retry that was purged or has expired is gone)" : retryRemedy
    return Failure(
      settings.work.failsOnRetry ? .tasksFailed : .temporaryFailure,
      message: HiddenRetries.phrase(forMissing: findings.missingRetryCount) + remedy)
  }

  private var failureForOwnRetries: Failure? {
    let count: Int = counts.scheduledRetryCount + findings.brokerRetryCount
    guard answersForRetries, findings.hasRunOutOfTasks, count > 0 else { return nil }
    let tasks: String = "\(NumberFormat.taskCount(count)) failed, and \(count == 1 ? "is" : "are")"
    let message: String =
      options.retryPolicy.retriesByBroker
      ? "\(tasks) left to the broker for a retry" : "\(tasks) scheduled for retry\(retryRemedy)"
    return Failure(.temporaryFailure, message: message)
  }

  /// The drain was the last consumer of a queue whose retries other runs have scheduled.
  private var failureForOtherRetries: Failure? {
    let phrases: [String] = findings.countedRetries.filter { !$0.hasOtherConsumer }.map {
      "\(NumberFormat.taskCount($0.count)) of '\($0.queue)' \($0.count == 1 ? "is" : "are") scheduled for retry"
    }
    guard answersForRetries, !phrases.isEmpty else { return nil }
    var failure: Failure = Failure(
      settings.work.failsOnRetry ? .tasksFailed : .temporaryFailure,
      message: "\(phrases.joined(separator: ", ")), and no other worker is consuming\(retryRemedy)")
    failure.obeysQuiet = isEmptyRun
    return failure
  }

  /// The advice on retries that are left, with a leading space.
  private var retryRemedy: String {
    // `--retry-by broker` cannot wait for retries.
    guard !options.retryPolicy.retriesByBroker else { return "" }
    // The idle timeout would end the wait for a later retry.
    let remedy: String =
      limits.idleTimeout == nil
      ? "add --wait-for-retries" : "use --wait-for-retries instead of --idle-timeout"
    return " (to run retries before the exit, \(remedy))"
  }

  // MARK: Notes

  private var notesOnTimeUp: [String] {
    let phrases: [String] =
      findings.queuesAtTimeUp?.flatMap(Self.describe) ?? ["an unknown number of tasks waiting"]
    return phrases.isEmpty
      ? [] : ["--max-time has ended the drain, with \(phrases.joined(separator: ", and "))"]
  }

  private static func describe(_ family: FamilySnapshot) -> [String] {
    let counts: [(count: Int, place: String)] = [
      (family.readyCount(of: .work), "waiting in '\(family.workQueue)'"),
      (family.readyCount(of: .retry), "of '\(family.workQueue)' scheduled for retry"),
    ]
    return counts.filter { $0.count > 0 }.map { "\(NumberFormat.taskCount($0.count)) \($0.place)" }
  }

  /// The retries that are left to other workers, or for which `--idle-timeout` has ended the wait.
  ///
  /// A run with tasks names those of other workers only with `--wait-for-retries`, whose summary would look complete.
  private var notesOnRetries: [String] {
    let namesAttendedRetries: Bool = isEmptyRun ? isAtTerminal : limits.waitsForRetries
    let namedRetries: [CountedRetries] = findings.countedRetries.filter {
      $0.hasOtherConsumer ? namesAttendedRetries : limits.waitsForRetries
    }
    return namedRetries.map { retries in
      let queue: String = retries.queue
      let command = settings.connection.suggestedCommand("retry", Quoted.queueArgument(queue), "--now")
      let tasks = NumberFormat.taskCount(retries.count)
      let subject = isEmptyRun ? "no task waits in '\(queue)', but \(tasks)" : "\(tasks) of '\(queue)'"
      return "\(subject) \(retries.count == 1 ? "is" : "are") "
        + "scheduled for retry (to make \(retries.count == 1 ? "it" : "them") due now: \(command))"
    }
  }
}
