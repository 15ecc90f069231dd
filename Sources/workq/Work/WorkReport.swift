internal import AMQP
internal import Glibc
internal import SystemSupport
internal import WorkQueue

/// Prints a worker's events.
///
/// The lines of RabbitMQ's tutorial go to stdout, and all other messages to stderr. `--json` prints the events as JSON
/// on stdout, and `--log json` replaces the messages on stderr with JSON.
struct WorkReport {
  private static let consoleBufferSize: Int = 65_536

  private let console: Console
  private let output: OutputSettings
  let options: Worker.Options
  /// Whether the worker has no command, which is stored because reading `options.command` for each task would copy it.
  private let isSimulated: Bool
  /// The result lines that are held back to be merged; nil unless tasks run in batches.
  private let batchResults: BatchResultGrouper?
  private let capturedOutput: CapturedOutput = CapturedOutput()
  private let lossReport: LossReport = LossReport()

  init(output: OutputSettings, options: Worker.Options) {
    self.output = output
    self.options = options
    isSimulated = options.command == nil
    console = output.console.buffered(capacity: Self.consoleBufferSize).survivingReaderDuringStop()
    batchResults = if case .batch = options.command?.mode { BatchResultGrouper() } else { nil }
  }

  /// Whether output was dropped during a stop, because stdout had lost its reader.
  var hasDroppedOutput: Bool { console.stdoutErrorNumber != nil }

  func report(_ event: WorkerEvent) {
    switch event {
    case .attemptEnded(let task, let result):
      // A command that writes to workq's stdout itself may have failed only because the reader of stdout is gone.
      if result.decision != .ack, options.command?.outputMode == .passthrough {
        console.exitIfStdoutIsBroken()
      }
      let isOutputLost: Bool = if case .outputLost = result.runResult { true } else { false }
      if isOutputLost || (hasDroppedOutput && task.hasStarted) {
        lossReport.takeBrokenStdoutWarning(requeuesTasks: options.acksAfterRun).map(console.alwaysWarn)
      }
    case .longTask, .deferredResult, .parkedLate, .parkingPostponed:
      break
    default:
      // Any other event means that no more lines about the tasks of a batch follow at once.
      if let batchResults { batchResults.takeLines().forEach(printResultLine) }
    }
    switch event {
    case .flushPoint: console.flush()
    case .output(let stream, let bytes): handleCommandOutput(bytes, stream: stream)
    case .batchFailed(let taskCount, let runResult):
      // A worker that is stopping requeues the tasks instead of splitting the batch.
      console.warning(
        "a batch of \(NumberFormat.taskCount(taskCount)) failed: \(runResult.description); "
          + "its tasks may run again, and repeat their output")
    case .batchSplit(let tasks): capturedOutput.stash(forSplitBatch: tasks)
    case .stdinUnread:
      console.terminalNote(
        "the command may have ignored its task, which is on stdin (to pass it as an argument, use --argument)"
      )
    case .emptyOutput(let nextQueue):
      console.terminalNote(
        "the command printed nothing, so '\(nextQueue)' gets an empty task (--then publishes only what is printed)"
      )
    default: log(event)
    }
  }

  /// Prints an event in each of the formats that the options select.
  private func log(_ event: WorkerEvent) {
    if output.isJSON, var object = jsonObject(for: event) {
      if case .attemptEnded(let task, let result) = event {
        // If the reader leaves after this decision, only an exit prevents the ack of a task that the log lacks.
        if result.decision == .ack, options.acksAfterRun { console.requireNextLine() }
        Self.addBody(task.delivery.message.body, to: &object)
        // A task whose command was not started has no output.
        if task.hasStarted {
          capturedOutput.restoreStashed(for: task)
          capturedOutput.move(to: &object)
        }
      }
      console.print(object)
    }
    let urgentMessage = lossReport.record(event) ?? suspensionText(for: event)
    if output.logsJSON {
      let isLogged = !console.isQuiet || urgentMessage != nil
      if isLogged, let object = jsonObject(for: event) { console.logJSON(object) }
    }
    if isSimulated { reportTutorial(event) }
    if !output.logsJSON {
      if let urgentMessage { console.alwaysWarn(urgentMessage) } else { reportText(event) }
    }
    switch event {
    // These lines stay in the buffer until the next `flushPoint` at the latest, because many may come at once.
    case .attemptStarted, .attemptEnded, .deferredResult, .parkedLate: break
    default: console.flush()
    }
  }

  private func handleCommandOutput(_ bytes: ArraySlice<UInt8>, stream: OutputStream) {
    switch (options.command?.outputMode, options.command?.mode) {
    case (.captured, _):
      capturedOutput.append(bytes, stream: stream)
      if stream == .stderr { console.relay(bytes, to: .stderr) }
    // A resident command's output belongs to no task's event, and stdout is reserved for JSON.
    case (.tagged, .resident) where output.isJSON: console.relay(bytes, to: .stderr)
    default: console.relay(bytes, to: stream)
    }
  }

  /// Prints the lines of the worker in RabbitMQ's tutorial, which are the only messages that go to stdout.
  private func reportTutorial(_ event: WorkerEvent) {
    guard !output.isJSON, !console.isQuiet else { return }
    switch event {
    case .consuming: console.print(" [*] Waiting for messages. To exit press CTRL+C")
    case .attemptStarted(let task): console.print(" [x] Received \(Quoted.bytes(task.delivery.message.body))")
    case .attemptEnded(_, let result) where result.runResult == .simulated: console.print(" [x] Done")
    default: break
    }
  }

  /// Prints the message for an event on stderr.
  private func reportText(_ event: WorkerEvent) {
    switch event {
    case .consuming(let serverVersion, let address):
      console.debug(
        "connected to \(serverVersion) at \(address.location), consuming \(options.quotedQueueNames)")
      if !isSimulated && !options.limits.isBounded {
        // The message names the working directory, because tasks may be paths that are relative to another directory.
        let directory = FilePath.currentDirectory.map { " in \($0)" } ?? ""
        let hint = Console.interruptHint("to exit")
        console.info("waiting for tasks from \(options.quotedQueueNames)\(directory)\(hint)")
      }
    case .attemptStarted(let task) where !isSimulated: console.debug(startText(for: task))
    case .attemptStarted(let task):
      if task.history.wasDeliveredBefore { console.debug("the next task is redelivered") }
    case .attemptEnded(let task, let result):
      if !result.isReportDeferred { reportResult(of: task, result: result) }
    case .deferredResult(let result): reportResult(of: result.task, result: result)
    case .parkedLate(let task):
      report(ResultMessage(text: "parked in '\(task.queue.failedQueue)'", isProblem: true), about: task)
    case .longTask(let task, let runTime):
      let text = "still running after \(runTime.formatted) (to limit the time of a task, use --timeout)"
      report(ResultMessage(text: text, isProblem: true), about: task)
    case .reattached(let task, let hasEnded):
      let line = "\(task.title): redelivered; its result is kept, and the command is not started again"
      // If the attempt has ended, a warning has said that the task may run again, so this line must be as visible.
      if hasEnded { console.warning(line) } else { console.debug(line) }
    case .replaced(_, let starts):
      console.debug(
        "replaced a task with a copy at the queue's end"
          + (starts > 0 ? " (\(starts) of \(RedeliveryPolicy.maxRecordedStarts) unfinished starts)" : ""))
    case .controlUnavailable(let reason):
      console.debug("ps, cancel and pause do not reach this worker: \(reason)")
    case .creatingQueue(let queue, isAgain: false): console.debug("'\(queue)' does not exist: creating it")
    case .queueSetup(let event): event.report(to: console)
    case .awaitingRetries(let queue, let count):
      console.info(
        "waiting for \(NumberFormat.taskCount(count)) of '\(queue)' that another run has scheduled for retry")
    case .state(let state):
      console.alwaysWarn(
        "\(state.connectionSummary), consuming \(options.quotedQueueNames) for \(state.uptime.formatted): \(state.taskSummary)"
      )
      for task in state.oldestRunningTasks {
        console.alwaysWarn("\(task.title): running for \(task.elapsedTime.formatted)\(task.progressSuffix)")
      }
    case .stopping(let reason, let runningCount, let releasedCount):
      reportStopping(reason: reason, runningCount: runningCount, releasedCount: releasedCount)
    case .stopped(let state): reportSummary(counts: state.counts, uptime: state.uptime)
    default: if let text = warningText(for: event) { console.warning(text) }
    }
  }

  /// Returns a message that `--quiet` must not hide, because a task can run during a pause that misses its worker.
  private func suspensionText(for event: WorkerEvent) -> String? {
    switch event {
    case .controlSuspended(let queue, let reason, let isFinal):
      let end: String = isFinal ? "you restart the worker" : "the broker has recovered and the worker is idle"
      return "ps, cancel, pause and wait do not reach this worker of '\(queue)' until \(end): \(reason)"
    case .controlRestored(let queue, wasSuspended: true):
      return "ps, cancel, pause and wait reach this worker of '\(queue)' again"
    default: return nil
    }
  }

  // MARK: Results and stopping

  private func reportResult(of task: HeldTask, result: AttemptResult) {
    switch result.runResult {
    // One message about the shutdown covers all of these tasks.
    case .interrupted where isSimulated || !task.hasStarted: break
    case .simulated:
      if result.isOrphaned {
        console.warning("connection lost before the task was acknowledged; it may run again")
      }
    // The worker reports separately that the command cannot be run.
    case .unrunnable where !console.isVerbose: break
    default:
      let isProblem = result.decision != .ack || result.isOrphaned || task.ackState == .queueDeleted
      // Successes are only counted unless `--verbose` is given, because there may be thousands in a second.
      guard isProblem || console.isVerbose else { return }
      report(ResultMessage(text: resultText(for: result), isProblem: isProblem), about: task)
    }
  }

  /// Prints a line about a task, or keeps it to be merged with the equal lines about the other tasks of a batch.
  private func report(_ message: ResultMessage, about task: HeldTask) {
    if let batchResults {
      batchResults.add(message, of: task)
    } else {
      printResultLine(message.prefixed(withTitle: message.title(for: task)))
    }
  }

  private func printResultLine(_ message: ResultMessage) {
    if message.isProblem { console.warning(message.text) } else { console.debug(message.text) }
  }

  private func reportStopping(reason: StopReason, runningCount: Int, releasedCount: Int) {
    var message = "stopping"
    if runningCount > 0 {
      let noun = runningCount == 1 ? "task" : "tasks"
      message += ": finishing \(runningCount) running \(noun)" + Console.interruptHint("again to stop now")
    }
    if releasedCount > 0 {
      message += "; requeued \(NumberFormat.taskCount(releasedCount)) that had not started"
    }
    switch reason {
    case .signal: console.warning(message)
    case .tooManyFailures, .countTimedOut, .unreplacedField, .stdinUnread, .unrunnable, .failure:
      // The reason is printed when the worker exits, so this message is needed only if it mentions tasks.
      if runningCount + releasedCount > 0 { console.warning(message) }
    case .limitReached: console.debug(message)
    }
  }

  private func reportSummary(counts: TaskCounts, uptime: Duration) {
    let summary = counts.summary(after: uptime)
    let isEmptyBoundedRun = options.limits.isBounded && counts.finishedCount + counts[.released] == 0
    if isSimulated || isEmptyBoundedRun {
      console.debug(summary)
    } else {
      console.info(summary)
    }
    // A bounded run reports its failures later, as the reason for its exit code.
    if !options.limits.isBounded, let failures = counts.failureSummary { console.alwaysWarn(failures) }
  }

  // MARK: Warnings

  /// Returns the text of an event that is printed as a warning; nil for other events.
  private func warningText(for event: WorkerEvent) -> String? {
    switch event {
    // Events of the connection and the queue.
    case .disconnected(let error, let runningCount, let unsentResultCount, let retryDelay):
      disconnectText(
        error: error, runningCount: runningCount, unsentResultCount: unsentResultCount, retryDelay: retryDelay
      )
    case .unreachable(let error, let retryDelay):
      "\(error.fullDescription)\(retryDelay.map { "; trying again in \($0.formatted)" } ?? "")"
    case .reconnected(let serverVersion, let address):
      "connected again to \(serverVersion) at \(address.location)"
    case .awaitingHiddenRetries: HiddenRetries.message(waitingFor: HiddenRetries.maxDuration)
    case .awaitingMissingRetries(let count):
      "\(HiddenRetries.phrase(forMissing: count)); waiting up to \(HiddenRetries.maxDurationAtFullQueue.formatted)"
    case .awaitingOldConnection(let queue):
      "waiting up to \(DrainObstacle.oldConnectionTimeout.formatted) for the broker to give up this worker's old "
        + "connection, which may hold tasks of '\(queue)'"
    case .awaitingReader(let queue):
      "waiting up to \(ReadingLock.timeout.formatted) for another command that reads '\(queue)'"
    case .sideJobRefused(let job, let error):
      "cannot \(Self.description(of: job)): \(error.detail); trying again"
    case .consumerCancelled(let queue):
      "consuming from '\(queue)' has ended: the queue was deleted or has moved to another node"
        // RabbitMQ 4.3 enforces the consumer timeout with `basic.cancel`.
        + (options.obeysConsumerTimeout ? ", or a task has reached the broker's consumer_timeout" : "")
    case .channelClosed(let error, let runningCount, nil):
      "the broker closed the channel: \(error.detail)\(redeliverySuffix(runningCount: runningCount))"
    case .channelClosed(_, let runningCount, let limit?):
      "a task was not acknowledged within the broker's consumer_timeout of \(limit.formatted)"
        + "\(redeliverySuffix(runningCount: runningCount)) (\(consumerTimeoutAdvice(limit: limit)))"
    case .creatingQueue(let queue, _):
      "'\(queue)' was deleted: creating it again (to wait for somebody else to do it, use --no-declare)"
    case .consumingResumed(let queue): "consuming from '\(queue)' again"
    case .unlimitedRequeues(let serverVersion):
      "with --max-attempts 0, a task can be requeued without limit, but \(serverVersion) drops or dead-letters it "
        + "after 20 returns to a quorum queue, or after its --delivery-limit; to prevent that, workq replaces "
        + "it with a copy at the queue's end after \(RedeliveryPolicy.suspiciousDeliveryCount) returns, which may be "
        + "too late for a limit below \(RedeliveryPolicy.lowestSafeDeliveryLimit)"
    case .retriesNotDelayed(let queue):
      "'\(queue)' returns failed tasks without a delay, so a task uses up its attempts at once (give the queue a "
        + "--retry-delay, or leave out --retry-by broker)"
    case .consumerTimeoutTooShort(let serverVersion, let required, let brokerDefault):
      "with this --timeout and --prefetch, a task can take \(required.formatted), but \(serverVersion) redelivers it "
        + "after its consumer_timeout, usually \(brokerDefault.formatted) (raise that in rabbitmq.conf, or with "
        + "workq declare --consumer-timeout)"
    case .closing(let timeout):
      "waiting up to \(timeout.formatted) for the broker to confirm the last results"
        + Console.interruptHint("again to stop now")
    // Events of tasks and their command.
    case .runsElsewhere(let task, let host):
      "\(TaskName.forLog(task.delivery.message.body)): running elsewhere (on \(Quoted.escaped(host))), so it is not started here"
    case .noLongerRunsElsewhere(let task):
      "\(TaskName.forLog(task.delivery.message.body)): no longer known to run elsewhere; it will start again"
    case .keeperLost(let task): "\(task.title): no worker keeps its redelivery any more; it may run again"
    case .possibleDuplicate(let task) where task.number > 0:
      "task \(task.number) may run twice: the original and a copy may both be queued"
    case .possibleDuplicate: "a task may run twice: the original and a copy may both be queued"
    case .replacementFailed(let task, let reason) where task.number > 0:
      "cannot replace task \(task.number) with a copy: \(reason); requeueing the original"
    case .replacementFailed(_, let reason):
      "cannot replace an often redelivered task with a copy: \(reason); using the original"
    case .outputUndeliverable(let task, let queue, let reason, _):
      LossReport.undeliveredOutputMessage(for: task, queue: queue, reason: reason)
    case .publishingDelayed(let error, let taskCount, let retryDelay):
      "cannot \(options.outputRouting == OutputRouting() ? "retry or park" : "reply to, retry or park") "
        + "\(NumberFormat.taskCount(taskCount)): the worker could not \(error.operation): \(error.detailWithRemedy); "
        + (options.acksAfterRun ? "the broker keeps the originals\(blockedJobSuffix); " : "")
        + "trying again in \(retryDelay.formatted)"
    case .loginRefused(let error, _, waitsForFile: true):
      "\(error.fullDescription); taking no new tasks until the login works again (update the file with the password)"
    case .loginRefused(let error, let runningCount, waitsForFile: false):
      "\(error.fullDescription); taking no new tasks, and exiting after \(runningCount) running "
        + "\(runningCount == 1 ? "task" : "tasks") unless the login works again"
    case .publishingResumed:
      options.outputRouting == OutputRouting()
        ? "failed tasks can be retried and parked again"
        : "replies can be sent again, and failed tasks retried and parked"
    case .publishingBlocked(let reason):
      "the broker blocks publishers (\(ResourceAlarm.description(of: reason))): failed tasks wait\(blockedJobSuffix)"
    case .publishingUnblocked: "the broker accepts failed tasks again"
    case .unpublishable(let task, let reason):
      "cannot retry or park task \(task.number): \(reason)\(blockedJobSuffix); "
        + (options.acksAfterRun ? "it is requeued when the worker exits" : "it is lost (--no-ack)")
        + (options.acksAfterRun && options.obeysConsumerTimeout
          ? ", or before the broker's consumer_timeout" : "")
    case .commandStopped(let task, SIGTTIN), .commandStopped(let task, SIGTTOU):
      "the command of task \(task.number) is suspended: it tried to use the terminal, which belongs to the "
        + "worker (set --timeout, or use a command that asks no questions)"
    case .commandStopped(let task, _):
      "the command of task \(task.number) was suspended by a signal (to continue it, send SIGCONT)"
    case .unstoppable(let process):
      switch process {
      case .foreign:
        "\(process.message); its task runs until the process exits (to limit that time, use: sudo timeout 1h COMMAND)"
      case .unkillable: "\(process.message); it keeps its job until it ends"
      }
    case .outputStalled(let path, isStalled: true):
      "'\(path)' stalls: until its file system responds, no task starts, and commands block if they write much"
    case .outputStalled(let path, isStalled: false): "'\(path)' no longer stalls"
    case .leftRunning(let pid): "process group \(pid) is still running; its task will also start again"
    case .resultOverdue(let task, let duration):
      "no result for task \(task.number) after \(duration.formatted): does the command write a line to "
        + "descriptor 3, and flush it?"
    case .residentExitedEarly(let reason, let retryDelay):
      "the command ended before its first result: \(reason); starting it again in \(retryDelay.formatted)"
    case .commandUnavailable(let reason, let retryDelay):
      "\(reason); its tasks stay in the queue; trying again in \(retryDelay.formatted)"
    case .commandAvailable: "the command can be run again"
    case .strayResultLine(let reason):
      "\(reason), although the command had no task (workq restarts it each time)"
    case .nearConsumerTimeout(let task, let limit):
      "task \(task.number) takes long: if the broker's consumer_timeout is \(limit.formatted), it will soon "
        + "redeliver the task (raise consumer_timeout, or set --timeout)"
    case .pausedAfterFailures(_, let delay, failedProbeCount: 1):
      "still failing: trying another task in \(delay.formatted) (if the task itself is bad, the command must exit "
        + "with 65, or such tasks keep this worker paused)"
    case .pausedAfterFailures(_, let delay, failedProbeCount: 2...):
      "still failing: trying another task in \(delay.formatted)"
    case .pausedAfterFailures(let failureCount, let delay, _):
      "\(NumberFormat.taskCount(failureCount)) failed in a row: pausing; trying one task in \(delay.formatted)"
    case .resumedAfterFailures: "the command works again: resuming"
    case .pausedByRequest(let queue, let pauser):
      "paused by 'workq pause'\(pauser.isEmpty ? "" : " (\(QueueWorkers.displayName(ofPauser: pauser)))"): "
        + "starting no tasks from '\(queue)'"
    case .resumedByRequest(let queue, isPauserLost: true):
      "lost contact with 'workq pause'; resuming '\(queue)'"
    case .resumedByRequest(let queue, _): "the pause is over; resuming '\(queue)'"
    case .pauseIgnored(let queue, let refusal):
      "cannot tell 'workq pause' that a task is running: \(refusal.detail); ignoring the pause, and resuming '\(queue)'"
    case .controlDelayed(_, let reason, let maxRetryDelay):
      "ps, cancel, pause and wait do not reach this worker: \(reason); trying again within \(maxRetryDelay.formatted)"
    case .controlRestored: "ps, cancel, pause and wait reach this worker now"
    case .gracePeriodOver(let runningCount):
      options.acksAfterRun
        ? "the grace period has ended: stopping and requeueing \(NumberFormat.taskCount(runningCount))"
        : "the grace period has ended: \(NumberFormat.taskCount(runningCount)) lost (--no-ack)"
    case .exitingNow(0): "stopped now"
    case .exitingNow(let runningCount):
      "stopped now: \(NumberFormat.taskCount(runningCount)) \(options.acksAfterRun ? "requeued" : "lost (--no-ack)")"
    default: nil
    }
  }

  /// Returns what a worker cannot do while the broker refuses the connection for a job.
  static func description(of job: SideJob) -> String {
    switch job {
    case .completions: "report finished tasks to 'publish --wait', which may count them as lost"
    case .controlReplies: "answer ps, cancel, pause and wait"
    case .registry: "add to the list of queues"
    }
  }

  /// The warning that an unacked task without a copy counts against the prefetch; see `ClogDetector`.
  private var blockedJobSuffix: String {
    options.acksAfterRun ? "; a job is blocked for each such task while other tasks run" : ""
  }

  /// Returns what to do after the broker has closed a channel at its consumer timeout of `limit`.
  private func consumerTimeoutAdvice(limit: Duration) -> String {
    if options.obeysConsumerTimeout {
      return "raise consumer_timeout in rabbitmq.conf, or set a shorter --timeout"
    }
    if limit < .seconds(60) { return "raise consumer_timeout to at least 1 min" }
    // The broker has checked the channel between a rollback and the next hold.
    return "this can happen beside very many short tasks, so give long tasks a queue of their own"
  }

  private func disconnectText(
    error: AMQPError, runningCount: Int, unsentResultCount: Int, retryDelay: Duration?
  ) -> String {
    var text = error.kind == .notFound ? "cannot \(error.operation)" : "connection lost"
    text += ": \(error.detail)\(redeliverySuffix(runningCount: runningCount))"
    if unsentResultCount > 0 {
      let tasks = NumberFormat.taskCount(unsentResultCount)
      text += "; the broker will redeliver \(tasks) whose results it did not get"
    }
    if let retryDelay {
      text += "; connecting again"
      if retryDelay > .zero { text += " in \(retryDelay.formatted)" }
    }
    return text
  }

  /// Returns a warning that running tasks will be redelivered; empty with `--no-ack`, because they are already acked.
  private func redeliverySuffix(runningCount: Int) -> String {
    switch options.acksAfterRun ? runningCount : 0 {
    case 0: ""
    case 1: "; 1 task is still running, and may also start on another worker"
    default: "; \(runningCount) tasks are still running, and may also start on other workers"
    }
  }
}
