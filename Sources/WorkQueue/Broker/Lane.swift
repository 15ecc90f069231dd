internal import SystemSupport

/// Whether the next message for a queue may be sent.
///
/// 1. A queue that takes its messages gets them at once, as far as its share of the window has room. So none can hold up
///    another.
/// 2. One that has refused or returned a message, or not replied to it, is on trial until it takes one: the next one follows
///    when all others have their replies, and a pause is over.
final class Lane {
  /// What tells the queue of a message from others.
  struct Target: Hashable {
    let exchange: String
    let routingKey: String
    let needs: QueueSetup.Target?
  }

  /// How much of its messages may be in flight: more gains nothing, and makes a report of unknown results longer.
  static var room: Int { 8_000_000 }

  struct Trial {
    /// Whether a message was returned because there is no such queue.
    var isMissing = false
    /// Whether it has not replied to one in time, while others did.
    var isSilent = false
    /// Number of brokers that were left because of it.
    var brokersLeft = 0
    /// When the next message may be sent; after the last retry, they are sent at once, and each gets its reply.
    var retries = RetrySchedule()
  }

  let target: Target
  /// How much is in flight, by `Parcel.weight`.
  var inFlight: Int = 0 {
    didSet { assert(inFlight >= 0, "a lane cannot release more weight than it has in flight") }
  }
  private var current: Trial?

  init(_ target: Target) { self.target = target }

  /// Whether a message has this target; to make one and compare it costs more.
  func leads(to parcel: Parcel) -> Bool {
    parcel.queue == target.routingKey && parcel.envelope.exchange == target.exchange
      && parcel.needs == target.needs
  }

  var isOnTrial: Bool { current != nil }
  /// To change it begins one.
  var trial: Trial {
    get { current ?? Trial() }
    set { current = newValue }
  }

  /// The queue has taken a message.
  func endTrial() { if isOnTrial { current = nil } }

  /// When the next message may be sent; `never` if a reply must come first.
  var opening: Instant {
    guard isOnTrial else { return inFlight < Self.room ? .past : .never }
    return min(
      inFlight == 0 ? trial.retries.nextAttemptAt : .never, trial.isSilent ? .never : trial.retries.deadline)
  }

  /// Delays the next attempt, unless it is delayed.
  ///
  /// `silence` is for how long it has not replied: that is a part of `retryFor`.
  ///
  /// - Returns: the time until then; nil when `retryFor` is over, and there is no next attempt.
  func scheduleRetry(for retryFor: Duration?, after silence: Duration) -> Duration? {
    trial.isMissing = false
    trial.retries.setDeadlineIfNeeded(timeout: retryFor, since: .after(.zero - silence))
    return trial.retries.scheduleNextAttempt()
  }
}
