internal import AMQP
internal import SystemSupport

/// Tells `publish --wait` how its tasks have ended, with many completions in one message.
///
/// 1. Completions are sent before the acks of their tasks, so that a killed worker has reported each task that will not
///    run again. Only a worker that ends more than fifty tasks a second collects completions for some milliseconds,
///    because each message costs the broker as much as a task.
/// 2. The notifier has a connection of its own. RabbitMQ stops reading that connection during an alarm, and acks must
///    get through.
final class CompletionNotifier {
  /// The average time between two messages.
  private static let sendInterval: Duration = .milliseconds(20)
  /// How much idle time may be saved up for a burst of messages.
  private static let maxSavedTime: Duration = .milliseconds(200)
  /// How long a completion queue that accepts nothing is retried, during which it may hold up the other queues.
  private static let retryTimeout: Duration = .seconds(600)

  /// The queue of `--then`.
  private let nextQueue: String?
  private var outbox: Outbox<PendingPublish>
  /// The encoded completions that are not in the outbox yet, by the name of their completion queue.
  private var unsentLines: [String: [UInt8]] = [:]
  private var nextSendTime: Instant = .past

  init(environment: WorkerEnvironment, sourceBroker: SourceBroker) {
    var options = CopyPublisher.outboxOptions(environment: environment, sourceBroker: sourceBroker)
    options.connectionOptions.name = environment.connectionOptions.name + " notices"
    options.operation = "report how tasks have ended"
    options.retryTimeout = Self.retryTimeout
    outbox = Outbox(options) { _ in }
    // The limit is for a queue: an unreachable broker is retried for ever.
    outbox.setReconnectTimeout(nil)
    nextQueue = environment.options.outputRouting.nextQueue
  }

  var connection: Connection? { outbox.connection }
  /// Whether any completion is still buffered or unconfirmed.
  ///
  /// Status replies include this, so that a waiting publisher does not conclude that its tasks are lost.
  var hasUnconfirmedCompletions: Bool { !unsentLines.isEmpty || outbox.pendingCount > 0 }
  var nextDeadline: Instant {
    let outboxDeadline = outbox.pendingCount == 0 ? connection?.nextDeadline ?? .never : outbox.nextDeadline
    return unsentLines.isEmpty || !hasRoom ? outboxDeadline : min(outboxDeadline, nextSendTime)
  }
  private var hasRoom: Bool { outbox.pendingCount == 0 || outbox.hasRoom }

  /// Buffers the completion of a task that leaves the worker, if a publisher waits for the task and it will not run
  /// again.
  func add(_ task: HeldTask, countedAs counter: TaskCounts.Counter) {
    guard let (number, queue) = Completion.waiter(in: task.delivery.message.properties.headers) else {
      return
    }
    let completion: Completion
    switch counter {
    case .done:
      if let nextQueue, task.forwardsWaiterHeader {
        completion = Completion(taskNumber: number, status: .forwarded, reason: nextQueue)
      } else {
        completion = Completion(taskNumber: number, status: .done)
      }
    case .parked:
      completion = Completion(taskNumber: number, status: .parked, reason: task.result?.failureReason ?? "")
    case .dropped:
      completion = Completion(taskNumber: number, status: .dropped, reason: task.result?.failureReason ?? "")
    case .retried, .requeued, .released, .unpublishable, .orphaned, .publishAbandoned, .uncounted:
      return
    }
    unsentLines[queue, default: []] += completion.encodedLine.utf8
  }

  /// Sends the buffered completions if the rate allows it, or with `isLast` in any case, and reads the confirms.
  func send(isLast: Bool = false) {
    guard hasUnconfirmedCompletions || connection != nil else { return }
    if !unsentLines.isEmpty, hasRoom, isLast || nextSendTime.hasPassed { moveLinesToOutbox() }
    do throws(AMQPError) {
      try outbox.flush()
      connection?.flush()
      while let (publish, error) = try outbox.nextResult() {
        // Any other error means that the completion queue is gone, so nobody waits any more.
        if let error, error.kind.isRecoverable { _ = outbox.scheduleRetry(of: publish, after: error) }
      }
    } catch {
      _ = outbox.handleDisconnect(error)
    }
  }

  private func moveLinesToOutbox() {
    nextSendTime = max(nextSendTime, .after(.zero - Self.maxSavedTime)) + Self.sendInterval
    // The queue's name comes from the task. Somebody who may publish tasks must not make workers write to any queue.
    for (queue, lines) in unsentLines where queue.contains(".worker.") {
      let message = Message(body: lines, properties: Message.Properties(deliveryMode: .persistent))
      outbox.add(PendingPublish(Envelope(message, routingKey: queue)))
    }
    unsentLines.removeAll(keepingCapacity: true)
  }

  /// Sends all completions, waits up to `timeout` for their confirms, and disconnects.
  func finish(within timeout: Duration) {
    let deadline = Instant.after(timeout)
    send(isLast: true)
    while outbox.pendingCount > 0, !deadline.hasPassed {
      var loop = EventLoop()
      loop.watch(connection)
      loop.wait(until: min(deadline, outbox.nextDeadline))
      send(isLast: true)
    }
    outbox.disconnect()
  }
}
