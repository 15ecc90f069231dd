internal import AMQP
internal import WorkQueue

/// The tasks of a work queue in one of its retry queues, or in a failed queue.
struct FailedTaskSource {
  let workQueue: String
  let member: QueueFamily.Member
  /// Why its tasks cannot be counted for now.
  let error: AMQPError?
  let filter: QueueBrowser.Filter
}

extension Settings {
  /// Whether the work queue is only the usual one, beside a failed queue that was named and may belong to another.
  var hasOnlyFailedQueueName: Bool { queueFamily.failedQueue != nil && !hasExplicitQueue }

  /// The retry queues and failed queues that hold tasks, the failed ones first.
  ///
  /// - Throws: why there can be none: the name is misspelt, or that of a failed queue.
  func findFailedTaskSources(
    in families: [QueueFamily], on link: inout Connection, console: Console, subcommand command: String
  ) throws -> [FailedTaskSource] {
    try queueFamily.warnIfFailedQueueIsMissing(on: link, console: console)
    var found: [FailedTaskSource] = []
    var probe = QueueStatusReader(families: families, reportsAccessErrors: true)
    for (family, readings) in zip(families, try probe.readFamilies(on: &link)) {
      var selection = move.filter
      // A look at a failed queue whose work queue is unknown shows all.
      selection.workQueue = hasOnlyFailedQueueName && command == "failed" ? nil : family.workQueue
      if !targetsAllQueues, !hasOnlyFailedQueueName, readings.count == 1,
        readings[0].isMissing || family.workQueue.hasSuffix(".failed")
      {
        throw missingQueueFailure(family.workQueue, at: link.address.location, subcommand: command)
      }
      guard family.workQueue != queueFamily.failedQueue else {
        throw Failure(.usage, message: "--failed-queue cannot be the queue itself, '\(family.workQueue)'")
      }
      for reading in readings.reversed() where reading.member.role != .work {
        let name = reading.member.name
        guard reading.mayHoldTasks || name == queueFamily.failedQueue, !shouldHide(reading),
          // Some users may only see the parked tasks.
          reading.error?.kind != .accessRefused || reading.member.role == .failed
        else { continue }
        // Other queues with dead letters may be work queues, too.
        selection.includesUnknownOrigin =
          reading.member.role == .retry
          || [queueFamily.failedQueue, "\(family.workQueue).failed"].contains(name)
        found.append(
          FailedTaskSource(
            workQueue: family.workQueue, member: reading.member, error: reading.error, filter: selection))
      }
    }
    return found
  }

  private func missingQueueFailure(_ queue: String, at location: String, subcommand command: String)
    -> Failure
  {
    guard queue.hasSuffix(".failed") else {
      return Failure(
        .configuration,
        message: "\(location): there is no queue '\(queue)', and no '\(queue).failed' (check the name)"
      )
    }
    let name = Quoted.shellWord(String(queue.dropLast(".failed".count)))
    return Failure(
      .configuration,
      message:
        "\(location): there is no queue '\(queue).failed' (for the tasks in '\(queue)': workq \(command) \(name))"
    )
  }
}
