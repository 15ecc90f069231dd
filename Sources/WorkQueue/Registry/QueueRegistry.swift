package import AMQP
internal import SystemSupport

/// Reads the registry, which lists the work queues, each with its retry, delay and failed queues.
///
/// The registry exists because AMQP cannot list queues, and users do not know all names. It is a stream, so that
/// reading removes nothing, policies do not harm it, and it survives the loss of a node. It is read over a connection
/// of its own, because a stream without a majority of its replicas never responds.
///
/// Each subcommand adds the work queues and delay queues that it creates, and a worker adds the queues that it consumes,
/// retries to and parks in (`QueueRegistryWriter`). Subcommands such as `status` read the registry to choose their queues.
/// Without `Connection.Options.usesStreams`, readers find no registry, and writers drop their records.
package final class QueueRegistry {
  /// The names of the related queues of each work queue, which are none before its first failure.
  package typealias Entries = [String: Set<String>]

  private enum Phase {
    /// The broker has not accepted the consumer yet.
    case starting
    case awaitingFirstRecord
    /// No record has arrived in time, and a barrier shows whether the stream is empty or the broker is slow.
    case checkingEmptiness
    /// Records have arrived, and a barrier is outstanding.
    case reading

    /// How long the broker may be silent in this phase.
    var timeout: Duration {
      switch self {
      // An empty stream costs every reader this time.
      case .awaitingFirstRecord: .seconds(1)
      // A busy broker needs seconds to respond, and a stream without a majority never responds.
      case .starting, .checkingEmptiness: .seconds(5)
      case .reading: .seconds(10)
      }
    }
  }

  package static let streamName: String = "workq.queues"
  static let streamDeclaration: Queue = Queue(name: streamName, type: .stream)
  /// The number of records that the broker reads at once, which a busy broker must manage within the phase's timeout.
  private static let prefetch: UInt16 = 1000
  private static var readOperation: String { "read queue '\(streamName)'" }

  let connection: Connection
  /// The contents according to the records so far.
  private(set) var contents: RegistryContents = RegistryContents()
  /// Whether all records were read.
  private(set) var isComplete: Bool = false
  private var phase: Phase = .starting
  /// The last record that has arrived since the last ack, if any has.
  private var lastUnackedTag: Delivery.Tag?
  /// When to call `handle(_:)` with nil if no event arrives before.
  private(set) var idleDeadline: Instant

  /// The contents, or nil if the registry does not exist or has no record.
  var contentsIfAny: RegistryContents? { phase == .reading ? contents : nil }

  /// Begins to connect; the caller passes the events of `connection` to `handle(_:)`.
  init(at brokerAddress: Address, options: Connection.Options) throws(AMQPError) {
    assert(options.usesStreams, "a registry that is turned off is neither read nor written")
    connection = try Connection(to: brokerAddress, options: options)
    idleDeadline = .after(options.connectTimeout)
  }

  /// Reads the whole registry, and returns its contents, or nil if the registry does not exist or has no record.
  package static func read(at brokerAddress: Address, options: Connection.Options) throws(AMQPError)
    -> RegistryContents?
  {
    guard options.usesStreams else { return nil }
    let registry = try QueueRegistry(at: brokerAddress, options: options)
    do throws(AMQPError) {
      while !registry.isComplete {
        let event = try registry.connection.nextEvent(within: registry.idleDeadline.remaining ?? .zero)
        try registry.handle(event)
      }
    } catch {
      guard error.kind == .notFound else { throw readError(from: error) }
    }
    registry.connection.close()
    return registry.contentsIfAny
  }

  private static func readError(from error: AMQPError) -> AMQPError {
    // A node refuses the consumer with PRECONDITION_FAILED while it has no replica of the stream. That happens for a
    // moment after another node has died, and on a node that has joined the cluster later.
    let kind = error.kind == .preconditionFailed ? .unavailable : error.kind
    // These are also the errors of a stream that a crash has broken for good (`BrokenRegistryTests`).
    let mayNeedRepair = kind == .unavailable || error.reason == .internalError
    let advice = mayNeedRepair ? " (if this lasts, see THE LIST OF QUEUES in workq-queues(7))" : ""
    return AMQPError(kind, operation: readOperation, detail: error.detail + advice)
  }

  /// Handles an event of the connection or, if no event has arrived, checks `idleDeadline`.
  func handle(_ event: Event?) throws(AMQPError) {
    switch event {
    case .opened:
      try connection.consume(
        queue: Self.streamName, consumerTag: "", prefetch: Self.prefetch, manualAck: true,
        arguments: ["x-stream-offset": .text("first")])
    case .consumeOK: if phase == .starting { phase = .awaitingFirstRecord }
    case .delivered(let delivery):
      // The response to a barrier arrives behind all records that the prefetch permits. The stream's message count
      // cannot show the last record, because that count is some seconds old.
      if phase == .starting || phase == .awaitingFirstRecord { try connection.sendBarrier() }
      phase = .reading
      lastUnackedTag = delivery.tag
      if let record = RegistryRecord(body: delivery.message.body) { contents.apply(record) }
    case .barrierReached:
      if let tag = lastUnackedTag.take() {
        // The ack lets the broker deliver further records.
        connection.settle(tag, as: .ack, multiple: true)
        try connection.sendBarrier()
      } else {
        isComplete = true
      }
    case .channelClosed(let error, _): throw error
    case nil where idleDeadline.hasPassed:
      guard phase == .awaitingFirstRecord else {
        throw connection.timeoutError(operation: Self.readOperation)
      }
      phase = .checkingEmptiness
      try connection.sendBarrier()
    default: return
    }
    idleDeadline = .after(phase.timeout)
  }
}
