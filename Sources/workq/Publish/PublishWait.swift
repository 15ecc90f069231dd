internal import AMQP
internal import SystemSupport
internal import WorkQueue

/// Waits until workers have completed all published tasks, and reports their results (`publish --wait`).
struct PublishWait {
  /// `AwaitedTasks` begins the reason of a failed task with one of these prefixes unless the task was parked.
  private static let unparkedReasonPrefixes: [String] = ["lost: ", "dropped: "]

  let settings: Settings
  let waiter: TaskWaiter
  private let startTime: Instant = .now

  private var output: OutputSettings { settings.output }
  private var console: Console { output.console }
  private var isBatch: Bool { settings.publish.input.isBatch }

  /// Waits for the completions, deletes the completion queue, and ends the process if a signal has stopped the wait.
  ///
  /// - Parameters:
  ///   - location: The brokers' addresses, for messages.
  ///   - publishFailure: The failure for the records that were not published, if any, which decides the exit code.
  /// - Returns: The failure with which the command exits, or nil if all records were published and all tasks are done.
  func waitForCompletions(at location: String, publishFailure: Failure?) -> Failure? {
    func combined(with waitFailure: Failure) -> Failure {
      guard let publishFailure else { return waitFailure }
      return Failure(publishFailure.status, message: "\(publishFailure.message); \(waitFailure.message)")
    }
    let deadline = settings.publish.completionWait.timeout.map { startTime + $0 } ?? .never
    do throws(AMQPError) {
      try waiter.wait(until: deadline) { event, tasks in report(event, tasks: tasks) }
    } catch {
      ProgressLine.remove()
      let cause = AMQPError(error.kind, operation: "wait for the tasks, which continue", detail: error.detail)
      return combined(with: Failure(cause, at: location))
    }
    waiter.deleteQueueAndClose()
    ProgressLine.remove()
    let tasks = waiter.tasks
    if let signal = Signals.stopSignal {
      let verb = tasks.pendingCount == 1 ? "continues" : "continue"
      let summary = "\(NumberFormat.taskCount(tasks.pendingCount)) \(verb) \(statusHint)"
      let prefix = publishFailure.map { "\($0.message); \(location)" } ?? location
      Publish.terminate(bySignal: signal, at: prefix, summary: summary, output: output)
    }
    if output.isJSON { console.print([.event: "ended", .tasks: tasks.count, .done: tasks.doneCount]) }
    let elapsed = (Instant.now - startTime).formatted
    guard tasks.doneCount < tasks.count else {
      if output.showsProgress {
        let subject = isBatch ? "all \(NumberFormat.taskCount(tasks.count)) are" : "the task is"
        console.info("\(subject) done, after \(elapsed)")
      }
      return publishFailure
    }
    var parts: [String] = []
    if tasks.failedCount > 0 { parts.append(failureSummary(of: tasks)) }
    if tasks.pendingCount > 0 {
      parts.append("\(NumberFormat.taskCount(tasks.pendingCount)) not done after \(elapsed) \(statusHint)")
    }
    // A task that counts as lost may have been done without a completion, so it is not a certain failure.
    let status = tasks.failedCount == waiter.lostCount ? ExitStatus.temporaryFailure : .tasksFailed
    return combined(with: Failure(status, message: "\(location): \(parts.joined(separator: "; "))"))
  }

  private var statusHint: String {
    "(to see how many are waiting: workq status \(Quoted.shellWord(waiter.workQueue)))"
  }

  /// Says which tasks have failed and why, and points to `workq failed` if any task was parked.
  private func failureSummary(of tasks: AwaitedTasks) -> String {
    var tally = PublishTally()
    for failure in tasks.failures {
      let error = AMQPError(.invalidMessage, operation: "work", detail: failure.reason)
      tally.recordFailure(recordNumber: failure.number, error: error)
    }
    let isAnyParked = tasks.failures.contains { failure in
      !Self.unparkedReasonPrefixes.contains(where: failure.reason.hasPrefix)
    }
    let queueOperand = waiter.involvesOtherQueues ? "" : " \(Quoted.shellWord(waiter.workQueue))"
    let hint = isAnyParked ? "; for details: workq failed\(queueOperand)" : ""
    guard isBatch else { return "the task has failed: \(tally.firstError?.detail ?? "")\(hint)" }
    let counts = "\(NumberFormat.grouped(tasks.failedCount)) of \(NumberFormat.taskCount(tasks.count))"
    return "\(counts) failed: \(tally.failureSummary)\(hint)"
  }

  private func report(_ event: TaskWaiter.Event, tasks: AwaitedTasks) {
    switch event {
    case .tick:
      if output.showsProgress {
        ProgressLine.draw(Self.progressText(for: tasks, elapsed: Instant.now - startTime))
      }
    case .completed(let completion):
      guard output.isJSON else { return }
      console.print([
        .event: completion.status.rawValue, .record: isBatch ? completion.taskNumber : nil,
        .error: completion.reason.isEmpty ? nil : completion.reason,
      ])
    case .disconnected(let error, let retryDelay):
      console.warning("\(error.fullDescription); trying again in \(retryDelay.formatted); the tasks continue")
    case .noWorker(let queue):
      console.warning(
        "'\(queue)' has no worker (to start one: workq work -q \(Quoted.shellWord(queue)) -- COMMAND)")
    case .nonReportingConsumers(let count, let queue):
      console.warning(
        "\(count == 1 ? "1 consumer" : "\(count) consumers") of '\(queue)' may not report finished tasks: "
          + "another program, or an earlier version of workq (to limit the wait, use --wait=DURATION)")
    case .lossCheckFailed(let error):
      console.warning("\(error.fullDescription); lost tasks would not be noticed")
    }
  }

  /// Returns the text of the progress line, such as "1,204 done, 3 failed, 793 left, about 12 s".
  static func progressText(for tasks: AwaitedTasks, elapsed: Duration) -> String {
    var parts = ["\(NumberFormat.grouped(tasks.doneCount)) done"]
    if tasks.failedCount > 0 { parts.append("\(NumberFormat.grouped(tasks.failedCount)) failed") }
    parts.append("\(NumberFormat.grouped(tasks.pendingCount)) left")
    let completedCount = tasks.count - tasks.pendingCount
    if completedCount > 0 {
      let remainingTime = elapsed * (Double(tasks.pendingCount) / Double(completedCount))
      parts.append("about \(remainingTime.formatted)")
    }
    return parts.joined(separator: ", ")
  }
}
