internal import AMQP
internal import SystemSupport

/// Publishes a worker's control replies over a connection that is opened on demand, and closed when it is idle.
///
/// The connection that carries the tasks never publishes, because a broker with an alarm stops reading from connections
/// that publish, and would no longer read the acks. Such a broker still routes one reply from each connection, because
/// a reply has no body.
struct ControlResponder: ~Copyable {
  private struct UnsentReply {
    let message: Message
    /// The direct reply-to token of the process that has sent the request.
    let caller: String
  }

  private static let idleTimeout: Duration = .seconds(10)
  /// How long to wait for `connection.close-ok`.
  private static let closeTimeout: Duration = .seconds(1)

  private let options: Connection.Options
  private(set) var connection: Connection?
  private var unsentReplies: [UnsentReply] = []
  /// When to send `connection.close` or, if the connection is already closing, when to stop waiting for the response.
  private var closeDeadline: Instant = .never

  init(connectionOptions: Connection.Options) {
    var options = connectionOptions
    options.name += " answers"
    self.options = options
  }

  /// When to call `poll()` if no event arrives before.
  var nextDeadline: Instant { min(closeDeadline, connection?.nextDeadline ?? .never) }

  /// Queues a reply for a caller; `brokerAddress` is the broker that has delivered the caller's request.
  mutating func enqueue(_ reply: ControlReply, to caller: String, at brokerAddress: Address) {
    unsentReplies += reply.messages.map { UnsentReply(message: $0, caller: caller) }
    let isUnusable = connection?.isClosing == true || connection?.blockedReason != nil
    if isUnusable || connection?.address != brokerAddress {
      // An error is ignored here, because the caller reports a worker that does not reply.
      connection = try? Connection(to: brokerAddress, options: options)
    }
    closeDeadline = .after(Self.idleTimeout)
  }

  /// Publishes the queued replies if the connection is open, and closes the connection after `idleTimeout`.
  mutating func poll() {
    guard let connection else {
      dropConnection()
      return
    }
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
      } else {
        connection.close(within: .zero)
        closeDeadline = .after(Self.closeTimeout)
      }
    } catch {
      dropConnection()
    }
  }

  /// Closes the connection, and discards the replies that are still queued.
  mutating func close() {
    connection?.close()
    dropConnection()
  }

  private mutating func dropConnection() {
    connection = nil
    unsentReplies = []
    closeDeadline = .never
  }
}
