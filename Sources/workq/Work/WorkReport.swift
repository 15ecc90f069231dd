internal import AMQP
internal import Glibc
internal import SystemSupport
internal import WorkQueue

/// Prints a worker's events: the tutorial's lines on stdout, the rest on stderr; or JSON on either.
struct WorkReport {
  private let console: Console
  private let output: OutputSettings
  let options: Worker.Options
  /// Stored, because a look at the command's options copies them, for each task.
  private let isSimulated: Bool
  /// nil when each task has a command of its own.
  private let batchResults: BatchResultGrouper?
  private let capturedOutput = CapturedOutput()
  private let lossReport: LossReport

  init(output: OutputSettings, options: Worker.Options) {
    (self.output, self.options, isSimulated) = (output, options, options.command == nil)
    console = output.console.buffered(capacity: 65_536)
    lossReport = LossReport(runsShellLines: options.command?.program == .shell)
    batchResults = if case .batch = options.command?.mode { BatchResultGrouper() } else { nil }
  }

  func report(_ event: WorkerEvent) {
    if case .attemptEnded(_, let end) = event {
      if end.decision != .ack, options.command?.outputMode == .passthrough { console.exitIfStdoutIsBroken() }
    } else {
      for end in batchResults?.takeLines() ?? [] { printResultLine(end) }
    }
    switch event {
    case .flushPoint: return console.flush()
    case .output(let stream, let bytes): return handleCommandOutput(bytes, stream: stream)
    case .batchSplit(let jobs): return capturedOutput.stash(forSplitBatch: jobs)
    case .stdinUnread:
      return console.terminalNote(
        "the command may have ignored its task, which is on stdin (to pass it as an argument, use --argument)"
      )
    case .emptyOutput(let next):
      return console.terminalNote(
        "the command printed nothing, so '\(next)' gets an empty task (--then publishes only what is printed)"
      )
    default: break
    }
    if output.isJSON, var object = jsonObject(for: event) {
      // One that was not started has none.
      if case .attemptEnded(let job, _) = event, job.hasStarted {
        capturedOutput.restoreStashed(for: job)
        capturedOutput.move(to: &object)
      }
      LegacyJSONNames.currentAndLegacyEvents(for: object).forEach(console.print)
    }
    let loss = lossReport.record(event)
    if output.logsJSON, !console.isQuiet || loss != nil, let object = jsonObject(for: event) {
      LegacyJSONNames.currentAndLegacyEvents(for: object).forEach(console.logJSON)
    }
    if isSimulated { reportTutorial(event) }
    if !output.logsJSON {
      if let loss { console.alwaysWarn(loss) } else { reportText(event) }
    }
    switch event {
    case .attemptStarted, .attemptEnded: break  // not flushed: many may come at once
    default: console.flush()
    }
  }

  private func handleCommandOutput(_ bytes: ArraySlice<UInt8>, stream: OutputStream) {
    switch (options.command?.outputMode, options.command?.mode) {
    case (.captured, _):
      capturedOutput.append(bytes, stream: stream)
      if stream == .stderr { console.relay(bytes, to: .stderr) }
    // A resident command's output belongs to no task.
    case (.tagged, .resident) where output.isJSON: console.relay(bytes, to: .stderr)
    default: console.relay(bytes, to: stream)
    }
  }

  /// The tutorial's own lines; nothing else is written to stdout.
  private func reportTutorial(_ event: WorkerEvent) {
    guard !output.isJSON, !console.isQuiet else { return }
    switch event {
    case .consuming: console.print(" [*] Waiting for messages. To exit press CTRL+C")
    case .attemptStarted(let job): console.print(" [x] Received \(Quoted.bytes(job.delivery.message.body))")
    case .attemptEnded(_, let end) where end.runResult == .simulated: console.print(" [x] Done")
    default: break
    }
  }

  private func reportText(_ event: WorkerEvent) {
    switch event {
    case .consuming(let broker, let address):
      console.debug("connected to \(broker) at \(address.location), consuming \(options.quotedQueueNames)")
      if !isSimulated && !options.limits.isBounded {
        // Tasks may be paths, which are right in another directory.
        let place = FilePath.currentDirectory.map { " in \($0)" } ?? ""
        console.info("waiting for tasks from \(options.quotedQueueNames)\(place); press Ctrl-C to exit")
      }
    case .attemptStarted(let job) where !isSimulated: console.debug(startText(for: job))
    case .attemptStarted(let job):
      if job.history.wasDeliveredBefore { console.debug("the next task is redelivered") }
    case .attemptEnded(let job, let end): reportResult(of: job, result: end)
    case .reattached(let job, let hasEnded):
      let line = "\(job.title): redelivered; its result is kept, and the command is not started again"
      // Its end was a warning.
      if hasEnded { console.warning(line) } else { console.debug(line) }
    case .replaced(_, let starts):
      console.debug(
        "replaced a task with a copy at the queue's end"
          + (starts > 0 ? " (\(starts) of \(DeliveryHistory.maxRecordedStarts) unfinished starts)" : ""))
    case .controlUnavailable(let reason):
      console.debug("ps, cancel and pause do not reach this worker: \(reason)")
    case .creatingQueue(let queue, isAgain: false): console.debug("'\(queue)' does not exist: creating it")
    case .queueSetup(let event): event.report(to: console)
    case .state(let state):
      console.alwaysWarn(
        "\(state.connectionSummary), consuming \(options.quotedQueueNames) for \(state.uptime.formatted): \(state.taskSummary)"
      )
      for task in state.oldestRunningTasks {
        console.alwaysWarn("\(task.title): running for \(task.elapsedTime.formatted)\(task.progressSuffix)")
      }
    case .stopping(let reason, let running, let released):
      reportStopping(reason: reason, runningCount: running, releasedCount: released)
    case .stopped(let state): reportSummary(counts: state.counts, uptime: state.uptime)
    default: if let problem = warningText(for: event) { console.warning(problem) }
    }
  }

  // MARK: Ends

  private func reportResult(of job: HeldTask, result end: AttemptResult) {
    switch end.runResult {
    case .interrupted where isSimulated || !job.hasStarted: break  // reported for all of them together
    case .simulated:
      if end.isOrphaned {
        console.warning("connection lost before the task was acknowledged; it may run again")
      }
    // The worker says that the command cannot be run.
    case .unrunnable where !console.isVerbose: break
    // Successes are counted: there may be thousands in a second.
    case _ where end.decision == .ack && !console.isVerbose && job.ackState.isResultEffective: break
    default:
      let line = (
        text: resultText(for: end), isProblem: end.decision != .ack || !job.ackState.isResultEffective
      )
      if let batch = batchResults { return batch.add(line, of: job) }
      printResultLine(("\(job.title): \(line.text)", line.isProblem))
    }
  }

  private func printResultLine(_ end: ResultMessage) {
    if end.isProblem { console.warning(end.text) } else { console.debug(end.text) }
  }

  private func reportStopping(reason: StopReason, runningCount running: Int, releasedCount released: Int) {
    let rest = released > 0 ? "; requeued \(NumberFormat.taskCount(released)) that had not started" : ""
    let tasks = "\(running) running \(running == 1 ? "task" : "tasks")"
    let last = running > 0 ? ": finishing \(tasks); press Ctrl-C again to stop now" : ""
    switch reason {
    case .signal: console.warning("stopping\(last)\(rest)")
    // The reason follows.
    case .tooManyFailures, .unrunnable, .failure:
      if running + released > 0 { console.warning("stopping\(last)\(rest)") }
    case .limitReached: console.debug("stopping\(last)\(rest)")
    }
  }

  private func reportSummary(counts tally: TaskCounts, uptime duration: Duration) {
    let summary = tally.summary(after: duration)
    if isSimulated || options.limits.isBounded && tally.finishedCount + tally[.released] == 0 {
      console.debug(summary)
    } else {
      console.info(summary)
    }
    // A bounded run reports it last, as the reason of its exit code.
    if !options.limits.isBounded, let failures = tally.failureSummary { console.alwaysWarn(failures) }
  }

  // MARK: Problems

  /// What a warning says of an event; nil for others.
  private func warningText(for event: WorkerEvent) -> String? {
    switch event {
    // The connection and the queue.
    case .disconnected(let error, let running, let results, let retry):
      disconnectText(error: error, runningCount: running, unackedResultCount: results, retryDelay: retry)
    case .unreachable(let error, let retry):
      "\(error.fullDescription)\(retry.map { "; trying again in \($0.formatted)" } ?? "")"
    case .reconnected(let broker, let address): "connected again to \(broker) at \(address.location)"
    case .consumerCancelled(let queue):
      "consuming from '\(queue)' has ended: the queue was deleted or has moved to another node"
    case .channelClosed(let error, let running, nil):
      "the broker closed the channel: \(error.detail)\(redeliverySuffix(runningCount: running))"
    case .channelClosed(_, let running, let limit?):
      "a task was not acknowledged within the broker's consumer_timeout of \(limit.formatted)"
        + "\(redeliverySuffix(runningCount: running)) (raise consumer_timeout in rabbitmq.conf, or set a shorter --timeout)"
    case .creatingQueue(let queue, _):
      "'\(queue)' was deleted: creating it again (to wait for somebody else to do it, use --no-declare)"
    case .consumingResumed(let queue): "consuming from '\(queue)' again"
    case .unlimitedRequeues(let broker):
      "with --max-attempts 0, a task can be requeued without limit, but \(broker) drops or dead-letters it "
        + "after 20 returns to a quorum queue, or after its --delivery-limit; to prevent that, workq replaces "
        + "it with a copy at the queue's end after 10 returns, which is too late for a lower limit"
    case .consumerTimeoutTooShort(let broker, let needed, let usual):
      "with this --timeout and --prefetch, a task can take \(needed.formatted), but \(broker) redelivers it "
        + "after its consumer_timeout, usually \(usual.formatted) (raise that in rabbitmq.conf, or with "
        + "workq declare --consumer-timeout)"
    case .closing(let timeout):
      "waiting up to \(timeout.formatted) for the broker to confirm the last results; press Ctrl-C again to "
        + "stop now"
    // Tasks and their command.
    case .possibleDuplicate(let job) where job.number > 0:
      "task \(job.number) may run twice: the original and a copy may both be queued"
    case .possibleDuplicate:
      "a task may run twice: the original and a copy may both be queued"
    case .replacementFailed(let job, let reason) where job.number > 0:
      "cannot replace task \(job.number) with a copy: \(reason); requeueing the original"
    case .replacementFailed(_, let reason):
      "cannot replace an often redelivered task with a copy: \(reason); using the original"
    case .outputUndeliverable(let job, let queue, let reason, _):
      LossReport.undeliveredOutputMessage(for: job, queue: queue, reason: reason)
    case .publishingDelayed(let error, let tasks, let retry):
      "cannot \(options.outputRouting == OutputRouting() ? "retry or park" : "reply to, retry or park") "
        + "\(NumberFormat.taskCount(tasks)): \(error.operation): \(error.detail); "
        + (options.acksAfterRun ? "the broker keeps the originals; " : "")
        + "trying again in \(retry.formatted)"
    case .publishingResumed:
      options.outputRouting == OutputRouting()
        ? "failed tasks can be retried and parked again"
        : "replies can be sent again, and failed tasks retried and parked"
    case .publishingBlocked(let reason):
      "the broker blocks publishers (\(ResourceAlarm.description(of: reason))): failed tasks wait"
    case .publishingUnblocked: "the broker accepts failed tasks again"
    case .unpublishable(let job, let reason):
      "cannot retry or park task \(job.number): \(reason); "
        + (options.acksAfterRun
          ? "it is requeued when the worker exits, or before the broker's consumer_timeout"
          : "it is lost (--no-ack)")
    case .commandStopped(let job, SIGTTIN), .commandStopped(let job, SIGTTOU):
      "the command of task \(job.number) is suspended: it tried to use the terminal, which belongs to the "
        + "worker (set --timeout, or use a command that asks no questions)"
    case .commandStopped(let job, _):
      "the command of task \(job.number) was suspended by a signal (to continue it, send SIGCONT)"
    case .unstoppable(let pid):
      "cannot stop a process in group \(pid): it belongs to another user; its task runs until the process "
        + "exits (to limit that time, use: sudo timeout 1h COMMAND)"
    case .leftRunning(let pid): "process group \(pid) is still running; its task will also start again"
    case .resultOverdue(let job, let time):
      "no result for task \(job.number) after \(time.formatted): does the command write a line to "
        + "descriptor 3, and flush it?"
    case .residentExitedEarly(let reason, let retry):
      "the command ended before its first result: \(reason); starting it again in \(retry.formatted)"
    case .commandUnavailable(let reason, let retry):
      "\(reason); its tasks stay in the queue; trying again in \(retry.formatted)"
    case .commandAvailable: "the command can be run again"
    case .strayResultLine(let complaint):
      "\(complaint), although the command had no task (workq restarts it each time)"
    case .nearConsumerTimeout(let job, let limit):
      "task \(job.number) takes long: if the broker's consumer_timeout is \(limit.formatted), it will soon "
        + "redeliver the task (raise consumer_timeout, or set --timeout)"
    case .pausedAfterFailures(_, let delay, isAgain: true):
      "still failing: trying another task in \(delay.formatted)"
    case .pausedAfterFailures(let failures, let delay, _):
      "\(NumberFormat.taskCount(failures)) failed in a row: pausing; trying one task in \(delay.formatted)"
    case .resumedAfterFailures: "the command works again: resuming"
    case .pausedByRequest(let queue, let process):
      "paused by 'workq pause'\(process.isEmpty ? "" : " (\(QueueWorkers.displayName(ofPauser: process)))"): "
        + "starting no tasks from '\(queue)'"
    case .resumedByRequest(let queue, isPauserLost: true):
      "lost contact with 'workq pause'; resuming '\(queue)'"
    case .resumedByRequest(let queue, _): "the pause is over; resuming '\(queue)'"
    case .gracePeriodOver(let running):
      options.acksAfterRun
        ? "the grace period has ended: stopping and requeueing \(NumberFormat.taskCount(running))"
        : "the grace period has ended: \(NumberFormat.taskCount(running)) lost (--no-ack)"
    case .exitingNow(0): "stopped now"
    case .exitingNow(let running):
      "stopped now: \(NumberFormat.taskCount(running)) \(options.acksAfterRun ? "requeued" : "lost (--no-ack)")"
    default: nil
    }
  }

  private func disconnectText(
    error: AMQPError, runningCount running: Int, unackedResultCount results: Int, retryDelay retry: Duration?
  ) -> String {
    let what = error.kind == .notFound ? "cannot \(error.operation)" : "connection lost"
    let tasks = NumberFormat.taskCount(results)
    let unsaid = results > 0 ? "; the broker will redeliver \(tasks) whose results it did not get" : ""
    let next = retry.map { "; connecting again" + ($0 > .zero ? " in \($0.formatted)" : "") } ?? ""
    return "\(what): \(error.detail)\(redeliverySuffix(runningCount: running))\(unsaid)\(next)"
  }

  private func redeliverySuffix(runningCount running: Int) -> String {
    switch options.acksAfterRun ? running : 0 {
    case 0: ""
    case 1: "; 1 task is still running, and may also start on another worker"
    default: "; \(running) tasks are still running, and may also start on other workers"
    }
  }
}
