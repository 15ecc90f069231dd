/// Decides how long settlements wait for the earlier rounds of an `AckTransaction`.
///
/// Each round makes the broker sort all unacked deliveries of the channel. If expensive rounds are sent faster than the
/// broker finishes them, the acks fall behind without bound. But waiting has a price, too: a crash repeats the tasks
/// whose acks wait, and their places in the prefetch stay unused for a round trip.
enum CommitPacing {
  /// How many deliveries the pending rounds may have to sort together, before a further round waits.
  private static let maxPendingWork: Int = 1000
  private static let maxWait: Duration = .seconds(5)
  /// A generous estimate of what a round costs for each delivery, which is less than a second for a full `TaskTable`.
  private static let roundTimePerDelivery: Duration = .microseconds(6)

  /// Returns how long after the last round the next round is sent, unless `tx.commit-ok` arrives before.
  ///
  /// The responses may lie behind many deliveries, so that their absence says nothing about the broker. This is so while
  /// the worker has no room for more tasks (`isReading` is false), and while its prefetch fills, as after a pause.
  static func wait(pendingCommitCount: Int, heldCount: Int, heldCountAtLastRound: Int, isReading: Bool)
    -> Duration
  {
    // Each pending round settles at least one delivery that the worker no longer holds.
    let unackedCount: Int = heldCount + pendingCommitCount
    guard pendingCommitCount * unackedCount >= maxPendingWork else { return .zero }
    let isBehindDeliveries: Bool = !isReading || heldCount > heldCountAtLastRound
    return isBehindDeliveries ? roundTimePerDelivery * heldCount : maxWait
  }
}
