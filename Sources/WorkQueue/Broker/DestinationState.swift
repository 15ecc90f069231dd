internal import SystemSupport

/// Whether the next message for a queue may be sent.
///
/// 1. A queue that takes its messages gets them at once, as far as its share of the window has room. So none can hold up
///    another.
/// 2. One that has refused or returned a message, or not replied to it, is on trial until it takes one: the next one follows
///    when all others have their replies, and a pause is over.
final class DestinationState {
  /// What tells the queue of a message from others.
  struct Key: Hashable {
    let exchange: String
    let routingKey: String
    let requiredQueue: QueueSetup.Target?
  }

  /// How much of its messages may be in flight: more gains nothing, and makes a report of unknown results longer.
  static var maxInFlightWeight: Int { 8_000_000 }

  struct BackoffState {
    /// Whether a message was returned because there is no such queue.
    var isQueueMissing = false
    /// Whether it has not replied to one in time, while others did.
    var isUnresponsive = false
    /// Number of brokers that were left because of it.
    var failoverCount = 0
    /// When the next message may be sent; after the last retry, they are sent at once, and each gets its reply.
    var retries = RetrySchedule()
  }

  let key: Key
  /// How much is in flight, by `PendingPublish.weight`.
  var inFlightWeight: Int = 0 {
    didSet { assert(inFlightWeight >= 0, "a lane cannot release more weight than it has in flight") }
  }
  private var activeBackoff: BackoffState?

  init(_ target: Key) { self.key = target }

  /// Whether a message has this target; to make one and compare it costs more.
  func matches(_ parcel: PendingPublish) -> Bool {
    parcel.queue == key.routingKey && parcel.envelope.exchange == key.exchange
      && parcel.requiredQueue == key.requiredQueue
  }

  var isBackingOff: Bool { activeBackoff != nil }
  /// To change it begins one.
  var backoff: BackoffState {
    get { activeBackoff ?? BackoffState() }
    set { activeBackoff = newValue }
  }

  /// The queue has taken a message.
  func resetBackoff() { if isBackingOff { activeBackoff = nil } }

  /// When the next message may be sent; `never` if a reply must come first.
  var nextSendTime: Instant {
    guard isBackingOff else { return inFlightWeight < Self.maxInFlightWeight ? .past : .never }
    return min(
      inFlightWeight == 0 ? backoff.retries.nextAttemptAt : .never,
      backoff.isUnresponsive ? .never : backoff.retries.deadline)
  }

  /// Delays the next attempt, unless it is delayed.
  ///
  /// `silence` is for how long it has not replied: that is a part of `retryFor`.
  ///
  /// - Returns: the time until then; nil when `retryFor` is over, and there is no next attempt.
  func scheduleRetry(timeout retryFor: Duration?, unresponsiveFor silence: Duration) -> Duration? {
    backoff.isQueueMissing = false
    backoff.retries.setDeadlineIfNeeded(timeout: retryFor, since: .after(.zero - silence))
    return backoff.retries.scheduleNextAttempt()
  }
}
