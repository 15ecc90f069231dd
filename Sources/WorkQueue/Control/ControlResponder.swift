internal import AMQP
internal import SystemSupport

/// Sends answers to `ps`, `cancel` and `pause` over a connection that is opened for them, and closed after ten idle seconds.
///
/// The connection with the tasks never publishes: a broker with an alarm stops reading those that do, and would read no
/// acknowledgements. It lets one answer pass on each connection, because that has no body.
struct ControlResponder: ~Copyable {
  private static let idleTimeout = Duration.seconds(10)

  private let options: Connection.Options
  private(set) var connection: Connection?
  private var unsentReplies: [(answer: Message, caller: String)] = []
  /// When the connection is closed, and how long its reply is waited for then.
  private var closeDeadline = Instant.never

  init(connectionOptions: Connection.Options) {
    var options = connectionOptions
    options.name += " answers"
    self.options = options
  }

  /// Sends an answer to a caller at the same broker as the request came from.
  mutating func enqueue(_ answer: ControlReply, to caller: String, at address: Address) {
    unsentReplies += answer.messages.map { ($0, caller) }
    if connection?.isClosing == true || connection?.blockedReason != nil || connection?.address != address {
      // Without a connection, the caller hears nothing, and says so.
      connection = try? Connection(to: address, options: options)
    }
    closeDeadline = .after(Self.idleTimeout)
  }

  /// Sends what can be sent, and closes the connection when it is time.
  mutating func poll() {
    guard let connection else { return dropConnection() }
    do throws(AMQPError) {
      while try connection.nextEvent(within: .zero) != nil {}
      if connection.isOpen, !unsentReplies.isEmpty {
        for (answer, caller) in unsentReplies {
          _ = try connection.publish(answer, routingKey: caller, confirms: false)
        }
        unsentReplies = []
        connection.flush()
      }
      guard closeDeadline.hasPassed else { return }
      if connection.isClosing || !connection.isOpen { return dropConnection() }
      connection.close(within: .zero)
      closeDeadline = .after(.seconds(1))
    } catch { dropConnection() }
  }

  private mutating func dropConnection() { (connection, unsentReplies, closeDeadline) = (nil, [], .never) }

  mutating func close() {
    connection?.close()
    dropConnection()
  }

  var nextDeadline: Instant { min(closeDeadline, connection?.nextDeadline ?? .never) }
}
