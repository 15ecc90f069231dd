internal import AMQP
internal import WorkQueue

/// Deletes the queues that a `QueueConversion` has emptied, and counts the tasks that the broker deletes with them.
///
/// RabbitMQ deletes only a classic queue on the condition that it is empty. For a quorum queue, a `DeletionProbe` and a last
/// count take the place of that condition, so a task that arrives in the moment after the count is lost. So are dead letters
/// that the queue keeps for a full or missing target, because AMQP cannot count them.
struct EmptyQueueDeleter {
  let plan: RecreatePlan
  let lock: RecreateLock
  private(set) var deletedTaskCount: Int = 0
  /// Whether an unconditional deletion has had no response, so that the broker may still delete what enters the queue.
  private(set) var isDeletionPending: Bool = false

  /// Deletes the queue that is to be replaced, unless the `hold` on its due tasks has ended.
  mutating func deleteOldQueue(on connection: Connection, hold: DueTaskHold?) throws {
    guard let old = plan.oldQueue else { preconditionFailure("only an existing queue can differ") }
    if old.arguments.queueType != .quorum {
      try hold?.checkIsIntact(for: old.name)
      try checkLock(on: connection)
      if try deleteIfEmpty(old, near: connection) { return }
    }
    try deleteUnconditionally(old, on: connection, hold: hold)
  }

  /// Deletes a classic queue, and returns false for a quorum queue whose long name has hidden its type.
  private func deleteIfEmpty(_ queue: Queue, near connection: Connection) throws -> Bool {
    // A quorum queue refuses the conditions by closing the connection.
    let deleting: Connection =
      queue.arguments.queueType == .classic
      ? connection : try connection.openAnother()
    defer { if deleting !== connection { deleting.close() } }
    do throws(AMQPError) {
      try deleting.perform(.delete(queue.name, ifUnused: true, ifEmpty: true))
      return true
    } catch {
      if error.kind == .unsupported, deleting !== connection { return false }
      guard error.kind == .preconditionFailed else { throw error }
      throw plan.refusal(forRefilledQueue: queue.name)
    }
  }

  /// Deletes `QUEUE.converting`, which can hide tasks if a user or an earlier release has declared it.
  mutating func deleteTemporaryQueue(on connection: Connection) throws {
    // The usual declaration is tried first, because a name can hide the properties that a refusal would show.
    var declaration: Queue = UnfinishedConversion.temporaryDeclaration(for: plan.name)
    if plan.version?.supportsDelayedRetry == true,
      try !QueueLifetimeProbe.checkExists(declaration, on: connection)
    {
      declaration = try QueueLifetimeProbe.learnDeclaration(of: plan.temporaryName, on: connection).queue
    }
    try deleteUnconditionally(declaration, on: connection, hold: nil)
  }

  private mutating func deleteUnconditionally(
    _ queue: Queue, on connection: Connection, hold: DueTaskHold?
  ) throws {
    let name: String = queue.name
    do {
      try DeletionProbe.checkIsEmpty(queue, near: connection)
    } catch let obstacle as DeletionProbe.Obstacle {
      throw obstacle == .inUse
        ? plan.refusal(forRefilledQueue: name) : plan.refusal(forDelayedRetriesIn: name)
    }
    try hold?.checkIsIntact(for: name)
    try checkLock(on: connection)
    let status: Queue.Status? = try connection.status(
      ofQueue: name, retryTimeout: connection.options.rpcTimeout)
    guard let status, !status.mayBeFalselyEmpty, status.readyCount == 0, status.consumerCount == 0 else {
      throw plan.refusal(forRefilledQueue: name)
    }

    isDeletionPending = true
    let deleting: Connection = hold?.connection ?? connection
    // Only `queue.purge-ok` counts hidden tasks, such as those of a policy that has been removed since.
    if plan.version?.supportsDelayedRetry == true {
      recordLoss(of: try deleting.performRemoval(.purge(name)), in: name)
    }
    recordLoss(of: try deleting.performRemoval(.delete(name)), in: name)
    isDeletionPending = false
  }

  /// Reports deleted tasks at once, because a signal can end the process before its last message.
  private mutating func recordLoss(of count: UInt32, in queue: String) {
    guard count > 0 else { return }
    deletedTaskCount += Int(count)
    plan.console.alwaysWarn(
      "the broker has deleted \(NumberFormat.taskCount(Int(count))) of '\(queue)' that it had hidden, or that had "
        + "arrived after the last count")
  }

  private func checkLock(on connection: Connection) throws(Failure) {
    guard lock.isUnbroken(on: connection) else {
      throw plan.refusal(
        .temporaryFailure, "the connection with its lock has ended, so another run may have begun")
    }
  }
}
