internal import SystemSupport

/// Decides when a consumer holds its deliveries in a transaction, so that the broker's consumer timeout spares them.
///
/// A hold covers all deliveries of the session so far, and is needed while the oldest unacked task is old. The task
/// stays unacked for the rest of the worker, which knows nothing of the transaction. AMQP's `AckTransaction` has the rules.
struct HoldSchedule {
  /// The age at which a delivery is held, which is half of the lowest consumer timeout that RabbitMQ supports.
  ///
  /// A worker with only short tasks thus never uses a transaction.
  static let maxUnheldAge: Duration = .seconds(30)

  /// When to call `check(oldestDeliveryTime:now:)` at the latest.
  private(set) var nextCheckTime: Instant = .never

  mutating func recordDelivery(at now: Instant) {
    if nextCheckTime == .never { nextCheckTime = now + Self.maxUnheldAge }
  }

  /// Returns whether to hold the deliveries now, and schedules the next check.
  ///
  /// `oldestDeliveryTime` is that of the oldest unacked task; nil if there is none.
  mutating func check(oldestDeliveryTime: Instant?, now: Instant) -> Bool {
    nextCheckTime = oldestDeliveryTime.map { $0 + Self.maxUnheldAge } ?? .never
    guard nextCheckTime <= now else { return false }
    // The hold is repeated for the deliveries that come after it, including those that the worker has not read yet.
    nextCheckTime = now + Self.maxUnheldAge
    return true
  }
}
