package import AMQP
internal import SystemSupport

/// What a waiting command reports about its connection.
package enum OutageEvent {
  /// The broker or a queue is unavailable for a reason that was not reported yet; the command keeps trying.
  case began(AMQPError)
  /// The connection works again; without `wasUnreachable`, the first attempt to reconnect has succeeded.
  case ended(wasUnreachable: Bool)
}

/// Schedules the reconnects of a command that may wait for hours, and reports each reason of an outage only once.
struct Outage {
  /// The longest delay before a reconnect, which is short because the tasks may have ended meanwhile.
  private static let maxReconnectDelay: Duration = .seconds(5)

  /// The earliest time of the next attempt to connect.
  private(set) var nextAttemptAt: Instant = .past
  /// The last error since the connection has worked, or nil while it works.
  private(set) var lastError: AMQPError?
  /// Whether an attempt to reconnect has failed, too, as it does during a restart of the broker.
  private(set) var isBrokerUnreachable: Bool = false
  private var reportedDetails: Set<String> = []

  /// Records a failure, after which the next attempt is due in `retryDelay`, or earlier if that is long.
  ///
  /// - Returns: The event to report, unless the failure only repeats an earlier one.
  mutating func recordFailure(_ error: AMQPError, retryDelay: Duration) -> OutageEvent? {
    nextAttemptAt = .after(min(retryDelay, Self.maxReconnectDelay))
    isBrokerUnreachable = lastError != nil
    lastError = error
    return reportedDetails.insert(error.detail).inserted ? .began(error) : nil
  }

  /// Records that the connection works.
  ///
  /// - Returns: The event to report, if that ends an outage.
  mutating func recordSuccess() -> OutageEvent? {
    guard lastError != nil else { return nil }
    defer { self = Outage() }
    return .ended(wasUnreachable: isBrokerUnreachable)
  }
}
