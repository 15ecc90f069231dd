internal import SystemSupport

/// Decides when to send a heartbeat, and when to consider the connection lost.
///
/// rabbitmq-c's heartbeats are not used, because the library would write them into the middle of a partly sent frame.
struct Heartbeats {
  /// The negotiated interval, in nanoseconds because it is compared for every frame and converting a `Duration` is
  /// slow.
  private let intervalNanoseconds: Int64
  /// The shorter of the negotiated interval and the interval that the broker has proposed.
  private let sendIntervalNanoseconds: Int64
  private var lastSentAt: Instant = .now
  private var lastReceivedAt: Instant = .now

  /// Creates the timers, or returns nil if heartbeats are off because `seconds` is 0.
  init?(every seconds: UInt16, sendingEvery serverSeconds: UInt16) {
    guard seconds > 0 else { return nil }
    intervalNanoseconds = Int64(seconds) * 1_000_000_000
    sendIntervalNanoseconds = Int64(min(seconds, serverSeconds)) * 1_000_000_000
  }

  mutating func recordSend() { lastSentAt = .now }
  mutating func recordReceive() { lastReceivedAt = .now }

  /// Whether to send a heartbeat, which is due after half of the interval so that a late heartbeat does no harm.
  var isSendDue: Bool { lastSentAt.elapsedNanoseconds >= sendIntervalNanoseconds / 2 }
  /// Whether the broker has sent nothing for two intervals.
  var hasTimedOut: Bool { lastReceivedAt.elapsedNanoseconds >= 2 * intervalNanoseconds }
  /// The latest time at which to check `isSendDue` and `hasTimedOut` again.
  var nextCheck: Instant { Instant(nanoseconds: Instant.now.nanoseconds + sendIntervalNanoseconds / 3) }
}
