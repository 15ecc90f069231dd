package import AMQP
internal import SystemSupport

/// Records in the list which waiting and failed queues a worker uses; see `QueueRegistry`.
///
/// It does so beside the tasks, and none waits for it: what fails is left to the next task or worker that uses the queue.
package final class QueueRegistryWriter {
  private enum Phase {
    case readingRegistry
    /// There is no list yet.
    case readingLegacyRegistry(LegacyRegistryReader)
    case declaringStream
    /// Until the last record, with this tag, is confirmed.
    case awaitingConfirm(UInt64)
    case closing
  }

  /// How long its owner waits for it at the end.
  private static let finishTimeout = Duration.seconds(2)
  /// How long the broker may take to store records, and for how long nothing is noted when it has not.
  private static let timeoutAndRetryDelay = Duration.seconds(60)

  private let options: Connection.Options
  private var seenRecords: Set<QueueRegistry.Record> = []
  private var unwrittenRecords: [QueueRegistry.Record] = []
  private var registry: QueueRegistry?
  private var phase = Phase.readingRegistry { didSet { writeDeadline = .after(Self.timeoutAndRetryDelay) } }
  private var (writeDeadline, nextAttemptTime) = (Instant.never, Instant.past)
  private var brokerAddress = Address.localDefault

  package init(_ options: Connection.Options) {
    var options = options
    options.name += " list"
    self.options = options
  }

  var connection: Connection? { registry?.connection }
  var nextDeadline: Instant { min(connection?.nextDeadline ?? .never, phaseDeadline) }
  private var phaseDeadline: Instant {
    switch phase {
    case .readingRegistry: registry?.idleDeadline ?? .never
    case .readingLegacyRegistry(let marks): marks.deadline
    case .declaringStream, .awaitingConfirm, .closing: registry == nil ? .never : writeDeadline
    }
  }

  /// Notes that a work queue uses another queue at this broker; without a name, that all of these were deleted.
  package func register(_ name: String?, forWorkQueue workQueue: String, at address: Address) {
    let record = QueueRegistry.Record(workQueue: workQueue, relatedQueue: name)
    guard nextAttemptTime.hasPassed, seenRecords.insert(record).inserted else { return }
    unwrittenRecords.append(record)
    self.brokerAddress = address
    if registry == nil { connectIfNeeded() }
  }

  private func connectIfNeeded() {
    phase = .readingRegistry
    registry = unwrittenRecords.isEmpty ? nil : try? QueueRegistry(at: brokerAddress, options: options)
  }

  /// Goes on as far as the broker has answered.
  func poll() { while registry != nil, processNextEvent(until: .past) {} }

  /// Waits until all is recorded, but not for long.
  package func finish() {
    let end = Instant.after(Self.finishTimeout)
    // An alarm may last for days.
    while let connection, connection.blockedReason == nil, !end.hasPassed { _ = processNextEvent(until: end) }
  }

  /// - Returns: whether there was an event.
  private func processNextEvent(until end: Instant) -> Bool {
    guard let list = registry else { return false }
    do throws(AMQPError) {
      let event = try list.connection.nextEvent(within: min(end, nextDeadline).remaining ?? .zero)
      try handle(event, registry: list)
      return event != nil
    } catch {
      // After an orderly end, there may be more to record.
      if !list.connection.isClosed {
        (seenRecords, unwrittenRecords, nextAttemptTime) = ([], [], .after(Self.timeoutAndRetryDelay))
      }
      connectIfNeeded()
      return false
    }
  }

  private func handle(_ event: Event?, registry list: QueueRegistry) throws(AMQPError) {
    switch (phase, event) {
    case (.readingRegistry, _):
      do throws(AMQPError) { try list.handle(event) } catch {
        guard error.kind == .notFound, let queue = unwrittenRecords.first?.workQueue else { throw error }
        phase = .readingLegacyRegistry(try LegacyRegistryReader(on: list.connection, workQueue: queue))
      }
      if list.isComplete { try publishMissingRecords(to: list) }
    case (.readingLegacyRegistry(let marks), nil) where marks.deadline.hasPassed:
      unwrittenRecords += marks.records
      try list.connection.send(.declare(QueueRegistry.streamDeclaration))
      phase = .declaringStream
    case (.readingLegacyRegistry(let marks), let event?): try marks.handle(event)
    case (.declaringStream, .queueResponse(.declare(QueueRegistry.streamDeclaration, _), let answer)):
      _ = try answer.get()
      try publishMissingRecords(to: list)
    case (.awaitingConfirm(let last), .confirmed(let tag, _, _)) where tag >= last:
      try publishMissingRecords(to: list)
    case (_, .channelClosed(let error, _)): throw error
    case (_, nil) where phaseDeadline.hasPassed:
      throw list.connection.timeoutError(operation: "write to queue '\(QueueRegistry.streamName)'")
    default: break
    }
  }

  /// Publishes what is not in the list; ends the connection when all is.
  private func publishMissingRecords(to list: QueueRegistry) throws(AMQPError) {
    var last: UInt64?
    for record in unwrittenRecords
    where record.relatedQueue.map({ list.relatedQueuesByWorkQueue[record.workQueue]?.contains($0) == true })
      != true
    {
      last = try list.connection.publish(record.message, routingKey: QueueRegistry.streamName)
    }
    unwrittenRecords = []
    phase = last.map { .awaitingConfirm($0) } ?? .closing
    if last == nil { list.connection.close(within: .zero) }
  }
}
