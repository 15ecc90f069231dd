internal import AMQP
internal import WorkQueue

/// `--if-empty` and `--if-unused` of `workq purge --delete`, which apply only to a work queue.
///
/// The broker checks the conditions in `queue.delete`. It misses unacked tasks, and a stopping worker, which is no consumer
/// any more, so the workers are asked first.
struct DeleteConditions {
  /// The errors that leave the workers unasked, after which only the broker checks the conditions.
  private static let toleratedErrors: [AMQPError.Kind] = [.accessRefused, .notFound]

  let settings: Settings
  private var ifEmpty: Bool { settings.purge.ifEmpty }
  private var ifUnused: Bool { settings.purge.ifUnused }

  /// Refuses a queue whose type does not support the conditions, or that is in use; no queue is deleted before this.
  func checkBeforeQuestion(_ name: String, on connection: Connection) throws {
    guard ifEmpty || ifUnused else { return }
    // `PurgeTests` covers both types, on RabbitMQ 3.10 to 4.3.
    do {
      let type = try connection.detectType(ofQueue: name)
      // The broker would respond with NOT_IMPLEMENTED (`rabbit_quorum_queue:delete`).
      if type == .quorum { throw unsupported(for: "quorum queues", queue: name, on: connection) }
      // The broker would ignore the condition, and delete the tasks (`rabbit_stream_queue:delete`).
      if type == .stream, ifEmpty {
        throw refusal(
          .configuration, "RabbitMQ cannot tell whether a stream is empty", queue: name, on: connection)
      }
    } catch let error as AMQPError where error.kind == .accessRefused && !ifEmpty {
      // Detecting the type needs the read permission, unlike deleting. Only --if-empty must rule out a stream.
    }
    if ifUnused { try checkUnused(name, near: connection) }
  }

  /// Refuses a queue whose workers hold tasks, which they may have received during the question.
  func checkAfterQuestion(_ name: String, on connection: Connection) throws {
    // With --if-unused, the broker itself refuses a queue whose worker can have taken a task since the first check.
    if ifEmpty, !ifUnused { try checkEmpty(name, near: connection) }
  }

  /// Deletes a queue if the broker finds the conditions met, and returns the number of tasks that it had.
  func deleteIfMet(_ name: String, on connection: Connection) throws -> UInt32 {
    do throws(AMQPError) {
      return try connection.performRemoval(.delete(name, ifUnused: ifUnused, ifEmpty: ifEmpty))
    } catch {
      if error.kind == .preconditionFailed {
        throw refusal(.temporaryFailure, error.detail, queue: name, on: connection)
      }
      guard error.kind == .unsupported, ifEmpty || ifUnused else { throw error }
      throw unsupported(for: "its type: \(error.detail)", queue: name, on: connection)
    }
  }

  // MARK: Asking the workers

  private func checkUnused(_ name: String, near connection: Connection) throws {
    var asking = openConnectionForAsking(near: connection)
    defer { if asking !== connection { asking.close() } }
    do {
      try checkNoTaskIsHeld(
        by: QueueWorkers.collect(forQueue: name, on: &asking)[0], or: "in use", on: connection)
    } catch let error as AMQPError where Self.toleratedErrors.contains(error.kind) {
      settings.output.console.warning(
        "cannot tell whether a stopping worker still runs a task from '\(name)': \(error.detail)")
    }
  }

  private func checkEmpty(_ name: String, near connection: Connection) throws {
    var asking = openConnectionForAsking(near: connection)
    defer { if asking !== connection { asking.close() } }
    // Only a consumer is worth the risk of blocking the user's last connection.
    if asking === connection, try connection.status(ofQueue: name)?.consumerCount == 0 { return }
    do {
      var workers = try QueueWorkers.collect(forQueue: name, on: &asking)[0]
      // A silent consumer may be another program, but also a worker that is slow, or has only just started.
      for _ in 1...3 where workers.unresponsiveConsumerCount > 0 {
        _ = try asking.nextEvent(within: .seconds(1))
        // During an alarm, each further request would leave another blocked connection at the broker.
        guard asking.blockedReason == nil else { break }
        workers = try QueueWorkers.collect(forQueue: name, on: &asking)[0]
      }
      try checkNoTaskIsHeld(by: workers, or: "not empty", on: connection)
    } catch let error as AMQPError where Self.toleratedErrors.contains(error.kind) {
      settings.output.console.debug(error.fullDescription)
    }
  }

  /// Returns a second connection if the limits permit one, because an alarm blocks a connection that publishes a request.
  private func openConnectionForAsking(near connection: Connection) -> Connection {
    (try? connection.openAnother()) ?? connection
  }

  private func checkNoTaskIsHeld(by workers: QueueWorkers, or state: String, on connection: Connection) throws
  {
    let prefetchedCount = ifEmpty ? workers.replies.reduce(0) { $0 + $1.prefetchedCount } : 0
    guard workers.runningCount + prefetchedCount > 0 else { return }
    let prefetched = prefetchedCount > 0 ? ", \(prefetchedCount) prefetched" : ""
    let tasks = "\(NumberFormat.taskCount(workers.runningCount)) running\(prefetched)"
    throw refusal(
      .temporaryFailure, "it is \(state): \(tasks) (see workq ps)", queue: workers.queue, on: connection)
  }

  // MARK: Messages

  private func unsupported(for type: String, queue: String, on connection: Connection) -> Failure {
    let status = settings.connection.suggestedCommand("status", Quoted.queueArgument(queue), "--summary")
    let reason =
      "RabbitMQ has no conditions for \(type) (stop its publishers and workers, and check that no task is left: "
      + "\(status); only then leave out --if-empty and --if-unused; if a script needs them, create its queues with "
      + "WORKQ_QUEUE_TYPE=classic)"
    return refusal(.usage, reason, queue: queue, on: connection)
  }

  private func refusal(_ status: ExitStatus, _ reason: String, queue: String, on connection: Connection)
    -> Failure
  {
    Failure(status, message: "\(connection.address.location): '\(queue)' was not deleted: \(reason)")
  }
}
