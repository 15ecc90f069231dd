internal import AMQP
internal import WorkQueue

extension WorkReport {
  /// An event as an object; nil if it has no JSON event.
  func jsonObject(for event: WorkerEvent) -> JSONObject? {
    guard var object = eventFields(for: event) else { return nil }
    object[.time] = WallClock.iso8601
    // The first one if it is about all.
    object[.queue] = object[.queue] ?? options.queues[0]
    return object
  }

  /// An event about a task; one that was not run has no number.
  private func taskFields(of job: HeldTask, merging keys: JSONObject) -> JSONObject {
    var object = keys
    object[.queue] = job.queue.name
    if job.number > 0 { object[.task] = job.number }
    return object
  }

  private func eventFields(for event: WorkerEvent) -> JSONObject? {
    switch event {
    case .attemptStarted(let job): taskFields(of: job, merging: startFields(for: job))
    case .attemptEnded(let job, let end): taskFields(of: job, merging: resultFields(for: job, result: end))
    case .reattached(let job, _): taskFields(of: job, merging: [.event: "joined", .messageID: job.messageID])
    case .possibleDuplicate(let job): taskFields(of: job, merging: [.event: "duplicated"])
    case .replaced(let job, _): [.event: "replaced", .queue: job.queue.name]
    case .replacementFailed(let job, let reason):
      taskFields(of: job, merging: [.event: "not_replaced", .error: reason])
    case .unpublishable(let job, let reason):
      taskFields(of: job, merging: [.event: "unpublishable", .error: reason])
    case .outputUndeliverable(let job, let queue, let reason, _):
      taskFields(of: job, merging: [.event: "unanswered", .to: queue, .error: reason])
    case .commandStopped(let job, let signal):
      taskFields(of: job, merging: [.event: "command_stopped", .signal: signal, .messageID: job.messageID])
    case .unstoppable(let pid): [.event: "unstoppable", .pid: pid]
    case .killedBackgroundProcesses(let job?):
      taskFields(of: job, merging: [.event: "background_killed", .messageID: job.messageID])
    case .killedBackgroundProcesses(nil): [.event: "background_killed"]
    case .leftRunning(let pid): [.event: "left_running", .pid: pid]
    case .resultOverdue(let job, let time):
      taskFields(of: job, merging: [.event: "no_result", .seconds: time, .messageID: job.messageID])
    case .nearConsumerTimeout(let job, let limit):
      taskFields(of: job, merging: [.event: "long_task", .seconds: limit, .messageID: job.messageID])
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
    case .stopping(let reason, let running, let released):
      Self.stoppingFields(reason: reason, runningCount: running, releasedCount: released)
    case .gracePeriodOver(let running): [.event: "grace_over", .tasks: running]
    case .closing(let timeout): [.event: "closing", .seconds: timeout]
    case .exitingNow(let running): [.event: "killed", .tasks: running]
    case .stopped(let state): Self.counterFields(event: "stopped", counts: state.counts, uptime: state.uptime)
    case .state(let state):
      Self.counterFields(
        event: "state", counts: state.counts, uptime: state.uptime, runningCount: state.runningCount,
        brokerAddress: state.brokerAddress)
    default: nil
    }
  }

  private func startFields(for job: HeldTask) -> JSONObject {
    var object: JSONObject = [
      .event: "started", .attempt: job.attempt, .messageID: job.messageID,
      .bodyStart: TaskLineFormatter.textPrefix(of: job.delivery.message.body),
      .redelivered: job.history.wasDeliveredBefore,
    ]
    if options.command == nil {
      object.setBytes(job.delivery.message.body, textKey: .body, base64Key: .bodyBase64)
    }
    return object
  }

  private func resultFields(for job: HeldTask, result end: AttemptResult) -> JSONObject {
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

  private static func counterFields(
    event: String, counts tally: TaskCounts, uptime duration: Duration, runningCount running: Int? = nil,
    brokerAddress address: Address? = nil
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

  private static func stoppingFields(
    reason: StopReason, runningCount running: Int, releasedCount released: Int
  ) -> JSONObject {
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

  private typealias RunOutput = (streams: [OutputStream: [UInt8]], isTruncated: Bool)
  private var current: RunOutput = ([:], false)
  /// That of batches that were split, and the numbers of their tasks.
  private var splitBatchOutputs: [(tasks: Set<Int>, output: RunOutput)] = []

  /// Keeps all of it for the first of these tasks that ends.
  func stash(forSplitBatch jobs: [HeldTask]) {
    guard !current.streams.isEmpty else { return }
    splitBatchOutputs.append((Set(jobs.map(\.number)), current))
    current = ([:], false)
  }

  /// Puts what was kept for a task before the output of its own run.
  func restoreStashed(for job: HeldTask) {
    let kept = splitBatchOutputs.filter { $0.tasks.contains(job.number) }
    guard !kept.isEmpty else { return }
    splitBatchOutputs.removeAll { $0.tasks.contains(job.number) }
    let parts = kept.map(\.output) + [current]
    current = ([:], parts.contains(where: \.isTruncated))
    for part in parts {
      for (stream, bytes) in part.streams { append(bytes[...], stream: stream) }
    }
  }

  func append(_ bytes: ArraySlice<UInt8>, stream: OutputStream) {
    let fitting = bytes.prefix(Self.maxBytesPerStream - (current.streams[stream]?.count ?? 0))
    current.streams[stream, default: []] += fitting
    if fitting.count < bytes.count { current.isTruncated = true }
  }

  /// Moves all of it into the event of the task that has ended.
  func move(to object: inout JSONObject) {
    for (stream, bytes) in current.streams where !bytes.isEmpty {
      let whole =
        bytes.count == Self.maxBytesPerStream ? PeekReport.droppingIncompleteCharacter(bytes[...]) : bytes
      switch stream {
      case .stdout: object.setBytes(whole, textKey: .stdout, base64Key: .stdoutBase64)
      case .stderr: object.setBytes(whole, textKey: .stderr, base64Key: .stderrBase64)
      }
    }
    if current.isTruncated { object[.truncated] = true }
    current = ([:], false)
  }
}
