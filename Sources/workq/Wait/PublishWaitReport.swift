internal import AMQP
internal import SystemSupport
internal import WorkQueue

/// Prints the events of `publish --wait`.
struct PublishWaitReport {
  private static let limitHint: String = "(to limit the wait, use --wait=DURATION)"

  let settings: Settings
  let console: Console
  let startTime: Instant

  func report(_ event: TaskWaiter.Event, tasks: AwaitedTasks) {
    switch event {
    case .tick:
      guard settings.output.showsProgress else { return }
      ProgressLine.draw(Self.progressText(for: tasks, elapsed: Instant.now - startTime))
    case .completed(let completion):
      guard console.isJSON else { return }
      console.print([
        .event: completion.status.rawValue,
        .record: settings.publish.input.isBatch ? completion.taskNumber : nil,
        .error: completion.reason.isEmpty ? nil : completion.reason,
      ])
    case .endedAtBatch(let queue):
      // The exit code will be 0 although a step is still to run, so `--quiet` must not hide this.
      console.alwaysWarn(
        "the wait ends at a worker with --batch, whose output continues in '\(queue)' "
          + "(to wait for that, too: \(settings.connection.suggestedCommand("wait", Quoted.queueArgument(queue))))"
      )
    case .outage(let event):
      event.report(to: console)
    case .completionQueueVanished:
      console.warning(
        "the queue to which workers report has vanished, so tasks that are done may count as lost")
    case .search(let event):
      console.warning(Self.message(for: event))
    }
  }

  private static func message(for event: LostTaskSearch.Event) -> String {
    switch event {
    case .stalled(let stall, let isNextQueue):
      stall.message(isNextQueue: isNextQueue)
    case .nonReportingConsumers(let count, let queue):
      "\(count == 1 ? "1 consumer" : "\(count) consumers") of '\(queue)' may not report finished tasks: "
        + "another program, or a worker that does not answer \(limitHint)"
    case .inconclusive(let blindSpot):
      "no queue shows the remaining tasks, but \(explanation(of: blindSpot)); still waiting \(limitHint)"
    case .failed(let error):
      "\(error.fullDescription); lost tasks would not be noticed \(limitHint)"
    }
  }

  private static func explanation(of blindSpot: LostTaskSearch.BlindSpot) -> String {
    switch blindSpot {
    case .exchange:
      "an exchange may have routed them to other queues"
    case .hiddenRetries:
      "RabbitMQ can hold retries and delayed tasks for 3 min after an outage"
    case .brokerRetries(let queue):
      "'\(queue)' may be delaying their retries, because a worker uses --retry-by broker"
    case .possibleBrokerRetries(let queue):
      "'\(queue)' may be delaying their retries (--retry-by broker), which only a running worker can rule out"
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
