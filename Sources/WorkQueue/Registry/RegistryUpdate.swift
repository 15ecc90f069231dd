internal import AMQP
internal import SystemSupport

/// One attempt to add records to the `QueueRegistry`, over a connection of its own and without blocking.
///
/// 1. An update reads the registry first, so that it does not grow with each start of a worker. An update with
///    only records of created or deleted queues knows that these are new, and needs no permission to read.
/// 2. A consumed queue that is not listed gets a record, unless `QueueLifetimeProbe` finds that it is temporary. Its
///    failed queue gets one, too, if it exists, because an import of definitions brings the queues but no records.
/// 3. A missing registry is created only if there is a record for it. It begins with the queues that any
///    `LegacyRegistryQueue` records.
final class RegistryUpdate {
  private enum Phase {
    case readingRegistry
    case probing(queue: String)
    case findingFailedQueue(RegistryRecord)
    case readingLegacyRegistry(LegacyRegistryReader)
    case declaringStream
    /// The update waits for the confirm of the last record that it has published.
    case awaitingConfirm(lastTag: UInt64)
    case closing
  }

  private static var operation: String { "write to queue '\(QueueRegistry.streamName)'" }
  /// How long the broker may take to declare a queue, to confirm records, or to close the connection.
  private static let responseTimeout: Duration = .seconds(60)

  private let registry: QueueRegistry
  /// The failed queue of all consumed queues, or nil if each has its own.
  private let failedQueue: String?
  /// The records that are neither confirmed nor found in the registry.
  private(set) var records: [RegistryRecord]
  /// The consumed queues that have not been looked up or probed yet.
  private(set) var consumedQueues: [String]
  /// Whether the registry did not exist when the update began.
  private(set) var isRegistryMissing: Bool = false
  /// Whether all records are written, and the connection is closed.
  private(set) var isFinished: Bool = false
  private var phase: Phase = .readingRegistry { didSet { responseDeadline = .after(Self.responseTimeout) } }
  private var responseDeadline: Instant = .never

  /// Begins to connect.
  init(
    records: [RegistryRecord], consumedQueues: [String], failedQueue: String?, at brokerAddress: Address,
    options: Connection.Options
  ) throws(AMQPError) {
    self.records = records
    self.failedQueue = failedQueue
    self.consumedQueues = consumedQueues
    registry = try QueueRegistry(at: brokerAddress, options: options)
  }

  var connection: Connection { registry.connection }
  /// When to call `advance()` if no event arrives before.
  var nextDeadline: Instant { min(connection.nextDeadline, phaseDeadline) }

  /// Whether the update has records to write, or has written them and only awaits `connection.close-ok`.
  var isWorthWaitingFor: Bool { if case .closing = phase { true } else { !records.isEmpty } }

  var isAwaitingConfirm: Bool { if case .awaitingConfirm = phase { true } else { false } }

  private var phaseDeadline: Instant {
    switch phase {
    case .readingRegistry: registry.idleDeadline
    case .readingLegacyRegistry(let legacyReader): legacyReader.deadline
    case .probing, .findingFailedQueue, .declaringStream, .awaitingConfirm, .closing: responseDeadline
    }
  }

  /// Whether the registry may have some of the records already.
  private var needsReading: Bool {
    !consumedQueues.isEmpty || records.contains { if case .relatedQueue = $0 { true } else { false } }
  }

  /// Returns whether an error of `advance()` means that the broker refuses the registry for good.
  func isRefusal(_ error: AMQPError) -> Bool {
    // PRECONDITION_FAILED is final only for the declare. A node also sends it while it has no replica of the stream.
    let isDeclaring = if case .declaringStream = phase { true } else { false }
    return error.kind.isQueueMisconfiguration && (error.kind != .preconditionFailed || isDeclaring)
  }

  // MARK: Events

  /// Handles all events that have arrived, and then checks the deadline of the phase.
  func advance() throws(AMQPError) {
    do throws(AMQPError) {
      while let event = try connection.nextEvent(within: .zero) { try handle(event) }
      if phaseDeadline.hasPassed { try handleDeadline() }
      connection.flush()
    } catch {
      // An orderly close also ends with an error.
      guard case .closing = phase else { throw error }
      isFinished = true
    }
  }

  private func handle(_ event: Event) throws(AMQPError) {
    switch (phase, event) {
    case (.readingRegistry, .opened) where !needsReading:
      try publishRecords()
    case (.readingRegistry, _):
      try read(event)
    case (.probing(let queue), .queueResponse(_, let response)):
      guard QueueLifetimeProbe.showsTemporaryQueue(response) else { return try findFailedQueue(of: queue) }
      records.removeAll { $0 == .workQueue(queue) }
      try probeNextQueueOrWrite()
    case (.findingFailedQueue(let record), .queueResponse(_, let response)):
      // The queue of `--failed-queue` may be shared, so it is listed only where a monitor would miss its tasks.
      if case .success(let status) = response, failedQueue == nil || status.readyCount > 0 {
        records.append(record)
      }
      try probeNextQueueOrWrite()
    case (.readingLegacyRegistry(let legacyReader), _):
      try legacyReader.handle(event)
    case (.declaringStream, .queueResponse(.declare(QueueRegistry.streamDeclaration, _), let response)):
      _ = try response.get()
      try publishRecords()
    case (.awaitingConfirm, .returned) where !isRegistryMissing:
      isRegistryMissing = true
      try beginCreation()
    case (.awaitingConfirm, .confirmed(_, _, accepted: false)), (.awaitingConfirm, .returned):
      throw AMQPError(.unavailable, operation: Self.operation, detail: "the stream has not accepted a record")
    case (.awaitingConfirm(let lastTag), .confirmed(let tag, _, _)) where tag >= lastTag:
      records = []
      close()
    case (_, .channelClosed(let error, _)):
      throw error
    default:
      break
    }
  }

  private func handleDeadline() throws(AMQPError) {
    switch phase {
    case .readingRegistry:
      try read(nil)
    case .readingLegacyRegistry(let legacyReader):
      records += legacyReader.records
      try connection.send(.declare(QueueRegistry.streamDeclaration))
      phase = .declaringStream
    case .probing, .findingFailedQueue, .declaringStream, .awaitingConfirm, .closing:
      throw connection.timeoutError(operation: Self.operation)
    }
  }

  // MARK: Steps

  /// Passes an event to the reader, and continues with the next step when the reader is done.
  private func read(_ event: Event?) throws(AMQPError) {
    do throws(AMQPError) {
      try registry.handle(event)
    } catch  where error.kind == .notFound {
      isRegistryMissing = true
    }
    guard registry.isComplete || isRegistryMissing else { return }
    records.removeAll(where: registry.contents.contains)
    consumedQueues.removeAll { registry.contents.contains(.workQueue($0)) }
    try probeNextQueueOrWrite()
  }

  /// The registry's entries once `records` are written.
  private var plannedEntries: QueueRegistry.Entries {
    records.reduce(into: registry.contents) { $0.apply($1) }.entries
  }

  private func probeNextQueueOrWrite() throws(AMQPError) {
    if let queue = consumedQueues.popLast() {
      guard plannedEntries[queue] == nil else { return try findFailedQueue(of: queue) }
      // The record is added first, so that a probe that ends the connection is not repeated.
      records.append(.workQueue(queue))
      try connection.send(QueueLifetimeProbe.request(for: queue))
      phase = .probing(queue: queue)
    } else if records.isEmpty {
      close()
    } else if isRegistryMissing {
      try beginCreation()
    } else {
      try publishRecords()
    }
  }

  private func findFailedQueue(of queue: String) throws(AMQPError) {
    let name = failedQueue ?? RelatedQueueNames(of: queue).failedQueue
    guard name.utf8.count <= ShortString.maxLength, !plannedEntries.values.joined().contains(name)
    else { return try probeNextQueueOrWrite() }
    try connection.send(.declarePassive(name))
    phase = .findingFailedQueue(.relatedQueue(name, workQueue: queue))
  }

  private func beginCreation() throws(AMQPError) {
    phase = .readingLegacyRegistry(try LegacyRegistryReader(on: connection, workQueue: records[0].workQueue))
  }

  private func publishRecords() throws(AMQPError) {
    assert(!records.isEmpty, "without a record, no confirm would arrive")
    for record in records {
      phase = .awaitingConfirm(
        lastTag: try connection.publish(record.message, routingKey: QueueRegistry.streamName))
    }
  }

  private func close() {
    assert(records.isEmpty && consumedQueues.isEmpty, "an update closes its connection when nothing is left")
    phase = .closing
    connection.close(within: .zero)
  }
}
