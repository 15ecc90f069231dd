package import AMQP

/// A `declare --recreate` that may have tasks in `QUEUE.converting`, where no count of the queue's family includes them.
///
/// The search takes no task, creates no queue and never holds the `RecreateLock`, so it cannot disturb a conversion.
package struct UnfinishedConversion: Equatable {
  package enum State: Equatable {
    /// A process holds the lock. That process can hold all tasks, so a count of zero proves nothing.
    case running
    case interrupted
    /// This error hides whether the queue is workq's, or a user's queue that happens to have the name.
    case unidentified(AMQPError)
    /// The inspection has failed for a reason that may pass, such as a lost connection.
    case unreadable(AMQPError)
  }

  /// The work queue or failed queue that is being changed.
  package let queue: String
  package let state: State
  /// The number of ready tasks in `temporaryName`; nil if the broker has counted none, although there may be some.
  package var taskCount: UInt32?

  package var temporaryName: String { RelatedQueueNames(of: queue).conversionQueue }
  /// Whether the queue may be a user's own, which commands name without changing their exit code.
  package var isUnidentified: Bool { if case .unidentified = state { true } else { false } }

  /// Returns the declaration of `QUEUE.converting`, by which workq also tells that queue from a user's.
  ///
  /// From RabbitMQ 4.3 on, a policy with delayed retries would hide the tasks that an interrupted move has held, and the
  /// repeated command would delete those tasks with the queue. The broker takes the lower of an argument's and a policy's
  /// delay, so the delay 0 prevents that; the type `disabled` does not. Earlier versions ignore the argument. See
  /// `RecreateTests`.
  package static func temporaryDeclaration(for queue: String) -> Queue {
    var declaration: Queue = plainTemporaryDeclaration(for: queue)
    declaration.arguments["x-delayed-retry-min"] = .int64(0)
    return declaration
  }

  /// Returns `QUEUE.converting` as the recipes declare it, and as an interrupted `--recreate` up to workq 2.9.5 has left it.
  private static func plainTemporaryDeclaration(for queue: String) -> Queue {
    // Under a policy with a length limit, the queue refuses tasks instead of dropping them. But a policy that also sets
    // `drop-head` overrides the argument, which `CountedMove` notices only after a loss.
    let arguments: FieldTable = ["x-overflow": .text("reject-publish")]
    return Queue(name: RelatedQueueNames(of: queue).conversionQueue, type: .quorum, arguments: arguments)
  }

  /// Finds the conversions of the queues in some families, and sends no request unless the registry lists a temporary queue.
  ///
  /// The caller must count the families afterwards, because a conversion that has just ended has returned its tasks.
  package static func find(
    in families: [QueueFamily], registry: RegistryContents?, on connection: inout Connection
  ) throws(AMQPError) -> [UnfinishedConversion] {
    let queues: [String] = families.flatMap(\.members).map(\.name).filter {
      registry?.entries[RelatedQueueNames(of: $0).conversionQueue] != nil
    }
    var conversions: [UnfinishedConversion] = []
    for queue in Set(queues).sorted() {
      do throws(AMQPError) {
        if let conversion = try inspect(queue, on: &connection) { conversions.append(conversion) }
      } catch  where error.kind != .interrupted {
        conversions.append(UnfinishedConversion(queue: queue, state: .unreadable(error)))
        // The broker may have closed the connection, or may never respond to the pending request.
        connection = try connection.openAnother()
      }
    }
    return conversions
  }

  private static func inspect(_ queue: String, on connection: inout Connection) throws(AMQPError)
    -> UnfinishedConversion?
  {
    let temporaryName: String = RelatedQueueNames(of: queue).conversionQueue
    // The count follows the look at the lock, so that it includes the tasks that the lock's last owner has held.
    let isLocked: Bool = try RecreateLock.checkIsTaken(for: queue, on: connection)
    var state: State = isLocked ? .running : .interrupted
    var taskCount: UInt32?
    do throws(AMQPError) {
      guard let status = try connection.status(ofQueue: temporaryName) else { return nil }
      let isEmpty: Bool = status.readyCount == 0 && status.consumerCount == 0 && !status.mayBeFalselyEmpty
      guard isLocked || !isEmpty else { return nil }
      if status.readyCount > 0 { taskCount = status.readyCount }
      guard try checkIsOwnTemporaryQueue(of: queue, on: connection) else { return nil }
    } catch  where error.kind == .accessRefused {
      if !isLocked { state = .unidentified(error) }
    } catch  where error.kind == .unavailable && !isLocked && taskCount == nil {
      // This is usual for a classic queue whose node is down. A quorum queue without a leader responds instead,
      // but with a count of zero, so such a leftover can pass for empty.
      state = .unidentified(error)
      connection = try connection.openAnother()
    }
    return UnfinishedConversion(queue: queue, state: state, taskCount: taskCount)
  }

  /// Returns whether `QUEUE.converting` has one of workq's declarations, and so is not a user's queue.
  private static func checkIsOwnTemporaryQueue(of queue: String, on connection: Connection) throws(AMQPError)
    -> Bool
  {
    if try QueueLifetimeProbe.checkExists(temporaryDeclaration(for: queue), on: connection) { return true }
    return try QueueLifetimeProbe.checkExists(plainTemporaryDeclaration(for: queue), on: connection)
  }
}
