internal import AMQP
internal import SystemSupport
internal import WorkQueue

/// Decides whether a worker that has stopped in an orderly way has done what the user asked for.
///
/// Failed tasks matter only if the run is bounded, as by `--drain`, or has reached `--max-failures`.
struct RunVerdict {
  let reason: StopReason
  let counts: TaskCounts
  let findings: DrainFindings
  let options: Worker.Options
  let settings: Settings

  /// Throws the `Failure` that determines the exit code, unless the run counts as a success.
  ///
  /// Failed tasks (1) come before work that is left (75), because a script that repeats the run would not learn of them.
  func throwUnlessSuccessful() throws(Failure) {
    try throwIfCommandCannotWork()
    try throwIfTasksFailed()
    if reason == .limitReached {
      try reportAbandonedTasks()
      try OverdueRetryCheck.throwIfRetryMayWait(counts: counts, settings: settings)
    }
    try throwIfOutputIsIncomplete()
    if case .countTimedOut(let obstacle) = reason { throw Self.failure(for: obstacle) }
    guard reason == .limitReached, options.limits.drains else { return }
    try StrandedTaskCheck.throwIfTasksAreAside(
      of: options.queues, registry: findings.registry, settings: settings)
    guard !options.limits.waitsForRetries else { return }
    try throwIfOwnRetriesAreLeft()
    try throwIfOtherRetriesAreLeft()
  }

  private func throwIfCommandCannotWork() throws(Failure) {
    if case .unreplacedField(let placeholder) = reason {
      throw WorkerRefusal.failure(forUnreplaced: placeholder, settings: settings)
    }
    if case .unrunnable(let cause, let isTemporary) = reason {
      throw Failure(
        isTemporary ? .temporaryFailure : .configuration, message: "\(cause); its task is requeued")
    }
    if case .tooManyFailures(let taskCount) = reason {
      throw Failure(
        .temporaryFailure,
        message: "\(taskCount) tasks failed in a row (--pause-after); waiting tasks stay in the queue")
    }
  }

  private func throwIfTasksFailed() throws(Failure) {
    let hasReachedMaxFailures = options.maxFailures.map { counts.failedAttempts >= $0 } ?? false
    guard options.limits.isBounded || hasReachedMaxFailures else { return }
    if !counts.vanishedByQueue.isEmpty {
      var messages = counts.vanishedByQueue.sorted { $0.key < $1.key }
        .map {
          "\($0.value > 0 ? NumberFormat.taskCount($0.value) : "tasks") may be lost with queue '\($0.key)'"
        }
      if let summary = counts.failureSummary { messages.append(summary) }
      throw Failure(.tasksFailed, message: messages.joined(separator: "; "))
    }
    let failsOnRetry = settings.work.failsOnRetry || hasReachedMaxFailures
    let failures = counts.failurePhrases(options: options, failsOnRetry: failsOnRetry).joined(separator: ", ")
    if hasReachedMaxFailures {
      let cause = "\(counts.failedAttempts) attempts failed (--max-failures)"
      throw Failure(.tasksFailed, message: failures.isEmpty ? cause : "\(cause); \(failures)")
    }
    guard !failures.isEmpty else { return }
    throw Failure(
      .tasksFailed, message: counts.failureSummary.map { "\($0); \(failures)" } ?? "tasks failed: \(failures)"
    )
  }

  /// Says that tasks were requeued without a run, and throws if the exit code 0 would mean that no task was left.
  private func reportAbandonedTasks() throws(Failure) {
    let count: Int = counts.abandonedBeforeRunCount
    guard count > 0 else { return }
    let message =
      "requeued \(NumberFormat.taskCount(count)) without a run: a redelivered task needed a copy first, which the "
      + "broker did not confirm in time (check its disk space and memory)"
    if options.limits.stopsWhenIdle { throw Failure(.tasksFailed, message: message) }
    settings.output.console.alwaysWarn(message)
  }

  /// Throws if a file has lost output after a stall, when its tasks were acked and could no longer be parked.
  private func throwIfOutputIsIncomplete() throws(Failure) {
    let count: Int = counts.incompleteFileCount
    guard options.limits.isBounded, count > 0 else { return }
    let subject: String = count == 1 ? "1 file of --output-dir is" : "\(count) files of --output-dir are"
    throw Failure(.cannotCreate, message: "\(subject) incomplete after a stall, although the tasks are done")
  }

  // MARK: What a drain leaves

  private static func failure(for obstacle: DrainObstacle) -> Failure {
    let duration: String = ReadingLock.timeout.formatted
    let cause: String =
      switch obstacle {
      // RabbitMQ with Khepri keeps the exclusive queues of a dead node.
      case .reader(let queue):
        "another command has been reading '\(queue)' for \(duration), or was reading it through a node that is down "
          + "(try again when the command has ended, or the node is back)"
      case .noAnswer(let error):
        "they could not be counted for \(duration): \(error.fullDescription) (try again later)"
      }
    return Failure(.temporaryFailure, message: "tasks may be left: \(cause)")
  }

  private func throwIfOwnRetriesAreLeft() throws(Failure) {
    let count: Int = counts.leftRetryCount
    guard count > 0 else { return }
    let tasks: String = "\(NumberFormat.taskCount(count)) failed, and \(count == 1 ? "is" : "are")"
    let message: String =
      options.retryPolicy.retriesByBroker
      ? "\(tasks) left to the broker for a retry" : "\(tasks) scheduled for retry\(retryRemedy)"
    throw Failure(.temporaryFailure, message: message)
  }

  /// Throws if the drain was the last consumer of a queue whose retries other runs have scheduled.
  private func throwIfOtherRetriesAreLeft() throws(Failure) {
    let phrases: [String] = findings.retries.filter { !$0.hasOtherConsumer }.map {
      "\(NumberFormat.taskCount($0.count)) of '\($0.queue)' \($0.count == 1 ? "is" : "are") scheduled for retry"
    }
    guard !phrases.isEmpty else { return }
    var failure: Failure = Failure(
      settings.work.failsOnRetry ? .tasksFailed : .temporaryFailure,
      message: "\(phrases.joined(separator: ", ")), and no other worker is consuming\(retryRemedy)")
    failure.obeysQuiet = counts == TaskCounts()
    throw failure
  }

  /// The advice on retries that are left, with a leading space.
  private var retryRemedy: String {
    // `--retry-by broker` cannot wait for retries.
    guard !options.retryPolicy.retriesByBroker else { return "" }
    // The idle timeout would end the wait for a later retry.
    let remedy: String =
      options.limits.idleTimeout == nil
      ? "add --wait-for-retries" : "use --wait-for-retries instead of --idle-timeout"
    return " (to run retries before the exit, \(remedy))"
  }
}
