internal import AMQP
internal import SystemSupport

/// Declares and consumes the completion queue of one `publish --wait`, and deletes the queue at the end.
///
/// 1. The queue is durable, so it outlives a lost connection and a restart of its node. It is a classic queue, because
///    each new name of a quorum queue takes Erlang atoms that the broker never frees (`PublishWaitFaultTests`).
/// 2. The consumer starts before the first task is published, and has no prefetch limit. So completions never wait in
///    the queue, where a policy with a TTL or a maximum length would drop them.
/// 3. The connection never publishes, so the broker keeps reading it during an alarm.
struct CompletionReader: ~Copyable {
  enum Event {
    case received([Completion])
    /// The queue is consumed, for the first time or again.
    case consuming
    case outage(OutageEvent)
    /// The queue has vanished, perhaps with completions, and is declared again.
    case queueVanished
  }

  /// How long the queue outlives a publisher that was killed, or had no connection at its end.
  private static let queueExpiry: Duration = .seconds(86_400)
  /// How long the broker may take to delete the queue and to close the connection.
  private static let closeTimeout: Duration = .milliseconds(500)

  let queue: String
  private var connector: ReconnectingConnection
  private var outage: Outage = Outage()
  /// Whether the broker has confirmed a declaration of the queue, and has not reported the queue as missing since.
  private var isDeclared: Bool = false
  private(set) var isConsuming: Bool = false
  private var hasConsumed: Bool = false

  /// Creates a reader that retries for `retryTimeout` until it has consumed its queue, and from then on for ever.
  init(queue: String, brokers: BrokerList, options: Connection.Options, retryTimeout: Duration) {
    self.queue = queue
    connector = ReconnectingConnection(brokers: brokers, options: options, retryTimeout: retryTimeout)
  }

  var connection: Connection? { connector.connection }
  /// Why completions cannot be read at the moment, if they cannot.
  var outageError: AMQPError? { outage.lastError }
  /// The latest time for the next call of `poll(emit:)`.
  var nextDeadline: Instant { connection?.nextDeadline ?? outage.nextAttemptAt }

  private var consumeOperation: String { "consume from queue '\(queue)'" }

  /// Connects if an attempt is due, and handles what the broker has sent, without blocking.
  ///
  /// - Throws: A permanent error, or the last error before the queue was consumed if the time for retries is over.
  mutating func poll(emit: (Event) -> Void) throws(AMQPError) {
    do throws(AMQPError) {
      if outage.nextAttemptAt.hasPassed { try connector.connect() }
      while let event = try connector.nextEvent() { try handle(event, emit: emit) }
    } catch {
      // From RabbitMQ 3.13 on, `basic.consume` hangs while the queue's node is dead (`PublishWaitFaultTests`).
      let awaitsConsumeOk = connector.isOpen && isDeclared && !isConsuming
      let error = awaitsConsumeOk && error.kind == .timedOut ? error.with(operation: consumeOperation) : error
      isConsuming = false
      let retryDelay = connector.handleDisconnect(error)
      guard error.isTransient, let retryDelay else { throw error }
      if let event = outage.recordFailure(error, retryDelay: retryDelay) { emit(.outage(event)) }
    }
  }

  private mutating func handle(_ event: AMQP.Event, emit: (Event) -> Void) throws(AMQPError) {
    switch event {
    case .opened, .consumerCancelled:
      // After `basic.cancel`, the response to the next `basic.consume` says whether the queue is gone or its node down.
      try declareOrConsume()
    case .queueResponse(_, let response):
      _ = try response.get()
      isDeclared = true
      try declareOrConsume()
    case .channelClosed(let error, _) where error.kind == .notFound && hasConsumed:
      isDeclared = false
      emit(.queueVanished)
      try declareOrConsume()
    case .channelClosed(let error, _):
      throw error.with(operation: consumeOperation)
    case .consumeOK:
      isConsuming = true
      hasConsumed = true
      connector.recordSuccess()
      connector.retryTimeout = nil
      if let event = outage.recordSuccess() { emit(.outage(event)) }
      emit(.consuming)
    case .delivered(let delivery):
      connection?.settle(delivery.tag, as: .ack)
      emit(.received(Completion.all(in: delivery.message)))
    default:
      break
    }
  }

  private mutating func declareOrConsume() throws(AMQPError) {
    isConsuming = false
    if isDeclared {
      try connection?.consume(queue: queue, consumerTag: "", prefetch: 0, manualAck: true)
    } else {
      let expiry = FieldValue.int64(Self.queueExpiry.milliseconds)
      try connection?.send(.declare(Queue(name: queue, type: .classic, arguments: ["x-expires": expiry])))
    }
  }

  /// Deletes the queue, which makes workers drop all later completions, and closes the connection.
  mutating func deleteQueueAndClose() {
    if connector.isOpen, isDeclared {
      // Sending fails only for a name that is too long, and the queue was declared.
      try? connection?.send(.delete(queue))
    }
    connection?.close(within: Self.closeTimeout, isInterruptible: false)
    connector.dropConnection()
    isConsuming = false
  }
}
