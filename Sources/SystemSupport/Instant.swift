internal import CSystem

/// A point on the monotonic clock, which changes of the wall clock do not affect.
///
/// A worker compares instants many times for each task. The operations that do not read the clock are therefore
/// `@inlinable`; otherwise each of them would be a call into this module.
@usableFromInline
package struct Instant: Comparable, Sendable {
  /// The longest timeout that is passed to poll(2), which takes an `Int32`.
  private static var maxPollMilliseconds: Int64 { 1_000_000_000 }

  /// The value of `CLOCK_MONOTONIC` at this instant.
  @usableFromInline package let nanoseconds: Int64

  @inlinable
  package init(nanoseconds: Int64) {
    self.nanoseconds = nanoseconds
  }

  @usableFromInline
  package static var now: Instant { Instant(nanoseconds: csystem_monotonic_nanoseconds()) }

  /// A deadline that has always passed.
  @inlinable package static var past: Instant { Instant(nanoseconds: 0) }
  /// A deadline that never passes.
  @inlinable package static var never: Instant { Instant(nanoseconds: .max) }

  /// Returns the instant `duration` from now, or `never` if the duration is too long to count in nanoseconds.
  package static func after(_ duration: Duration) -> Instant { .now + duration }

  /// The time until this instant, which is zero if it has passed and nil for `never`.
  package var remaining: Duration? { self == .never ? nil : .nanoseconds(max(0, -elapsedNanoseconds)) }

  /// The nanoseconds since this instant, which are negative if it is in the future.
  @inlinable
  package var elapsedNanoseconds: Int64 { Instant.now.nanoseconds - nanoseconds }

  /// Whether this instant has been reached; for `past` and `never`, the clock is not read.
  @inlinable
  package var hasPassed: Bool { nanoseconds == 0 || (nanoseconds != .max && self <= .now) }

  @inlinable
  package static func == (left: Instant, right: Instant) -> Bool { left.nanoseconds == right.nanoseconds }

  @inlinable
  package static func < (left: Instant, right: Instant) -> Bool { left.nanoseconds < right.nanoseconds }

  /// Returns the instant `duration` later, or `never` if the sum overflows.
  package static func + (instant: Instant, duration: Duration) -> Instant {
    let sum = Int128(instant.nanoseconds) + duration.attoseconds / 1_000_000_000
    return Instant(nanoseconds: Int64(clamping: sum))
  }

  @inlinable
  package static func - (later: Instant, earlier: Instant) -> Duration {
    .nanoseconds(later.nanoseconds - earlier.nanoseconds)
  }

  /// The time until this instant as the timeout of poll(2), which is -1 for `never`.
  ///
  /// The time is rounded up, because otherwise a wait would end just before the deadline, and the caller would spin.
  package var pollTimeoutMilliseconds: Int32 {
    guard self != .never else { return -1 }
    let milliseconds = (max(0, -elapsedNanoseconds) + 999_999) / 1_000_000
    return Int32(min(milliseconds, Self.maxPollMilliseconds))
  }
}
