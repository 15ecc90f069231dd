internal import AMQP
internal import WorkQueue

/// The tasks of a work queue in one of its retry queues, or in a failed queue.
struct FailedTasks {
  let workQueue: String
  let member: QueueFamily.Member
  /// Why its tasks cannot be counted for now.
  let error: AMQPError?
  let selection: QueueWalk.Selection
}

extension Settings {
  /// Whether the work queue is only the usual one, beside a failed queue that was named and may belong to another.
  var assumesQueue: Bool { queueFamily.failedQueue != nil && !namesQueue }

  /// The retry queues and failed queues that hold tasks, the failed ones first.
  ///
  /// - Throws: why there can be none: the name is misspelt, or that of a failed queue.
  func failedTasks(
    of families: [QueueFamily], _ link: inout Connection, _ console: Console, for command: String
  ) throws -> [FailedTasks] {
    try queueFamily.checkFailedQueue(link, console)
    var found: [FailedTasks] = []
    var probe = QueueProbe(of: families, needsAccess: true)
    for (family, readings) in zip(families, try probe.takeFamilies(&link)) {
      var selection = move.selection
      // A look at a failed queue whose work queue is unknown shows all.
      selection.workQueue = assumesQueue && command == "failed" ? nil : family.queue
      if !meansAllQueues, !assumesQueue, readings.count == 1,
        readings[0].isMissing || family.queue.hasSuffix(".failed")
      {
        throw missing(family.queue, at: link.address.location, for: command)
      }
      guard family.queue != queueFamily.failedQueue else {
        throw Failure(.usage, "--failed-queue cannot be the queue itself, '\(family.queue)'")
      }
      for reading in readings.reversed() where reading.member.role != .work {
        let name = reading.member.name
        guard reading.holdsTasks || name == queueFamily.failedQueue, !hides(reading),
          // Some users may only see the parked tasks.
          reading.error?.kind != .accessRefused || reading.member.role == .failed
        else { continue }
        // Other queues with dead letters may be work queues, too.
        selection.takesUnknown =
          reading.member.role == .retry
          || [queueFamily.failedQueue, "\(family.queue).failed"].contains(name)
        found.append(
          FailedTasks(
            workQueue: family.queue, member: reading.member, error: reading.error, selection: selection))
      }
    }
    return found
  }

  private func missing(_ queue: String, at location: String, for command: String) -> Failure {
    guard queue.hasSuffix(".failed") else {
      return Failure(
        .configuration, "\(location): there is no queue '\(queue)', and no '\(queue).failed' (check the name)"
      )
    }
    let name = Quoted.shellWord(String(queue.dropLast(".failed".count)))
    return Failure(
      .configuration,
      "\(location): there is no queue '\(queue).failed' (for the tasks in '\(queue)': workq \(command) \(name))"
    )
  }
}
