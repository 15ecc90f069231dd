package import AMQP
internal import SystemSupport

/// Reads the registry, which lists the delay queues and failed queues that workers have used, by work queue.
///
/// The registry exists because AMQP cannot list queues, and users do not know all names. It is a stream, so that
/// reading removes nothing, policies do not harm it, and it survives the loss of a node. It is read over a connection
/// of its own, because a stream without a majority of its replicas never responds.
package final class QueueRegistry {
  /// One message in the registry's stream.
  struct Record: Hashable {
    enum Change: Hashable {
      /// The work queue uses this delay queue or failed queue.
      case add(relatedQueue: String)
      /// All earlier records of the work queue are void.
      case removeAll
    }

    let workQueue: String
    let change: Change

    var message: Message {
      let name: String? = if case .add(let relatedQueue) = change { relatedQueue } else { nil }
      return Message(
        body: JSONValue(omittingNil: ["queue": workQueue, "name": name]).encodedBytes,
        properties: Message.Properties(deliveryMode: .persistent))
    }
  }

  package static let streamName: String = "workq.queues"
  static let streamDeclaration: Queue = Queue(name: streamName, arguments: ["x-queue-type": .text("stream")])
  /// The time without an event after which the registry is taken to be empty, or the broker to be unresponsive.
  private static let idleTimeout: Duration = .seconds(1)

  let connection: Connection
  /// The names of the delay queues and failed queues of each work queue, according to the records so far.
  private(set) var relatedQueuesByWorkQueue: [String: Set<String>] = [:]
  /// Whether all records were read.
  private(set) var isComplete: Bool = false
  private var isConsuming: Bool = false
  private var hasRecords: Bool = false
  /// When to call `handle(_:)` with nil if no event arrives before.
  private(set) var idleDeadline: Instant

  /// Begins to connect; the caller passes the events of `connection` to `handle(_:)`.
  init(at brokerAddress: Address, options: Connection.Options) throws(AMQPError) {
    connection = try Connection(to: brokerAddress, options: options)
    idleDeadline = .after(options.connectTimeout)
  }

  /// Reads the whole registry, and returns the names of the delay queues and failed queues of each work queue.
  ///
  /// The result is empty if the registry does not exist yet.
  package static func read(
    at brokerAddress: Address, options: Connection.Options
  ) throws(AMQPError) -> [String: Set<String>] {
    let registry = try QueueRegistry(at: brokerAddress, options: options)
    do throws(AMQPError) {
      while !registry.isComplete {
        let event = try registry.connection.nextEvent(within: registry.idleDeadline.remaining ?? .zero)
        try registry.handle(event)
      }
    } catch {
      // A node refuses the consumer with PRECONDITION_FAILED while it has no replica of the stream. That happens for a
      // moment after another node has died, and on a node that has joined the cluster later.
      let kind = error.kind == .preconditionFailed ? .unavailable : error.kind
      guard kind == .notFound else {
        throw AMQPError(kind, operation: "read queue '\(streamName)'", detail: error.detail)
      }
    }
    registry.connection.close()
    return registry.relatedQueuesByWorkQueue
  }

  /// Returns whether publishing a record would add nothing to the records that were read.
  func contains(_ record: Record) -> Bool {
    switch record.change {
    case .add(let relatedQueue): relatedQueuesByWorkQueue[record.workQueue]?.contains(relatedQueue) == true
    case .removeAll: false
    }
  }

  /// Handles an event of the connection or, if no event has arrived, checks `idleDeadline`.
  func handle(_ event: Event?) throws(AMQPError) {
    switch event {
    case .opened:
      try connection.consume(
        queue: Self.streamName, consumerTag: "", prefetch: .max, manualAck: true,
        arguments: ["x-stream-offset": .text("first")])
    case .consumeOK: isConsuming = true
    case .delivered(let delivery):
      // The response to a barrier arrives behind the last record. The stream's message count cannot show the last
      // record, because that count is some seconds old.
      if !hasRecords { try connection.sendBarrier() }
      hasRecords = true
      applyRecord(delivery.message.body)
      connection.settle(delivery.tag, as: .ack)
    case .barrierReached: isComplete = true
    case .channelClosed(let error, _): throw error
    case nil where idleDeadline.hasPassed:
      guard isConsuming, !hasRecords else {
        throw connection.timeoutError(operation: "read queue '\(Self.streamName)'")
      }
      isComplete = true
    default: return
    }
    idleDeadline = .after(Self.idleTimeout)
  }

  private func applyRecord(_ body: [UInt8]) {
    // Invalid records are ignored, because anybody who may publish can write to the stream.
    guard case .object(let values) = try? JSONParser.parse(body), case .text(let workQueue) = values["queue"],
      (1...QueueFamily.maxQueueNameLength).contains(workQueue.utf8.count)
    else { return }
    if case .text(let relatedQueue) = values["name"] {
      relatedQueuesByWorkQueue[workQueue, default: []].insert(relatedQueue)
    } else {
      relatedQueuesByWorkQueue[workQueue] = nil
    }
  }
}
