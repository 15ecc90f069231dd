internal import SystemSupport
internal import WorkQueue

/// Formats a worker's events as the JSON objects of `--json` and `--log json`, which workq-json(7) documents.
extension WorkReport {
  /// The most bytes of a body that the event for a task's result has, which is room for any path.
  private static var maxLoggedBodyBytes: Int { 4096 }

  /// Adds a task's body to the event for its result, which makes the output of `--json` a log of the tasks.
  ///
  /// `--log json` does not get the body, because more people can read the log of a service.
  static func addBody(_ body: [UInt8], to object: inout JSONObject) {
    let isTruncated = body.count > maxLoggedBodyBytes
    let bytes = isTruncated ? body.prefix(maxLoggedBodyBytes).droppingIncompleteLastCharacter : body
    object.setBytes(bytes, textKey: .body, base64Key: .bodyBase64)
    if isTruncated { object[.bodyTruncated] = true }
  }

  /// Returns the object for an event; nil if the event is not reported as JSON.
  func jsonObject(for event: WorkerEvent) -> JSONObject? {
    guard var object = eventFields(for: event) else { return nil }
    object[.time] = WallClock.iso8601
    // An event that concerns the whole worker names the worker's first queue.
    object[.queue] = object[.queue] ?? options.queues[0]
    return object
  }

  /// Adds a task's queue to the fields of an event, and the task's number if an attempt has begun.
  private func taskFields(of task: HeldTask, merging fields: JSONObject) -> JSONObject {
    var object = fields
    object[.queue] = task.queue.name
    if task.number > 0 { object[.task] = task.number }
    return object
  }

  private func eventFields(for event: WorkerEvent) -> JSONObject? {
    switch event {
    case .attemptStarted(let task): taskFields(of: task, merging: startFields(for: task))
    case .attemptEnded(let task, let result):
      taskFields(of: task, merging: resultFields(for: task, result: result))
    case .reattached(let task, _):
      taskFields(of: task, merging: [.event: "joined", .messageID: task.messageID])
    case .runsElsewhere(let task, let host):
      taskFields(of: task, merging: [.event: "kept", .messageID: task.messageID, .runningOn: host])
    case .noLongerRunsElsewhere(let task):
      taskFields(of: task, merging: [.event: "unclaimed", .messageID: task.messageID])
    case .possibleDuplicate(let task), .keeperLost(let task):
      taskFields(of: task, merging: [.event: "duplicated"])
    case .replaced(let task, _): [.event: "replaced", .queue: task.queue.name]
    case .replacementFailed(let task, let reason):
      taskFields(of: task, merging: [.event: "not_replaced", .error: reason])
    case .parkingPostponed(let task, let delay):
      taskFields(
        of: task,
        merging: [
          .event: "parking_postponed", .to: task.queue.failedQueue, .messageID: task.messageID,
          .retryInSeconds: delay,
        ])
    case .unpublishable(let task, let reason):
      taskFields(of: task, merging: [.event: "unpublishable", .error: reason])
    case .outputUndeliverable(let task, let queue, let reason, _):
      taskFields(of: task, merging: [.event: "unanswered", .to: queue, .error: reason])
    case .commandStopped(let task, let signal):
      taskFields(of: task, merging: [.event: "command_stopped", .signal: signal, .messageID: task.messageID])
    case .outputFileFailed(let path, let reason):
      [.event: "output_failed", .outputFile: path.description, .error: reason]
    case .outputStalled(let path, let isStalled):
      [.event: isStalled ? "output_stalled" : "output_resumed", .outputFile: path.description]
    case .outputAbandoned(let path):
      [
        .event: "output_failed", .outputFile: path.description,
        .error: "the worker exits while the file stalls",
      ]
    case .unstoppable(.foreign(let group)): [.event: "unstoppable", .pid: group]
    case .unstoppable(.unkillable(let pid, _)): [.event: "unkillable", .pid: pid]
    case .killedBackgroundProcesses(let task?):
      taskFields(of: task, merging: [.event: "background_killed", .messageID: task.messageID])
    case .killedBackgroundProcesses(nil): [.event: "background_killed"]
    case .leftRunning(let pid): [.event: "left_running", .pid: pid]
    case .resultOverdue(let task, let duration):
      taskFields(of: task, merging: [.event: "no_result", .seconds: duration, .messageID: task.messageID])
    case .longTask(let task, let duration), .nearConsumerTimeout(let task, let duration):
      taskFields(of: task, merging: [.event: "long_task", .seconds: duration, .messageID: task.messageID])
    case .publishingDelayed(let error, let taskCount, let retryDelay):
      [
        .event: "publishing_failed", .error: error.detailWithRemedy, .tasks: taskCount,
        .retryInSeconds: retryDelay,
      ]
    case .loginRefused(let error, let runningCount, _):
      [.event: "login_refused", .error: error.detail, .tasks: runningCount]
    case .publishingBlocked(let reason): [.event: "publishing_blocked", .error: reason]
    case .publishingUnblocked: [.event: "publishing_unblocked"]
    case .requeuedNearDeliveryLimit(let queue): [.event: "near_delivery_limit", .queue: queue]
    case .awaitingBlockedCopy: [.event: "staying"]
    case .publishingResumed: [.event: "publishing_resumed"]
    case .consuming(_, let address): [.event: "consuming", .broker: address.location]
    case .reconnected(_, let address): [.event: "reconnected", .broker: address.location]
    case .disconnected(let error, let runningCount, let unsentResultCount, let retryDelay):
      [
        .event: "disconnected", .error: error.detail, .retryInSeconds: retryDelay, .tasks: runningCount,
        .stale: unsentResultCount,
      ]
    case .unreachable(let error, let retryDelay):
      [.event: "unreachable", .error: error.detail, .retryInSeconds: retryDelay]
    case .awaitingHiddenRetries(let count):
      [.event: "late_retries", .tasks: count, .seconds: HiddenRetries.maxDuration]
    case .awaitingMissingRetries(let count):
      [.event: "late_retries", .tasks: count, .seconds: HiddenRetries.maxDurationAtFullQueue]
    case .awaitingOldConnection(let queue):
      [.event: "awaiting_old_connection", .queue: queue, .seconds: DrainObstacle.oldConnectionTimeout]
    case .awaitingReader(let queue):
      [.event: "awaiting_reader", .queue: queue, .seconds: ReadingLock.timeout]
    case .awaitingRetries(let queue, let count):
      [.event: "awaiting_retries", .queue: queue, .tasks: count]
    case .sideJobRefused(let job, let error):
      [.event: "refused", .error: "cannot \(Self.description(of: job)): \(error.detail)"]
    case .consumerCancelled(let queue): [.event: "cancelled", .queue: queue]
    case .channelClosed(let error, let runningCount, let limit):
      [.event: "channel_closed", .error: error.detail, .tasks: runningCount, .seconds: limit]
    case .queueVanished(let queue, let taskCount): [.event: "vanished", .queue: queue, .tasks: taskCount]
    case .consumingResumed(let queue): [.event: "resumed", .queue: queue]
    case .creatingQueue(let queue, _): [.event: "creating", .queue: queue]
    // The event "creating" has already reported this queue.
    case .queueSetup(.created): nil
    case .queueSetup(.fellBackToClassic(let name, let reason)):
      [.event: "classic_waiting_queue", .waitingQueue: name, .error: reason]
    case .queueSetup(.mayIgnoreQuorumArguments(let name, let serverVersion)):
      [.event: "classic_waiting_queue", .waitingQueue: name, .error: "\(serverVersion) may ignore the type"]
    case .unlimitedRequeues: [.event: "unlimited_requeues"]
    case .retriesNotDelayed(let queue): [.event: "retries_not_delayed", .queue: queue]
    case .consumerTimeoutTooShort(_, let required, _): [.event: "timeout_too_short", .seconds: required]
    case .commandAvailable: [.event: "command_available"]
    case .strayResultLine(let reason): [.event: "stray_result", .error: reason]
    case .pausedAfterFailures(let failureCount, let delay, _):
      [.event: "paused", .tasks: failureCount, .retryInSeconds: delay]
    case .resumedAfterFailures: [.event: "unpaused"]
    case .pausedByRequest(let queue, _): [.event: "fleet_paused", .queue: queue]
    case .resumedByRequest(let queue, _): [.event: "fleet_resumed", .queue: queue]
    case .pauseIgnored(let queue, let refusal):
      [.event: "fleet_resumed", .queue: queue, .error: refusal.detail]
    case .controlDelayed(let queue, let reason, _), .controlSuspended(let queue, let reason, _):
      [.event: "control_unavailable", .queue: queue, .error: reason]
    case .controlRestored(let queue, _): [.event: "control_available", .queue: queue]
    case .commandUnavailable(let reason, let retryDelay):
      [.event: "command_unavailable", .error: reason, .retryInSeconds: retryDelay]
    case .residentExitedEarly(let reason, let retryDelay):
      [.event: "command_ended", .error: reason, .retryInSeconds: retryDelay]
    case .stopping(let reason, let runningCount, let releasedCount):
      Self.stoppingFields(reason: reason, runningCount: runningCount, releasedCount: releasedCount)
    case .gracePeriodOver(let runningCount): [.event: "grace_over", .tasks: runningCount]
    case .closing(let timeout): [.event: "closing", .seconds: timeout]
    case .exitingNow(let runningCount): [.event: "killed", .tasks: runningCount]
    case .stopped(let state): Self.counterFields(of: state, merging: [.event: "stopped"])
    case .state(let state):
      Self.counterFields(
        of: state,
        merging: [.event: "state", .tasks: state.runningCount, .broker: state.brokerAddress?.location])
    default: nil
    }
  }

  private func startFields(for task: HeldTask) -> JSONObject {
    var object: JSONObject = [
      .event: "started", .attempt: task.attempt, .messageID: task.messageID,
      .bodyStart: TaskName.start(of: task.delivery.message.body),
      .redelivered: task.history.wasDeliveredBefore, .outputFile: task.outputFile?.description,
    ]
    if options.command == nil {
      object.setBytes(task.delivery.message.body, textKey: .body, base64Key: .bodyBase64)
    }
    return object
  }

  private func resultFields(for task: HeldTask, result: AttemptResult) -> JSONObject {
    var object: JSONObject = [
      .attempt: task.attempt, .seconds: result.duration, .messageID: task.messageID,
      .bodyStart: TaskName.start(of: task.delivery.message.body), .outputFile: task.outputFile?.description,
      .cpuSeconds: result.usage?.cpuTime, .maxRSSBytes: result.usage?.maxResidentBytes,
    ]
    object[.event] =
      switch (result.isOrphaned, result.decision, result.runResult) {
      case (true, _, _): "stale"
      case (_, .ack, _): "done"
      case (_, _, .interrupted), (_, _, .outputLost), (_, _, .timedOutInStall): "interrupted"
      default: "failed"
      }
    switch result.runResult {
    case .simulated: break
    // The command of this orphaned task was not started, so there is no error to report.
    case .interrupted where result.isOrphaned: break
    case .exited(let status): object[.exitStatus] = status
    case .signalled(let signal): object[.signal] = signal
    default: object[.error] = result.runResult.description
    }
    if let reason = result.reportedReason { object[.error] = reason }
    // An orphaned task has no action, because the broker redelivers it whatever the result is.
    guard !result.isOrphaned else { return object }
    switch result.decision {
    case .ack: object[.action] = "ack"
    case .retry(let delay):
      object[.action] = "retry"
      if !options.retryPolicy.isRetriedByBroker(task.history) { object[.retryInSeconds] = delay }
    case .requeue: object[.action] = "requeue"
    case .park: object[.action] = "park"
    case .drop: object[.action] = "drop"
    case .release: object[.action] = "release"
    }
    return object
  }

  /// Adds the worker's uptime and its counts of tasks to the fields of an event.
  private static func counterFields(of state: WorkerState, merging fields: JSONObject) -> JSONObject {
    var object = fields
    object[.seconds] = state.uptime
    object[.scheduled] = state.counts.scheduledRetryCount
    for counter in TaskCounts.Counter.allCases {
      if let key = counter.jsonKey { object[key] = state.counts[counter] }
    }
    return object
  }

  private static func stoppingFields(reason: StopReason, runningCount: Int, releasedCount: Int) -> JSONObject
  {
    var object: JSONObject = [.event: "stopping", .tasks: runningCount, .released: releasedCount]
    switch reason {
    case .signal(let signal): object[.signal] = signal
    case .limitReached, .tooManyFailures, .countTimedOut, .unreplacedField, .stdinUnread: break
    case .unrunnable(let reason, _): object[.error] = reason
    case .failure(let error): object[.error] = error.detailWithRemedy
    }
    return object
  }
}
