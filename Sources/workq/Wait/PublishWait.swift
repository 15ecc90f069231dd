internal import AMQP
internal import SystemSupport
internal import WorkQueue

/// Waits until workers have completed all published tasks, and reports their results (`publish --wait`).
struct PublishWait {
  /// How long the look for consumers may delay the exit after the time limit.
  private static let consumerCheckTimeout: Duration = .seconds(2)

  let waiter: TaskWaiter
  private let settings: Settings
  private let outbox: OutboxOptions
  private let eventReport: PublishWaitReport
  private let startTime: Instant = .now

  private var output: OutputSettings { settings.output }
  private var isBatch: Bool { settings.publish.input.isBatch }
  var deadline: Instant { settings.publish.completionWait.timeout.map { startTime + $0 } ?? .never }

  /// Creates the wait for the tasks of a queue, whose events go to `console` while the tasks are published, too.
  ///
  /// The result is nil without `--wait`.
  init?(settings: Settings, queue: String, outbox: OutboxOptions, console: Console) {
    guard settings.publish.completionWait != .disabled else { return nil }
    self.settings = settings
    self.outbox = outbox
    eventReport = PublishWaitReport(settings: settings, console: console, startTime: startTime)
    let retryTimeout = settings.publish.retryTimeout
    waiter = TaskWaiter(
      workQueue: queue, brokers: outbox.brokers, options: outbox.connectionOptions,
      retryTimeout: min(retryTimeout, settings.publish.completionWait.timeout ?? retryTimeout),
      report: eventReport.report)
  }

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
    do throws(AMQPError) {
      defer {
        waiter.deleteQueueAndClose()
        ProgressLine.remove()
      }
      try waiter.wait(until: deadline) {
        eventReport.console.stdoutErrorNumber != nil
      }
    } catch {
      let cause = error.with(operation: "wait for the tasks, which continue")
      return combined(with: Failure(cause, at: location))
    }
    let tasks = waiter.tasks
    if let signal = Signals.stopSignal {
      let verb = tasks.pendingCount == 1 ? "continues" : "continue"
      let summary = "\(NumberFormat.taskCount(tasks.pendingCount)) \(verb)\(waitHint)"
      let prefix = publishFailure.map { "\($0.message); \(location)" } ?? location
      Publish.terminate(bySignal: signal, at: prefix, summary: summary, output: output)
    }
    // Unlike the console of the events, this console ends the process if stdout has failed.
    if output.isJSON { output.console.print([.event: "ended", .tasks: tasks.count, .done: tasks.doneCount]) }
    let elapsed = (Instant.now - startTime).formatted
    guard tasks.doneCount < tasks.count else {
      if output.showsProgress {
        let subject = isBatch ? "all \(NumberFormat.taskCount(tasks.count)) are" : "the task is"
        output.console.info("\(subject) done, after \(elapsed)")
      }
      return publishFailure
    }
    var parts: [String] = []
    if tasks.failedCount > 0 { parts.append(failureSummary(of: tasks)) }
    if tasks.pendingCount > 0 { parts.append(pendingSummary(of: tasks, elapsed: elapsed)) }
    // A task that counts as lost may have been done without a completion, so it is not a certain failure.
    let hasCertainFailure = tasks.failures.contains { $0.status != .lost }
    let status: ExitStatus = hasCertainFailure ? .tasksFailed : .temporaryFailure
    return combined(with: Failure(status, message: "\(location): \(parts.joined(separator: "; "))"))
  }

  /// The advice how to continue the wait, with a space before it; empty if only an exchange knows the tasks' queues.
  ///
  /// The sentence names the queues, because a later step of `--then` is unknown until a task has reached it.
  private var waitHint: String {
    let queues = waiter.workQueues
    guard !queues.isEmpty else { return "" }
    let arguments = waiter.delays.map { "--delay \($0.optionValue)" } + [Quoted.queueOperands(queues)]
    let command = settings.connection.suggestedCommand("wait", arguments.joined(separator: " "))
    return " (to wait again for \(Quoted.names(queues)): \(command))"
  }

  private func pendingSummary(of tasks: AwaitedTasks, elapsed: String) -> String {
    let count = NumberFormat.taskCount(tasks.pendingCount)
    if let error = waiter.outageError {
      return "no result of \(count) after \(elapsed): \(error.fullDescription)\(waitHint)"
    }
    let queues = fetchQueuesWithoutConsumer()
    let cause =
      queues.isEmpty ? "" : ": \(Quoted.names(queues)) \(queues.count == 1 ? "has" : "have") no consumer"
    return "\(count) not done after \(elapsed)\(cause)\(waitHint)"
  }

  /// Returns the work queues of the pending tasks that have no consumer; an error only leaves queues out.
  private func fetchQueuesWithoutConsumer() -> [String] {
    var options = outbox.connectionOptions
    options.deadline = .after(Self.consumerCheckTimeout)
    var queues: [String] = []
    do throws(AMQPError) {
      var connector = ReconnectingConnection(
        brokers: outbox.brokers, startingAt: .lastReached, options: options, retryTimeout: .zero)
      var connection = try connector.open()
      defer { connection.close() }
      for queue in waiter.workQueues {
        guard let status = try connection.status(ofQueue: queue), status.consumerCount == 0 else { continue }
        // In a chain of `--then`, an empty queue is usually one that the tasks have left.
        guard status.readyCount > 0 || waiter.workQueues.count == 1 else { continue }
        // The broker does not count a worker that waits for its `--rate`, or is busy with another queue.
        let workers: QueueWorkers? = try settings.askWorkersIfPermitted(of: queue, on: &connection)
        guard !options.deadline.hasPassed else { break }
        if (workers?.servingCount ?? 0) == 0 { queues.append(queue) }
      }
    } catch {
      output.console.debug("cannot count the consumers: \(error.detail)")
    }
    return queues
  }

  /// Says which tasks have failed and why, and where the tasks are that it does not name.
  private func failureSummary(of tasks: AwaitedTasks) -> String {
    var tally = PublishTally()
    for failure in tasks.failures {
      let prefix = failure.status == .parked ? "" : "\(failure.status.rawValue): "
      let reason = FailureReason.withHint(failure.reason)
      let error = PublishError.taskFailed(reason: prefix + reason)
      tally.recordFailure(
        recordNumber: failure.taskNumber, error: error, taskName: quotedName(of: failure))
    }
    let namesAll = tally.namedCount == tasks.failedCount
    let hint = failureHint(for: tasks, namesAll: namesAll)
    guard isBatch else {
      return "the task has failed: \(namesAll ? tally.failureSummary : tally.firstError?.detail ?? "")\(hint)"
    }
    let counts = "\(NumberFormat.grouped(tasks.failedCount)) of \(NumberFormat.taskCount(tasks.count))"
    return "\(counts) failed: \(tally.failureSummary)\(hint)"
  }

  /// Returns the name of a failed task in quotation marks, after the record's number if the name is shortened.
  private func quotedName(of failure: AwaitedTasks.Failure) -> String? {
    guard let name = failure.bodyExcerpt.map(TaskName.forLog) else { return nil }
    return isBatch && TaskName.isShortened(name) ? "record \(failure.taskNumber) '\(name)'" : "'\(name)'"
  }

  /// Says where to find more about the parked and the dropped tasks, with a semicolon before each place.
  private func failureHint(for tasks: AwaitedTasks, namesAll: Bool) -> String {
    var hint = ""
    if !namesAll, tasks.failures.contains(where: { $0.status == .dropped }) {
      hint += "; the workers' logs name all dropped tasks"
    }
    if tasks.failures.contains(where: { $0.status == .parked }) {
      let queueOperand = waiter.involvesOtherQueues ? "" : Quoted.queueArgument(waiter.workQueue)
      let command = settings.connection.suggestedCommand("failed", queueOperand)
      hint += namesAll ? "; for details: \(command)" : "; to see all: \(command) --list"
    }
    return hint
  }
}
