internal import AMQP
internal import SystemSupport

/// Publishes a worker's control replies and claims over a connection that is opened on demand, and closed when it is idle.
///
/// The connection that carries the tasks never publishes, because a broker with an alarm stops reading from connections
/// that publish, and would no longer read the acks. Such a broker still routes one reply from each connection, because
/// a reply has no body. A second message would be lost or come too late, and the notice that settles a claimed task is
/// sent only once. So the first message of a connection goes alone, and the others wait for a barrier behind it, or for
/// the next connection. A later alarm is announced at once on a connection that has published.
///
/// If the connection cannot be opened, as at a limit of connections, the responder keeps trying while it has replies.
final class ControlResponder {
  private struct UnsentReply {
    let message: Message
    var exchange: String = ""
    let routingKey: String
    var isAboutClaims: Bool = false
    let expiry: Instant = .after(ControlRequest.timeToLive)
  }

  /// How long the connection stays open after the last message, which is until the next renewal of a claim is overdue.
  private static let idleTimeout: Duration = Claim.renewalInterval + .seconds(2)
  /// How long a refusal counts as recent.
  private static let refusalLifetime: Duration = .seconds(600)
  /// How long to wait for `connection.close-ok`.
  private static let closeTimeout: Duration = .seconds(1)
  /// The time between two attempts to connect, which can go on for as long as `workq wait` runs.
  private static let retryInterval: Duration = .seconds(2)
  /// The time between two attempts to connect for a claim or during a pause, for which other processes wait only briefly.
  private static let urgentRetryInterval: Duration = .milliseconds(400)

  /// Gets each error that keeps replies from being published.
  var reportFailure: (AMQPError) -> Void = { _ in }
  private let options: Connection.Options
  /// The broker that has delivered the last request.
  private var brokerAddress: Address?
  private(set) var connection: Connection?
  /// Whether a message was ever queued; until then, the loop need not look at the responder.
  private(set) var isInUse: Bool = false
  private var unsentReplies: [UnsentReply] = []
  /// The session in which a message was last published.
  private var usedSession: Int?
  /// When to connect; `never` while there is a connection or no reply.
  private var nextAttemptTime: Instant = .never
  /// When to send `connection.close` or, if the connection is already closing, when to stop waiting for the response.
  private var closeDeadline: Instant = .never
  /// When the broker's last refusal of the log-in or of a publish stops being recent.
  private var refusalExpiry: Instant = .past
  /// The credentials with which `connection` was opened.
  private var login: Address?
  /// Why the broker has refused the last log-in or publish for good; nil once it has accepted a message.
  private(set) var refusal: AMQPError?

  init(connectionOptions: Connection.Options) {
    var options = connectionOptions
    options.name += " answers"
    self.options = options
  }

  /// When to call `poll()` if no event arrives before.
  var nextDeadline: Instant { min(closeDeadline, connection?.nextDeadline ?? nextAttemptTime) }

  /// Whether a permission or the password seems to be wrong, so that claims would only fill the broker's log.
  var wasRefusedRecently: Bool { !refusalExpiry.hasPassed }
  var hasUnsentClaims: Bool { unsentReplies.contains(where: \.isAboutClaims) }

  /// Queues a reply for a caller; `brokerAddress` is the broker that has delivered the caller's request.
  func enqueue(_ reply: ControlReply, to caller: String, at brokerAddress: Address) {
    unsentReplies += reply.messages.map { UnsentReply(message: $0, routingKey: caller) }
    prepareConnection(to: brokerAddress, isUrgent: reply.isPaused)
  }

  /// Queues a claimant's or a keeper's message about claims.
  func enqueue(_ claims: ClaimMessage, exchange: String, routingKey: String, at brokerAddress: Address) {
    unsentReplies += claims.messages.map {
      UnsentReply(message: $0, exchange: exchange, routingKey: routingKey, isAboutClaims: true)
    }
    prepareConnection(to: brokerAddress, isUrgent: true)
  }

  private func prepareConnection(to brokerAddress: Address, isUrgent: Bool) {
    self.brokerAddress = brokerAddress
    isInUse = true
    let isUnusable = connection?.isClosing == true || connection?.blockedReason != nil
    if isUnusable || connection?.address != brokerAddress {
      dropConnection()
      if nextAttemptTime == .never { nextAttemptTime = .past }
      if isUrgent { nextAttemptTime = min(nextAttemptTime, .after(Self.urgentRetryInterval)) }
    } else {
      closeDeadline = .after(Self.idleTimeout)
    }
  }

  /// Connects if an attempt is due, publishes the queued replies, and closes the connection after `idleTimeout`.
  ///
  /// With `isLastChance`, no reply waits for the barrier, because the worker exits.
  func poll(isLastChance: Bool = false) {
    guard isInUse else { return }
    if nextAttemptTime != .never, nextAttemptTime.hasPassed { connect() }
    guard let connection else { return }
    do throws(AMQPError) {
      while let event = try connection.nextEvent(within: .zero) {
        if case .barrierReached = event { refusal = nil }
        guard case .channelClosed(let error, _) = event else { continue }
        // A missing permission makes the login cache read its file, which may name another user by now.
        if currentLogin != login { return reconnect() }
        recordIfRefusal(error)
      }
      if connection.isOpen, !unsentReplies.isEmpty {
        guard connection.blockedReason == nil else { return reconnect() }
        if isLastChance || !connection.hasPendingBarrier {
          try publishReplies(on: connection, isLastChance: isLastChance)
        }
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
  func close() {
    connection?.close()
    dropConnection()
    unsentReplies = []
    nextAttemptTime = .never
  }

  private func publishReplies(on connection: Connection, isLastChance: Bool) throws(AMQPError) {
    let needsBarrier: Bool = connection.session != usedSession && !isLastChance
    let count: Int = needsBarrier ? 1 : unsentReplies.count
    for reply in unsentReplies.prefix(count) {
      _ = try connection.publish(
        reply.message, exchange: reply.exchange, routingKey: reply.routingKey, confirms: false)
    }
    unsentReplies.removeFirst(count)
    usedSession = connection.session
    if needsBarrier { try connection.sendBarrier() }
    connection.flush()
  }

  private func connect() {
    nextAttemptTime = .never
    unsentReplies.removeAll(where: \.expiry.hasPassed)
    guard let brokerAddress, !unsentReplies.isEmpty else { return }
    do throws(AMQPError) {
      connection = try Connection(to: brokerAddress, options: options)
      login = currentLogin
      closeDeadline = .after(Self.idleTimeout)
    } catch {
      scheduleRetry(after: error)
    }
  }

  /// The credentials that a new connection would try first.
  private var currentLogin: Address? { brokerAddress.flatMap { options.loginCache?.currentLogin(for: $0) } }

  /// Drops the connection, so that the remaining replies get a new one.
  private func reconnect() {
    dropConnection()
    nextAttemptTime = .past
  }

  private func scheduleRetry(after error: AMQPError) {
    dropConnection()
    guard !unsentReplies.isEmpty else { return }
    reportFailure(error)
    recordIfRefusal(error)
    // A refused log-in is not repeated, because directory services lock accounts after a few failures.
    if error.isTransient { nextAttemptTime = .after(Self.retryInterval) } else { unsentReplies = [] }
  }

  private func recordIfRefusal(_ error: AMQPError) {
    if !error.isTransient { refusal = error }
    if error.kind == .accessRefused { refusalExpiry = .after(Self.refusalLifetime) }
  }

  private func dropConnection() {
    connection = nil
    closeDeadline = .never
  }
}
