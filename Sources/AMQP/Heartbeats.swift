internal import SystemSupport

/// When to send a heartbeat, and when to consider the connection lost.
///
/// rabbitmq-c would write its own heartbeats into the middle of a partly sent frame.
struct Heartbeats {
  /// In nanoseconds, because these are compared for every frame, and a `Duration` is converted slowly.
  private let intervalNanoseconds: Int64
  private let sendIntervalNanoseconds: Int64
  private var lastSentAt = Instant.now
  private var lastReceivedAt = Instant.now

  /// Returns nil when heartbeats are off (an interval of 0 s).
  init?(every seconds: UInt16, sendingEvery wish: UInt16) {
    guard seconds > 0 else { return nil }
    intervalNanoseconds = Int64(seconds) * 1_000_000_000
    sendIntervalNanoseconds = Int64(min(seconds, wish)) * 1_000_000_000
  }

  mutating func recordSend() { lastSentAt = .now }
  mutating func recordReceive() { lastReceivedAt = .now }

  /// Whether it is time to send one: after half of the interval, so that a late one does no harm.
  var isSendDue: Bool { lastSentAt.elapsedNanoseconds >= sendIntervalNanoseconds / 2 }
  /// Whether the other side has sent nothing for two intervals.
  var hasTimedOut: Bool { lastReceivedAt.elapsedNanoseconds >= 2 * intervalNanoseconds }
  /// When to check both at the latest.
  var nextCheck: Instant { Instant(nanoseconds: Instant.now.nanoseconds + sendIntervalNanoseconds / 3) }
}
