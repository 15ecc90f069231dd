internal import AMQP
internal import SystemSupport

/// Publishes a worker's control replies over a connection that is opened on demand, and closed when it is idle.
///
/// The connection that carries the tasks never publishes, because a broker with an alarm stops reading from connections
/// that publish, and would no longer read the acks. Such a broker still routes one reply from each connection, because
/// a reply has no body.
///
/// If the connection cannot be opened, as at a limit of connections, the responder keeps trying while it has replies.
struct ControlResponder: ~Copyable {
  private struct UnsentReply {
    let message: Message
    /// The direct reply-to token of the process that has sent the request.
    let caller: String
    let expiry: Instant = .after(ControlRequest.timeToLive)
  }

  private static let idleTimeout: Duration = .seconds(10)
  /// How long to wait for `connection.close-ok`.
  private static let closeTimeout: Duration = .seconds(1)
  /// The time between two attempts to connect, which can go on for as long as `workq wait` runs.
  private static let retryInterval: Duration = .seconds(2)
  /// The same during a pause, because `workq pause` waits for only a second after it has found a free connection.
  private static let retryIntervalWhilePaused: Duration = .milliseconds(400)

  /// Gets each error that keeps replies from being published.
  var reportFailure: (AMQPError) -> Void = { _ in }
  private let options: Connection.Options
  /// The broker that has delivered the last request.
  private var brokerAddress: Address?
  private(set) var connection: Connection?
  private var unsentReplies: [UnsentReply] = []
  /// When to connect; `never` while there is a connection or no reply.
  private var nextAttemptTime: Instant = .never
  /// When to send `connection.close` or, if the connection is already closing, when to stop waiting for the response.
  private var closeDeadline: Instant = .never

  init(connectionOptions: Connection.Options) {
    var options = connectionOptions
    options.name += " answers"
    self.options = options
  }

  /// When to call `poll()` if no event arrives before.
  var nextDeadline: Instant { min(closeDeadline, connection?.nextDeadline ?? nextAttemptTime) }

  /// Queues a reply for a caller; `brokerAddress` is the broker that has delivered the caller's request.
  mutating func enqueue(_ reply: ControlReply, to caller: String, at brokerAddress: Address) {
    unsentReplies += reply.messages.map { UnsentReply(message: $0, caller: caller) }
    self.brokerAddress = brokerAddress
    let isUnusable = connection?.isClosing == true || connection?.blockedReason != nil
    if isUnusable || connection?.address != brokerAddress {
      dropConnection()
      if nextAttemptTime == .never { nextAttemptTime = .past }
      if reply.isPaused { nextAttemptTime = min(nextAttemptTime, .after(Self.retryIntervalWhilePaused)) }
    } else {
      closeDeadline = .after(Self.idleTimeout)
    }
  }

  /// Connects if an attempt is due, publishes the queued replies, and closes the connection after `idleTimeout`.
  mutating func poll() {
    if nextAttemptTime != .never, nextAttemptTime.hasPassed { connect() }
    guard let connection else { return }
    do throws(AMQPError) {
      while try connection.nextEvent(within: .zero) != nil {}
      if connection.isOpen, !unsentReplies.isEmpty {
        for reply in unsentReplies {
          _ = try connection.publish(reply.message, routingKey: reply.caller, confirms: false)
        }
        unsentReplies = []
        connection.flush()
      }
      guard closeDeadline.hasPassed else { return }
      if connection.isClosing || !connection.isOpen {
        dropConnection()
        unsentReplies = []
      } else {
        connection.close(within: .zero)
        closeDeadline = .after(Self.closeTimeout)
      }
    } catch {
      scheduleRetry(after: error)
    }
  }

  /// Closes the connection, and discards the replies that are still queued.
  mutating func close() {
    connection?.close()
    dropConnection()
    unsentReplies = []
    nextAttemptTime = .never
  }

  private mutating func connect() {
    nextAttemptTime = .never
    unsentReplies.removeAll(where: \.expiry.hasPassed)
    guard let brokerAddress, !unsentReplies.isEmpty else { return }
    do throws(AMQPError) {
      connection = try Connection(to: brokerAddress, options: options)
      closeDeadline = .after(Self.idleTimeout)
    } catch {
      scheduleRetry(after: error)
    }
  }

  private mutating func scheduleRetry(after error: AMQPError) {
    dropConnection()
    guard !unsentReplies.isEmpty else { return }
    reportFailure(error)
    // A refused log-in is not repeated, because directory services lock accounts after a few failures.
    if error.isTransient { nextAttemptTime = .after(Self.retryInterval) } else { unsentReplies = [] }
  }

  private mutating func dropConnection() {
    connection = nil
    closeDeadline = .never
  }
}
