internal import CSystem

/// A moment on the monotonic clock by which something must have happened; changes of the wall clock do not affect it.
///
/// A worker compares deadlines many times for each task. The operations that do not read the clock are therefore
/// `@inlinable`; otherwise each of them would be a call into this module.
@usableFromInline
package struct Instant: Comparable, Sendable {
  /// Of the monotonic clock.
  @usableFromInline package let nanoseconds: Int64

  @inlinable
  package init(nanoseconds: Int64) {
    self.nanoseconds = nanoseconds
  }

  @usableFromInline
  package static var now: Instant { Instant(nanoseconds: csystem_monotonic_nanoseconds()) }

  @inlinable package static var past: Instant { Instant(nanoseconds: 0) }
  @inlinable package static var never: Instant { Instant(nanoseconds: .max) }

  /// The moment `duration` from now; a duration too long to count in nanoseconds is `never`.
  package static func after(_ duration: Duration) -> Instant { .now + duration }

  /// How long until then: zero when it has passed, nil when it never comes.
  package var remaining: Duration? { self == .never ? nil : .nanoseconds(max(0, -elapsedNanoseconds)) }

  /// How long ago it was, in nanoseconds.
  @inlinable
  package var elapsedNanoseconds: Int64 { Instant.now.nanoseconds - nanoseconds }

  /// The clock is asked only for moments between the two.
  @inlinable
  package var hasPassed: Bool { nanoseconds == 0 || nanoseconds != .max && self <= .now }

  @inlinable
  package static func == (left: Instant, right: Instant) -> Bool { left.nanoseconds == right.nanoseconds }

  @inlinable
  package static func < (left: Instant, right: Instant) -> Bool { left.nanoseconds < right.nanoseconds }

  /// The moment `duration` later; a sum that overflows is `never`.
  package static func + (deadline: Instant, duration: Duration) -> Instant {
    let sum = Int128(deadline.nanoseconds) + duration.attoseconds / 1_000_000_000
    return Instant(nanoseconds: Int64(clamping: sum))
  }

  @inlinable
  package static func - (later: Instant, earlier: Instant) -> Duration {
    .nanoseconds(later.nanoseconds - earlier.nanoseconds)
  }

  /// The time left for poll(2), in milliseconds: rounded up, so that a wait does not end just before the deadline and
  /// spin; -1 for `never`.
  package var pollTimeoutMilliseconds: Int32 {
    guard self != .never else { return -1 }
    return Int32(min((max(0, -elapsedNanoseconds) + 999_999) / 1_000_000, 1_000_000_000))
  }
}
