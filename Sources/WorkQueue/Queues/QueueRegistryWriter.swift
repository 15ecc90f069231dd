package import AMQP
internal import SystemSupport

/// Adds the delay queues and failed queues that a worker uses to the `QueueRegistry`.
///
/// The writer works in the background, and no task waits for it. It keeps each record until the broker has
/// confirmed it, because `workq wait` could otherwise miss the tasks in an unlisted retry queue. Only if the broker
/// refuses the registry for good are the records dropped, until the next task that uses a queue registers it again.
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

  private static var writeOperation: String { "write to queue '\(QueueRegistry.streamName)'" }
  /// How long `finish()` waits.
  private static let finishTimeout: Duration = .seconds(2)
  /// How long the broker may take to declare the stream, to confirm records, or to close the connection.
  private static let writeTimeout: Duration = .seconds(60)
  /// How long new records are ignored after a refusal.
  private static let delayAfterRefusal: Duration = .seconds(60)
  /// The delays after other failures, which grow long because the stream may be broken for good.
  private static let initialBackoff: Backoff = Backoff(from: .milliseconds(500), to: .seconds(600))

  private let options: Connection.Options
  /// The records that were registered since the last refusal, whether or not they are written yet.
  private var seenRecords: Set<QueueRegistry.Record> = []
  private var unwrittenRecords: [QueueRegistry.Record] = []
  /// The records that were published, and that the broker has not confirmed yet.
  private var unconfirmedRecords: [QueueRegistry.Record] = []
  /// The reader with the connection, which exists only while there is something to write.
  private var registry: QueueRegistry?
  private var phase: Phase = .readingRegistry { didSet { writeDeadline = .after(Self.writeTimeout) } }
  private var writeDeadline: Instant = .never
  private var ignoresRecordsUntil: Instant = .past
  /// When to connect again after a failure; `never` while there is a connection, or nothing to write.
  private var retryTime: Instant = .never
  private var backoff: Backoff = QueueRegistryWriter.initialBackoff
  private var brokerAddress: Address = .localDefault

  package init(_ options: Connection.Options) {
    var options = options
    options.name += " list"
    self.options = options
  }

  var connection: Connection? { registry?.connection }
  /// When to call `poll()` if no event arrives before.
  var nextDeadline: Instant { min(connection?.nextDeadline ?? retryTime, phaseDeadline) }

  private var phaseDeadline: Instant {
    switch phase {
    case .readingRegistry: registry?.idleDeadline ?? .never
    case .readingLegacyRegistry(let legacyReader): legacyReader.deadline
    case .declaringStream, .awaitingConfirm, .closing: registry == nil ? .never : writeDeadline
    }
  }

  /// Records that a work queue uses another queue or, if `relatedQueue` is nil, that all such queues were deleted.
  package func register(_ relatedQueue: String?, forWorkQueue workQueue: String, at brokerAddress: Address) {
    guard ignoresRecordsUntil.hasPassed else { return }
    self.brokerAddress = brokerAddress
    let record = QueueRegistry.Record(
      workQueue: workQueue, change: relatedQueue.map { .add(relatedQueue: $0) } ?? .removeAll)
    let isNew = seenRecords.insert(record).inserted
    guard isNew else { return }
    unwrittenRecords.append(record)
    if registry == nil { restart() }
  }

  /// Drops the connection, and begins to read the registry over a new connection if records are unwritten.
  private func restart() {
    phase = .readingRegistry
    registry = nil
    retryTime = .never
    guard !unwrittenRecords.isEmpty else { return }
    do throws(AMQPError) {
      registry = try QueueRegistry(at: brokerAddress, options: options)
    } catch {
      handleFailure(error)
    }
  }

  /// Drops the connection, and schedules the next attempt unless the broker has refused the registry.
  private func handleFailure(_ error: AMQPError) {
    // PRECONDITION_FAILED is final only for the declare. A node also sends it while it has no replica of the stream.
    let isDeclaring = if case .declaringStream = phase { true } else { false }
    let isRefusal = error.kind.isQueueMisconfiguration && (error.kind != .preconditionFailed || isDeclaring)
    phase = .readingRegistry
    registry = nil
    unwrittenRecords = isRefusal ? [] : unconfirmedRecords + unwrittenRecords
    unconfirmedRecords = []
    if isRefusal {
      seenRecords = []
      ignoresRecordsUntil = .after(Self.delayAfterRefusal)
    }
    retryTime = unwrittenRecords.isEmpty ? .never : .after(backoff.nextDelay())
  }

  /// Handles all events that have arrived, without waiting.
  func poll() {
    if retryTime.hasPassed { restart() }
    while registry != nil {
      let hadEvent = processNextEvent(until: .past)
      if !hadEvent { return }
    }
  }

  /// Waits until all records are written, but no longer than `finishTimeout`.
  package func finish() {
    let deadline = Instant.after(Self.finishTimeout)
    backoff = Self.initialBackoff
    if retryTime != .never { restart() }
    // A blocked connection is not waited for, because an alarm can last for days.
    while connection?.blockedReason == nil, !deadline.hasPassed, !Interruption.hasInterruptedRequests {
      if connection != nil {
        _ = processNextEvent(until: deadline)
      } else {
        guard retryTime < deadline else { return }
        EventLoop.wait(until: retryTime)
        restart()
      }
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
      if registry.connection.isClosed { restart() } else { handleFailure(error) }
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
    case (.awaitingConfirm, .confirmed(_, _, accepted: false)), (.awaitingConfirm, .returned):
      throw AMQPError(
        .unavailable, operation: Self.writeOperation, detail: "the stream has not accepted a record")
    case (.awaitingConfirm(let lastTag), .confirmed(let tag, _, _)) where tag >= lastTag:
      unconfirmedRecords = []
      try publishMissingRecords(to: registry)
    case (_, .channelClosed(let error, _)): throw error
    case (_, nil) where phaseDeadline.hasPassed:
      throw registry.connection.timeoutError(operation: Self.writeOperation)
    default: break
    }
  }

  /// Publishes the unwritten records that the registry lacks, or begins to close the connection if it lacks none.
  private func publishMissingRecords(to registry: QueueRegistry) throws(AMQPError) {
    var lastTag: UInt64?
    for record in unwrittenRecords where !registry.contains(record) {
      lastTag = try registry.connection.publish(record.message, routingKey: QueueRegistry.streamName)
    }
    unconfirmedRecords = lastTag == nil ? [] : unwrittenRecords
    unwrittenRecords = []
    if let lastTag {
      phase = .awaitingConfirm(lastTag: lastTag)
    } else {
      phase = .closing
      backoff = Self.initialBackoff
      registry.connection.close(within: .zero)
    }
  }
}
