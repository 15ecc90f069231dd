internal import AMQP
internal import WorkQueue

/// Where failed tasks may be, and where the search for them has looked.
struct FailedTaskSearch {
  var sources: [SearchedQueue] = []
  /// The work queues that exist, or have a related queue that does.
  var existingWorkQueues: [String] = []
  /// The work queues with ready tasks and no consumer, where a retry that is due stays unseen.
  var unservedWorkQueues: [String] = []
  /// The work queues that were not named, and whose failed queues the user may not inspect.
  var forbiddenWorkQueues: [String] = []

  func reportForbiddenQueues(to console: Console) {
    guard !forbiddenWorkQueues.isEmpty else { return }
    console.info("left out, because the user lacks a permission: \(Quoted.names(forbiddenWorkQueues))")
  }
}

extension Settings {
  /// Whether `--failed-queue` is given without a work queue, so that the failed queue may not be the default queue's.
  var hasOnlyFailedQueueName: Bool { queueFamily.failedQueue != nil && !hasExplicitQueue }

  /// Finds the failed queues and retry queues that may hold tasks, with the failed queues of each family first.
  ///
  /// - Throws: A failure if the name of the work queue seems to be misspelt, or is the name of a failed queue.
  func findFailedTaskSources(
    in families: [QueueFamily], on connection: inout Connection, console: Console,
    subcommand: DefaultQueueAdvice.Reader
  ) throws -> FailedTaskSearch {
    try queueFamily.warnIfFailedQueueIsMissing(on: connection, console: console)
    var reader = QueueStatusReader(families: families, reportsAccessErrors: true)
    let snapshotsByFamily = try reader.readFamilies(on: &connection)
    var search = FailedTaskSearch()
    for (family, snapshots) in zip(families, snapshotsByFamily) {
      if !targetsAllQueues, !hasOnlyFailedQueueName, snapshots.related.isEmpty,
        snapshots.work.isMissing || RelatedQueueNames.isFailedQueue(family.workQueue)
      {
        throw missingQueueFailure(family.workQueue, at: connection.address.location, subcommand: subcommand)
      }
      guard family.workQueue != queueFamily.failedQueue else {
        throw Failure(.usage, message: "--failed-queue cannot be the queue itself, '\(family.workQueue)'")
      }
      if snapshots.related.contains(where: { $0.member.role == .failed && shouldHide($0) }) {
        // RabbitMQ 4.3 also refuses access to a default queue that does not exist.
        let isOnlyGuessed =
          family.workQueue == ConnectionSettings.defaultQueue && snapshots.work.status == nil
        if !isOnlyGuessed { search.forbiddenWorkQueues.append(family.workQueue) }
      } else if !snapshots.all.allSatisfy(\.isMissing) {
        search.existingWorkQueues.append(family.workQueue)
      }
      if let status = snapshots.work.status, status.readyCount > 0, status.consumerCount == 0 {
        search.unservedWorkQueues.append(family.workQueue)
      }
      for snapshot in snapshots.related.reversed() {
        let member = snapshot.member
        guard snapshot.mayHoldTasks || member.name == queueFamily.failedQueue else { continue }
        guard !shouldHide(snapshot) else { continue }
        // A refused failed queue is an error even as a guess, because "no failed tasks" could be false.
        if snapshot.isRefusedGuess, member.role == .retry || member.hasLegacyName { continue }
        var source = SearchedQueue(snapshot, of: family.workQueue, settings: self)
        // If only the failed queue is named, `workq failed` shows all its tasks, whichever work queue they come from.
        if hasOnlyFailedQueueName, subcommand == .failed { source.filter.workQueue = nil }
        search.sources.append(source)
      }
    }
    return search
  }

  private func missingQueueFailure(
    _ queue: String, at location: String, subcommand: DefaultQueueAdvice.Reader
  ) -> Failure {
    let failedQueue = RelatedQueueNames(of: queue).failedQueue
    guard let workQueue = RelatedQueueNames.workQueue(ofFailedQueue: queue) else {
      return Failure(
        .configuration,
        message: "\(location): there is no queue '\(queue)', and no '\(failedQueue)' (check the name)")
    }
    let suggestion = connection.suggestedCommand(subcommand.rawValue, Quoted.queueArgument(workQueue))
    return Failure(
      .configuration,
      message: "\(location): there is no queue '\(failedQueue)' (for the tasks in '\(queue)': \(suggestion))")
  }
}
