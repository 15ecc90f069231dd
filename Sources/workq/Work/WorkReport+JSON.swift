internal import AMQP
internal import WorkQueue

extension WorkReport {
  /// An event as an object; nil if it has no JSON event.
  func object(_ event: WorkerEvent) -> JSONObject? {
    guard var object = keys(event) else { return nil }
    object[.time] = WallClock.iso8601
    // The first one if it is about all.
    object[.queue] = object[.queue] ?? options.queues[0]
    return object
  }

  /// An event about a task; one that was not run has no number.
  private func about(_ job: HeldTask, _ keys: JSONObject) -> JSONObject {
    var object = keys
    object[.queue] = job.queue.name
    if job.number > 0 { object[.task] = job.number }
    return object
  }

  private func keys(_ event: WorkerEvent) -> JSONObject? {
    switch event {
    case .attemptStarted(let job): about(job, started(job))
    case .attemptEnded(let job, let end): about(job, ended(job, end))
    case .reattached(let job, _): about(job, [.event: "joined", .messageID: job.messageID])
    case .possibleDuplicate(let job): about(job, [.event: "duplicated"])
    case .replaced(let job, _): [.event: "replaced", .queue: job.queue.name]
    case .replacementFailed(let job, let reason): about(job, [.event: "not_replaced", .error: reason])
    case .unpublishable(let job, let reason): about(job, [.event: "unpublishable", .error: reason])
    case .outputUndeliverable(let job, let queue, let reason, _):
      about(job, [.event: "unanswered", .to: queue, .error: reason])
    case .commandStopped(let job, let signal):
      about(job, [.event: "command_stopped", .signal: signal, .messageID: job.messageID])
    case .unstoppable(let pid): [.event: "unstoppable", .pid: pid]
    case .killedBackgroundProcesses(let job?):
      about(job, [.event: "background_killed", .messageID: job.messageID])
    case .killedBackgroundProcesses(nil): [.event: "background_killed"]
    case .leftRunning(let pid): [.event: "left_running", .pid: pid]
    case .resultOverdue(let job, let time):
      about(job, [.event: "no_result", .seconds: time, .messageID: job.messageID])
    case .nearConsumerTimeout(let job, let limit):
      about(job, [.event: "long_task", .seconds: limit, .messageID: job.messageID])
    case .publishingDelayed(let error, let tasks, let retry):
      [.event: "publishing_failed", .error: error.detail, .tasks: tasks, .retryInSeconds: retry]
    case .publishingBlocked(let reason): [.event: "publishing_blocked", .error: reason]
    case .publishingUnblocked: [.event: "publishing_unblocked"]
    case .publishingResumed: [.event: "publishing_resumed"]
    case .consuming(_, let address): [.event: "consuming", .broker: address.location]
    case .reconnected(_, let address): [.event: "reconnected", .broker: address.location]
    case .disconnected(let error, let running, let results, let retry):
      [
        .event: "disconnected", .error: error.detail, .retryInSeconds: retry, .tasks: running,
        .stale: results,
      ]
    case .unreachable(let error, let retry):
      [.event: "unreachable", .error: error.detail, .retryInSeconds: retry]
    case .consumerCancelled(let queue): [.event: "cancelled", .queue: queue]
    case .channelClosed(let error, let running, let limit):
      [.event: "channel_closed", .error: error.detail, .tasks: running, .seconds: limit]
    case .queueVanished(let queue, let tasks): [.event: "vanished", .queue: queue, .tasks: tasks]
    case .consumingResumed(let queue): [.event: "resumed", .queue: queue]
    case .creatingQueue(let queue, _): [.event: "creating", .queue: queue]
    case .queueSetup(.created): nil  // "creating" was before
    case .queueSetup(.fellBackToClassic(let name, let reason)):
      [.event: "classic_waiting_queue", .waitingQueue: name, .error: reason]
    case .queueSetup(.mayIgnoreQuorumArguments(let name, let broker)):
      [.event: "classic_waiting_queue", .waitingQueue: name, .error: "\(broker) may ignore the type"]
    case .queueSetup(.fellBackToLegacyName(_, let former, let reason)):
      [.event: "former_waiting_queue", .waitingQueue: former, .error: reason]
    case .unlimitedRequeues: [.event: "unlimited_requeues"]
    case .consumerTimeoutTooShort(_, let needed, _): [.event: "timeout_too_short", .seconds: needed]
    case .commandAvailable: [.event: "command_available"]
    case .strayResultLine(let complaint): [.event: "stray_result", .error: complaint]
    case .pausedAfterFailures(let failures, let delay, _):
      [.event: "paused", .tasks: failures, .retryInSeconds: delay]
    case .resumedAfterFailures: [.event: "unpaused"]
    case .pausedByRequest(let queue, _): [.event: "fleet_paused", .queue: queue]
    case .resumedByRequest(let queue, _): [.event: "fleet_resumed", .queue: queue]
    case .commandUnavailable(let reason, let retry):
      [.event: "command_unavailable", .error: reason, .retryInSeconds: retry]
    case .residentExitedEarly(let reason, let retry):
      [.event: "command_ended", .error: reason, .retryInSeconds: retry]
    case .stopping(let reason, let running, let released): Self.stopping(reason, running, released)
    case .gracePeriodOver(let running): [.event: "grace_over", .tasks: running]
    case .closing(let timeout): [.event: "closing", .seconds: timeout]
    case .exitingNow(let running): [.event: "killed", .tasks: running]
    case .stopped(let state): Self.counted("stopped", state.counts, state.uptime)
    case .state(let state):
      Self.counted("state", state.counts, state.uptime, running: state.runningCount, state.brokerAddress)
    default: nil
    }
  }

  private func started(_ job: HeldTask) -> JSONObject {
    var object: JSONObject = [
      .event: "started", .attempt: job.attempt, .messageID: job.messageID,
      .bodyStart: TaskLineFormatter.textPrefix(of: job.delivery.message.body),
      .redelivered: job.history.wasDeliveredBefore,
    ]
    if options.command == nil { object.set(job.delivery.message.body, .body, orBase64: .bodyBase64) }
    return object
  }

  private func ended(_ job: HeldTask, _ end: AttemptResult) -> JSONObject {
    var object: JSONObject = [
      .attempt: job.attempt, .seconds: end.duration, .messageID: job.messageID,
      .bodyStart: TaskLineFormatter.textPrefix(of: job.delivery.message.body),
    ]
    object[.event] =
      switch (end.isOrphaned, end.decision, end.runResult) {
      case (true, _, _): "stale"
      case (_, .ack, _): "done"
      case (_, _, .interrupted): "interrupted"
      default: "failed"
      }
    switch end.runResult {
    case .simulated: break
    case .interrupted where end.isOrphaned: break  // it was not started
    case .exited(let status): object[.exitStatus] = status
    case .signalled(let number): object[.signal] = number
    default: object[.error] = end.runResult.description
    }
    if let reason = end.reportedReason { object[.error] = reason }
    // A stale task has no action: the broker redelivers it.
    guard !end.isOrphaned else { return object }
    switch end.decision {
    case .ack: object[.action] = "ack"
    case .retry where options.retryPolicy.isRetriedByBroker(job.history): object[.action] = "retry"
    case .retry(let delay): (object[.action], object[.retryInSeconds]) = ("retry", delay)
    case .requeue: object[.action] = "requeue"
    case .park: object[.action] = "park"
    case .drop: object[.action] = "drop"
    case .release: object[.action] = "release"
    }
    return object
  }

  private static func counted(
    _ event: String, _ tally: TaskCounts, _ duration: Duration, running: Int? = nil, _ address: Address? = nil
  ) -> JSONObject {
    var object: JSONObject = [
      .event: event, .tasks: running, .broker: address?.location, .seconds: duration,
      .scheduled: tally.scheduledRetryCount,
    ]
    for counter in TaskCounts.Counter.allCases {
      if let key = counter.jsonKey { object[key] = tally[counter] }
    }
    return object
  }

  private static func stopping(_ reason: StopReason, _ running: Int, _ released: Int) -> JSONObject {
    var object: JSONObject = [.event: "stopping", .tasks: running, .released: released]
    switch reason {
    case .signal(let number): object[.signal] = number
    case .limitReached, .tooManyFailures: break
    case .unrunnable(let reason, _): object[.error] = reason
    case .failure(let failure): object[.error] = failure.detail
    }
    return object
  }
}

/// A command's output, until its task has ended.
final class CapturedOutput {
  /// The maximum of each stream in an event, in bytes.
  static let maxBytesPerStream = 16 << 20

  private typealias Part = (streams: [OutputStream: [UInt8]], isTruncated: Bool)
  private var present: Part = ([:], false)
  /// That of batches that were split, and the numbers of their tasks.
  private var split: [(tasks: Set<Int>, output: Part)] = []

  /// Keeps all of it for the first of these tasks that ends.
  func keep(for jobs: [HeldTask]) {
    guard !present.streams.isEmpty else { return }
    split.append((Set(jobs.map(\.number)), present))
    present = ([:], false)
  }

  /// Puts what was kept for a task before the output of its own run.
  func restore(for job: HeldTask) {
    let kept = split.filter { $0.tasks.contains(job.number) }
    guard !kept.isEmpty else { return }
    split.removeAll { $0.tasks.contains(job.number) }
    let parts = kept.map(\.output) + [present]
    present = ([:], parts.contains(where: \.isTruncated))
    for part in parts {
      for (stream, bytes) in part.streams { add(bytes[...], stream) }
    }
  }

  func add(_ bytes: ArraySlice<UInt8>, _ stream: OutputStream) {
    let fitting = bytes.prefix(Self.maxBytesPerStream - (present.streams[stream]?.count ?? 0))
    present.streams[stream, default: []] += fitting
    if fitting.count < bytes.count { present.isTruncated = true }
  }

  /// Moves all of it into the event of the task that has ended.
  func move(to object: inout JSONObject) {
    for (stream, bytes) in present.streams where !bytes.isEmpty {
      let whole =
        bytes.count == Self.maxBytesPerStream ? PeekReport.droppingIncompleteCharacter(bytes[...]) : bytes
      switch stream {
      case .stdout: object.set(whole, .stdout, orBase64: .stdoutBase64)
      case .stderr: object.set(whole, .stderr, orBase64: .stderrBase64)
      }
    }
    if present.isTruncated { object[.truncated] = true }
    present = ([:], false)
  }
}
