internal import AMQP
internal import SystemSupport

/// Tracks, in the pausing process, until when the workers' leases are certain to last.
///
/// A frozen broker still accepts bytes, so a request counts only when the broker has responded to a barrier behind it.
struct PauseLease {
  /// When the request before the latest barrier was sent.
  private var requestTime: Instant = .past
  /// When the leases may expire; nil before the broker has read a request, and after `takeLapse()` has returned true.
  private var expiryTime: Instant?

  /// Sends a barrier behind the pause request that was just published, unless a barrier is still pending.
  mutating func didSendRequest(on connection: Connection) throws(AMQPError) {
    guard !connection.hasPendingBarrier else { return }
    requestTime = .now
    try connection.sendBarrier()
    connection.flush()
  }

  /// Extends the leases if the event shows that the broker has read the request.
  mutating func handle(_ event: Event) {
    switch event {
    // During an alarm, the broker reads the request, and then blocks the connection instead of reading the barrier.
    case .barrierReached, .blocked:
      let newExpiryTime = requestTime + PauseMarkerQueue.timeToLive
      if !newExpiryTime.hasPassed { expiryTime = newExpiryTime }
    default: break
    }
  }

  /// Returns whether the leases may have expired, only once for each lapse.
  mutating func takeLapse() -> Bool {
    guard expiryTime?.hasPassed == true else { return false }
    expiryTime = nil
    return true
  }
}
