internal import AMQP
internal import SystemSupport
internal import WorkQueue

/// `publish --wait`: waits until workers have ended all tasks, and says how.
struct PublishWait {
  let settings: Settings
  let waiter: TaskWaiter
  private let startTime = Instant.now

  private var output: OutputSettings { settings.output }
  private var console: Console { output.console }
  private var isBatch: Bool { settings.publish.input.isBatch }

  /// - Returns: why not all tasks are done; nil when they are. Records that were refused before decide the exit code.
  func waitForCompletions(at location: String, publishFailure refused: Failure?) -> Failure? {
    func failure(_ end: Failure) -> Failure {
      refused.map { Failure($0.status, message: "\($0.message); \(end.message)") } ?? end
    }
    let limit = settings.publish.completionTimeout.flatMap(\.self)
    do throws(AMQPError) {
      try waiter.wait(until: limit.map { startTime + $0 } ?? .never) { event, tasks in
        report(event, tasks: tasks)
      }
    } catch {
      ProgressLine.remove()
      return failure(
        Failure(
          AMQPError(error.kind, operation: "wait for the tasks, which continue", detail: error.detail),
          at: location))
    }
    waiter.deleteQueueAndClose()
    ProgressLine.remove()
    let (tasks, queue) = (waiter.tasks, Quoted.shellWord(waiter.workQueue))
    if let signal = Signals.stopSignal {
      let rest =
        "\(NumberFormat.taskCount(tasks.pendingCount)) \(tasks.pendingCount == 1 ? "continues" : "continue") "
        + "(to see how many are waiting: workq status \(queue))"
      let place = refused.map { "\($0.message); \(location)" } ?? location
      Publish.terminate(bySignal: signal, at: place, summary: rest, output: output)
    }
    if output.isJSON { console.print([.event: "ended", .tasks: tasks.count, .done: tasks.doneCount]) }
    let elapsed = (Instant.now - startTime).formatted
    guard tasks.doneCount < tasks.count else {
      if output.showsProgress {
        console.info(
          "\(isBatch ? "all \(NumberFormat.taskCount(tasks.count)) are" : "the task is") done, after \(elapsed)"
        )
      }
      return refused
    }
    var parts: [String] = []
    if tasks.failedCount > 0 {
      var failures = PublishTally()
      for failure in tasks.failures {
        failures.recordFailure(
          recordNumber: failure.number,
          error: AMQPError(.invalidMessage, operation: "work", detail: failure.reason))
      }
      let isParked = tasks.failures.contains {
        !["lost: ", "dropped: "].contains(where: $0.reason.hasPrefix)
      }
      let hint = isParked ? "; for details: workq failed\(waiter.involvesOtherQueues ? "" : " \(queue)")" : ""
      parts.append(
        isBatch
          ? "\(NumberFormat.grouped(tasks.failedCount)) of \(NumberFormat.taskCount(tasks.count)) failed: \(failures.failureSummary)\(hint)"
          : "the task has failed: \(failures.firstError?.detail ?? "")\(hint)")
    }
    if tasks.pendingCount > 0 {
      parts.append(
        "\(NumberFormat.taskCount(tasks.pendingCount)) not done after \(elapsed) "
          + "(to see how many are waiting: workq status \(queue))")
    }
    let status = tasks.failedCount == waiter.lostCount ? ExitStatus.temporaryFailure : .tasksFailed
    return failure(Failure(status, message: "\(location): \(parts.joined(separator: "; "))"))
  }

  private func report(_ event: TaskWaiter.Event, tasks: AwaitedTasks) {
    switch event {
    case .tick:
      if output.showsProgress {
        ProgressLine.draw(Self.progressText(for: tasks, elapsed: Instant.now - startTime))
      }
    case .completed(let end):
      guard output.isJSON else { return }
      console.print([
        .event: end.status.rawValue, .record: isBatch ? end.taskNumber : nil,
        .error: end.reason.isEmpty ? nil : end.reason,
      ])
    case .disconnected(let error, let retry):
      console.warning("\(error.fullDescription); trying again in \(retry.formatted); the tasks continue")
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

  /// The line at the bottom: "1,204 done, 3 failed, 793 left, about 12 s".
  static func progressText(for tasks: AwaitedTasks, elapsed: Duration) -> String {
    var parts = ["\(NumberFormat.grouped(tasks.doneCount)) done"]
    if tasks.failedCount > 0 { parts.append("\(NumberFormat.grouped(tasks.failedCount)) failed") }
    parts.append("\(NumberFormat.grouped(tasks.pendingCount)) left")
    let ended = tasks.count - tasks.pendingCount
    if ended > 0 {
      parts.append("about \((elapsed * (Double(tasks.pendingCount) / Double(ended))).formatted)")
    }
    return parts.joined(separator: ", ")
  }
}
