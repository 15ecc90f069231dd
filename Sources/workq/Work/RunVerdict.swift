internal import SystemSupport
internal import WorkQueue

/// Decides whether a worker that has stopped in an orderly way has done what the user asked for.
///
/// Failed tasks matter only if the run is bounded, as by `--drain`, or has reached `--max-failures`.
struct RunVerdict {
  let reason: StopReason
  let counts: TaskCounts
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
    try throwIfDrainLeavesTasks()
  }

  private func throwIfCommandCannotWork() throws(Failure) {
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

  private func throwIfDrainLeavesTasks() throws(Failure) {
    if case .readerTimedOut(let queue) = reason {
      throw Failure(
        .temporaryFailure,
        message:
          "tasks may be left: another command has been reading '\(queue)' for \(ReadingLock.timeout.formatted) "
          + "(try again when it has ended)")
    }
    let count: Int = counts.leftRetryCount
    guard reason == .limitReached, options.limits.drains, !options.limits.waitsForRetries, count > 0 else {
      return
    }
    let tasks: String = "\(NumberFormat.taskCount(count)) failed, and \(count == 1 ? "is" : "are")"
    // The idle timeout would end the wait for a later retry.
    let remedy: String =
      options.limits.idleTimeout == nil
      ? "add --wait-for-retries" : "use --wait-for-retries instead of --idle-timeout"
    let message: String =
      options.retryPolicy.retriesByBroker
      ? "\(tasks) left to the broker for a retry"
      : "\(tasks) scheduled for retry (to run retries before the exit, \(remedy))"
    throw Failure(.temporaryFailure, message: message)
  }
}
