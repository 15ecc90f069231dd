package import AMQP
internal import SystemSupport

/// Adds the delay queues and failed queues that a worker uses to the `QueueRegistry`.
///
/// The writer works in the background, and no task waits for it. After a failure, the next task or worker that uses a
/// queue registers that queue again.
package final class QueueRegistryWriter {
  private enum Phase {
    case readingRegistry
    /// The registry does not exist yet, and will begin with the queues that earlier versions have recorded.
    case readingLegacyRegistry(LegacyRegistryReader)
    case declaringStream
    /// The writer waits for the confirm of the last record that it has published.
    case awaitingConfirm(lastTag: UInt64)
    case closing
  }

  /// How long `finish()` waits.
  private static let finishTimeout: Duration = .seconds(2)
  /// How long the broker may take to declare the stream, to confirm records, or to close the connection.
  private static let writeTimeout: Duration = .seconds(60)
  /// How long new records are ignored after a failure.
  private static let delayAfterFailure: Duration = .seconds(60)

  private let options: Connection.Options
  /// The records that were registered since the last failure, whether or not they are written yet.
  private var seenRecords: Set<QueueRegistry.Record> = []
  private var unwrittenRecords: [QueueRegistry.Record] = []
  /// The reader with the connection, which exists only while there is something to write.
  private var registry: QueueRegistry?
  private var phase: Phase = .readingRegistry { didSet { writeDeadline = .after(Self.writeTimeout) } }
  private var writeDeadline: Instant = .never
  private var nextAttemptTime: Instant = .past
  private var brokerAddress: Address = .localDefault

  package init(_ options: Connection.Options) {
    var options = options
    options.name += " list"
    self.options = options
  }

  var connection: Connection? { registry?.connection }
  /// When to call `poll()` if no event arrives before.
  var nextDeadline: Instant { min(connection?.nextDeadline ?? .never, phaseDeadline) }

  private var phaseDeadline: Instant {
    switch phase {
    case .readingRegistry: registry?.idleDeadline ?? .never
    case .readingLegacyRegistry(let legacyReader): legacyReader.deadline
    case .declaringStream, .awaitingConfirm, .closing: registry == nil ? .never : writeDeadline
    }
  }

  /// Records that a work queue uses another queue or, if `relatedQueue` is nil, that all such queues were deleted.
  package func register(_ relatedQueue: String?, forWorkQueue workQueue: String, at brokerAddress: Address) {
    guard nextAttemptTime.hasPassed else { return }
    let record = QueueRegistry.Record(
      workQueue: workQueue, change: relatedQueue.map { .add(relatedQueue: $0) } ?? .removeAll)
    let isNew = seenRecords.insert(record).inserted
    guard isNew else { return }
    unwrittenRecords.append(record)
    self.brokerAddress = brokerAddress
    if registry == nil { restart() }
  }

  /// Drops the connection, and begins to read the registry over a new connection if records are unwritten.
  private func restart() {
    phase = .readingRegistry
    registry = unwrittenRecords.isEmpty ? nil : try? QueueRegistry(at: brokerAddress, options: options)
  }

  /// Handles all events that have arrived, without waiting.
  func poll() {
    while registry != nil {
      let hadEvent = processNextEvent(until: .past)
      if !hadEvent { return }
    }
  }

  /// Waits until all records are written, but no longer than `finishTimeout`.
  package func finish() {
    let deadline = Instant.after(Self.finishTimeout)
    // A blocked connection is not waited for, because an alarm can last for days.
    while let connection, connection.blockedReason == nil, !deadline.hasPassed {
      _ = processNextEvent(until: deadline)
    }
  }

  /// Waits for one event and handles it, and returns whether an event has arrived and was handled without an error.
  private func processNextEvent(until deadline: Instant) -> Bool {
    guard let registry else { return false }
    do throws(AMQPError) {
      let event = try registry.connection.nextEvent(within: min(deadline, nextDeadline).remaining ?? .zero)
      try handle(event, registry: registry)
      return event != nil
    } catch {
      // An orderly close also ends with an error. The records that were registered during that close are kept.
      if !registry.connection.isClosed {
        seenRecords = []
        unwrittenRecords = []
        nextAttemptTime = .after(Self.delayAfterFailure)
      }
      restart()
      return false
    }
  }

  /// Handles an event of the connection or, if no event has arrived, checks the deadline of the phase.
  private func handle(_ event: Event?, registry: QueueRegistry) throws(AMQPError) {
    switch (phase, event) {
    case (.readingRegistry, _):
      do throws(AMQPError) {
        try registry.handle(event)
      } catch {
        guard error.kind == .notFound, let workQueue = unwrittenRecords.first?.workQueue else { throw error }
        phase = .readingLegacyRegistry(
          try LegacyRegistryReader(on: registry.connection, workQueue: workQueue))
      }
      if registry.isComplete { try publishMissingRecords(to: registry) }
    case (.readingLegacyRegistry(let legacyReader), nil) where legacyReader.deadline.hasPassed:
      unwrittenRecords += legacyReader.records
      try registry.connection.send(.declare(QueueRegistry.streamDeclaration))
      phase = .declaringStream
    case (.readingLegacyRegistry(let legacyReader), let event?): try legacyReader.handle(event)
    case (.declaringStream, .queueResponse(.declare(QueueRegistry.streamDeclaration, _), let response)):
      _ = try response.get()
      try publishMissingRecords(to: registry)
    case (.awaitingConfirm(let lastTag), .confirmed(let tag, _, _)) where tag >= lastTag:
      try publishMissingRecords(to: registry)
    case (_, .channelClosed(let error, _)): throw error
    case (_, nil) where phaseDeadline.hasPassed:
      throw registry.connection.timeoutError(operation: "write to queue '\(QueueRegistry.streamName)'")
    default: break
    }
  }

  /// Publishes the unwritten records that the registry lacks, or begins to close the connection if it lacks none.
  private func publishMissingRecords(to registry: QueueRegistry) throws(AMQPError) {
    var lastTag: UInt64?
    for record in unwrittenRecords where !registry.contains(record) {
      lastTag = try registry.connection.publish(record.message, routingKey: QueueRegistry.streamName)
    }
    unwrittenRecords = []
    if let lastTag {
      phase = .awaitingConfirm(lastTag: lastTag)
    } else {
      phase = .closing
      registry.connection.close(within: .zero)
    }
  }
}
