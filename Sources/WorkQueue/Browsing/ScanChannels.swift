/// Decides when a `QueueScan` continues on a further channel.
///
/// For each ack, RabbitMQ 3.10 to 4.3 searches the channel's unacked deliveries from the oldest. So on one channel,
/// choosing some of many tasks takes the broker a time that is quadratic in their number (`ManyTasksTests`).
struct ScanChannels {
  /// The number of single acks from which their cost matters.
  static let manySingleAcks: Int = 100
  /// The number of unacked tasks from which a channel is set aside, if the broker permits enough channels.
  private static let fullChannelTaskCount: Int = 2000

  /// Whether further channels may be used, which is only worthwhile if many tasks may be acked.
  let isEnabled: Bool
  /// The number of acks that the broker has had to search for, because an older delivery was unacked.
  var singleAckCount: Int = 0
  /// For each channel that is set aside, the number of its unacked tasks, oldest channel first.
  var setAsideTaskCounts: [Int] = []

  /// Returns whether to set the current channel aside; with `hasManyConsumers`, its next consumer's prefetch would grow.
  ///
  /// A prefetch must not grow even before the first ack, because a consumer cannot be cancelled until it is full. If the
  /// chosen tasks are at the end of the queue, they would all go to one consumer behind all other tasks.
  ///
  /// If channels are scarce, each takes an equal share of the tasks, because the last one would otherwise get all the rest.
  func isChannelFull(unackedCount: Int, unreadCount: Int, furtherChannelCount: Int, hasManyConsumers: Bool)
    -> Bool
  {
    guard isEnabled, furtherChannelCount > 0 else { return false }
    let hasManyTasks = unackedCount >= max(Self.fullChannelTaskCount, unreadCount / furtherChannelCount)
    return singleAckCount >= Self.manySingleAcks
      ? hasManyTasks || hasManyConsumers : hasManyTasks && hasManyConsumers
  }
}
