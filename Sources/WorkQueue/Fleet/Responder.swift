internal import AMQP
internal import SystemSupport

/// Sends answers to `ps`, `cancel` and `pause` over a connection that is opened for them, and closed after ten idle seconds.
///
/// The connection with the tasks never publishes: a broker with an alarm stops reading those that do, and would read no
/// acknowledgements. It lets one answer pass on each connection, because that has no body.
struct Responder: ~Copyable {
  private static let idleTime = Duration.seconds(10)

  private let options: Connection.Options
  private(set) var connection: Connection?
  private var unsent: [(answer: Message, caller: String)] = []
  /// When the connection is closed, and how long its reply is waited for then.
  private var end = Instant.never

  init(connectionOptions: Connection.Options) {
    var options = connectionOptions
    options.name += " answers"
    self.options = options
  }

  /// Sends an answer to a caller at the same broker as the request came from.
  mutating func send(_ answer: FleetAnswer, to caller: String, at address: Address) {
    unsent += answer.messages.map { ($0, caller) }
    if connection?.isClosing == true || connection?.blockedReason != nil || connection?.address != address {
      // Without a connection, the caller hears nothing, and says so.
      connection = try? Connection(to: address, options: options)
    }
    end = .after(Self.idleTime)
  }

  /// Sends what can be sent, and closes the connection when it is time.
  mutating func step() {
    guard let connection else { return drop() }
    do throws(AMQPError) {
      while try connection.nextEvent(within: .zero) != nil {}
      if connection.isOpen, !unsent.isEmpty {
        for (answer, caller) in unsent {
          _ = try connection.publish(answer, routingKey: caller, confirms: false)
        }
        unsent = []
        connection.flush()
      }
      guard end.hasPassed else { return }
      if connection.isClosing || !connection.isOpen { return drop() }
      connection.close(within: .zero)
      end = .after(.seconds(1))
    } catch { drop() }
  }

  private mutating func drop() { (connection, unsent, end) = (nil, [], .never) }

  mutating func close() {
    connection?.close()
    drop()
  }

  var nextDeadline: Instant { min(end, connection?.nextDeadline ?? .never) }
}
