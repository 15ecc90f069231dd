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
  private let isFake: Bool
  /// nil when each task has a command of its own.
  private let batch: BatchEnds?
  private let captured = CapturedOutput()
  private let losses: LossReport

  init(_ output: OutputSettings, _ options: Worker.Options) {
    (self.output, self.options, isFake) = (output, options, options.command == nil)
    console = output.console.holding(65_536)
    losses = LossReport(runsShellLines: options.command?.program == .shell)
    batch = if case .batch = options.command?.mode { BatchEnds() } else { nil }
  }

  func report(_ event: WorkerEvent) {
    if case .attemptEnded(_, let end) = event {
      if end.decision != .ack, options.command?.outputMode == .passthrough { console.checkReader() }
    } else {
      for end in batch?.take() ?? [] { report(end) }
    }
    switch event {
    case .flushPoint: return console.showHeld()
    case .output(let stream, let bytes): return pass(bytes, of: stream)
    case .batchSplit(let jobs): return captured.keep(for: jobs)
    case .stdinUnread:
      return console.note(
        "the command may have ignored its task, which is on stdin (to pass it as an argument, use --argument)"
      )
    case .emptyOutput(let next):
      return console.note(
        "the command printed nothing, so '\(next)' gets an empty task (--then publishes only what is printed)"
      )
    default: break
    }
    if output.isJSON, var object = object(event) {
      // One that was not started has none.
      if case .attemptEnded(let job, _) = event, job.hasStarted {
        captured.restore(for: job)
        captured.move(to: &object)
      }
      FormerNames.both(object).forEach(console.print)
    }
    let loss = losses.record(event)
    if output.logsJSON, !console.isQuiet || loss != nil, let object = object(event) {
      FormerNames.both(object).forEach(console.log)
    }
    if isFake { reportTutorial(event) }
    if !output.logsJSON {
      if let loss { console.alwaysWarn(loss) } else { reportText(event) }
    }
    switch event {
    case .attemptStarted, .attemptEnded: break  // not flushed: many may come at once
    default: console.showHeld()
    }
  }

  private func pass(_ bytes: ArraySlice<UInt8>, of stream: OutputStream) {
    switch (options.command?.outputMode, options.command?.mode) {
    case (.captured, _):
      captured.add(bytes, stream)
      if stream == .stderr { console.pass(bytes, to: .stderr) }
    // A resident command's output belongs to no task.
    case (.tagged, .resident) where output.isJSON: console.pass(bytes, to: .stderr)
    default: console.pass(bytes, to: stream)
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
      console.debug("connected to \(broker) at \(address.location), consuming \(options.queueNames)")
      if !isFake && !options.limits.isBounded {
        // Tasks may be paths, which are right in another directory.
        let place = FilePath.currentDirectory.map { " in \($0)" } ?? ""
        console.info("waiting for tasks from \(options.queueNames)\(place); press Ctrl-C to exit")
      }
    case .attemptStarted(let job) where !isFake: console.debug(start(of: job))
    case .attemptStarted(let job):
      if job.history.wasDeliveredBefore { console.debug("the next task is redelivered") }
    case .attemptEnded(let job, let end): reportEnd(job, end)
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
        "\(state.place), consuming \(options.queueNames) for \(state.uptime.formatted): \(state.tasks)")
      for task in state.oldestRunningTasks {
        console.alwaysWarn("\(task.title): running for \(task.time.formatted)\(task.remark)")
      }
    case .stopping(let reason, let running, let released): reportStop(reason, running, released)
    case .stopped(let state): reportSummary(state.counts, state.uptime)
    default: if let problem = problem(event) { console.warning(problem) }
    }
  }

  // MARK: Ends

  private func reportEnd(_ job: HeldTask, _ end: AttemptResult) {
    switch end.runResult {
    case .interrupted where isFake || !job.hasStarted: break  // reported for all of them together
    case .simulated:
      if end.isOrphaned {
        console.warning("connection lost before the task was acknowledged; it may run again")
      }
    // The worker says that the command cannot be run.
    case .unrunnable where !console.isVerbose: break
    // Successes are counted: there may be thousands in a second.
    case _ where end.decision == .ack && !console.isVerbose && job.ackState.isResultEffective: break
    default:
      let line = (text: text(of: end), isProblem: end.decision != .ack || !job.ackState.isResultEffective)
      if let batch { return batch.add(line, of: job) }
      report(("\(job.title): \(line.text)", line.isProblem))
    }
  }

  private func report(_ end: Line) {
    if end.isProblem { console.warning(end.text) } else { console.debug(end.text) }
  }

  private func reportStop(_ reason: StopReason, _ running: Int, _ released: Int) {
    let rest = released > 0 ? "; requeued \(NumberFormat.tasks(released)) that had not started" : ""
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

  private func reportSummary(_ tally: TaskCounts, _ duration: Duration) {
    let summary = tally.summary(after: duration)
    if isFake || options.limits.isBounded && tally.finishedCount + tally[.released] == 0 {
      console.debug(summary)
    } else {
      console.info(summary)
    }
    // A bounded run reports it last, as the reason of its exit code.
    if !options.limits.isBounded, let failures = tally.failureSummary { console.alwaysWarn(failures) }
  }

  // MARK: Problems

  /// What a warning says of an event; nil for others.
  private func problem(_ event: WorkerEvent) -> String? {
    switch event {
    // The connection and the queue.
    case .disconnected(let error, let running, let results, let retry): lost(error, running, results, retry)
    case .unreachable(let error, let retry):
      "\(error.fullDescription)\(retry.map { "; trying again in \($0.formatted)" } ?? "")"
    case .reconnected(let broker, let address): "connected again to \(broker) at \(address.location)"
    case .consumerCancelled(let queue):
      "consuming from '\(queue)' has ended: the queue was deleted or has moved to another node"
    case .channelClosed(let error, let running, nil):
      "the broker closed the channel: \(error.detail)\(redelivery(running))"
    case .channelClosed(_, let running, let limit?):
      "a task was not acknowledged within the broker's consumer_timeout of \(limit.formatted)"
        + "\(redelivery(running)) (raise consumer_timeout in rabbitmq.conf, or set a shorter --timeout)"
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
      LossReport.undeliveredOutput(of: job, to: queue, reason: reason)
    case .publishingDelayed(let error, let tasks, let retry):
      "cannot \(options.outputRouting == OutputRouting() ? "retry or park" : "reply to, retry or park") "
        + "\(NumberFormat.tasks(tasks)): \(error.operation): \(error.detail); "
        + (options.acksAfterRun ? "the broker keeps the originals; " : "")
        + "trying again in \(retry.formatted)"
    case .publishingResumed:
      options.outputRouting == OutputRouting()
        ? "failed tasks can be retried and parked again"
        : "replies can be sent again, and failed tasks retried and parked"
    case .publishingBlocked(let reason):
      "the broker blocks publishers (\(Alarm.description(of: reason))): failed tasks wait"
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
      "\(NumberFormat.tasks(failures)) failed in a row: pausing; trying one task in \(delay.formatted)"
    case .resumedAfterFailures: "the command works again: resuming"
    case .pausedByRequest(let queue, let process):
      "paused by 'workq pause'\(process.isEmpty ? "" : " (\(QueueWorkers.displayName(ofPauser: process)))"): "
        + "starting no tasks from '\(queue)'"
    case .resumedByRequest(let queue, isPauserLost: true):
      "lost contact with 'workq pause'; resuming '\(queue)'"
    case .resumedByRequest(let queue, _): "the pause is over; resuming '\(queue)'"
    case .gracePeriodOver(let running):
      options.acksAfterRun
        ? "the grace period has ended: stopping and requeueing \(NumberFormat.tasks(running))"
        : "the grace period has ended: \(NumberFormat.tasks(running)) lost (--no-ack)"
    case .exitingNow(0): "stopped now"
    case .exitingNow(let running):
      "stopped now: \(NumberFormat.tasks(running)) \(options.acksAfterRun ? "requeued" : "lost (--no-ack)")"
    default: nil
    }
  }

  private func lost(_ error: AMQPError, _ running: Int, _ results: Int, _ retry: Duration?) -> String {
    let what = error.kind == .notFound ? "cannot \(error.operation)" : "connection lost"
    let tasks = NumberFormat.tasks(results)
    let unsaid = results > 0 ? "; the broker will redeliver \(tasks) whose results it did not get" : ""
    let next = retry.map { "; connecting again" + ($0 > .zero ? " in \($0.formatted)" : "") } ?? ""
    return "\(what): \(error.detail)\(redelivery(running))\(unsaid)\(next)"
  }

  private func redelivery(_ running: Int) -> String {
    switch options.acksAfterRun ? running : 0 {
    case 0: ""
    case 1: "; 1 task is still running, and may also start on another worker"
    default: "; \(running) tasks are still running, and may also start on other workers"
    }
  }
}
