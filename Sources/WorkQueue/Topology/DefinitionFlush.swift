internal import AMQP
internal import SystemSupport

/// Makes RabbitMQ write the definitions of new queues to disk, by declaring and deleting one quorum queue.
///
/// RabbitMQ buffers the definition of a new queue, and confirms messages in the queue meanwhile: for up to a second in
/// Ra's DETS table of server names (quorum queues, 3.10 to 4.3), and for up to two seconds in Mnesia's log (classic
/// queues, 3.10 and 4.0). Creating another quorum queue writes both buffers. `NewQueueTests` shows the loss without the
/// flush.
///
/// A flush never blocks and never fails. If the broker refuses the flush or does not respond, the flush ends at its
/// deadline, by which the broker has written the definitions anyway. The flush has a connection of its own, because
/// RabbitMQ may close the connection (541) of a client that declares a quorum queue while another client deletes that
/// queue.
final class DefinitionFlush {
  private enum State {
    case loggingIn
    case declaring
    case deleting
    /// The definitions are on disk, and `connection.close-ok` is outstanding.
    case closing
    case waitingForDeadline
    case finished
  }

  /// The range from which the `x-expires` of the flush queue is chosen.
  private static let expiryRangeMilliseconds: Range<Int64> = 60_000..<120_000

  private let address: Address
  private let options: Connection.Options
  private let deadline: Instant
  private var names: FlushQueueNames
  private var state: State = .loggingIn
  private(set) var connection: Connection?

  /// Starts to connect.
  ///
  /// - Parameters:
  ///   - address: The node through which the new queues were declared.
  ///   - options: The options of the connection that declared the new queues.
  ///   - workQueue: The work queue to which one of the new queues belongs; see `FlushQueueNames`.
  ///   - deadline: The time by which the broker writes the definitions without a flush.
  init(at address: Address, options: Connection.Options, workQueue: String, deadline: Instant) {
    var options = options
    options.name += " flush"
    self.address = address
    self.options = options
    self.deadline = deadline
    names = FlushQueueNames(workQueue: workQueue)
    connect()
  }

  /// Whether the definitions are on disk.
  var isFinished: Bool { state == .finished }

  /// The latest time for the next call of `advance()`.
  var nextDeadline: Instant { min(deadline, connection?.nextDeadline ?? .never) }

  /// Handles the responses that have arrived, without blocking.
  func advance() {
    do throws(AMQPError) {
      while let event = try connection?.nextEvent(within: .zero) { try handle(event) }
    } catch {
      handleDisconnect(error)
    }
    if deadline.hasPassed { disconnect(entering: .finished) }
  }

  private func connect() {
    state = .loggingIn
    do throws(AMQPError) {
      connection = try Connection(to: address, options: options)
    } catch {
      waitForDeadline(after: error)
    }
  }

  private func handle(_ event: Event) throws(AMQPError) {
    switch (state, event) {
    case (.loggingIn, .opened):
      try declareFlushQueue()
    case (.declaring, .queueResponse(_, .success)):
      state = .deleting
      try connection?.send(.delete(names.current))
    case (.declaring, .queueResponse(_, .failure(let error))):
      let hasOtherName = names.advance(after: error)
      if hasOtherName {
        try declareFlushQueue()
      } else {
        waitForDeadline(after: error)
      }
    case (.deleting, .queueResponse):
      // If the broker has refused the delete, the flush queue expires.
      state = .closing
      connection?.close(within: .zero)
    default:
      break
    }
  }

  private func declareFlushQueue() throws(AMQPError) {
    // `x-expires` removes the queue of a client that dies before its delete. The random value also makes the declare a
    // lock: while another client has a queue of this name, the broker refuses ours as inequivalent (406). Otherwise,
    // our declare would succeed without writing anything.
    let expiryMilliseconds = Int64.random(in: Self.expiryRangeMilliseconds)
    let arguments: FieldTable = ["x-expires": .int64(expiryMilliseconds)]
    state = .declaring
    try connection?.send(.declare(Queue(name: names.current, type: .quorum, arguments: arguments)))
  }

  private func handleDisconnect(_ error: AMQPError) {
    switch state {
    case .loggingIn:
      waitForDeadline(after: error)
    case .declaring:
      let hasOtherName = names.advance(after: error)
      if hasOtherName {
        connect()
      } else {
        waitForDeadline(after: error)
      }
    case .deleting, .closing:
      // The declare has written the definitions. `connection.close-ok` is reported as a disconnect, too.
      disconnect(entering: .finished)
    case .waitingForDeadline, .finished:
      assertionFailure("there is no connection in the state \(state)")
    }
  }

  private func waitForDeadline(after error: AMQPError) {
    options.logVerbose("waiting until the broker has written the new queue to disk: \(error.fullDescription)")
    connection?.close(within: .zero)
    disconnect(entering: .waitingForDeadline)
  }

  private func disconnect(entering newState: State) {
    connection = nil
    state = newState
  }
}
