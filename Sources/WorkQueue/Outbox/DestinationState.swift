internal import SystemSupport

/// The flow control of one destination, which decides when its next message may be sent.
///
/// 1. A destination that accepts its messages gets them at once, as long as its own share of the confirm window has
///    room. No destination can therefore hold up another.
/// 2. A destination that has nacked or returned a message, or not confirmed it in time, is in back-off until it accepts
///    a message. In back-off, a message is sent only when no other message for the destination is in flight, and the
///    back-off delay has passed.
final class DestinationState {
  /// The values that identify a destination.
  struct Key: Hashable {
    let exchange: String
    let routingKey: String
    let requiredQueue: QueueSetup.Target?
  }

  /// What has gone wrong since the destination last accepted a message.
  struct BackoffState {
    /// Whether the broker has returned a message because the queue does not exist.
    var isQueueMissing: Bool = false
    /// Whether a confirm has timed out although the broker as a whole was not to blame.
    var isUnresponsive: Bool = false
    /// The number of brokers that the outbox has left because of this destination.
    var failoverCount: Int = 0
    /// When the next message may be sent.
    ///
    /// After the schedule's deadline, the remaining messages are sent at once, so that each gets its own result.
    var retries: RetrySchedule = RetrySchedule()
  }

  /// The limit of `inFlightWeight`.
  ///
  /// A larger window is no faster, and leaves more messages in doubt when the connection is lost.
  static var maxInFlightWeight: Int { 8_000_000 }

  let key: Key
  /// The sum of `PendingPublish.weight` over the destination's messages in flight.
  var inFlightWeight: Int = 0 {
    didSet { assert(inFlightWeight >= 0, "a destination cannot release more weight than it has in flight") }
  }
  /// The last `Outbox.flushNumber` at which a message for the destination had to wait.
  var lastSkippedFlush: Int = 0
  private var activeBackoff: BackoffState?

  init(_ key: Key) { self.key = key }

  // MARK: Queries

  /// Returns whether a message goes to this destination, which is cheaper than making its key and comparing that.
  func matches(_ publish: PendingPublish) -> Bool {
    publish.queue == key.routingKey && publish.envelope.exchange == key.exchange
      && publish.requiredQueue == key.requiredQueue
  }

  var isBackingOff: Bool { activeBackoff != nil }

  /// The state of the back-off, which has its initial values if the destination is not in back-off.
  ///
  /// Any change begins a back-off if there is none.
  private(set) var backoff: BackoffState {
    get { activeBackoff ?? BackoffState() }
    set { activeBackoff = newValue }
  }

  /// When the next message may be sent, which is `never` if a confirm must arrive first.
  var nextSendTime: Instant {
    guard let backoff = activeBackoff else { return inFlightWeight < Self.maxInFlightWeight ? .past : .never }
    let nextAttempt = inFlightWeight == 0 ? backoff.retries.nextAttemptAt : .never
    let endOfRetries = backoff.isUnresponsive ? .never : backoff.retries.deadline
    return min(nextAttempt, endOfRetries)
  }

  // MARK: Back-off

  /// Ends the back-off, usually because the destination has accepted a message.
  func resetBackoff() {
    if isBackingOff { activeBackoff = nil }
  }

  /// Begins or continues the back-off, because the broker has returned a message as unroutable.
  func recordMissingQueue() { backoff.isQueueMissing = true }

  /// Begins or continues the back-off, because the destination has not confirmed a message in time.
  func recordConfirmTimeout() { backoff.isUnresponsive = true }

  /// Begins or continues the back-off, because the outbox leaves a broker at which the destination is unavailable.
  func recordFailover() { backoff.failoverCount += 1 }

  /// Begins or continues the back-off, and schedules the next attempt unless one is scheduled.
  ///
  /// The time `silence`, for which a confirm was awaited in vain, counts towards `timeout`.
  ///
  /// - Returns: The time until the next attempt, or nil if `timeout` is over.
  func scheduleRetry(timeout: Duration?, unresponsiveFor silence: Duration) -> Duration? {
    backoff.isQueueMissing = false
    backoff.retries.setDeadlineIfNeeded(timeout: timeout, since: .after(.zero - silence))
    return backoff.retries.scheduleNextAttempt()
  }
}
